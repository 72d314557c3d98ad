//! What `cargo xtask` and the program in tools/ share: the workspace, set-up, and how everything is compiled.
//! Depends on nothing heavy, so that the first command starts quickly.

#![forbid(unsafe_code)]

pub mod build;
pub mod demo;
pub mod dist;
pub mod host;
pub mod images;
pub mod setup;
pub mod workspace;
