//! Atomic commit under a random scheduler that is fast enough for millions of schedules.
//!
//! A schedule has four transactions, so the tables overflow and coordinators forget. Messages and
//! requests for work are lost, duplicated and delayed for any time. Disks are slow, nodes crash in
//! the middle of writes, and operators force and forget transactions. Then the faults stop, and
//! every transaction has to end.
//!
//! `cargo test --release -p quorate-coordination-core --all-features --test all commit_soak --
//! --ignored` runs 10 million schedules of each kind. `SCHEDULES` and `FIRST_SEED` choose others.

use std::collections::BTreeMap;
use std::ops::Range;

use coordination_core::commit::*;
use coordination_core::{Instant, MemberSet};
use proof_kit::Random;
use proof_kit::random::Stream;

use crate::commit_node::{Node, Protocol, Stored, member};
use crate::ms;

const TRANSACTIONS: usize = 4;
/// Rounds without faults, of half a timeout each, in which everything has to end.
const ROUNDS_MAX: usize = 2_000;

/// A bug that is planted in the driver, to show that an invariant catches it.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    None,
    /// Participants join whatever work arrives, once.
    JoinsLate,
    /// Participants join duplicated work too.
    JoinsTwice,
    /// A coordinator takes every vote for a yes.
    IgnoresVotes,
    /// A participant restarts without its forced outcomes.
    LosesForced,
    /// A participant restarts without any record.
    LosesDisk,
    /// A coordinator restarts without the set of retired participants.
    LosesRetired,
    /// A participant's timers never fire.
    NeverWakes,
}

#[derive(Clone, Copy)]
struct Packet {
    from: usize,
    to: usize,
    transaction: Transaction,
    /// `None` is the request for the work.
    message: Option<paxos::Message>,
}

struct Host {
    node: Node,
    disk: Vec<Stored>,
    writing: Option<Stored>,
    /// Transactions that it has joined and not voted on.
    working: Vec<Transaction>,
}

/// What the checker knows of one transaction.
#[derive(Clone, Copy, Default)]
struct History {
    coordinator: usize,
    participants: MemberSet,
    joined: MemberSet,
    read_only: MemberSet,
    prepared: MemberSet,
    ended: MemberSet,
    /// The participants that have forced a commit, and an abort.
    forced: [MemberSet; 2],
    outcome: Option<Decision>,
}

/// How often each case was reached.
pub(crate) type Cases = BTreeMap<&'static str, u64>;
pub(crate) type Verdict = Result<(), &'static str>;

pub(crate) fn must(holds: bool, invariant: &'static str) -> Verdict {
    holds.then_some(()).ok_or(invariant)
}

struct Schedule<'a> {
    protocol: Protocol,
    bug: Bug,
    random: Random,
    now: Instant,
    hosts: Vec<Host>,
    wire: Vec<Packet>,
    /// Packets that arrive much later.
    delayed: Vec<Packet>,
    histories: Vec<History>,
    /// The participants are plain `Participant`s, whose caller joins each transaction once.
    is_plain: bool,
    retired: MemberSet,
    cases: &'a mut Cases,
}

impl Schedule<'_> {
    fn meet(&mut self, case: &'static str) {
        *self.cases.entry(case).or_default() += 1;
    }

    fn start(&mut self, me: usize) -> Node {
        let mut node = match self.is_plain && me >= self.protocol.coordinators() {
            true => Node::plain(),
            false => Node::new(self.protocol, me, self.random.next_u64()),
        };
        if self.bug != Bug::LosesRetired {
            node.set_retired(self.retired);
        }
        node
    }

    fn crash(&mut self, me: usize) -> Verdict {
        if let Some(stored) = self.hosts[me].writing.take()
            && self.random.chance(500)
        {
            self.store(me, stored)?;
        }
        let mut node = self.start(me);
        let host = &mut self.hosts[me];
        host.disk.retain(|it| match it.change() {
            Some(Change::Forced(..)) => !matches!(self.bug, Bug::LosesForced | Bug::LosesDisk),
            Some(_) => self.bug != Bug::LosesDisk,
            None => true,
        });
        for stored in &host.disk {
            must(node.recover(self.now, *stored).is_ok(), "no-error")?;
        }
        host.node = node;
        host.working.clear();
        Ok(())
    }

    fn decide(&mut self, transaction: Transaction, decision: Decision) -> Verdict {
        let it = &mut self.histories[transaction.0 as usize];
        must(*it.outcome.get_or_insert(decision) == decision, "no-split")?;
        let is_agreed = it.participants.is_subset(it.prepared.union(it.read_only));
        must(is_agreed || decision == Decision::Abort, "unanimous")
    }

    /// A write reaches the disk.
    fn store(&mut self, me: usize, stored: Stored) -> Verdict {
        self.hosts[me].disk.push(stored);
        let Some(change) = stored.change() else {
            return Ok(());
        };
        let (it, me) = (
            &mut self.histories[change.transaction().0 as usize],
            member(me),
        );
        let has_ended = it.ended.contains(me);
        let is_forced = it.forced.map(|by| by.contains(me));
        let is_wrong = |real: Decision| is_forced[1 - real as usize];
        let (real, is_reported) = match change {
            Change::Promise(Promise::Prepared(..)) => {
                it.prepared.insert(me);
                return must(!has_ended, "once");
            }
            Change::Forced(.., decision) => {
                it.forced[decision as usize].insert(me);
                return Ok(());
            }
            Change::Promise(Promise::Decided(_, real)) => (real, is_forced == [false; 2]),
            Change::Mismatch(_, real) => (real, is_wrong(real)),
            Change::Closed(_, real) => (real, has_ended || !is_wrong(real)),
            _ => panic!("{change:?}"),
        };
        it.ended.insert(me);
        if matches!(change, Change::Mismatch(..)) {
            self.meet("mismatches");
        }
        must(is_reported, "mismatch-reported")?;
        self.decide(change.transaction(), real)
    }

    /// The read or write in flight ends. Says whether there was one.
    fn serve_disk(&mut self, me: usize) -> Result<bool, &'static str> {
        let Some(stored) = self.hosts[me].writing.take() else {
            return Ok(self.hosts[me].node.fetch(self.now));
        };
        self.store(me, stored)?;
        self.hosts[me].node.handle_persisted(self.now, stored);
        Ok(true)
    }

    /// Takes a node's outputs.
    fn poll(&mut self, from: usize) -> Verdict {
        let host = &mut self.hosts[from];
        host.writing = host.writing.or_else(|| host.node.poll_persist());
        while let Some(it) = host.node.poll_transmit() {
            self.wire.push(Packet {
                from,
                to: it.to.index(),
                transaction: it.transaction,
                message: Some(it.message),
            });
        }
        for number in 0..self.histories.len() {
            let transaction = Transaction(number as u64);
            if self.histories[number].coordinator == from
                && let Some(decision) = self.hosts[from].node.decision(transaction)
            {
                self.decide(transaction, decision)?;
            }
        }
        Ok(())
    }

    fn begin(&mut self, from: usize) -> Verdict {
        let transaction = Transaction(self.histories.len() as u64);
        let all = self.protocol.coordinators()..self.hosts.len();
        let chosen = all.filter(|_| self.random.chance(900));
        let participants: MemberSet = chosen.map(member).collect();
        let until = self.now.saturating_add(ms(self.random.between(50, 900)));
        let node = &mut self.hosts[from].node;
        match node.begin(self.now, transaction, participants, until) {
            Ok(()) => {}
            Err(error) => return must(error != BeginError::Known, "no-error"),
        }
        self.histories.push(History {
            coordinator: from,
            participants,
            ..History::default()
        });
        for to in participants {
            let work = Packet {
                from,
                to: to.index(),
                transaction,
                message: None,
            };
            match self.random.below(8) {
                0 => self.delayed.push(work),
                1 => self.wire.push(work),
                copies => {
                    self.delayed.extend((copies == 2).then_some(work));
                    self.deliver(work)?;
                }
            }
        }
        Ok(())
    }

    fn join(&mut self, me: usize, transaction: Transaction) {
        let it = &mut self.histories[transaction.0 as usize];
        if self.is_plain && self.bug != Bug::JoinsTwice && it.joined.contains(member(me)) {
            return;
        }
        it.joined.insert(member(me));
        let parties = self.protocol.parties(me, it.participants);
        let until = self.now.saturating_add(ms(self.random.between(50, 900)));
        let host = &mut self.hosts[me];
        if !host.node.join(self.now, transaction, parties, until) {
            return self.meet("refused work");
        }
        host.working.push(transaction);
        if self.random.chance(700) {
            self.vote(me);
        }
    }

    fn vote(&mut self, me: usize) {
        let Some(transaction) = self.hosts[me].working.pop() else {
            return;
        };
        let vote = match self.random.below(12) {
            0 => Vote::No,
            1 => Vote::ReadOnly,
            _ => Vote::Yes,
        };
        if self.hosts[me].node.vote(transaction, vote) && vote == Vote::ReadOnly {
            let history = &mut self.histories[transaction.0 as usize];
            history.read_only.insert(member(me));
        }
    }

    fn deliver(&mut self, packet: Packet) -> Verdict {
        use paxos::Message::Commit;
        let (to, transaction) = (packet.to, packet.transaction);
        let message = match packet.message {
            None => {
                self.join(to, transaction);
                return self.poll(to);
            }
            Some(Commit(Message::Voted(_))) if self.bug == Bug::IgnoresVotes => {
                Commit(Message::Voted(Vote::Yes))
            }
            Some(message) => message,
        };
        let history = &self.histories[transaction.0 as usize];
        if message == Commit(Message::Inquire)
            && (history.coordinator, history.outcome.is_some()) == (to, true)
            && self.hosts[to].node.decision(transaction).is_none()
        {
            self.meet("inquiries about a forgotten transaction");
        }
        let node = &mut self.hosts[to].node;
        let handled = node.handle_message(self.now, member(packet.from), transaction, message);
        must(handled.is_ok(), "no-error")?;
        self.poll(to)
    }

    /// An operator tries something, which the machine may refuse.
    fn operate(&mut self, me: usize) {
        let transaction = Transaction(self.random.index(TRANSACTIONS) as u64);
        let decision = self.random.pick(&[Decision::Commit, Decision::Abort]);
        let is_done = match &mut self.hosts[me].node {
            Node::Plain(_) => false,
            Node::Manager(it) => {
                it.force(transaction, decision).is_ok() || it.forget(transaction).is_ok()
            }
            Node::TwoPhase(it) if self.retired.is_empty() && self.random.chance(100) => {
                self.retired.insert(member(1));
                it.set_retired(self.retired);
                false
            }
            node => node.forget(transaction).is_ok(),
        };
        if is_done {
            self.meet("operator calls");
        }
    }

    fn wake(&mut self, me: usize) {
        if self.bug != Bug::NeverWakes || me < self.protocol.coordinators() {
            self.hosts[me].node.handle_timeout(self.now);
        }
    }

    fn run_with_faults(&mut self) -> Verdict {
        // Each schedule has rates of its own, in permille.
        let [loss, copies, delays] = [(); 3].map(|()| self.random.pick(&[0, 30, 200]));
        let [crashes, operators] = [(); 2].map(|()| self.random.pick(&[0, 150, 600]));
        let slow_disk = self.random.index(2 * self.hosts.len());
        let coordinators = self.protocol.coordinators();
        for _ in 0..self.random.between(40, 200 + 150 * coordinators as u64) {
            let me = self.random.index(self.hosts.len());
            match self.random.below(if self.wire.len() > 6 { 96 } else { 48 }) {
                0..4 if me < coordinators && self.histories.len() < TRANSACTIONS => {
                    self.begin(me)?
                }
                0..4 => self.vote(me),
                4..7 => {
                    self.now = self.now.saturating_add(ms(self.random.below(50)));
                    self.wake(me);
                }
                7..26 if me != slow_disk || self.random.chance(150) => _ = self.serve_disk(me)?,
                26 if self.random.chance(crashes) => self.crash(me)?,
                27..30 if self.random.chance(operators) => self.operate(me),
                30 if !self.delayed.is_empty() => {
                    let index = self.random.index(self.delayed.len());
                    let packet = self.delayed.swap_remove(index);
                    self.deliver(packet)?;
                    continue;
                }
                31.. if !self.wire.is_empty() => {
                    let packet = self.wire.swap_remove(self.random.index(self.wire.len()));
                    let is_delayed = self.random.chance(delays);
                    if is_delayed || self.random.chance(copies) {
                        self.delayed.push(packet);
                    }
                    if !is_delayed && !self.random.chance(loss) {
                        self.deliver(packet)?;
                    }
                    continue;
                }
                _ => continue,
            }
            self.poll(me)?;
        }
        Ok(())
    }

    /// Runs without faults until nothing is open. A retired participant may stay in doubt.
    fn settle(&mut self) -> Verdict {
        for _ in 0..ROUNDS_MAX {
            let mut is_busy = !self.wire.is_empty();
            while !self.wire.is_empty() {
                let packet = self.wire.swap_remove(self.random.index(self.wire.len()));
                self.deliver(packet)?;
            }
            for me in 0..self.hosts.len() {
                while self.serve_disk(me)? {
                    is_busy = true;
                    self.poll(me)?;
                }
            }
            if is_busy {
                continue;
            }
            let mut hosts = self.hosts.iter().enumerate();
            if hosts.all(|(me, it)| it.node.is_idle() || self.retired.contains(member(me))) {
                return Ok(());
            }
            self.now = self.now.saturating_add(ms(50));
            for me in 0..self.hosts.len() {
                self.wake(me);
                self.poll(me)?;
            }
        }
        Err("ends")
    }

    fn run(&mut self) -> Verdict {
        for me in 0..self.protocol.coordinators() + self.random.pick(&[2, 2, 3]) {
            let node = self.start(me);
            self.hosts.push(Host {
                node,
                disk: Vec::new(),
                writing: None,
                working: Vec::new(),
            });
        }
        self.run_with_faults()?;
        self.settle()?;
        // What is still delayed arrives when the coordinator has forgotten all that it may.
        if !self.delayed.is_empty() {
            self.crash(0)?;
            self.poll(0)?;
            self.wire.append(&mut self.delayed);
            self.settle()?;
        }
        for number in 0..self.histories.len() {
            let it = self.histories[number];
            let ended = it.ended.union(self.retired);
            must(it.prepared.is_subset(ended), "ends")?;
            let is_commit = it.outcome == Some(Decision::Commit);
            self.meet(if is_commit { "commits" } else { "aborts" });
        }
        Ok(())
    }
}

fn run(protocol: Protocol, bug: Bug, seed: u64, cases: &mut Cases) -> Verdict {
    // Where no commit is presumed, late work is harmless, and a plain participant is enough.
    let can_be_plain = protocol != Protocol::TwoPhase(Presumption::Commit);
    let is_planted = matches!(bug, Bug::JoinsLate | Bug::JoinsTwice);
    let mut schedule = Schedule {
        protocol,
        bug,
        random: Random::new(seed, Stream::Faults),
        now: Instant::ZERO,
        hosts: Vec::with_capacity(6),
        wire: Vec::with_capacity(32),
        delayed: Vec::with_capacity(32),
        histories: Vec::with_capacity(TRANSACTIONS),
        is_plain: is_planted || can_be_plain && seed.is_multiple_of(4),
        retired: MemberSet::EMPTY,
        cases,
    };
    schedule.run()
}

/// The seeds of a long run.
pub(crate) fn soak_seeds() -> Range<u64> {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let first = number("FIRST_SEED", 0);
    first..first + number("SCHEDULES", 10_000_000)
}

/// Runs each seed, and returns the cases that were reached.
pub(crate) fn check(
    kind: &str,
    seeds: Range<u64>,
    run: impl Fn(u64, &mut Cases) -> Verdict,
) -> Cases {
    let mut cases = Cases::new();
    for seed in seeds.clone() {
        if let Err(invariant) = run(seed, &mut cases) {
            panic!(
                "{kind} violates {invariant}. Replay: FIRST_SEED={seed} SCHEDULES=1 cargo test-all \
                 -p quorate-coordination-core --all-features --test all commit_soak -- --ignored"
            );
        }
    }
    println!("{kind}: no violation in seeds {seeds:?}; {cases:?}");
    cases
}

fn check_protocol(protocol: Protocol, seeds: Range<u64>) -> Cases {
    let kind = format!("{protocol:?}");
    check(&kind, seeds, |seed, cases| {
        run(protocol, Bug::None, seed, cases)
    })
}

mod tests;
