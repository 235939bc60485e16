//! Anti-entropy with one peer: finds the records that differ, and sends this node's state of them. The peer does the same.
//!
//! A round begins with every new connection and then every few seconds. One message compares all segments; a session of
//! `reconcile` walks through each that differs. The first round also hands over *strays*: records that the peer owns and this node
//! does not, because it took a write while no owner was reachable or because the roster has changed.

use replication_core::reconcile::{Session, Side, Step};
use replication_core::{Duration, Instant, Member};

use crate::frame::{Bytes, Damaged, Message};
use crate::node::Protocol;
use crate::store::{Store, hash_of, range_of};

/// The maximum length of a reconciliation request or answer.
pub const FRAME_LEN: usize = 16 << 10;
/// From one round to the next.
const REST: Duration = Duration::from_secs(5);
/// Until a question is asked again.
const RETRY_TIMEOUT: Duration = Duration::from_millis(250);

/// The state of anti-entropy with one peer.
#[derive(Debug)]
pub struct Repair {
    me: Member,
    peer: Member,
    /// A bit for each segment whose strays are not sent yet.
    strays: u64,
    /// A bit for each segment that is still to be walked.
    differing: u64,
    session: Option<Box<Session<8, 256>>>,
    /// When the segments are compared next.
    next: Instant,
    /// Since when it waits for an answer.
    pub asked: Option<Instant>,
    /// Whether the last comparison found no difference.
    pub is_level: bool,
    /// How many rounds are complete.
    pub rounds: u32,
    protocol: Protocol,
    phase: Phase,
    /// How many answers will still arrive for comparisons under an earlier roster.
    stale_answers: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Resting,
    Comparing,
    Walking,
}

impl Repair {
    /// For a new connection.
    pub fn new(me: Member, peer: Member, protocol: Protocol) -> Self {
        Self {
            me,
            peer,
            strays: u64::MAX,
            differing: 0,
            session: None,
            next: Instant::ZERO,
            asked: None,
            is_level: false,
            rounds: 0,
            protocol,
            phase: Phase::Resting,
            stale_answers: 0,
        }
    }

    /// Begins again, because the roster has changed.
    pub fn restart(&mut self) {
        let is_due = self.protocol == Protocol::Current && self.phase == Phase::Comparing;
        *self = Self {
            stale_answers: self.stale_answers + u32::from(is_due),
            ..Self::new(self.me, self.peer, self.protocol)
        };
    }

    /// The peer says which segments differ.
    pub fn handle_differing(&mut self, now: Instant, segments: u64) {
        if self.stale_answers > 0 || self.phase != Phase::Comparing {
            // It answers a question that was repeated, or one from before the roster changed.
            self.stale_answers = self.stale_answers.saturating_sub(1);
            return;
        }
        self.phase = Phase::Walking;
        (self.differing, self.is_level, self.asked) = (segments, segments == 0, None);
        self.next = now.saturating_add(REST);
    }

    /// The peer answers a question.
    pub fn handle_answer(&mut self, frame: &[u8]) -> Result<(), Damaged> {
        let Some(session) = &mut self.session else {
            return Ok(());
        };
        self.asked = None;
        session.handle_frame(frame).map_err(|_| Damaged)
    }

    /// Appends what is to be sent now, until `out` has reached `limit` bytes.
    pub fn advance(&mut self, now: Instant, store: &Store, out: &mut Vec<u8>, limit: usize) {
        while out.len() < limit {
            if let Some(segment) = pop(&mut self.strays) {
                let entries = store.segment(segment);
                let strays = entries
                    .filter(|it| it.owners.contains(self.peer) && !it.owners.contains(self.me));
                strays.for_each(|it| out.extend_from_slice(&it.frame));
            } else if self.session.is_some() {
                if !self.walk(now, store, out) {
                    return;
                }
            } else if let Some(segment) = pop(&mut self.differing) {
                let seed = now.as_micros() << 6 | segment as u64;
                self.session = Some(Box::new(Session::new(
                    range_of(segment),
                    seed,
                    RETRY_TIMEOUT,
                )));
            } else if self.phase == Phase::Walking {
                (self.phase, self.asked) = (Phase::Resting, None);
                self.rounds = self.rounds.saturating_add(1);
                return;
            } else {
                // A node of a278bbd8 drops its answer if it has not dialled this one yet.
                let may_ask = self.phase == Phase::Resting || self.protocol == Protocol::Released;
                if may_ask && now >= self.next {
                    self.phase = Phase::Comparing;
                    Message::Compare(store.summaries(self.peer).to_vec()).write(out);
                    self.next = now.saturating_add(RETRY_TIMEOUT);
                    self.asked.get_or_insert(now);
                }
                return;
            }
        }
    }

    /// Takes one step of the session, and says whether there may be another.
    #[inline(never)]
    fn walk(&mut self, now: Instant, store: &Store, out: &mut Vec<u8>) -> bool {
        let Some(session) = &mut self.session else {
            return false;
        };
        session.handle_timeout(now);
        let mut buffer = [0; FRAME_LEN];
        let step = session.poll_step(now, store.shared(self.peer), &mut buffer);
        match step.expect("hashes are sorted and have 8 bytes") {
            Some(Step::Ask(question)) => {
                Message::Reconcile(Bytes(question)).write(out);
                self.asked.get_or_insert(now);
            }
            Some(Step::Differs(_, Side::OnlyThere)) => {}
            Some(Step::Differs(hash, Side::OnlyHere | Side::Both)) => {
                let frames = store.sendable(hash_of(&hash));
                frames.for_each(|it| out.extend_from_slice(it));
            }
            None if session.is_done() => self.session = None,
            None => return false,
        }
        true
    }
}

fn pop(bits: &mut u64) -> Option<usize> {
    let lowest = bits.trailing_zeros() as usize;
    *bits &= bits.checked_sub(1)?;
    Some(lowest)
}
