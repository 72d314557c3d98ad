//! The node's phases, and the messages that drive them. This module imports no actor, so that a sender need
//! not import the receiver.

pub mod machine;

use actix::Message;

use self::machine::{Event, Exit, Verdict};

/// An input to the boot machine. The reply says whether it was accepted.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Verdict")]
pub struct BootEvent(pub Event);

/// Stops the services in reverse order, closes the volume, and then reboots or powers off. The reply comes
/// once the request is accepted.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), Denied>")]
pub struct ShutDown {
    pub exit: Exit,
    pub why: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Denied(pub String);

/// Sent once the volume is open and verified. The receiver reads its state from the volume and publishes it.
/// No service starts before the reply, and the message is repeated if the receiver panics.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Load;
