//! The PBFT client. It sends each request to all members, and accepts a result once f + 1 of them
//! agree, `[Castro99 §4.1]`. At most f members are Byzantine, so one of those is honest.
//!
//! Reads are ordered like all other requests. The paper's read-only optimisation can keep a client
//! from ever getting a result, `[Berger21]`.

use core::fmt;

use clocks::{Latest, Reading};

use crate::keys::{debug_without_keys, domain};
use crate::members::{Set, Table};
use crate::request::OwnedRequest;
use crate::wire::{ENVELOPE_BYTES, REQUEST_BYTES};
use crate::{Digest, Duration, Frame, Group, Instant, Keys, Message, Party, Refusal, Request};

/// A client with one request in flight. Commands have at most `B` bytes.
///
/// Call [`request`](Client::request), send the frames from
/// [`poll_transmit`](Client::poll_transmit), and pass in frames and timeouts until there is an
/// [`Outcome`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Client<K, const B: usize> {
    group: Group,
    keys: K,
    /// This client's id.
    me: u16,
    /// The time between retransmissions.
    interval: Duration,
    /// The latest reading of the clock.
    time: Latest,
    /// The latest request, or the null request before the first one.
    request: OwnedRequest<B>,
    /// When to retransmit the request; `None` once it has an outcome.
    retransmit_at: Option<Instant>,
    /// The members that the request must still be sent to.
    unsent: Set,
    /// The members that have replied to this request.
    answered: Set,
    /// The digest of each such member's result. The table fits the largest group, in which f is 4.
    results: Table<Digest, 4>,
    /// The members that have executed a later request of this client.
    superseding: Set,
}

impl<K: fmt::Debug, const B: usize> fmt::Debug for Client<K, B> {
    debug_without_keys! {
        Client:
        group, me, interval, time, request, retransmit_at, unsent, answered, results, superseding,
    }
}

/// The outcome of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome<'a> {
    /// The request was executed exactly once, with this result.
    Done(&'a [u8]),
    /// The group has executed a later request of this client, and will no longer execute this one.
    /// Continue with larger numbers.
    Superseded,
}

/// Why a request was rejected. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RequestError {
    /// The command has more than `B` bytes.
    TooLong,
    /// The number is not larger than the last one.
    OldNumber,
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooLong => "the command has more than B bytes",
            Self::OldNumber => "each request needs a larger number than the last, from 1",
        })
    }
}

impl core::error::Error for RequestError {}

impl<K: Keys, const B: usize> Client<K, B> {
    /// The longest frame that a client sends or gets.
    pub const FRAME_BYTES: usize = ENVELOPE_BYTES + REQUEST_BYTES + B;

    /// Creates client `me` of a group. It retransmits after each `interval`, which is at least a
    /// microsecond.
    pub fn new(group: Group, me: u16, keys: K, interval: Duration) -> Self {
        const { assert!(B <= 60_000, "a command has at most 60,000 bytes") };
        Client {
            group,
            keys,
            me,
            interval: interval.max(Duration::from_micros(1)),
            time: Latest::default(),
            request: OwnedRequest::NULL,
            retransmit_at: None,
            unsent: Set::EMPTY,
            answered: Set::EMPTY,
            results: Table::new(Digest::NULL),
            superseding: Set::EMPTY,
        }
    }

    /// Submits a request, and abandons any pending one. The abandoned request may still be
    /// executed, but not after this one.
    ///
    /// `number` must exceed every number that this client has used, even before a restart: persist
    /// it first, or take it from a clock. A reused number may return the result of the earlier
    /// command.
    ///
    /// # Errors
    ///
    /// See [`RequestError`].
    pub fn request(
        &mut self,
        now: Instant,
        number: u64,
        command: &[u8],
    ) -> Result<(), RequestError> {
        if command.len() > B {
            return Err(RequestError::TooLong);
        }
        if number <= self.request.number() {
            return Err(RequestError::OldNumber);
        }

        let request = Request::new(self.group, &self.keys, self.me, number, command);
        self.request = OwnedRequest::new(Some(&request));
        self.answered = Set::EMPTY;
        self.superseding = Set::EMPTY;

        // Sending restarts the only timer, so a correction of the clock needs nothing more.
        _ = self.time.observe(now);
        self.schedule_send();
        Ok(())
    }

    /// Handles an incoming frame. Returns the request's outcome exactly once.
    ///
    /// # Errors
    ///
    /// See [`Refusal`].
    pub fn handle_frame<'a>(&mut self, bytes: &'a [u8]) -> Result<Option<Outcome<'a>>, Refusal> {
        let frame = Frame::decode(bytes)?;
        let from = match (frame.sender(), frame.receiver()) {
            (Party::Member(from), Party::Client(to))
                if to == self.me && from < self.group.members() =>
            {
                from
            }
            _ => return Err(Refusal::Stranger),
        };
        frame.authenticate(&self.group, &self.keys)?;

        let Message::Reply { number, result } = *frame.message() else {
            return Ok(None);
        };
        // Ignore a reply that comes after the outcome, or that answers an earlier request.
        if self.retransmit_at.is_none() || number < self.request.number() {
            return Ok(None);
        }

        // Count the members that report the same outcome as this one.
        let (agreeing, outcome) = if number > self.request.number() {
            self.superseding.insert(from);
            (self.superseding.len(), Outcome::Superseded)
        } else {
            let digest = self.keys.digest(&[domain::REPLY, result]);
            self.answered.insert(from);
            self.results.set(from, digest);
            (
                self.results.count(self.answered, |other| *other == digest),
                Outcome::Done(result),
            )
        };

        // Up to f members may lie, so it takes f + 1 to include an honest one.
        if agreeing <= self.group.liars_max() {
            return Ok(None);
        }

        self.retransmit_at = None;
        self.unsent = Set::EMPTY;
        Ok(Some(outcome))
    }

    /// Runs the retransmit timer. Later calls correct a clock reading far in the future; see
    /// [`clocks::Latest`].
    pub fn handle_timeout(&mut self, now: Instant) {
        let Some(due) = self.poll_timeout() else {
            return;
        };
        // An early call does nothing, unless the reading is behind the latest one: it may then
        // correct the clock.
        if now < due && now >= self.time.now() {
            return;
        }

        let is_corrected = matches!(self.time.observe(now), Reading::Corrected { .. });
        if is_corrected || self.retransmit_at.is_some_and(|due| due <= now) {
            self.schedule_send();
        }
    }

    /// The next frame and its recipient. A frame that does not fit is dropped; see
    /// [`FRAME_BYTES`](Self::FRAME_BYTES).
    pub fn poll_transmit<'b>(&mut self, buffer: &'b mut [u8]) -> Option<(Party, &'b [u8])> {
        let to = Party::Member(self.unsent.pop()?);
        let parties = (Party::Client(self.me), to);
        let message = Message::Request(self.request.get()?);
        Some((
            to,
            Frame::encode(self.group, &self.keys, parties, &message, buffer)?,
        ))
    }

    /// When to call [`handle_timeout`](Client::handle_timeout); `None` while no request waits for
    /// its outcome.
    pub const fn poll_timeout(&self) -> Option<Instant> {
        // If the clock may have been misread, `retransmit_at` may be wrong too, so the clock is
        // read again first.
        match (self.retransmit_at, self.time.poll_timeout()) {
            (Some(_), Some(recheck)) => Some(recheck),
            (retransmit_at, _) => retransmit_at,
        }
    }

    /// Schedules the request for all members, and restarts the retransmit timer.
    fn schedule_send(&mut self) {
        self.retransmit_at = Some(self.time.now().saturating_add(self.interval));
        self.unsent = self.group.all();
    }
}

/// The keys are secret and are left out.
#[cfg(feature = "defmt")]
impl<K, const B: usize> defmt::Format for Client<K, B> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Client {{ me: {}, again: {}, .. }}",
            self.me,
            self.retransmit_at
        );
    }
}
