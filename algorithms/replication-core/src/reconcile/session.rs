//! The initiator of range-based set reconciliation.
//!
//! Its state is a short sorted list of *spans*: key ranges whose comparison is not finished, or not
//! *settled*. It sends the summaries of the open spans in a *question*. The peer's answer has a
//! *claim* for each range or sub-range, which settles it, names a differing key, or splits it.
//!
//! Differences are reported only from the front of the list. So all earlier keys are done, and one
//! key is enough to resume. If the list is full, its last two ranges merge into one that must be
//! asked about again. That costs a repeated question, but never loses a result.

use core::mem;

use clocks::Jitter;
use heapless::Vec;

use super::answer::LISTED_MAX;
use super::frame::{ANSWER, Claim, Header, QUESTION, Reader, Writer, check, len_min};
use super::key::{Key, Range, is_before};
use super::scan::{Stop, Verdict, compare, scan, summarise};
use super::{Error, Malformed, Side, Store, Summary};
use crate::timer::Timer;
use crate::{Duration, Instant};

/// The approximate size of the answer for one range, in bytes. A question has no more ranges than a
/// frame can answer.
const ANSWER_LEN: usize = 96;

/// One comparison of the local store with a peer's, for keys of up to `KEY` bytes.
///
/// | | |
/// |---|---|
/// | inputs | [`handle_frame`](Self::handle_frame), [`handle_timeout`](Self::handle_timeout) |
/// | outputs | [`poll_step`](Self::poll_step) until it gives `None`, then [`poll_timeout`](Self::poll_timeout) |
/// | queries | [`is_done`](Self::is_done), [`rest`](Self::rest) |
///
/// It remembers up to `RANGES` ranges of about `2 * KEY + 32` bytes each. Any number from 2 up
/// finds all differences. With 32 few questions are repeated, and with 256 a question asks about
/// many ranges at once, which saves round trips. The [module](super) shows the driving loop.
#[doc(alias = "anti-entropy")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Session<const KEY: usize, const RANGES: usize> {
    /// The id of the expected answer. A retransmission keeps it, so a slow answer still counts.
    ticket: u32,
    /// When the question is repeated, if one is in flight.
    timer: Timer,
    /// Whether a question is in flight.
    is_asking: bool,
    /// The ranges still being compared, in ascending order. The keys between them are settled.
    spans: Vec<Span<KEY>, RANGES>,
}

/// A range, and how far its comparison has got.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Span<const KEY: usize> {
    range: Range<KEY>,
    state: State,
}

/// The progress of comparing one range.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum State {
    /// The peer must be asked. The field caches the local summary once it is computed.
    Open(Option<Summary>),
    /// The peer has this summary, which is not compared yet.
    Summed(Summary),
    /// The peer has only the first key, with this digest, or no key at all.
    Listed(Option<u64>),
    /// Only the first key differs.
    Found(Side),
    /// Nothing more to report.
    Settled,
}

/// An output of a [`Session`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Step<'a, const KEY: usize> {
    /// Send this frame to the peer, which gives it to [`answer`](super::answer()).
    Ask(&'a [u8]),
    /// The stores differ in this key. It is after all keys that were reported before.
    Differs(Key<KEY>, Side),
}

impl<const KEY: usize, const RANGES: usize> Session<KEY, RANGES> {
    /// The smallest buffer for a frame, in bytes: `2 * KEY + 27`.
    pub const FRAME_MIN: usize = len_min(KEY);

    /// Begins to compare a range, usually [`Range::ALL`].
    ///
    /// `seed` must differ for each session with a peer, so that late answers to an earlier session
    /// are ignored. A question is retransmitted after each `timeout`, indefinitely; drop the
    /// session to give up.
    #[must_use]
    pub fn new(range: Range<KEY>, seed: u64, timeout: Duration) -> Self {
        const { assert!(RANGES >= 2, "a range cannot be split without room for two") };
        let [a, b, c, d, ..] = Jitter::new(seed).next_u64().to_be_bytes();
        let mut session = Self {
            ticket: u32::from_be_bytes([a, b, c, d]),
            timer: Timer::new(Instant::ZERO, timeout),
            is_asking: false,
            spans: Vec::new(),
        };
        if is_before(&range.from, range.end()) {
            let state = State::Open(None);
            session.insert(0, Span { range, state });
        }
        session
    }

    /// Handles an answer. One that is late, duplicated or for another session is ignored.
    ///
    /// # Errors
    ///
    /// [`Malformed`]; nothing changed.
    pub fn handle_frame(&mut self, frame: &[u8]) -> Result<(), Malformed> {
        if check::<KEY>(frame, ANSWER)?.ticket != self.ticket {
            return Ok(());
        }

        // With a new ticket, duplicates of this answer are ignored.
        self.ticket = self.ticket.wrapping_add(1);
        self.is_asking = false;

        let mut answer = Reader::<KEY>::new(frame);
        while let Some(claim) = answer.next() {
            let state = match claim {
                Claim::Open => continue,
                Claim::Empty => State::Listed(None),
                Claim::Summary(theirs) => State::Summed(theirs),
                Claim::Only(digest) => State::Listed(Some(digest)),
                Claim::Same => State::Settled,
                Claim::Missing => State::Found(Side::OnlyThere),
                Claim::Changed => State::Found(Side::Both),
            };
            self.on_claim(&answer.range, state);
        }
        Ok(())
    }

    /// Handles the timer. If the answer is overdue, the next step repeats the question.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.timer.fire(now, self.poll_timeout()) {
            self.is_asking = false;
        }
    }

    /// The next difference or the next question, which is written into `buffer`. `None` if the
    /// session waits or [is done](Self::is_done).
    ///
    /// The caller sets the pace: it may repair each key before it polls again.
    ///
    /// # Errors
    ///
    /// [`Error`], but never `Malformed`. No difference is lost or repeated if the caller polls
    /// again later.
    pub fn poll_step<'a, S: Store>(
        &mut self,
        now: Instant,
        mut store: S,
        buffer: &'a mut [u8],
    ) -> Result<Option<Step<'a, KEY>>, Error<S::Error>> {
        if buffer.len() < Self::FRAME_MIN {
            return Err(Error::BufferTooSmall);
        }

        // Compare all spans, but report only from the first unsettled one, to keep keys in order.
        let mut is_front = true;
        for span in &mut self.spans {
            span.compare(&mut store)?;
            if is_front && let Some((key, side)) = span.take_difference(&mut store)? {
                return Ok(Some(Step::Differs(key, side)));
            }
            is_front &= span.state == State::Settled;
        }
        self.drop_settled();

        if self.is_asking {
            return Ok(None);
        }
        let Some(question) = self.ask(&mut store, buffer)? else {
            return Ok(None);
        };
        self.timer.observe(now);
        self.timer.restart();
        self.is_asking = true;
        Ok(Some(Step::Ask(question)))
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.is_asking.then(|| self.timer.timeout(self.timer.due))
    }

    /// Whether all differences have been reported.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.rest().is_none()
    }

    /// The range that is still to be compared. A new session over it resumes this one, even after a
    /// restart.
    #[must_use]
    pub fn rest(&self) -> Option<Range<KEY>> {
        let first = self
            .spans
            .iter()
            .find(|span| span.state != State::Settled)?;
        Some(Range {
            from: first.range.from,
            until: self.spans.last()?.range.until,
        })
    }

    /// Applies the peer's claim about `range`, which must be an open span or a prefix of one. Any
    /// other claim is ignored: it was not requested, or its span was merged away.
    fn on_claim(&mut self, range: &Range<KEY>, state: State) {
        if self.spans.is_full() {
            self.drop_settled();
        }

        let is_asked_span = |span: &Span<KEY>| {
            matches!(span.state, State::Open(_)) && span.range.from == range.from
        };
        let Some(index) = self.spans.iter().position(is_asked_span) else {
            return;
        };
        let Some(span) = self.spans.get_mut(index) else {
            return;
        };
        if span.range.until == range.until {
            span.state = state;
            return;
        }

        // The claim covers only a prefix, so split the span. The rest stays open, and the prefix
        // needs a span of its own unless it is settled.
        let Some(until) = range
            .until
            .filter(|until| is_before(until, span.range.end()))
        else {
            return;
        };
        if state != State::Settled && self.spans.is_full() && !self.merge_last_two(index) {
            return;
        }
        if let Some(span) = self.spans.get_mut(index) {
            span.range.from = until;
            span.state = State::Open(None);
        }
        if state != State::Settled {
            let range = *range;
            self.insert(index, Span { range, state });
        }
    }

    fn drop_settled(&mut self) {
        self.spans.retain(|span| span.state != State::Settled);
    }

    /// Merges the last two ranges into an open one, unless the one at `index` is the last. Returns
    /// whether it did.
    fn merge_last_two(&mut self, index: usize) -> bool {
        let Some([.., before, last]) = self.spans.get_mut(index..) else {
            return false;
        };
        before.range.until = last.range.until;
        before.state = State::Open(None);
        self.spans.pop();
        true
    }

    /// Inserts a span at `index`; the list must have room. `Vec::insert` is avoided, because it
    /// would link panic code into the firmware.
    fn insert(&mut self, index: usize, mut span: Span<KEY>) {
        for later in self.spans.iter_mut().skip(index) {
            mem::swap(later, &mut span);
        }
        let _: Result<(), _> = self.spans.push(span);
    }

    /// Writes a question about as many open ranges as the answer frame and the list have room for.
    /// Returns the frame, or `None` if no span is left.
    fn ask<'a, S: Store>(
        &mut self,
        store: &mut S,
        buffer: &'a mut [u8],
    ) -> Result<Option<&'a [u8]>, Error<S::Error>> {
        let Some(first) = self.spans.first() else {
            return Ok(None);
        };

        let mut free_spans = RANGES.saturating_sub(self.spans.len());
        let mut answer_room = buffer.len();
        let header = Header {
            kind: QUESTION,
            ticket: self.ticket,
            room: u8::try_from(free_spans.saturating_sub(1)).unwrap_or(u8::MAX),
        };
        let mut out = Writer::new(buffer, header, &first.range.from);

        for Span { range, state } in &mut self.spans {
            let State::Open(known) = state else {
                continue;
            };
            let own = match *known {
                Some(own) => own,
                None => *known.insert(summarise(store, range)?),
            };
            // The ranges of a frame are adjacent, so an `Open` claim bridges the gap before this
            // one.
            out.push(&Claim::Open, Some(&range.from));
            out.push(&Claim::of(own), range.until.as_ref());

            // Reserve spans and bytes for the expected answer, and stop if the answer for one more
            // range might not fit. A range is expected to come back in `LISTED_MAX / 2` parts.
            free_spans = free_spans.saturating_sub(usize::from(LISTED_MAX / 2));
            answer_room = answer_room.saturating_sub(ANSWER_LEN);
            if out.is_full || free_spans < usize::from(LISTED_MAX) || answer_room < ANSWER_LEN {
                break;
            }
        }
        Ok(Some(out.finish()))
    }
}

impl<const KEY: usize> Span<KEY> {
    /// If the span holds a summary from the peer, compares it with the store and updates the state.
    fn compare<S: Store>(&mut self, store: &mut S) -> Result<(), Error<S::Error>> {
        if let State::Summed(theirs) = self.state {
            self.state = match compare(store, &self.range, &theirs)? {
                Verdict::Same => State::Settled,
                Verdict::One(key, side) => {
                    self.range.from = key;
                    State::Found(side)
                }
                Verdict::Unknown(own, _) => State::Open(Some(own)),
            };
        }
        Ok(())
    }

    /// Returns the first differing key of this span, if it is known, and advances the span past it.
    fn take_difference<S: Store>(
        &mut self,
        store: &mut S,
    ) -> Result<Option<(Key<KEY>, Side)>, Error<S::Error>> {
        // The peer has at most the range's first key. Compare that key, and then advance to the
        // next local key, which the peer lacks.
        while let State::Listed(theirs) = self.state {
            let part = scan(store, &self.range, Stop::Next)?;
            let own = part.digest;
            let next = part.stop;
            let key = self.range.from;
            self.state = next.map_or(State::Settled, |_| State::Listed(None));
            self.range.from = next.unwrap_or(key);
            match (own, theirs) {
                (Some(_), None) => return Ok(Some((key, Side::OnlyHere))),
                (None, Some(_)) => return Ok(Some((key, Side::OnlyThere))),
                _ if own != theirs => return Ok(Some((key, Side::Both))),
                _ => {}
            }
        }

        let State::Found(side) = self.state else {
            return Ok(None);
        };
        self.state = State::Settled;
        Ok(Some((self.range.from, side)))
    }
}
