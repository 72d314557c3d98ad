//! Sets a cluster's name at its gateway.

use orama_protocol::cluster::{CLUSTER_NAME_PATH, ClusterName};

use crate::clients::gateway::{CallError, Gateway};
use crate::output::Output;

pub fn rename(gateway: &Gateway, name: &str) -> Result<Vec<u8>, CallError> {
    gateway.post(CLUSTER_NAME_PATH, &ClusterName { name: name.to_owned() })
}

/// Names a new cluster after its environment. The cluster works without a name, so a failure is only a warning.
pub fn name_new(gateway: &Gateway, name: &str, output: &Output) {
    if let Err(error) = rename(gateway, name) {
        let retry = crate::suggest::command(&["cluster", "rename", name]);
        output.warning(&format!(
            "{}; retry with `{retry}`",
            error.into_failure("cannot name the cluster").what()
        ));
    }
}
