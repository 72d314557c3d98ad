//! The machine beside a model of one Raft group. `actors/tests/host_one_service` runs it beside rqlite.

mod model;
mod properties;
mod tables;
