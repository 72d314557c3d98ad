//! Making releases and looking after the folder that offers them. For who publishes: a node has none of this.

mod build;
mod check;
mod content;
mod folder;
pub(crate) mod matching;
mod sbom;
mod similar;
mod steps;
mod warnings;

pub use build::{BuildError, Plan, build, build_with_sbom, content_of, renew};
pub use check::{CheckError, PassedOver, SLOT_BYTES};
pub use content::{Content, VerityError};
pub use folder::{Folder, FolderError, Published};
pub use sbom::SBOM_LIMIT_BYTES;
pub use steps::Effort;

#[cfg(test)]
mod tests;
