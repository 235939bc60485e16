//! Redis's `WAIT`, which returns how many followers hold the connection's earlier writes.
//!
//! An acknowledged write is on a majority already, so only a client that asks for more has to wait.
//! `serve` creates a `Wait` on the leader, and the client's connection polls it. The followers'
//! progress wakes no task, so a timer repeats the count.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::replicate::info::RaftFacts;
use crate::replicate::replica::Replica;
use crate::state::command::Block;

/// The pause before the followers are counted again is the time waited so far, within these bounds.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
const INTERVAL_MAX: Duration = Duration::from_millis(500);

/// A client that waits for followers. All its earlier requests are answered.
pub(crate) struct Wait {
    /// The number of followers that the client asks for.
    replicas: usize,
    /// The commit index when the command arrived, which covers the client's earlier writes.
    index: u64,
    start: Instant,
    timeout: Duration,
    /// Wakes the connection to count again.
    alarm: Pin<Box<Sleep>>,
}

/// The number of followers that are known to hold the committed entry at `index`.
pub(super) fn replicas_with(index: u64, facts: &RaftFacts) -> usize {
    let peers = facts.peers.iter();
    let other_voters = peers.clone().filter(|peer| peer.is_voter).count();
    let reported = peers.filter(|peer| peer.matched() >= Some(index)).count();
    // A Paxos follower reports its progress later than it votes. But a committed entry is on a
    // majority, and so on at least half of the other voters, rounded up.
    reported.max(other_voters.div_ceil(2))
}

impl Wait {
    /// Starts to wait for `replicas` followers, with the timeout `block`.
    pub(super) fn new(replicas: usize, block: Block, engine: &dyn Replica) -> Self {
        Self {
            replicas,
            index: engine.raft_facts().commit,
            start: Instant::now(),
            timeout: match block {
                Block::For(time) => time,
                Block::Forever => Duration::MAX,
            },
            alarm: Box::pin(sleep(INTERVAL_MIN)),
        }
    }

    /// Makes the next poll return the count, however low it is.
    pub(super) fn give_up(&mut self) {
        self.timeout = Duration::ZERO;
    }

    /// Returns the count once it is high enough, the timeout has passed, or the leadership is lost.
    pub(super) fn poll(&mut self, engine: &dyn Replica, context: &mut Context<'_>) -> Poll<usize> {
        let count = replicas_with(self.index, &engine.raft_facts());
        loop {
            let waited = self.start.elapsed();
            if count >= self.replicas || waited >= self.timeout || !engine.leads() {
                return Poll::Ready(count);
            }
            ready!(self.alarm.as_mut().poll(context));
            let pause = waited.clamp(INTERVAL_MIN, INTERVAL_MAX);
            let next = Instant::now() + pause.min(self.timeout - waited);
            self.alarm.as_mut().reset(next);
        }
    }
}
