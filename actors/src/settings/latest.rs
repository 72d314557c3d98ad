//! The owner's latest settings, as far as this release understands them.

use orama_config::settings::{Document, Settings};
use orama_protocol::statement::{Body as _, OwnerStatement};

use crate::describe;

#[derive(Default)]
pub(super) struct Latest {
    /// 0 if there are none, or they are lost.
    pub sequence: u64,
    pub cluster: String,
    pub settings: Settings,
    /// What this release does not understand.
    pub problems: Vec<String>,
}

impl Latest {
    pub const KIND: &str = Document::KIND;

    pub fn of(statement: Option<OwnerStatement>) -> Self {
        let Some(statement) = statement else { return Self::default() };
        let (settings, problems) = match Document::of(&statement) {
            Ok(document) => document.lenient(),
            Err(error) => (Settings::default(), vec![describe(&error)]),
        };
        Self { sequence: statement.sequence, cluster: statement.cluster, settings, problems }
    }
}
