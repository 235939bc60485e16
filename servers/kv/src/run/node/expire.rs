//! Removes expired keys from an idle group, so that watchers hear of it.
//!
//! Replicas remove expired keys when they apply an entry with a later timestamp. If no client
//! writes one, the leader writes a no-op entry that every release can decode.

use core::time::Duration;
use std::rc::Rc;

use resp::Protocol;
use tokio::time::sleep;

use super::Node;
use crate::base::outbox::Outbox;
use crate::replicate::founding;
use crate::replicate::replica::Replica;
use crate::state::answer::Reply;
use crate::state::command::Write;
use crate::state::operation::Strings;
use crate::state::store::SWEEP_MAX;

/// How often the leader looks for keys that have expired.
const INTERVAL: Duration = Duration::from_millis(100);

/// The most entries that it writes for them at a time.
const ENTRIES_MAX: usize = 256;

impl Node {
    /// Lets keys expire, and does the other periodic work, as long as the node runs.
    pub async fn keep_time(self: Rc<Self>) {
        let mut outbox = Rc::<Outbox>::default();
        loop {
            sleep(INTERVAL).await;
            // A probe for a second successor has no connection that could report the stop.
            self.check_stop();
            self.advance_founding().await;
            self.wake_postponed();
            if self.look(|engine| engine.store().shard().is_some()) {
                // Requests wait for a move only for a time.
                self.wake_stalled();
            }
            let count = self.look(entries_needed);
            // Those of the last time may still be on their way.
            if count == 0 || outbox.waiting() > 0 || *self.is_ending.borrow() {
                continue;
            }
            outbox = Rc::default();
            let nothing = Write::Delete(Strings::from(&[][..]));
            self.with_engine(|engine| {
                for _ in 0..count {
                    engine.write(&nothing, Reply::Outcome, &outbox, Protocol::Resp2);
                }
            });
        }
    }

    async fn advance_founding(&self) {
        if self.look(founding::is_over) {
            return;
        }
        if let Some(phase) = self.with_engine(founding::tick) {
            self.network.store_phase(phase).await;
        }
    }
}

fn entries_needed(engine: &dyn Replica) -> usize {
    if !engine.leads() {
        return 0;
    }
    let now = engine.time().time;
    let expired = engine.store().expired(now);
    let count = expired.take(ENTRIES_MAX * SWEEP_MAX).count();
    count.div_ceil(SWEEP_MAX)
}
