//! Refuses what release 0.6 cannot read in a profile, for as long as a node can roll back to it.

use orama_policy::Policy;
use orama_protocol::statement::ClusterStatements;

use crate::failure::{Exit, Failure};
use crate::suggest;
use crate::text::printable;

pub fn check_profile(policy: &Policy, state: &ClusterStatements) -> Result<(), Failure> {
    if state.has_finalized_records() {
        return Ok(());
    }
    let service = &policy.name;
    if let Some(name) = policy.env.keys().find(|name| !orama_policy::is_variable_name(name)) {
        let what = format!(
            "cannot give {service} the variable {name} before this release is finalized: release 0.6 refuses that name"
        );
        let finalize = suggest::command(&["release", "finalize"]);
        return Err(Failure::new(Exit::Usage, printable(&what, 500))
            .next(format!("leave it out, or update all nodes and run `{finalize}`; nothing was changed")));
    }
    if policy.declared_instances().is_some() {
        let what = format!("cannot set the instances of {service}: a node can still return to release 0.6");
        let status = suggest::command(&["status"]);
        return Err(Failure::new(Exit::Usage, what)
            .next(format!("leave out `instances` until `{status}` shows that this release is finalized")));
    }
    if policy.has_implied_data() {
        let what = format!("cannot give {service} `volumes` alone: a node can still return to release 0.6");
        return Err(Failure::new(Exit::Usage, what).next(format!(
            "add `state = \"one-copy\"`, `backup = {{ format = \"files\" }}`, and in [filesystem] `writable = [{:?}]`",
            orama_policy::data_folder(service)
        )));
    }
    Ok(())
}
