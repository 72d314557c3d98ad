//! The life of a volume key after it was made: who keeps it, how it passes from the owner's wallet to guardians and
//! from guardians to others, and how nothing of a former split is left behind. A pure machine; the agent's
//! actor carries out what it asks for, a simulated cluster and a model checker run the same code.

mod committee;
mod custody;
pub mod guard;
mod machine;
mod members;
mod note;
mod round;
mod transitions;

pub use committee::{Committee, Seat};
pub use custody::{Custody, CustodyError, Guardian};
pub use machine::{Action, Event, Lifecycle, SWEEP_PAUSE};
pub use members::{DEAD_AFTER, GENESIS_GUARDIANS, Members, Presence, SPARE_GUARDIANS};
pub use note::{Failure, Note};
pub use round::{ASK_AGAIN, Answer, ROUND_LIMIT};
