//! A client that writes numbered items throughout a scenario, and checks that none is lost once it has been
//! acknowledged. A service may refuse any request, but may never answer that such an item is absent.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::owned::OwnedCluster;

/// The pause between two writes. It keeps the final reading of a long scenario within a minute.
const PACE: Duration = Duration::from_millis(500);

/// A service, as its client reaches it. An error means that the request was refused, or got no answer.
pub trait Store: Send + Sync + 'static {
    fn write(&self, item: u64) -> Result<(), String>;
    /// Returns whether the service has the item, with the content that was written.
    fn has(&self, item: u64) -> Result<bool, String>;
}

#[derive(Default)]
struct Tally {
    acknowledged: Vec<u64>,
    lost: Vec<u64>,
    refused: usize,
    last_refusal: String,
}

/// Dropping it stops the client after its current request.
pub struct Writer {
    name: String,
    store: Arc<dyn Store>,
    tally: Arc<Mutex<Tally>>,
    stop: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl Writer {
    /// Starts the client, and waits for its first acknowledged write.
    pub fn start(owned: &OwnedCluster, name: &str, store: impl Store) -> Self {
        let (store, tally): (Arc<dyn Store>, _) = (Arc::new(store), Arc::<Mutex<Tally>>::default());
        let (stop, stopped) = mpsc::channel();
        let (own_store, own_tally) = (Arc::clone(&store), Arc::clone(&tally));
        let thread = std::thread::spawn(move || {
            for item in (0..).take_while(|_| stopped.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout)) {
                take_turn(&*own_store, &own_tally, item);
            }
        });
        let writer = Self { name: name.into(), store, tally, stop, thread };
        writer.continues_after(owned, "its start");
        writer
    }

    /// Waits for another acknowledged write. The scenario fails if the client has missed an item so far.
    #[track_caller]
    pub fn continues_after(&self, owned: &OwnedCluster, event: &str) {
        let before = lock(&self.tally).acknowledged.len();
        owned.wait(&format!("a write to {} after {event}", self.name), || {
            let tally = lock(&self.tally);
            assert_eq!(tally.lost, [0; 0], "{} lost acknowledged writes by the end of {event}", self.name);
            // The first one may have been sent before the event ended.
            if tally.acknowledged.len() > before + 1 { Ok(()) } else { Err(tally.last_refusal.clone()) }
        });
    }

    /// The items that have been acknowledged so far, for a scenario that reads them all with one query.
    pub fn acknowledged(&self) -> Vec<u64> {
        lock(&self.tally).acknowledged.clone()
    }

    /// Stops the client, and reads back every acknowledged write.
    #[track_caller]
    pub fn finish(self, owned: &OwnedCluster) {
        self.continues_after(owned, "the last step");
        let Self { name, store, tally, stop, thread } = self;
        drop(stop);
        thread.join().expect("the client does not panic");
        let Tally { acknowledged, mut lost, refused, .. } = std::mem::take(&mut *lock(&tally));
        lost.extend(acknowledged.iter().filter(|item| !owned.wait("a read", || store.has(**item))));
        assert_eq!(lost, [0; 0], "{name} lost these of {} acknowledged writes", acknowledged.len());
        owned.told(&format!(
            "{name} has all {} acknowledged writes; it refused {refused}",
            acknowledged.len()
        ));
    }
}

/// Writes an item, and reads the one that was acknowledged before it.
fn take_turn(store: &dyn Store, tally: &Mutex<Tally>, item: u64) {
    let (earlier, written) = (lock(tally).acknowledged.last().copied(), store.write(item));
    let missing = earlier.filter(|earlier| written.is_ok() && store.has(*earlier) == Ok(false));
    let mut tally = lock(tally);
    tally.lost.extend(missing);
    match written {
        Ok(()) => tally.acknowledged.push(item),
        Err(why) => (tally.refused, tally.last_refusal) = (tally.refused + 1, why),
    }
}

fn lock(tally: &Mutex<Tally>) -> std::sync::MutexGuard<'_, Tally> {
    tally.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Refuses item 1, and moves to an empty copy at item 3.
    #[derive(Default)]
    struct FailsOver(Mutex<Vec<u64>>);

    impl Store for FailsOver {
        fn write(&self, item: u64) -> Result<(), String> {
            let mut items = self.0.lock().unwrap();
            match item {
                1 => return Err("refused".into()),
                3 => items.clear(),
                _ => {}
            }
            items.push(item);
            Ok(())
        }

        fn has(&self, item: u64) -> Result<bool, String> {
            Ok(self.0.lock().unwrap().contains(&item))
        }
    }

    #[test]
    fn a_refusal_is_no_loss_but_a_move_to_another_copy_is() {
        let (store, tally) = (FailsOver::default(), Mutex::default());
        (0..5).for_each(|item| take_turn(&store, &tally, item));
        let Tally { acknowledged, lost, refused, .. } = tally.into_inner().unwrap();
        assert_eq!((acknowledged, lost, refused), (vec![0, 2, 3, 4], vec![2], 1));
    }
}
