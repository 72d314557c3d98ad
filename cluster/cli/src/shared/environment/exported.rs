//! The cluster that the variables `ORAMA_GATEWAY`, `ORAMA_CA` and `ORAMA_API_KEY_FILE` select.

use std::path::PathBuf;

use crate::local::{read_ca, variable};

/// They describe one cluster, so they are used together or not at all.
#[derive(Default)]
pub struct Exported {
    pub gateway: Option<String>,
    pub ca: Option<PathBuf>,
    pub api_key_file: Option<PathBuf>,
}

impl Exported {
    pub fn read() -> Self {
        Self {
            gateway: variable("ORAMA_GATEWAY").map(|value| value.to_string_lossy().into_owned()),
            ca: variable("ORAMA_CA").map(PathBuf::from),
            api_key_file: variable("ORAMA_API_KEY_FILE").map(PathBuf::from),
        }
    }

    pub fn certificate(&self) -> Option<String> {
        read_ca(self.ca.as_ref()?).ok()
    }
}
