use std::assert_matches;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use quorum::NodeId;
use raft_core::{Config, Raft, ReadFailure};

use super::*;
use crate::base::outbox::Outbox;
use crate::base::timestamp::Timestamp;
use crate::replicate::engine::machine::Machine;
use crate::state::operation::{Answer, Change, Condition, Expiry, Operation};
use resp::Protocol;
use resp::decode::{Decoder, Limits};

/// One client's reads, the map that they see, and a Raft leader that issues the tickets.
struct Rig {
    reads: Reads,
    store: Store,
    time: Timestamp,
    outbox: Rc<Outbox>,
    machine: Machine,
}

const TERM: Term = Term::new(3);

impl Rig {
    fn new() -> Self {
        let config = Config::builder(NodeId::new(1)).build().unwrap();
        let mut machine: Machine = Raft::found(config, vec![0; 4096], 7, Instant::ZERO).unwrap();
        machine.campaign(Instant::ZERO).unwrap();
        let ticket = machine.poll_persist().unwrap().into_ticket();
        machine.handle_persisted(Instant::ZERO, ticket).unwrap();
        assert!(machine.is_leader());
        Rig {
            time: Timestamp(1000),
            reads: Reads::default(),
            store: Store::default(),
            outbox: Rc::default(),
            machine,
        }
    }

    /// The client sends `GET a` while the log ends at `position`.
    fn read(&mut self, position: u64) {
        self.read_in(TERM, position);
    }

    fn read_in(&mut self, term: Term, position: u64) {
        let mut decoder = Decoder::new(Limits::TRUSTED);
        let args = decoder.decode(b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n").unwrap();
        let args = args.unwrap().args.to_owned();
        let reply_to = ReplyHandle {
            place: self.outbox.reserve(0),
            outbox: Rc::clone(&self.outbox),
            protocol: Protocol::Resp2,
        };
        let pending_read = PendingRead::One(args);
        let position = LogIndex::new(position);
        let now = self.time.into();
        self.reads
            .park(position, term, || now, pending_read, reply_to);
    }

    /// Takes a ticket for all reads that need one.
    fn ask(&mut self) -> ReadTicket {
        assert!(self.reads.want_ticket());
        let ticket = self.machine.read(Instant::ZERO).unwrap();
        self.reads.attach_ticket(ticket);
        assert!(!self.reads.want_ticket());
        ticket
    }

    /// Confirms a ticket, under a lease if `valid_until` is given.
    fn ready(&mut self, ticket: ReadTicket, valid_until: Option<u64>) {
        self.reads.handle_outcome(&ReadOutcome::Ready {
            ticket,
            index: LogIndex::ZERO,
            valid_until: valid_until.map(Instant::from_micros),
        });
    }

    /// Applies an entry that sets the key to the entry's index.
    fn apply(&mut self, index: u64) {
        self.apply_of(TERM, index);
    }

    fn apply_of(&mut self, term: Term, index: u64) {
        let id = EntryId::new(LogIndex::new(index), term);
        self.reads.answer_before(id, &self.store);
        let value = index.to_string();
        let change = Change::Set {
            key: b"a",
            value: value.as_bytes(),
            condition: Condition::Always,
            expiry: Expiry::Never,
            answer: Answer::Status,
        };
        let stamp = Timestamp::default();
        self.store.apply(&Operation { stamp, change });
    }

    fn answer(&mut self, applied: u64, now: u64) {
        let applied = LogIndex::new(applied);
        let now = Instant::from_micros(now);
        self.reads.answer_proven(applied, now, &self.store);
    }

    /// The replies since the last call: the first word of each value or error.
    fn answers(&self) -> Vec<String> {
        let mut all = Vec::new();
        let mut context = Context::from_waker(Waker::noop());
        let done = self.outbox.poll_send(&mut context, |_, bytes| {
            all.extend_from_slice(bytes);
            Poll::Ready(Ok(bytes.len()))
        });
        assert_matches!(done, Poll::Ready(Ok(())));
        let text = String::from_utf8(all).unwrap();
        let is_length = |line: &&str| line.starts_with('$') && *line != "$-1";
        let lines = text.lines().filter(|line| !is_length(line));
        let words = lines.map(|line| line.split(' ').next().unwrap_or_default());
        words.map(str::to_owned).collect()
    }
}

const NO_REPLIES: [&str; 0] = [];

#[test]
fn a_read_waits_for_its_proof_and_for_what_was_in_the_log() {
    let mut rig = Rig::new();
    rig.apply(4);
    rig.read(5);
    let ticket = rig.ask();
    rig.answer(5, 0);
    assert_eq!(rig.answers(), NO_REPLIES, "without proof");
    rig.ready(ticket, None);
    rig.answer(4, 0);
    assert_eq!(rig.answers(), NO_REPLIES, "before its entries are applied");
    rig.apply(5);
    rig.answer(5, 0);
    assert_eq!(rig.answers(), ["5"]);
    assert!(rig.reads.is_empty());
}

#[test]
fn a_read_sees_what_had_expired_when_it_came() {
    let mut rig = Rig::new();
    let stamp = rig.time;
    let change = Change::Set {
        key: b"a",
        value: b"soon gone",
        condition: Condition::Always,
        expiry: Expiry::At(stamp.saturating_add(200)),
        answer: Answer::Status,
    };
    rig.store.apply(&Operation { stamp, change });
    let answers = [(); 2].map(|()| {
        rig.read(5);
        let ticket = rig.ask();

        // The key expires meanwhile, but a write in flight might have extended its life.
        rig.time = rig.time.saturating_add(250);
        rig.ready(ticket, None);
        rig.answer(5, 0);
        rig.answers()
    });
    assert_eq!(answers, [["soon"], ["$-1"]]);
}

#[test]
fn a_ticket_says_nothing_of_reads_that_came_after_it() {
    let mut rig = Rig::new();
    rig.read(5);
    let first = rig.ask();
    rig.read(5);
    let second = rig.ask();
    rig.read(5);
    rig.ready(first, None);
    rig.answer(5, 0);
    assert_eq!(rig.answers(), ["$-1"]);
    rig.ready(second, None);
    rig.answer(5, 0);
    assert_eq!(rig.answers(), ["$-1"]);
    assert!(rig.reads.want_ticket());
}

#[test]
fn a_later_entry_of_this_leader_proves_a_read_and_is_not_seen_by_it() {
    let mut rig = Rig::new();
    rig.read(5);
    rig.read(6);
    rig.apply(5);
    assert_eq!(rig.answers(), NO_REPLIES, "before its entries are applied");
    rig.apply(6);
    assert_eq!(rig.answers(), ["5"]);

    // A ticket covers the read at 6. Entry 7 then confirms it along with a later read, and nothing
    // stays confirmed for the reads after those.
    let ticket = rig.ask();
    rig.read(6);
    rig.ready(ticket, None);
    rig.apply(7);
    assert_eq!(rig.answers(), ["6", "6"]);
    assert!(rig.reads.is_empty() && !rig.reads.want_ticket());
    rig.read(7);
    rig.answer(7, 0);
    assert_eq!(
        rig.answers(),
        NO_REPLIES,
        "of a read that nobody has proved"
    );
}

#[test]
fn a_lease_that_has_ended_answers_nothing() {
    let mut rig = Rig::new();
    rig.read(5);
    let ticket = rig.ask();
    rig.ready(ticket, Some(100));
    rig.answer(4, 50);
    rig.answer(5, 100);
    assert_eq!(rig.answers(), NO_REPLIES);
    let ticket = rig.ask();
    rig.ready(ticket, Some(200));
    rig.answer(5, 199);
    assert_eq!(rig.answers(), ["$-1"]);
}

#[test]
fn a_read_whose_ticket_failed_is_asked_for_again() {
    let mut rig = Rig::new();
    rig.read(5);
    let first = rig.ask();
    rig.read(5);
    let second = rig.ask();
    rig.ready(second, None);
    let reason = ReadFailure::TimedOut;
    let ticket = first;
    rig.reads
        .handle_outcome(&ReadOutcome::Failed { ticket, reason });

    // The later ticket confirms the earlier read too.
    assert!(!rig.reads.want_ticket());
    rig.answer(5, 0);
    assert_eq!(rig.answers(), ["$-1", "$-1"]);
    rig.read(5);
    let ticket = rig.ask();
    rig.reads
        .handle_outcome(&ReadOutcome::Failed { ticket, reason });
    let ticket = rig.ask();

    // The outcome of a ticket whose reads were refused confirms no later read.
    rig.reads.refuse("-ERR");
    rig.ready(ticket, None);
    rig.read(5);
    rig.answer(5, 0);
    assert!(rig.reads.want_ticket());
}

#[test]
fn the_entry_of_another_leader_proves_nothing() {
    let mut rig = Rig::new();
    rig.read(5);
    rig.apply_of(TERM.next().unwrap(), 6);
    rig.answer(6, 0);
    assert_eq!(rig.answers(), NO_REPLIES);
}

#[test]
fn a_ticket_confirms_only_reads_of_its_own_term() {
    let mut rig = Rig::new();
    rig.read(5);
    let early = rig.ask();
    let next = TERM.next().unwrap();
    rig.read_in(next, 9);
    assert_eq!(rig.answers(), ["-TRYAGAIN"]);

    // Nor does the earlier term's ticket confirm a read of the new term.
    rig.ready(early, None);
    rig.answer(9, 0);
    assert_eq!(rig.answers(), NO_REPLIES);
    let ticket = rig.ask();
    rig.ready(ticket, None);
    rig.answer(9, 0);
    assert_eq!(rig.answers(), ["$-1"]);
}
