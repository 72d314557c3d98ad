//! The connections of a gateway that does not lead, which no server waits for at shutdown. One of them may carry the answer
//! to the very command that stops this gateway.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Each task holds a receiver.
#[derive(Clone, Default)]
pub struct UnderWay(watch::Sender<()>);

impl UnderWay {
    pub fn spawn(&self, work: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
        let counted = self.0.subscribe();
        orama_runtime::spawn("connection", async move {
            work.await;
            drop(counted);
        })
    }

    /// Gives them as long as a server gives its requests. An idle connection takes all of it: its bytes are encrypted, so
    /// it looks like one that waits for an answer.
    pub async fn drain(&self) {
        let _late = timeout(Duration::from_secs(orama_http::SHUTDOWN_SECONDS), self.0.closed()).await;
    }
}
