//! What is done to a running service, and when: it is told to reload, asked to stop, killed.

use std::time::{Duration, Instant};

/// What a service gets to settle after it is ready, and between what is done to it then.
const MOMENT: Duration = Duration::from_secs(2);

/// How a run is brought to its end, if it does not end by itself or at a signal to this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Not before.
    Open,
    /// Asked to stop after this time.
    After(Duration),
    /// Killed as a whole once it is ready, as a power cut does it.
    Crash,
    /// Once it is ready told to reload, if the profile says how, and asked to stop.
    Stop,
}

/// What is run: a prepare step within its time, or the service.
#[derive(Clone, Copy)]
pub enum Course {
    Step(Duration),
    Service(Ending),
}

/// When something is to be done to the running service.
#[derive(Default)]
pub struct Plan {
    pub reload: Option<Instant>,
    pub stop: Option<Instant>,
    pub kill: Option<Instant>,
    is_up: bool,
}

impl Plan {
    pub fn of(course: Course, begin: Instant) -> Plan {
        let mut plan = Plan::default();
        match course {
            Course::Step(limit) => plan.kill = Some(begin + limit),
            Course::Service(Ending::After(time)) => plan.stop = Some(begin + time),
            Course::Service(Ending::Open | Ending::Crash | Ending::Stop) => {}
        }
        plan
    }

    /// It is ready, or will not be.
    pub fn up(&mut self, course: Course) {
        if std::mem::replace(&mut self.is_up, true) {
            return;
        }
        let soon = Instant::now() + MOMENT;
        match course {
            Course::Service(Ending::Crash) => self.kill = Some(soon),
            Course::Service(Ending::Stop) => {
                (self.reload, self.stop) = (Some(soon), Some(soon + MOMENT));
            }
            Course::Service(Ending::Open | Ending::After(_)) | Course::Step(_) => {}
        }
    }
}

/// True once, when its time has come.
pub fn due(at: &mut Option<Instant>) -> bool {
    at.take_if(|at| Instant::now() >= *at).is_some()
}
