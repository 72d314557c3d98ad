//! What a replacement must remember of a node, as the registry forgets it with the removal. It is a file in the
//! environment until the replacement is complete.

use std::path::PathBuf;

use orama_protocol::gateway::{FleetReport, NodeReport};
use serde::{Deserialize, Serialize};

use crate::failure::{Exit, Failure};
use crate::local;
use crate::shared::environment::{Environment, read_toml, remove_file, write_toml};
use crate::shared::fleet;
use crate::shared::selection::{self, Node};
use crate::text::printable;

const FOLDER: &str = "replacements";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub node_id: String,
    pub public_ip: String,
    pub name: Option<String>,
    pub labels: Vec<String>,
    pub worker: bool,
    /// The members that cannot be the replacement.
    others: Vec<String>,
    /// The services whose first and only home it was. The settings no longer tell that once they name the new node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub first_home_of: Vec<String>,
}

#[derive(Debug)]
pub enum Start<'a> {
    /// It is still a member.
    Dead(&'a NodeReport),
    Resume(Plan),
}

/// Finds the node by its id or mesh address. A name is refused, because it can move to another node without the
/// owner's signature. Pure.
pub fn start<'a>(named: &str, report: &'a FleetReport, saved: Vec<Plan>) -> Result<Start<'a>, Failure> {
    let node = Node::named(named);
    let id = node.to_id();
    let refuse =
        |exit, why: &str| Failure::new(exit, printable(&format!("cannot replace {named}: {why}"), 200));
    match fleet::nodes(report).find(|member| member.node_id == id) {
        Some(old) if !old.reachable => Ok(Start::Dead(old)),
        Some(_) => Err(refuse(Exit::Failed, &format!("{id} is running"))
            .next("power its machine off or reflash it first")),
        None => match saved.into_iter().find(|plan| plan.node_id == id) {
            Some(plan) => Ok(Start::Resume(plan)),
            None => {
                let now = printable(&node.find(report)?.node_id, 64);
                Err(refuse(Exit::Usage, "a name can move to another node")
                    .next(format!("give its id, which is {now} now")))
            }
        },
    }
}

impl Plan {
    /// `successor` is a member that is to take the place of `old`.
    pub fn new(
        old: &NodeReport,
        successor: Option<&NodeReport>,
        report: &FleetReport,
    ) -> Result<Self, Failure> {
        let is_other = |id: &String| *id != old.node_id && successor.is_none_or(|new| new.node_id != *id);
        Ok(Self {
            node_id: checked(&old.node_id)?,
            public_ip: old.public_ip.clone(),
            name: old.name.clone(),
            labels: old.labels.clone(),
            worker: old.worker,
            others: fleet::nodes(report).map(|node| node.node_id.clone()).filter(is_other).collect(),
            first_home_of: Vec::new(),
        })
    }

    /// An enrollment also succeeds at the address of a running member, which must not get the old node's services.
    pub fn check_successor(&self, node_id: &str) -> Result<(), Failure> {
        if !self.others.contains(&checked(node_id)?) {
            return Ok(());
        }
        let what = format!("cannot replace {}: {node_id} at that address is another member", self.node_id);
        Err(Failure::new(Exit::Failed, what)
            .next("start the new machine, and run the command again with its address"))
    }

    pub fn saved(environment: &Environment) -> Result<Vec<Self>, Failure> {
        let paths = local::list_where(&environment.folder.join(FOLDER), |extension| extension == "toml");
        paths.iter().filter_map(|path| read_toml(path).transpose()).collect()
    }

    pub fn save(&self, environment: &Environment) -> Result<(), Failure> {
        write_toml(&self.path(environment), self)
    }

    pub fn forget(&self, environment: &Environment) -> Result<(), Failure> {
        remove_file(&self.path(environment)).map(drop)
    }

    fn path(&self, environment: &Environment) -> PathBuf {
        environment.folder.join(FOLDER).join(format!("{}.toml", self.node_id))
    }
}

/// An id from the gateway becomes a file name and a key of the settings.
fn checked(node_id: &str) -> Result<String, Failure> {
    selection::node_id(node_id).map_err(|why| {
        Failure::new(Exit::Failed, format!("cannot use the gateway's answer: {why}"))
            .next("check that this is the gateway of your cluster")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::fleet::tests::report;

    const OLD: &str = "node-10.0.0.0";

    /// Three nodes, of which the first is called `berlin` and is dead.
    fn before() -> FleetReport {
        let mut report = report(3, 1, 5);
        report.nodes[0].name = Some("berlin".into());
        report
    }

    fn plan() -> Plan {
        let plan = Plan::new(&before().nodes[0], None, &before()).unwrap();
        toml::from_str(&toml::to_string(&plan).unwrap()).unwrap()
    }

    fn started(named: &str, report: &FleetReport, saved: Vec<Plan>) -> Result<String, Exit> {
        match start(named, report, saved).map_err(|failure| failure.exit)? {
            Start::Dead(old) => Ok(format!("remove {}", old.node_id)),
            Start::Resume(plan) => Ok(format!("resume {}", plan.node_id)),
        }
    }

    #[test]
    fn the_id_or_address_resumes_after_each_step() {
        let mut removed = before();
        removed.nodes.remove(0);
        for named in [OLD, "10.0.0.0"] {
            for saved in [vec![], vec![plan()]] {
                assert_eq!(started(named, &before(), saved), Ok(format!("remove {OLD}")));
            }
            assert_eq!(started(named, &removed, vec![plan()]), Ok(format!("resume {OLD}")));
            assert_eq!(started(named, &removed, vec![]), Err(Exit::NotFound));
        }
        assert_eq!(started("paris", &removed, vec![plan()]), Err(Exit::NotFound));
    }

    #[test]
    fn the_report_cannot_point_the_command_at_another_node() {
        assert_eq!(started("berlin", &before(), vec![]), Err(Exit::Usage));
        let mut forged = before();
        (forged.nodes[0].name, forged.nodes[0].wg_ip) = (Some("node-10.0.0.9".into()), "10.0.0.9".into());
        for named in ["node-10.0.0.9", "10.0.0.9"] {
            assert_eq!(started(named, &forged, vec![]), Err(Exit::Usage));
        }
    }

    #[test]
    fn a_node_that_has_come_back_is_not_replaced_although_a_plan_names_it() {
        let mut report = before();
        report.nodes[0].reachable = true;
        assert_eq!(started(OLD, &report, vec![plan()]), Err(Exit::Failed));
    }

    #[test]
    fn only_a_new_or_confirmed_node_takes_over() {
        let report = before();
        let accepted = |plan: Plan| {
            ["node-10.0.0.1", "node-10.0.0.2", "node-10.0.0.9", "../x"]
                .map(|id| plan.check_successor(id).is_ok())
        };
        assert_eq!(accepted(plan()), [false, false, true, false]);
        let confirmed = Plan::new(&report.nodes[0], Some(&report.nodes[1]), &report).unwrap();
        assert_eq!(accepted(confirmed), [true, false, true, false]);
    }
}
