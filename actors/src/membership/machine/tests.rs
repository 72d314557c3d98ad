//! Tests the state machine against a model of one Raft group. `actors/tests/host_one_service` uses rqlite.

mod model;
mod properties;
mod tables;
