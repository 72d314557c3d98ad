//! Profiles from outside: parsing, meaning, lints, the schema and the shipped files.

mod additions;
mod compatibility;
mod directory;
mod errors;
mod lint;
mod meaning;
mod ports;
mod revision;
mod schema;
mod shipped;
