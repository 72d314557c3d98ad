//! Making releases and looking after the folder that offers them. For who publishes: a node has none of this.

mod build;
mod check;
mod content;
mod folder;
pub(crate) mod matching;
mod similar;
mod steps;

pub use build::{BuildError, Plan, build, content_of, renew};
pub use check::{CheckError, PassedOver, SLOT_BYTES};
pub use content::{Content, VerityError};
pub use folder::{Folder, FolderError, Published};
pub use steps::Effort;

#[cfg(test)]
mod tests;
