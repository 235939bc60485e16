//! The driver of a Multi-Paxos log. One step at a time, it applies decisions, persists and sends.

use clocks::{Canonical, Duration, Instant};
use paxos_core::multi::{Frame, Link, Multi, ReadState, Recovered, Slot, Survey};
use paxos_core::{EnterError, Epoch};
use proof_kit::clients::Answer;
use proof_kit::{Process, Random, random::Stream};
use quorum::Member;

use super::mode::{Command, Mode, Node, WINDOW};
use super::state::State;
use super::{FRAME, HEAD_BYTES, JOURNAL, Log, Outbox, STATE, Seat, Wait};
use crate::paxos::Fact;

/// The journal is rewritten after this many records.
const RECORDS_MAX: usize = 12;
/// No record takes more with its epoch, nor a frame.
const BUFFER_BYTES: usize = 512;

type Memory<M> = Recovered<<M as Mode>::Value, WINDOW>;

const _: () = assert!(Recovered::<Link<Command>, WINDOW>::RECORD_BYTES_MAX + 4 <= BUFFER_BYTES);

impl<M: Mode> Log<M> {
    /// Reads the journal. It may still be that of an earlier epoch, which `restore` must notice.
    pub(super) fn replay<'a>(&mut self, journal: impl Iterator<Item = &'a [u8]>) -> Memory<M> {
        let mut recovered = Recovered::blank();
        for record in journal {
            self.records += 1;
            let tagged = u32::take(record).ok();
            let tagged = tagged.filter(|(of, _)| *of <= self.state.epoch);
            if let Some((_, record)) = tagged {
                recovered.replay(record).expect("its own record");
            }
            if tagged.is_none_or(|(of, _)| of != self.state.epoch) {
                // What is left of an epoch that is over goes with the next write.
                self.records = RECORDS_MAX;
            }
        }
        recovered
    }

    /// What this host begins the epoch of its state with.
    fn enter(&self) -> Result<Memory<M>, EnterError> {
        let Some(stop) = self.state.stop.map(Slot::new) else {
            return Ok(Recovered::blank());
        };
        let epoch = Epoch::new(self.state.epoch).ok_or(EnterError::NoEpoch)?;
        match &self.seat {
            Some(seat) => seat.node.enter(epoch, stop),
            None => Recovered::blank().enter(epoch, stop),
        }
    }

    /// Takes part in the epoch of its state, if it is a member there.
    pub(super) fn sit_down(&mut self, now: Instant, recovered: Memory<M>) -> Option<()> {
        self.seat = None;
        let (state, patience) = (&self.state, Self::patience(&self.plan));
        let epoch = Epoch::new(state.epoch)?;
        let config = state.group.config(self.me, epoch, patience)?;
        let mut random = Random::new(self.seed ^ u64::from(state.epoch), Stream::Hosts);
        let (reluctance, seed) = (random.below(3) as u8, random.next_u64());
        let slot = Slot::new(state.slot);
        let node = Multi::restore(config, recovered, slot, reluctance, seed, now);
        let mut node = node.expect("a disk that its driver wrote");
        if let Some(patiences) = self.plan.persist_timeout {
            node = node.with_persist_timeout(patience.saturating_mul(patiences));
        }
        let lease = Duration::from_micros(self.plan.lease * patience.as_micros());
        self.seat = Some(Seat {
            node: match self.plan.lease {
                0 => node,
                _ => node.with_lease(now, lease, self.plan.drift),
            },
            survey: Survey::new(random.next_u64()),
            epoch: state.epoch,
            waiting: Vec::new(),
        });
        Some(())
    }

    /// Does what was decided next.
    pub(super) fn apply(&mut self, out: &mut Outbox<M>) -> Option<()> {
        let chosen = self.seat.as_mut()?.node.poll_chosen()?;
        let slot = chosen.slot.number();
        out.tell(Fact::Decided(0, slot, *chosen.entry));
        if self.fault == "misses-commands" && self.me == Member::FIRST && slot % 8 == 5 {
            self.state.slot += 1;
            return Some(());
        }
        let is_careless = self.fault == "applies-twice";
        match self.state.apply::<M>(&chosen, is_careless) {
            Ok(case) => case.into_iter().for_each(|case| out.tell(Fact::Met(case))),
            Err(what) => out.tell(Fact::Broken("in-place", format!("{chosen:?} {what}"))),
        }
        Some(())
    }

    /// Tells a client what has become of its request.
    pub(super) fn answer(&mut self, out: &mut Outbox<M>) -> Option<()> {
        let (seat, state) = (self.seat.as_mut()?, &self.state);
        let is_hasty = self.fault == "reads-at-once";
        let answers = seat.waiting.iter_mut().map(|(request, wait)| {
            let (read, case) = match wait {
                Wait::Command => return state.outcome(request.number).map(Answer::Done),
                Wait::Led(ticket) => (
                    seat.node.read_state(ticket),
                    "reads after a round of contacts",
                ),
                Wait::Surveyed(ticket) => {
                    let read = seat.survey.read_state(ticket, &seat.node);
                    (read, "reads after a survey")
                }
            };
            match read {
                ReadState::Pending if !is_hasty => None,
                ReadState::Lost if !is_hasty => Some(Answer::Elsewhere),
                ReadState::Ready | ReadState::Pending | ReadState::Lost => {
                    out.tell(Fact::Met(case));
                    Some(Answer::Done(state.value(request.key)))
                }
            }
        });
        let (place, answer) = answers
            .enumerate()
            .find_map(|(nth, answer)| Some((nth, answer?)))?;
        let (request, _) = seat.waiting.swap_remove(place);
        out.tell(Fact::Answer(request.number, answer));
        Some(())
    }

    /// Stores the state when the log has become long, or the epoch is over.
    pub(super) fn save(&mut self, out: &mut Outbox<M>) -> Option<()> {
        let is_over = self.state.epoch > self.seat.as_ref()?.epoch;
        let is_long = self.state.slot >= self.saved + self.plan.compact_after;
        let is_due = self.saving.is_none() && (is_long || is_over);
        is_due.then(|| self.store(self.state.clone(), out))
    }

    pub(super) fn store(&mut self, state: State, out: &mut Outbox<M>) {
        out.store(STATE, &state);
        self.saving = Some(state);
    }

    /// A state is on the disk, its own or a copy.
    pub(super) fn keep(&mut self, now: Instant, stored: State, out: &mut Outbox<M>) {
        let (epoch, slot) = stored.order();
        self.saved = self.saved.max(slot);
        let is_news = self.state.order() < stored.order();
        if is_news {
            self.state = stored;
            out.tell(Fact::Met("states copied"));
        }
        if let Some(seat) = self.seat.as_mut().filter(|seat| seat.epoch == epoch) {
            if is_news {
                seat.node.install(Slot::new(slot));
            }
            let before = seat.node.window().start;
            if seat.node.compact(Slot::new(slot)) > before {
                out.tell(Fact::Met("compactions"));
            }
            return;
        }
        // What was asked here belonged to the epoch before.
        for (request, _) in self.seat.iter().flat_map(|seat| &seat.waiting) {
            out.tell(Fact::Answer(request.number, Answer::Elsewhere));
        }
        match self.enter().map(|entered| self.sit_down(now, entered)) {
            Ok(Some(())) => out.tell(Fact::Met("epochs entered")),
            Ok(None) => {}
            Err(refused) => out.tell(Fact::refused(&refused)),
        }
        self.records = RECORDS_MAX;
    }

    pub(super) fn persist(&mut self, out: &mut Outbox<M>) -> Option<()> {
        let seat = self.seat.as_mut()?;
        let write = seat.node.poll_persist()?;
        let is_first = self.records >= RECORDS_MAX;
        let write = match is_first {
            true => write.everything(),
            false => write,
        };
        let mut buffer = [0; BUFFER_BYTES];
        let room = seat.epoch.put(&mut buffer).expect("room for an epoch");
        let size = u32::LEN_MAX + write.record(room).expect("room for a record").len();
        self.writing.push((seat.epoch, write.into_ticket()));
        if is_first {
            self.records = 0;
            out.tell(Fact::Met("journals begun anew"));
            out.replace(JOURNAL, &buffer[..size]);
        } else {
            out.append(JOURNAL, &buffer[..size]);
        }
        self.records += 1;
        Some(())
    }

    pub(super) fn end_record(&mut self, now: Instant, is_stored: bool, out: &mut Outbox<M>) {
        let (epoch, ticket) = self.writing.remove(0);
        if let Some(seat) = self.seat.as_mut().filter(|seat| seat.epoch == epoch) {
            let ended = match is_stored {
                true => seat.node.handle_persisted(now, &ticket),
                false => seat.node.handle_persist_failed(&ticket),
            };
            if let Err(foreign) = ended {
                out.tell(Fact::refused(&foreign));
            }
        }
    }

    pub(super) fn send(&mut self, out: &mut Outbox<M>) -> Option<()> {
        let seat = self.seat.as_mut()?;
        let mut buffer = [FRAME; BUFFER_BYTES];
        let room = seat.epoch.put(&mut buffer[1..]).expect("room for an epoch");
        let room = &mut room[..Node::<M::Value>::FRAME_BYTES_MIN + self.plan.frame_room];
        let size = |frame: Frame<'_>| (frame.to.index(), HEAD_BYTES + frame.bytes.len());
        let sent = seat.node.poll_frame(room).expect("room for a frame");
        let (to, size) = sent.map(size).or_else(|| {
            let sent = seat.survey.poll_frame(room, &seat.node);
            sent.expect("room for a question").map(size)
        })?;
        out.send(to, &buffer[..size]);
        Some(())
    }
}
