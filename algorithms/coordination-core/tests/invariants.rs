//! The shared invariants of ARCHITECTURE.md, for this crate's machines with timers.
//!
//! `persist_before_promise` and `progress` are checked in simulation, with a crash at each write.

use coordination_core::commit::paxos;
use coordination_core::commit::{
    Coordinator, Decision, Message, Participant, Parties, Presumption, Transaction, Vote,
};
use coordination_core::deadlock::Detector;
use coordination_core::election::{Bully, BullyMessage, Ring, RingMessage};
use coordination_core::fence::Token;
use coordination_core::lock::{Mode, Owner, Stamp, Table};
use coordination_core::saga::Outcome;
use coordination_core::saga::choreography::{self, Place, State, Station};
use coordination_core::{Duration, Instant, Member, MemberSet};
use proptest::prelude::*;

use crate::ms;

const TIMEOUT: Duration = ms(10);
const TRANSACTIONS: usize = 3;

/// One machine of each kind. All get the same random inputs.
#[derive(Clone, PartialEq, Debug)]
struct Machines {
    now: Instant,
    table: Table<u8, 4>,
    coordinator: Coordinator<TRANSACTIONS>,
    paxos_node: paxos::Coordinator<TRANSACTIONS>,
    participant: Participant<TRANSACTIONS>,
    station: Station,
    bully: Bully,
    ring: Ring,
    detector: Detector<4>,
    /// The most messages sent after one call.
    sent_max: usize,
}

impl Machines {
    fn new() -> Self {
        let (now, me, all) = (Instant::ZERO, Member::new(1).unwrap(), MemberSet::first(4));
        Self {
            now,
            table: Table::new(),
            coordinator: Coordinator::new(Presumption::Nothing, TIMEOUT),
            paxos_node: paxos::Coordinator::new(me, all, TIMEOUT, 1).unwrap(),
            participant: Participant::new(TIMEOUT),
            station: Station::restore(now, Place::Inner, State::Idle, TIMEOUT),
            bully: Bully::restore(now, me, all, None, TIMEOUT),
            ring: Ring::restore(now, me, all, None, TIMEOUT),
            detector: Detector::new(me, 0, TIMEOUT),
            sent_max: 0,
        }
    }

    fn step(&mut self, (kind, who, number): (u8, u8, u64)) {
        let now = self.now;
        let from = Member::new(usize::from(who % 4)).unwrap();
        let transaction = Transaction(number % 4);
        let until = now.saturating_add(ms(number % 50));
        let token = Token::new(number + 1).unwrap();
        let before = self.clone();
        let is_refused = match kind % 24 {
            0 => {
                let time = ms(number % 40);
                self.table
                    .acquire(who % 2, Owner(number % 5), Mode::Exclusive, time)
                    .is_err()
            }
            1 => self.table.release(token).is_err(),
            2 => {
                let participants = MemberSet::from_bits(number % 16);
                self.coordinator
                    .begin(now, transaction, participants, until)
                    .is_err()
            }
            3 => {
                let parties = Parties {
                    coordinators: MemberSet::single(from),
                    participants: MemberSet::from_bits(number % 16),
                };
                self.participant.join(transaction, parties, until).is_err()
            }
            4 => self.participant.vote(transaction, Vote::Yes).is_err(),
            5 => self.coordinator.abort(now, transaction).is_err(),
            6 => {
                let decision = if who > 99 {
                    Decision::Commit
                } else {
                    Decision::Abort
                };
                let wants_answer = who % 2 == 0;
                let message = Message::Decided {
                    decision,
                    wants_answer,
                };
                self.participant
                    .handle_message(from, transaction, message)
                    .is_err()
            }
            7 => {
                self.coordinator
                    .handle_message(now, from, transaction, Message::Voted(Vote::Yes));
                false
            }
            8 => self
                .participant
                .handle_message(from, transaction, Message::Prepare)
                .is_err(),
            9 => {
                self.coordinator
                    .handle_message(now, from, transaction, Message::Inquire);
                false
            }
            10 => {
                self.station.handle_message(choreography::Message::Go);
                false
            }
            14 => self.station.begin().is_err(),
            15 => self.station.retry().is_err(),
            16 => {
                let participants = MemberSet::from_bits(number % 16);
                self.paxos_node
                    .begin(now, transaction, participants, until)
                    .is_err()
            }
            17 => self.paxos_node.abort(now, transaction).is_err(),
            18 => {
                let messages = [
                    paxos::Message::Commit(Message::Voted(Vote::Yes)),
                    paxos::Message::Commit(Message::Inquire),
                    paxos::Message::Commit(Message::Acknowledged),
                    paxos::Message::Over(Decision::Abort),
                ];
                let message = messages[usize::from(who / 64)];
                self.paxos_node
                    .handle_message(now, from, transaction, message);
                false
            }
            11 => {
                self.bully.handle_message(now, from, BullyMessage::Election);
                self.ring.handle_message(now, RingMessage::Candidate(token));
                false
            }
            12 => {
                self.bully
                    .handle_message(now, from, BullyMessage::Victory(token));
                self.ring.handle_message(now, RingMessage::Elected(token));
                false
            }
            13 => {
                let number = self.detector.wait(now, from);
                self.detector.handle_request(from, number);
                false
            }
            _ => {
                self.now = now.saturating_add(Duration::from_micros(number * 100));
                self.handle_timeout(self.now);
                false
            }
        };
        assert!(!is_refused || *self == before, "no_change_on_error: {kind}");
        self.poll();
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.table.handle_time(Stamp { term: 0, at: now });
        self.coordinator.handle_timeout(now);
        self.paxos_node.handle_timeout(now);
        self.participant.handle_timeout(now);
        self.station.handle_timeout(now);
        self.bully.handle_timeout(now);
        self.ring.handle_timeout(now);
        self.detector.handle_timeout(now);
    }

    /// Drains all outputs.
    fn poll(&mut self) {
        let now = self.now;
        let mut said = 0;
        for _ in 0..100 {
            let before = said;
            while let Some(record) = self.coordinator.poll_persist() {
                self.coordinator.handle_persisted(now, record);
            }
            while let Some(transaction) = self.paxos_node.poll_fetch() {
                self.paxos_node.handle_fetched(now, transaction, None);
            }
            while let Some(record) = self.paxos_node.poll_persist() {
                self.paxos_node.handle_persisted(now, record);
            }
            while let Some(promise) = self.participant.poll_persist() {
                self.participant.handle_persisted(now, promise);
            }
            while let Some(state) = self.station.poll_persist() {
                self.station.handle_persisted(now, state);
            }
            if let Some(task) = self.station.poll_task() {
                self.station.handle_outcome(task, Outcome::Done);
                said += 1;
            }
            if let Some(bid) = self.bully.poll_persist() {
                self.bully.handle_persisted(now, bid);
            }
            if let Some(bid) = self.ring.poll_persist() {
                self.ring.handle_persisted(bid);
            }
            said += usize::from(self.coordinator.poll_transmit().is_some());
            said += usize::from(self.paxos_node.poll_transmit().is_some());
            said += usize::from(self.participant.poll_transmit().is_some());
            said += usize::from(self.station.poll_transmit().is_some());
            said += usize::from(self.bully.poll_transmit().is_some());
            said += usize::from(self.ring.poll_transmit().is_some());
            said += usize::from(self.detector.poll_probe().is_some());
            if said == before {
                self.sent_max = self.sent_max.max(said);
                return;
            }
        }
        panic!("they talk without end");
    }

    fn timeouts(&self) -> [Option<Instant>; 8] {
        [
            self.table.poll_timeout(0),
            self.coordinator.poll_timeout(),
            self.paxos_node.poll_timeout(),
            self.participant.poll_timeout(),
            self.station.poll_timeout(),
            self.bully.poll_timeout(),
            self.ring.poll_timeout(),
            self.detector.poll_timeout(),
        ]
    }

    fn after(steps: &[(u8, u8, u64)]) -> Self {
        let mut machines = Self::new();
        steps.iter().for_each(|step| machines.step(*step));
        // Fire the timers that are due.
        machines.handle_timeout(machines.now);
        machines.poll();
        machines
    }
}

fn steps() -> impl Strategy<Value = Vec<(u8, u8, u64)>> {
    prop::collection::vec((any::<u8>(), any::<u8>(), 0..400u64), 0..80)
}

proptest! {
    #[test]
    fn no_change_on_error(steps in steps()) {
        // Every step asserts this invariant.
        Machines::after(&steps);
    }

    #[test]
    fn no_spin(steps in steps()) {
        let machines = Machines::after(&steps);
        let is_later = |timeout: &Option<Instant>| timeout.is_none_or(|next| next > machines.now);
        prop_assert!(machines.timeouts().iter().all(is_later), "{:?}", machines.timeouts());
    }

    #[test]
    fn early_timeout_is_a_no_op(steps in steps()) {
        let mut machines = Machines::after(&steps);
        let before = machines.clone();
        machines.handle_timeout(machines.now);
        prop_assert_eq!(machines, before);
    }

    #[test]
    fn late_timeout_is_safe(steps in steps(), days in 1..9u64) {
        let mut machines = Machines::after(&steps);
        machines.now = machines.now.saturating_add(ms(days * 86_400_000));
        machines.handle_timeout(machines.now);
        machines.poll();
        let is_later = |timeout: &Option<Instant>| timeout.is_none_or(|next| next > machines.now);
        prop_assert!(machines.timeouts().iter().all(is_later), "{:?}", machines.timeouts());
    }

    #[test]
    fn time_never_runs_back(steps in steps(), back in 0..100_000u64) {
        let mut machines = Machines::after(&steps);
        let before = machines.clone();
        machines.handle_timeout(machines.now.saturating_sub(Duration::from_micros(back)));
        prop_assert_eq!(machines, before);
    }

    #[test]
    fn deterministic(steps in steps()) {
        prop_assert_eq!(Machines::after(&steps), Machines::after(&steps));
    }

    /// At most one message to each member for each transaction, plus a few from the other machines.
    #[test]
    fn bounded_work(steps in steps()) {
        let most = 2 * (TRANSACTIONS * 8 + 1) + 20;
        prop_assert!(Machines::after(&steps).sent_max <= most);
    }
}
