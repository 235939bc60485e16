//! The model of a log, in which each slot is a separate consensus instance.

use std::hash::{Hash, Hasher};

use clocks::{Canonical, Duration, Instant, Latest};
use paxos_core::multi::{Entry, Multi, Recovered, Slot};
use paxos_core::{Ballot, Config, ForeignTicket, Ticket};
use proof_kit::{Disk, Out, Seat};
use quorum::Member;
use quorum::systems::Threshold;

use super::NODES;
use super::judge::{Fact, IN_ORDER, SENT_IS_STORED};
use super::node::{JOURNAL, KEPT, Want};
use super::votes::Value;
use super::worlds::World;

/// The fixed current time. Election timeouts lie after it, so only the application starts an
/// election. A larger gap would make members correct their clocks.
const NOW: Instant = Instant::ZERO;
const LATER: Instant = NOW.saturating_add(Latest::FAR);

/// Slots of the window.
const WINDOW: usize = 2;
/// Slots whose past is remembered.
pub(super) const SLOTS: usize = 4;
/// Begins a packet with a frame: no message of the other machines does.
const FRAME: u8 = 255;
/// Room for any frame of these worlds.
const FRAME_BYTES: usize = 128;

type Log = Recovered<u8, WINDOW>;

/// A member, and the application that follows its log.
#[derive(Clone)]
pub(super) struct Follower {
    multi: Multi<u8, Threshold, Threshold, NODES, WINDOW>,
    /// The first slot that the application does not know.
    applied: u64,
}

impl Hash for Follower {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.multi.canonical(state);
        self.applied.hash(state);
    }
}

fn code(entry: &Entry<u8>) -> Value {
    match entry {
        Entry::Noop => 1,
        Entry::Command(value) => Value::from(*value) + 1,
        Entry::Stop(value) => Value::from(*value) + 0x100,
    }
}

impl Follower {
    pub(super) fn restore(seat: &Seat<'_, World>, config: Config<Threshold, Threshold>) -> Self {
        let log = Journal::read(seat.disk).map_or(Recovered::blank(), |journal| journal.log);
        let applied = seat.disk.last(KEPT).unwrap_or(0);
        let skipped = u64::from(seat.fault == "skips-slots");
        let config = Config {
            patience: Duration::from_micros(1),
            ..config
        };
        let kept = Slot::new(applied + skipped);
        let multi = Multi::restore(config, log, kept, 0, 0, LATER);
        let mut multi = multi.expect("a state as new as the log");
        // Nobody is asked who leads.
        while let Ok(Some(_)) = multi.poll_frame(&mut [0; FRAME_BYTES]) {}
        Follower { multi, applied }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.multi.poll_timeout() < LATER
    }

    pub(super) fn handle_timeout(&mut self) {
        if self.is_waiting() {
            self.multi.handle_timeout(self.multi.poll_timeout());
        }
    }

    /// Delivers a packet. An invalid one is ignored.
    pub(super) fn hear(&mut self, from: Member, packet: &[u8]) {
        let _ = self
            .multi
            .handle_frame(NOW, from, packet.get(1..).unwrap_or(&[]));
    }

    pub(super) fn ask(&mut self, want: Want, command: u8) {
        match want {
            Want::Lead => _ = self.multi.campaign(NOW),
            _ => _ = self.multi.propose(command),
        }
    }

    /// The application takes what is chosen and keeps it at once, so that the window may move on.
    pub(super) fn serve(&mut self, out: &mut Out<Fact>) -> bool {
        let Some(chosen) = self.multi.poll_chosen() else {
            return false;
        };
        let slot = chosen.slot.number();
        out.tell(Fact::Knows(slot as usize, code(chosen.entry)));
        if slot != self.applied {
            out.tell(Fact::Breaks(IN_ORDER));
        }
        self.applied = slot + 1;
        out.keep(KEPT, &self.applied);
        self.multi.compact(Slot::new(self.applied));
        true
    }

    pub(super) fn end_write(
        &mut self,
        ticket: &Ticket,
        is_stored: bool,
    ) -> Result<(), ForeignTicket> {
        match is_stored {
            true => self.multi.handle_persisted(NOW, ticket),
            false => self.multi.handle_persist_failed(ticket),
        }
    }

    pub(super) fn poll_write(&mut self) -> Option<(Option<Ballot>, Vec<u8>, Ticket)> {
        let write = self.multi.poll_persist()?;
        let mut buffer = [0; Log::RECORD_BYTES_MAX];
        let record = write.record(&mut buffer).ok()?.to_vec();
        Some((write.promised(), record, write.into_ticket()))
    }

    pub(super) fn poll_packet(&mut self) -> Option<(Member, Vec<u8>)> {
        let mut buffer = [0; FRAME_BYTES];
        let frame = self.multi.poll_frame(&mut buffer).ok()??;
        Some((frame.to, [&[FRAME], frame.bytes].concat()))
    }
}

/// A journal as it is read back, and the votes in it.
pub(super) struct Journal {
    log: Log,
    promised: Option<Ballot>,
    votes: [Option<(Ballot, Value)>; SLOTS],
}

impl Hash for Journal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.log.canonical(state);
        (self.promised, self.votes).hash(state);
    }
}

const PREPARE: u8 = 1;
const PROMISE: u8 = 2;
const ACCEPT: u8 = 3;
const ACCEPTED: u8 = 4;

impl Journal {
    /// Returns `None` if the journal is invalid, as with a vote that has no promise.
    pub(super) fn read(disk: &Disk) -> Option<Self> {
        let mut journal = Journal {
            log: Recovered::blank(),
            promised: None,
            votes: [None; SLOTS],
        };
        for record in disk.records(JOURNAL) {
            journal.log.replay(record).ok()?;
            // The promise, the first slot that is kept, the first that is open; then votes.
            let (promised, rest) = record.split_at_checked(8)?;
            journal.promised = Ballot::from_bytes(promised).ok();
            let mut votes = rest.get(16..)?;
            while !votes.is_empty() {
                let (slot, rest) = Slot::take(votes).ok()?;
                let (ballot, rest) = Ballot::take(rest).ok()?;
                let (entry, rest) = Entry::take(rest).ok()?;
                journal.votes[slot.number() as usize] = Some((ballot, code(&entry)));
                votes = rest;
            }
        }
        Some(journal)
    }

    /// Derives the facts from the journal and from the member's messages.
    pub(super) fn testify(&self, sent: &[(usize, Vec<u8>)], facts: &mut Vec<Fact>) {
        let mut stored = vec![Fact::Promised(self.promised)];
        for (slot, vote) in self.votes.iter().enumerate() {
            // Votes of earlier ballots may be what others told of.
            if let Some((ballot, value)) = *vote
                && Some(ballot) == self.promised
            {
                stored.push(Fact::Voted(slot, ballot, value));
            }
        }
        for (_, packet) in sent {
            let frame = packet.get(1..).unwrap_or(&[]);
            let Some((kind, ballot)) = head(frame) else {
                continue;
            };
            let is_stored = match kind {
                PREPARE | ACCEPT => self.promised >= Some(ballot),
                PROMISE => self.promised == Some(ballot),
                ACCEPTED => self.promised == Some(ballot) && self.holds(frame, ballot, &mut stored),
                _ => true,
            };
            stored.extend((!is_stored).then_some(Fact::Breaks(SENT_IS_STORED)));
        }
        // Stored facts precede the knowledge that follows from them.
        facts.splice(0..0, stored);
    }

    /// Whether it holds what the frame says: everything before the slot that it names, and some of
    /// those after it. What was voted for in an earlier ballot has to be chosen.
    fn holds(&self, frame: &[u8], ballot: Ballot, facts: &mut Vec<Fact>) -> bool {
        let word = |at| {
            let word = frame.get(at..).and_then(|bytes| u64::take(bytes).ok());
            word.map_or(0, |(word, _)| word)
        };
        let (end, beyond) = (word(9), word(17));
        let is_said = |slot: u64| slot < end || (slot > end && beyond >> (slot - end - 1) & 1 == 1);
        let said = (0..SLOTS).filter(|slot| is_said(*slot as u64));
        let votes: Vec<_> = said.map(|slot| (slot, self.votes[slot])).collect();
        for (slot, vote) in &votes {
            let earlier = vote.filter(|(voted, _)| *voted != ballot);
            facts.extend(earlier.map(|(_, value)| Fact::Holds(*slot, value)));
        }
        votes.iter().all(|(_, vote)| vote.is_some())
    }
}

/// Which frame it is, and of which ballot.
fn head(frame: &[u8]) -> Option<(u8, Ballot)> {
    let (kind, rest) = frame.split_first()?;
    let (ballot, _) = Ballot::take(rest).ok()?;
    Some((*kind, ballot))
}

pub(super) fn words(packet: &[u8]) -> String {
    let kinds = "prepare promise accept accepted refused accept ask held resigned";
    let kind = packet.get(1).map_or(0, |kind| usize::from(*kind));
    let kind = kinds.split(' ').nth(kind.wrapping_sub(1));
    let rest: String = packet
        .iter()
        .skip(2)
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!("{} {rest}", kind.unwrap_or("nonsense"))
}
