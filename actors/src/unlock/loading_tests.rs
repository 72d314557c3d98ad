use std::cell::RefCell;
use std::rc::Rc;

use actix::{Actor, Context, Handler, Message, ResponseFuture};
use orama_testing::wait::until;
use orama_volume::DirectoryVolume;
use tokio::sync::Semaphore;

use super::*;
use crate::registry::ActorRegistry;
use crate::shared::supervise::{Link, supervise_forever};
use crate::trials::tests::Quiet;
use crate::unlock::{Close, UnlockSettings};

/// Panics at its first `Load`, and answers a later one when it gets a permit.
#[derive(Clone)]
struct Reader(&'static str, Rc<RefCell<Vec<&'static str>>>, Rc<Semaphore>);

impl Actor for Reader {
    type Context = Context<Self>;
}

impl Handler<Load> for Reader {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: Load, _: &mut Self::Context) -> Self::Result {
        let Self(name, asked, permits) = self.clone();
        let is_repeated = asked.borrow().contains(&name);
        asked.borrow_mut().push(name);
        assert!(is_repeated, "the first load panics");
        Box::pin(async move { permits.acquire().await.unwrap().forget() })
    }
}

/// Runs only the last step of `Mount` and `Provision`, which is the loading.
#[derive(Message)]
#[rtype(result = "()")]
struct Verified;

impl Handler<Verified> for UnlockActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: Verified, _: &mut Self::Context) -> Self::Result {
        self.load()
    }
}

#[actix::test]
async fn the_volume_is_ready_after_each_reader_has_loaded_in_turn_unless_it_was_closed_meanwhile() {
    for is_closed in [false, true] {
        let (registry, folder) = (ActorRegistry::default(), tempfile::tempdir().unwrap());
        let (asked, permits) = (Rc::new(RefCell::new(Vec::new())), Rc::new(Semaphore::new(1)));
        let readers = ["first", "second"].map(|name| {
            let (link, reader) = (Link::default(), Reader(name, asked.clone(), permits.clone()));
            supervise_forever(name, &link, &registry.restarts, move || reader.clone());
            Outlet::from(&link)
        });
        let volume = Arc::new(DirectoryVolume::power_on(folder.path()).unwrap());
        let settings = UnlockSettings { guardian_port: 0, owner: None };
        let unlock = UnlockActor::new(registry.clone(), volume, Arc::new(Quiet), settings);
        let unlock = unlock.loading(None, readers.into()).start();
        let loaded = unlock.send(Verified);
        until("the second reader", || asked.borrow().len() == 4).await;
        assert_eq!(*asked.borrow(), ["first", "first", "second", "second"]);
        assert!(!registry.facts.node.get().volume_ready);
        if is_closed {
            unlock.send(Close).await.unwrap().unwrap();
        }
        permits.add_permits(1);
        loaded.await.unwrap();
        assert_eq!(registry.facts.node.get().volume_ready, !is_closed);
    }
}
