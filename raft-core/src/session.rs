//! Client sessions: commands take effect exactly once, however often a client retries them.
//!
//! A client that gets no reply, because it was lost or the leader failed, retries its command, and
//! the log then holds it twice. Remembering every executed command would take unbounded memory.
//! Forgetting them by the local clock would make replicas diverge.
//!
//! So the state machine keeps a table of sessions that only committed commands change. A client
//! registers, and the index of that entry becomes its session id. It numbers its commands, and
//! sends with each the lowest number that it has no reply for. Earlier replies are dropped; later
//! ones are kept for retries. A full table evicts the session whose last use has the lowest log
//! index, so all replicas evict the same one. An evicted client gets [`Outcome::Expired`], never a
//! second execution.
//!
//! # Capacities
//!
//! **The three capacities are part of the state machine's version.** They decide which sessions are
//! evicted and which commands are too far ahead, so members with different capacities diverge.
//!
//! All members must change them at the same log index: at a committed command that says so, or
//! while all are stopped with the same entries applied. Up to that index, each member uses the old
//! table, including after a restart and for older snapshots. At that index it calls
//! [`Sessions::restore_enlarged`]. A table cannot shrink.
//!
//! # Requirements on the state machine
//!
//! - Pass every committed command through [`Sessions::begin`], on followers too.
//! - Include the table in every snapshot ([`Sessions::encode`], [`Sessions::restore`]).
//! - Apply each entry once. If the state and the applied index are stored separately, a crash can
//!   cause entries to be applied again, and the replica diverges: a command that was too far ahead
//!   may now execute, and a closed session reopens. The table detects only some such cases, see
//!   [`OutOfOrder`].
//!
//! # Requirements on the client
//!
//! - Pick a random nonce for each session. If a first registration returns a session that is not
//!   new, pick another nonce and register again ([`Registered::is_new`]).
//! - Never change or reuse the session and number of a command that was sent, even after giving up
//!   on it. A copy may still be in flight.
//! - Keep at most `OUTSTANDING` numbers in flight, counted from the first unanswered one.
//! - The nonce of a session that is gone can open a new one. Commands sent under the old session
//!   are expired, with unknown outcome, and do not carry over.
//! - After [`Outcome::Expired`], check the state and decide what to repeat before registering
//!   again.
//!
//! # Example
//!
//! ```
//! use raft_core::session::{Outcome, Registered, Request, SessionId, Sessions};
//! use raft_core::{Entry, EntryId, EntryKind, LogIndex, Term};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! enum Command {
//!     Register { nonce: u64 },
//!     Add { request: Request, amount: u32 },
//! }
//!
//! /// Eight clients with four commands in flight each. A reply is a four-byte sum.
//! #[derive(Default)]
//! struct Counter {
//!     sum: u32,
//!     sessions: Sessions<8, 4, 4>,
//! }
//!
//! #[derive(PartialEq, Debug)]
//! enum Answer {
//!     Registered { session: SessionId, is_new: bool },
//!     Sum(u32),
//!     /// The client has already acknowledged this reply.
//!     Forgotten,
//!     /// Too far ahead. Retry after receiving the older replies.
//!     Ahead,
//!     /// The outcome is unknown. Check the state, and register again.
//!     Expired,
//!     /// The command is invalid.
//!     Refused,
//! }
//!
//! impl Counter {
//!     /// Called on every member with each entry from `poll_committed`.
//!     fn apply(&mut self, entry: Entry<'_>) -> Answer {
//!         let index = entry.id.index;
//!         match postcard::from_bytes(entry.payload) {
//!             Ok(Command::Register { nonce }) => match self.sessions.register(index, nonce) {
//!                 Ok(Registered { session, is_new, .. }) => Answer::Registered { session, is_new },
//!                 Err(_) => Answer::Refused,
//!             },
//!             Ok(Command::Add { request, amount }) => match self.sessions.begin(index, request) {
//!                 Outcome::Fresh(mut place) => {
//!                     self.sum = self.sum.wrapping_add(amount);
//!                     let fits = place.record(&self.sum.to_le_bytes());
//!                     fits.map_or(Answer::Refused, |()| Answer::Sum(self.sum))
//!                 }
//!                 Outcome::Repeated(answer) => match answer.first_chunk() {
//!                     Some(sum) => Answer::Sum(u32::from_le_bytes(*sum)),
//!                     None => Answer::Refused,
//!                 },
//!                 Outcome::Forgotten => Answer::Forgotten,
//!                 Outcome::Ahead => Answer::Ahead,
//!                 Outcome::Expired => Answer::Expired,
//!                 Outcome::Contradictory => Answer::Refused,
//!             },
//!             Err(_) => Answer::Refused,
//!         }
//!     }
//! }
//!
//! let mut counter = Counter::default();
//! let mut commit = |index, command: &Command| {
//!     let (id, kind) = (EntryId::new(LogIndex::new(index), Term::new(1)), EntryKind::Command);
//!     let mut buffer = [0; 64];
//!     let payload = postcard::to_slice(command, &mut buffer).expect("a small command");
//!     counter.apply(Entry { id, kind, payload })
//! };
//! let (session, nonce) = (SessionId::new(2), 77);
//! let registered = Answer::Registered { session, is_new: true };
//! assert_eq!(commit(2, &Command::Register { nonce }), registered);
//! let add = |session, number, first_unacknowledged| {
//!     let request = Request { session, nonce, number, first_unacknowledged };
//!     Command::Add { request, amount: 5 }
//! };
//! assert_eq!(commit(3, &add(session, 0, 0)), Answer::Sum(5));
//! assert_eq!(commit(4, &add(session, 0, 0)), Answer::Sum(5)); // committed twice, added once
//! assert_eq!(commit(5, &add(session, 1, 1)), Answer::Sum(10)); // the client has the first answer
//! assert_eq!(commit(6, &add(session, 0, 0)), Answer::Forgotten);
//! assert_eq!(commit(7, &add(session, 5, 1)), Answer::Ahead);
//! assert_eq!(commit(8, &add(SessionId::new(1), 0, 0)), Answer::Expired);
//! ```
//!
//! # Deviations
//!
//! The design follows `[Ongaro14 §6.3]`, with three differences:
//!
//! - There, sessions expire by the leader's clock, replicated through the log, and clients send
//!   keep-alives. Here only a full table expires sessions. No time enters the log, and an idle
//!   client costs nothing until its slot is needed.
//! - There, a registration that commits twice opens two sessions. Here the nonce finds the first
//!   one again, because in a small table orphaned sessions would evict live ones.
//! - Requests carry the nonce too, so that they are not mistaken for those of a client that got the
//!   same id from another group.
//!
//! # Size and cost
//!
//! A reply takes `4 + ANSWER_BYTES` bytes, rounded up to a multiple of two. A session takes 32
//! bytes plus `OUTSTANDING` replies, rounded up to a multiple of eight, and the table adds eight
//! bytes (`cargo test -p quorate-raft-core --test all session -- --nocapture`).
//!
//! [`Sessions::begin`] does a binary search and visits at most `OUTSTANDING` replies.
//! [`Sessions::register`] is linear in the number of sessions, and [`Sessions::restore`] is
//! quadratic.

mod client;
mod encoding;

use core::fmt;
use core::num::ParseIntError;
use core::str::FromStr;

use heapless::Vec;
use serde::{Deserialize, Serialize};

pub use client::{AnswerTooLong, Place};
pub use encoding::{BufferTooSmall, DecodeError};

use crate::types::LogIndex;
use client::Session;

/// A session's id: the log index of the entry that registered it.
///
/// It is unique only within one group. A [`Request`] also carries the nonce, which tells the
/// session from one with the same id in another group, or in a recreated one.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct SessionId(u64);

impl SessionId {
    /// The session with this number.
    pub const fn new(session: u64) -> Self {
        SessionId(session)
    }

    /// The plain number.
    pub const fn value(self) -> u64 {
        self.0
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for SessionId {
    type Err = ParseIntError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(SessionId)
    }
}

/// The session header that a client sends with each command. In a retry, only
/// `first_unacknowledged` may have grown.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Request {
    /// The session id that the registration returned.
    pub session: SessionId,
    /// The nonce that the session was registered with. Another group may have given the same id to
    /// another client, so both must match.
    pub nonce: u64,
    /// The command's sequence number in the session, from 0. A retry has the same number.
    pub number: u64,
    /// The lowest number that the client has no reply for, at most `number`. Earlier replies are
    /// dropped, even if this command's outcome is `Forgotten` or `Ahead`.
    pub first_unacknowledged: u64,
}

/// What the state machine must do with a committed command.
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "only `Fresh` may be executed"]
pub enum Outcome<'a, const ANSWER_BYTES: usize> {
    /// Execute the command now, and record its reply. It counts as executed even if no reply is
    /// recorded.
    Fresh(Place<'a, ANSWER_BYTES>),
    /// The command was already executed, with this reply. Empty if none was recorded.
    Repeated(&'a [u8]),
    /// Do not execute. The client has acknowledged the reply, so it was dropped. This is a delayed
    /// duplicate, or a bug in the client.
    Forgotten,
    /// Do not execute. The number is `OUTSTANDING` or more beyond the first unacknowledged one.
    ///
    /// Nothing is recorded, so the client can retry after it has received older replies. Even
    /// without a retry, a delayed duplicate may execute once there is room, so the number must not
    /// be reused.
    Ahead,
    /// Do not execute. `first_unacknowledged` is above `number`, which is a bug in the client. No
    /// reply was dropped, but the session counts as used.
    Contradictory,
    /// Do not execute. No session has this id and nonce: it was evicted or closed, never existed,
    /// or the id belongs to another client. Whether earlier commands were executed is unknown.
    /// Nothing changed.
    Expired,
}

/// The result of a registration.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Registered {
    /// The client's session.
    pub session: SessionId,
    /// Whether this entry opened the session.
    ///
    /// If not, an earlier registration had the same nonce: a duplicate of this one, another
    /// client's, or this client's before a restart. A client on its first attempt must pick another
    /// nonce and register again. A client that has retried cannot tell these cases apart, so it
    /// should use a new nonce for each attempt unless its nonces are truly random, even across
    /// restarts.
    pub is_new: bool,
    /// The session that was evicted because the table was full.
    pub evicted: Option<SessionId>,
}

/// A new registration's index is not above all sessions in the table. Nothing changed.
///
/// The state machine applied entries out of order or twice, or registered twice in one entry.
///
/// Not every such mistake is detected. A registration that is applied again goes unnoticed while
/// its session is in the table, or after the newest sessions were closed. Other commands are never
/// checked for their order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct OutOfOrder {
    /// The newest session of the table.
    pub newest: SessionId,
}

impl fmt::Display for OutOfOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "session {} is registered already: apply entries in the order of the log",
            self.newest
        )
    }
}

impl core::error::Error for OutOfOrder {}

/// The client sessions of a state machine: at most `SESSIONS`, each with at most `OUTSTANDING`
/// commands in flight, whose answers have at most `ANSWER_BYTES` bytes.
///
/// The contents depend only on the committed commands, so equal histories give equal tables with
/// equal encodings. [The module](self) has an example.
#[doc(alias("exactly-once", "deduplication"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Sessions<const SESSIONS: usize, const OUTSTANDING: usize, const ANSWER_BYTES: usize> {
    /// Sorted by id, which is the order of registration.
    sessions: Vec<Session<OUTSTANDING, ANSWER_BYTES>, SESSIONS>,
}

impl<const SESSIONS: usize, const OUTSTANDING: usize, const ANSWER_BYTES: usize>
    Sessions<SESSIONS, OUTSTANDING, ANSWER_BYTES>
{
    /// An empty table. It fails to compile unless `SESSIONS` and `OUTSTANDING` are 1 to 65,535, and
    /// `ANSWER_BYTES` is below 65,535.
    pub const fn new() -> Self {
        const {
            assert!(SESSIONS > 0 && SESSIONS <= 0xffff);
            assert!(OUTSTANDING > 0 && OUTSTANDING <= 0xffff);
            assert!(ANSWER_BYTES < 0xffff);
        }
        Sessions {
            sessions: Vec::new(),
        }
    }

    /// Opens a session for the committed registration at `index`, or finds the one that an earlier
    /// registration with this `nonce` opened. A full table evicts the session least recently used.
    ///
    /// # Errors
    ///
    /// [`OutOfOrder`] unless `index` is above every session id in the table; nothing changed.
    pub fn register(&mut self, index: LogIndex, nonce: u64) -> Result<Registered, OutOfOrder> {
        if let Some(found) = self
            .sessions
            .iter_mut()
            .find(|existing| existing.nonce == nonce)
        {
            found.mark_used(index);
            return Ok(Registered {
                session: found.id,
                is_new: false,
                evicted: None,
            });
        }
        let session = SessionId::new(index.value());
        if let Some(newest) = self.sessions.last().map(|existing| existing.id)
            && newest >= session
        {
            return Err(OutOfOrder { newest });
        }
        let evicted = self.sessions.is_full().then(|| self.evict()).flatten();
        // Cannot fail: a full table has just evicted a session.
        let _ = self.sessions.push(Session::new(session, nonce));
        Ok(Registered {
            session,
            is_new: true,
            evicted,
        })
    }

    /// Closes a session, for a committed command from its client. Returns `false` if no session has
    /// that id and nonce.
    pub fn unregister(&mut self, session: SessionId, nonce: u64) -> bool {
        let exists = self.find(session, nonce).is_some();
        if exists {
            self.sessions.retain(|other| other.id != session);
        }
        exists
    }

    /// Decides whether to execute the command committed at `index`, and marks its session as used.
    pub fn begin(&mut self, index: LogIndex, request: Request) -> Outcome<'_, ANSWER_BYTES> {
        let Some(session) = self.find(request.session, request.nonce) else {
            return Outcome::Expired;
        };
        session.mark_used(index);
        if request.first_unacknowledged > request.number {
            return Outcome::Contradictory;
        }
        session.acknowledge(request.first_unacknowledged);
        session.begin(request.number)
    }

    /// Whether a session with this id exists.
    pub fn contains(&self, session: SessionId) -> bool {
        self.position(session).is_some()
    }

    /// The number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    fn position(&self, session: SessionId) -> Option<usize> {
        let found = self
            .sessions
            .binary_search_by_key(&session, |other| other.id);
        found.ok()
    }

    fn find(
        &mut self,
        session: SessionId,
        nonce: u64,
    ) -> Option<&mut Session<OUTSTANDING, ANSWER_BYTES>> {
        let position = self.position(session)?;
        let found = self.sessions.get_mut(position)?;
        (found.nonce == nonce).then_some(found)
    }

    /// Removes the least recently used session, by log index.
    fn evict(&mut self) -> Option<SessionId> {
        let oldest = self.sessions.iter();
        let oldest = oldest
            .min_by_key(|session| (session.last_used, session.id))?
            .id;
        self.sessions.retain(|session| session.id != oldest);
        Some(oldest)
    }
}

impl<const SESSIONS: usize, const OUTSTANDING: usize, const ANSWER_BYTES: usize> Default
    for Sessions<SESSIONS, OUTSTANDING, ANSWER_BYTES>
{
    fn default() -> Self {
        Self::new()
    }
}
