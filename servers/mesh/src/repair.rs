//! Anti-entropy with one peer: finds the records that differ, and sends this node's state of them.
//! The peer does the same in the other direction.
//!
//! A round begins with every new connection, and then every few seconds. The [`Store`] divides the
//! hash space into 64 *segments*, and keeps a fingerprint, or *summary*, of the records that both
//! nodes own in each. One message compares all summaries. A session of
//! `replication_core::reconcile` then walks through each segment that differs, and finds the keys.
//!
//! The first round also hands over *strays*: records that the peer owns and this node does not,
//! because it accepted a write while no owner was reachable, or because the roster has changed.
//!
//! The peer's [`Link`](crate::node::Link) owns the [`Repair`], and limits how much it sends.

use replication_core::reconcile::{Session, Side, Step};
use replication_core::{Duration, Instant, Member};

use crate::frame::{Bytes, Damaged, Message};
use crate::store::{Store, hash_of, range_of};

/// The maximum length of a reconciliation request or answer.
pub const FRAME_LEN: usize = 16 << 10;
/// The time from the answer to one comparison until the next round.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request waits for its answer before it is repeated.
const RETRY_TIMEOUT: Duration = Duration::from_millis(250);

/// The state of anti-entropy with one peer.
#[derive(Debug, Default)]
pub struct Repair {
    /// Bit `n` is set while the strays in segment `n` have not been sent.
    strays: u64,
    /// Bit `n` is set while segment `n` differs and its walk has not begun.
    differing: u64,
    /// The walk through the current segment. Its keys are hashes of 8 bytes, and it tracks up to
    /// 256 ranges of them.
    session: Option<Box<Session<8, 256>>>,
    /// When the segments are compared next.
    next: Instant,
    /// Since when this node has been waiting for an answer, or `None` if it waits for none.
    pub asked: Option<Instant>,
    /// Whether the last comparison found no difference.
    pub is_in_sync: bool,
    /// Whether the peer has received the whole first round. From then on it gets a copy of each
    /// write, although writes in flight can make every comparison find a difference.
    pub is_delivered: bool,
    /// The number of completed rounds on this connection under the current roster.
    pub rounds: u32,
    phase: Phase,
    /// How many answers will still arrive for comparisons under an earlier roster.
    stale_answers: u32,
}

#[derive(Debug, Default, PartialEq)]
enum Phase {
    /// Between two rounds.
    #[default]
    Resting,
    /// The summaries are sent, and their answer is awaited.
    Comparing,
    /// The segments that differ are being reconciled.
    Walking,
}

impl Repair {
    /// The state for a new connection, whose first round is due at once.
    pub fn new() -> Self {
        Self {
            strays: u64::MAX,
            ..Self::default()
        }
    }

    /// Starts over with a first round, because the roster has changed.
    pub fn restart(&mut self) {
        // The answer to a comparison in flight describes the old placement, and must be skipped.
        let is_answer_pending = self.phase == Phase::Comparing;
        *self = Self {
            stale_answers: self.stale_answers + u32::from(is_answer_pending),
            ..Self::new()
        };
    }

    /// Handles the answer to a comparison. `segments` has a bit for each segment that differs.
    pub fn handle_differing(&mut self, now: Instant, segments: u64) {
        if self.stale_answers > 0 || self.phase != Phase::Comparing {
            // This answers a comparison from before the roster changed, or none at all.
            self.stale_answers = self.stale_answers.saturating_sub(1);
            return;
        }

        self.phase = Phase::Walking;
        self.differing = segments;
        self.is_in_sync = segments == 0;
        // This comparison was sent after the records of the earlier rounds.
        self.is_delivered = self.rounds > 0;
        self.asked = None;
        self.next = now.saturating_add(ROUND_INTERVAL);
    }

    /// Passes the peer's answer to the `reconcile` session, if there is one.
    pub fn handle_answer(&mut self, frame: &[u8]) -> Result<(), Damaged> {
        let Some(session) = &mut self.session else {
            return Ok(());
        };
        self.asked = None;
        session.handle_frame(frame).map_err(|_| Damaged)
    }

    /// Appends the frames that are due for `peer`, until `out` has reached `limit` bytes.
    pub fn advance(
        &mut self,
        now: Instant,
        store: &Store,
        peer: Member,
        out: &mut Vec<u8>,
        limit: usize,
    ) {
        while out.len() < limit {
            // In order of priority: send strays, continue the current walk, begin the next walk,
            // end the round, and begin the next round.
            if let Some(segment) = pop_lowest(&mut self.strays) {
                let strays = store.strays_for(peer, segment);
                strays.for_each(|entry| out.extend_from_slice(&entry.frame));
            } else if self.session.is_some() {
                if !self.walk(now, store, peer, out) {
                    return;
                }
            } else if let Some(segment) = pop_lowest(&mut self.differing) {
                // Each session needs a different seed. The low 6 bits hold the segment.
                let seed = now.as_micros() << 6 | segment as u64;
                self.session = Some(Box::new(Session::new(
                    range_of(segment),
                    seed,
                    RETRY_TIMEOUT,
                )));
            } else if self.phase == Phase::Walking {
                // No segment is left, so the round is complete.
                self.phase = Phase::Resting;
                self.asked = None;
                self.rounds = self.rounds.saturating_add(1);
                return;
            } else {
                if self.phase == Phase::Resting && now >= self.next {
                    self.phase = Phase::Comparing;
                    Message::Compare(store.summaries(peer).to_vec()).write(out);
                    self.asked.get_or_insert(now);
                }
                return;
            }
        }
    }

    /// Takes one step of the session. Returns `false` if it has to wait for the peer.
    #[inline(never)]
    fn walk(&mut self, now: Instant, store: &Store, peer: Member, out: &mut Vec<u8>) -> bool {
        let Some(session) = &mut self.session else {
            return false;
        };
        session.handle_timeout(now);
        let mut buffer = [0; FRAME_LEN];
        let step = session.poll_step(now, store.shared(peer), &mut buffer);
        match step.expect("hashes are sorted and have 8 bytes") {
            Some(Step::Ask(question)) => {
                Message::Reconcile(Bytes(question)).write(out);
                self.asked.get_or_insert(now);
            }
            // The peer's own repair sends the records that only it has.
            Some(Step::Differs(_, Side::OnlyThere)) => {}
            Some(Step::Differs(hash, Side::OnlyHere | Side::Both)) => {
                let frames = store.sendable(hash_of(&hash));
                frames.for_each(|frame| out.extend_from_slice(frame));
            }
            None if session.is_done() => self.session = None,
            None => return false,
        }
        true
    }
}

/// Clears the lowest set bit, and returns its index. Returns `None` if no bit is set.
fn pop_lowest(bits: &mut u64) -> Option<usize> {
    let lowest = bits.trailing_zeros() as usize;
    *bits &= bits.checked_sub(1)?;
    Some(lowest)
}
