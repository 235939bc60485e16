//! Simulates one payment between two banks until both know its outcome.

use clocks::{Duration, Instant};
use coordination_core::commit::paxos::{Coordinator, Message};
use coordination_core::commit::three_phase::{self, Site};
use coordination_core::commit::{Decision, Participant, Parties, Standing, Transaction, Vote};
use quorum::{Member, MemberSet};
use simulator::world::random::{Random, Stream};

use crate::nodes::member;

const PAYMENT: Transaction = Transaction(1);
const BANKS: usize = 2;
/// How long a member waits before it asks again, or takes another one for dead.
const RETRY_TIMEOUT: Duration = Duration::from_millis(50);
/// Trouble begins before.
const BEGIN: Duration = Duration::from_millis(15);
/// Nobody waits for longer.
const END: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Protocol {
    TwoPhase,
    ThreePhase,
    Paxos,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Trouble {
    None,
    /// The first coordinator is gone for a while. With three-phase commit it takes no further part.
    Crash,
    /// Nothing passes between one member and the others for a while.
    Cut,
}

/// What became of a payment.
#[derive(Debug)]
pub(super) struct Outcome {
    decisions: [Option<Decision>; BANKS],
    /// Until both banks knew.
    pub(super) time: Duration,
}

impl Outcome {
    pub(super) fn is_split(&self) -> bool {
        let has = |decision| self.decisions.contains(&Some(decision));
        has(Decision::Commit) && has(Decision::Abort)
    }

    pub(super) fn is_decided(&self) -> bool {
        self.decisions.iter().all(Option::is_some)
    }

    pub(super) fn is_committed(&self) -> bool {
        self.decisions == [Some(Decision::Commit); BANKS]
    }
}

enum Packet {
    Commit(Message),
    ThreePhase(three_phase::Message),
}

enum Machine {
    /// Alone it agrees with itself, which is two-phase commit.
    Chair(Box<Coordinator<1>>),
    Bank(Participant<1>),
    Site(Site),
}

/// Lets two banks pay.
pub(super) fn pay(
    protocol: Protocol,
    trouble: Trouble,
    latency: Duration,
    away: Duration,
    seed: u64,
) -> Outcome {
    let mut chance = Random::new(seed, Stream::Network);
    let chairs = if protocol == Protocol::Paxos { 3 } else { 1 };
    let mut machines = machines(protocol, chairs, seed);
    let begin = Instant::ZERO.saturating_add(chance.duration(Duration::ZERO, BEGIN));
    let end = match (trouble, protocol) {
        (Trouble::Crash, Protocol::ThreePhase) => Instant::MAX,
        _ => begin.saturating_add(away),
    };
    let victim = match trouble {
        Trouble::None => None,
        Trouble::Crash => Some(0),
        Trouble::Cut => Some(chance.index(chairs + BANKS)),
    };
    let is_gone = |me: usize, now: Instant| victim == Some(me) && (begin..end).contains(&now);
    let is_awake = |me, now| trouble != Trouble::Crash || !is_gone(me, now);
    let mut packets: Vec<(Instant, usize, usize, Packet)> = Vec::new();
    let mut now = Instant::ZERO;
    loop {
        let mut timeouts = Vec::new();
        for (me, machine) in machines.iter_mut().enumerate() {
            if !is_awake(me, now) {
                continue;
            }
            for (to, packet) in machine.work(now) {
                let way = chance.duration(Duration::from_micros(500), latency);
                if is_gone(me, now) == is_gone(to.index(), now) {
                    packets.push((now.saturating_add(way), me, to.index(), packet));
                }
            }
            timeouts.extend(machine.poll_timeout());
        }
        let decisions = [chairs, chairs + 1].map(|bank| machines[bank].decision());
        let time = now.saturating_since(Instant::ZERO);
        let outcome = Outcome { decisions, time };
        if outcome.is_decided() || time >= END {
            return outcome;
        }
        let arrivals = packets.iter().map(|(at, ..)| *at);
        let changes = [begin, end, Instant::ZERO.saturating_add(END)]
            .into_iter()
            .filter(|at| *at > now);
        let next = arrivals.chain(timeouts).chain(changes).min();
        now = now.max(next.unwrap_or(Instant::MAX));
        while let Some(place) = packets.iter().position(|(at, ..)| *at <= now) {
            let (_, from, to, packet) = packets.swap_remove(place);
            if is_awake(to, now) {
                machines[to].receive(now, member(from), packet);
            }
        }
        for (me, machine) in machines.iter_mut().enumerate() {
            if is_awake(me, now) {
                machine.handle_timeout(now);
            }
        }
    }
}

/// The coordinators, then the banks.
fn machines(protocol: Protocol, chairs: usize, seed: u64) -> Vec<Machine> {
    let (now, members) = (Instant::ZERO, chairs + BANKS);
    let until = now.saturating_add(Duration::from_secs(1));
    if protocol == Protocol::ThreePhase {
        let all = MemberSet::first(members);
        let site = |me| Machine::Site(Site::new(now, member(me), all, Vote::Yes, RETRY_TIMEOUT));
        return (0..members).map(site).collect();
    }
    let banks: MemberSet = (chairs..members).map(member).collect();
    let machine = |me: usize| {
        if me < chairs {
            let seed = seed.wrapping_mul(8).wrapping_add(me as u64);
            let chair = Coordinator::new(member(me), MemberSet::first(chairs), RETRY_TIMEOUT, seed);
            let mut chair = chair.expect("it is one of them");
            if me == 0 {
                let begun = chair.begin(now, PAYMENT, banks, until);
                begun.expect("there is room for one");
            }
            return Machine::Chair(Box::new(chair));
        }
        let mut bank = Participant::new(RETRY_TIMEOUT);
        let parties = Parties {
            coordinators: MemberSet::first(chairs),
            participants: banks.difference(MemberSet::single(member(me))),
        };
        bank.join(PAYMENT, parties, until)
            .expect("there is room for one");
        bank.vote(PAYMENT, Vote::Yes).expect("it is the first vote");
        Machine::Bank(bank)
    };
    (0..members).map(machine).collect()
}

impl Machine {
    fn decision(&self) -> Option<Decision> {
        match self {
            Self::Chair(_) => None,
            Self::Site(site) => site.decision(),
            Self::Bank(bank) => match bank.standing(PAYMENT) {
                Some(Standing::Decided(decision)) => Some(decision),
                _ => None,
            },
        }
    }

    /// Does whatever there is to do, and gives what is to be sent.
    fn work(&mut self, now: Instant) -> Vec<(Member, Packet)> {
        let mut packets = Vec::new();
        match self {
            Self::Chair(chair) => {
                // There is one payment and no restart, so nothing is read a second time.
                if let Some(payment) = chair.poll_fetch() {
                    chair.handle_fetched(now, payment, None);
                }
                while let Some(record) = chair.poll_persist() {
                    chair.handle_persisted(now, record);
                }
                while let Some(it) = chair.poll_transmit() {
                    packets.push((it.to, Packet::Commit(it.message)));
                }
            }
            Self::Bank(bank) => {
                while let Some(promise) = bank.poll_persist() {
                    bank.handle_persisted(now, promise);
                }
                while let Some(it) = bank.poll_transmit() {
                    packets.push((it.to, Packet::Commit(Message::Commit(it.message))));
                }
            }
            Self::Site(site) => {
                while let Some((to, message)) = site.poll_transmit() {
                    packets.push((to, Packet::ThreePhase(message)));
                }
            }
        }
        packets
    }

    fn receive(&mut self, now: Instant, from: Member, packet: Packet) {
        match (self, packet) {
            (Self::Chair(chair), Packet::Commit(message)) => {
                chair.handle_message(now, from, PAYMENT, message);
            }
            (Self::Bank(bank), Packet::Commit(Message::Commit(message))) => {
                let heard = bank.handle_message(from, PAYMENT, message);
                heard.expect("nobody lies");
            }
            (Self::Site(site), Packet::ThreePhase(message)) => {
                site.handle_message(now, from, message)
            }
            _ => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match self {
            Self::Chair(chair) => chair.poll_timeout(),
            Self::Bank(bank) => bank.poll_timeout(),
            Self::Site(site) => site.poll_timeout(),
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        match self {
            Self::Chair(chair) => chair.handle_timeout(now),
            Self::Bank(bank) => bank.handle_timeout(now),
            Self::Site(site) => site.handle_timeout(now),
        }
    }
}
