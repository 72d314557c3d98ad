//! Sends what services and the agent write to the operator's syslog or Loki. A receiver that is slow or away never holds a service up:
//! lines wait in a bounded queue, and it is told how many found that full.

mod send;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use orama_actors::facts::Facts;
use orama_actors::service::log::Logs;
use orama_protocol::logs::plain;

use crate::agent_log::AgentLog;

const AGENT: &str = "agent";
/// Some thousand lines; as much again may be on its way.
const QUEUE_BYTES: usize = 512 * 1024;
/// What a line takes beside its text, here or on the wire.
const OVERHEAD_BYTES: usize = 96;
/// A longer one is sent in pieces.
const LINE_BYTES: usize = 4096;
const SEND_EVERY: Duration = Duration::from_secs(1);
const SEND_LIMIT: Duration = Duration::from_secs(20);

struct Line {
    at: Timestamp,
    service: String,
    text: String,
}

#[derive(Default)]
struct Queue {
    /// Empty: all.
    wanted: Vec<String>,
    /// Each service's line that has no end yet.
    begun: BTreeMap<String, Vec<u8>>,
    lines: Vec<Line>,
    bytes: usize,
    dropped: u64,
}

impl Queue {
    fn hear(&mut self, service: &str, bytes: &[u8]) {
        if !self.wanted.is_empty() && !self.wanted.iter().any(|name| name == service) {
            return;
        }
        let begun = self.begun.entry(service.into()).or_default();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n').flat_map(|line| line.chunks(LINE_BYTES)) {
            begun.extend(piece);
            if !piece.ends_with(b"\n") && begun.len() < LINE_BYTES {
                continue;
            }
            // A service that floods does not silence the agent.
            if self.bytes < QUEUE_BYTES || (service == AGENT && self.bytes < 2 * QUEUE_BYTES) {
                let text = plain(&String::from_utf8_lossy(begun.trim_ascii_end())).replace('\t', " ");
                self.bytes += text.len() + OVERHEAD_BYTES;
                self.lines.push(Line { at: Timestamp::now(), service: service.into(), text });
            } else {
                self.dropped += 1;
            }
            begun.clear();
        }
    }

    fn take(&mut self) -> Vec<Line> {
        if self.dropped > 0 {
            let text = format!("{} lines were not shipped: `orama node logs` may have them", self.dropped);
            self.lines.push(Line { at: Timestamp::now(), service: AGENT.into(), text });
        }
        (self.bytes, self.dropped) = (0, 0);
        std::mem::take(&mut self.lines)
    }
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Before any service is started.
pub fn start(config: orama_config::logs::Logs, logs: &Logs, own: AgentLog, facts: Facts) {
    let mut sender = match send::Sender::new(&config) {
        Ok(sender) => sender,
        Err(error) => return facts.raise_alarm(&format!("cannot ship logs: {error}")),
    };
    let queue = Arc::new(Mutex::new(Queue { wanted: config.services, ..Queue::default() }));
    let tapped = Arc::clone(&queue);
    logs.tap(Box::new(move |service, bytes| lock(&tapped).hear(service, bytes)));
    actix_rt::spawn(async move {
        // The mesh is up by then: nothing for an address in it leaves by the default route.
        let open = facts
            .watch()
            .wait_for(|node| node.volume_ready)
            .await
            .ok()
            .and_then(|node| node.identity.clone());
        let Some(identity) = open else { return };
        let (mut known, mut batch, mut failing) = (0, Vec::new(), false);
        loop {
            tokio::time::sleep(SEND_EVERY).await;
            let text;
            (text, known) = own.since(known);
            lock(&queue).hear(AGENT, text.as_bytes());
            if batch.is_empty() {
                batch = lock(&queue).take();
            }
            if batch.is_empty() {
                continue;
            }
            let sent = tokio::time::timeout(SEND_LIMIT, sender.send(&identity.node_id, &mut batch)).await;
            match sent.unwrap_or_else(|late| Err(late.into())) {
                Ok(()) => failing = false,
                Err(error) if !std::mem::replace(&mut failing, true) => {
                    tracing::warn!("cannot ship logs: {error}")
                }
                Err(_) => {}
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_bounded_and_counted() {
        let mut queue = Queue::default();
        queue.hear("loud", &vec![b'\n'; 100_000]);
        queue.hear("endless", &vec![b'x'; 10 * LINE_BYTES]);
        queue.hear(AGENT, b"\x1b[31mstill\x1b[0m heard\n");
        let [flood @ .., own, count] = &queue.take()[..] else { panic!("no lines") };
        assert!(flood.len() < 6000 && own.text == "still heard");
        assert!(count.text.starts_with(&format!("{} lines", 100_010 - flood.len())), "{}", count.text);
    }
}
