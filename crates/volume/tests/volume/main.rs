//! The volume from outside, without root: real LUKS2 headers on files, and the stand-in.

mod compatibility;
mod fixture;
mod grow;
mod held;
mod luks;
mod rekey;
mod scrub;
mod stand_in;
mod vault;
