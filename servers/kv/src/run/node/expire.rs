//! The node's periodic task. It removes expired keys from an idle group, so that subscribers to
//! those keys are notified, and it runs the node's other timers.
//!
//! Replicas remove expired keys when they apply an entry with a later timestamp, at most
//! `SWEEP_MAX` for each entry. If no client writes, the leader writes no-op entries that every
//! release can decode. `server` spawns the task once the replication engine starts.

use core::time::Duration;
use std::rc::Rc;

use resp::Protocol;
use tokio::time::sleep;

use super::Node;
use crate::base::outbox::Outbox;
use crate::replicate::replica::Replica;
use crate::replicate::{founding, timekeeping};
use crate::state::answer::Reply;
use crate::state::command::Write;
use crate::state::operation::Strings;
use crate::state::store::SWEEP_MAX;

/// How often the leader looks for keys that have expired.
const INTERVAL: Duration = Duration::from_millis(100);

/// The most no-op entries that the leader writes in one interval.
const ENTRIES_MAX: usize = 256;

impl Node {
    /// Lets keys expire, and does the other periodic work, as long as the node runs.
    pub async fn run_timers(self: Rc<Self>) {
        // The replies to the no-ops are never read. Their buffer only shows which are still in
        // flight.
        let mut outbox = Rc::<Outbox>::default();
        loop {
            sleep(INTERVAL).await;
            timekeeping::tick(&mut **self.engine.borrow_mut());

            // After a restore or recovery, the peer layer probes for a competing group. A probe can
            // stop this node, but has no connection task that would report the stop.
            self.check_stop();
            self.advance_founding();

            // Waiting subscriptions have a timeout, which they check only when woken.
            self.wake_postponed();
            if self.look(|engine| engine.store().shard().is_some()) {
                // The same holds for requests that wait for a hash slot to move between shards.
                self.wake_stalled();
            }

            let count = self.look(entries_needed);
            // The entries of the previous interval may still be in flight.
            if count == 0 || outbox.waiting() > 0 || self.is_ending.get() {
                continue;
            }
            outbox = Rc::default();
            // Deleting no keys changes nothing, but carries a timestamp.
            let no_op = Write::Delete(Strings::from(&[][..]));
            self.with_engine(|engine| {
                for _ in 0..count {
                    engine.write(&no_op, Reply::Outcome, &outbox, Protocol::Resp2);
                }
            });
        }
    }

    /// Advances the bootstrap of a new group, and stores each phase that it reaches.
    fn advance_founding(&self) {
        if self.look(founding::is_over) {
            return;
        }
        if let Some(phase) = self.with_engine(founding::tick) {
            self.look(|engine| phase.store_soon(engine));
        }
    }
}

/// The number of entries that would remove all expired keys, at `SWEEP_MAX` keys each. Zero unless
/// this node leads.
fn entries_needed(engine: &dyn Replica) -> usize {
    if !engine.leads() {
        return 0;
    }
    let now = engine.time().time;
    let expired = engine.store().expired(now);
    let count = expired.take(ENTRIES_MAX * SWEEP_MAX).count();
    count.div_ceil(SWEEP_MAX)
}
