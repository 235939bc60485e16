//! A member with its driver, as a process of `proof-kit`.

use std::cell::RefCell;
use std::collections::VecDeque;

use paxos_core::Ticket;
use paxos_core::egalitarian::{Config, Counters, Instance, Outcome};
use proof_kit::clients::{Answer, Asks, Habits, Request, Tells, Want};
use proof_kit::{
    Disk, Duration, Hazard, Input, Instant, Out, Print, Process, Random, Response, Seat,
};
use serde::{Deserialize, Serialize};

use super::group::{TIMEOUT, config};
use super::machine::{ANY, BUFFER_BYTES, Machine, Op, PARTS, instance, restore};
use super::oracle::{Fact, Watch};

const JOURNAL: u8 = 0;
const RETIRED: u8 = 1;
const STATUS: u8 = 12;

/// The driver queues the requests that a full window refuses.
pub(super) const QUEUES: &str = "queues";
/// The driver reports what it has executed and proposed too optimistically.
pub(super) const RUNS_AHEAD: &str = "runs-ahead";

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub shape: (usize, u64),
    pub cluster: u32,
    pub habits: Habits,
    /// How many requests in a thousand start a needless recovery.
    pub meddling: u64,
    /// How many members stop permanently during the run.
    pub retirements: usize,
    pub is_overloaded: bool,
    /// Most models leave out status frames, which multiply their states.
    pub sends_status: bool,
}

impl AsRef<Habits> for Plan {
    fn as_ref(&self) -> &Habits {
        &self.habits
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Wish {
    Client(Request),
    /// A write to a register that no history records, by the client with this number.
    Write(u8, u32),
    /// Recover the instance of an owner that has this many unexecuted ones before it.
    Recover(usize, u64),
    /// The clock advances by a timeout.
    Timeout,
    Retire,
}

impl Asks for Wish {
    fn ask(request: Request) -> Self {
        Self::Client(request)
    }

    fn asked(&self) -> Option<Request> {
        match self {
            Self::Client(request) => Some(*request),
            Self::Write(..) | Self::Recover(..) | Self::Timeout | Self::Retire => None,
        }
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Told {
    Fact(Fact),
    Answer(u32, Answer),
    Case(&'static str),
}

impl Tells for Told {
    fn answer(&self) -> Option<(u32, Answer)> {
        match self {
            Self::Answer(number, answer) => Some((*number, *answer)),
            Self::Fact(_) | Self::Case(_) => None,
        }
    }

    fn place(&self) -> Option<(u64, u64)> {
        None
    }
}

#[derive(Clone)]
pub(super) struct Driver {
    /// `None` once it has retired, or if its journal was refused.
    pub machine: Option<Box<dyn Machine>>,
    window: u64,
    sends_status: bool,
    watch: Watch,
    ticket: Option<Ticket>,
    queue: VecDeque<Op>,
    proposed: Vec<(Instance, u32)>,
    skipped: Duration,
    counters: Counters,
    fault: &'static str,
}

/// Some commands also use a second register.
fn op(Request { number, key, want }: Request) -> Op {
    let key = key as u8;
    let mut op = match want {
        Want::Read => Op::read(key, number),
        Want::Write(to) | Want::Swap(_, to) => Op {
            to,
            ..Op::write(key, number)
        },
    };
    op.from = if let Want::Swap(from, _) = want {
        from
    } else {
        ANY
    };
    let other = 1 << ((usize::from(key) + 1) % PARTS);
    match number % 8 {
        1 | 5 => op.reads |= other,
        2 => op.writes |= other,
        _ => {}
    }
    op
}

/// The model checker's clocks are at `Instant::MAX`, which [`Wish::Timeout`] could not advance.
fn clock(now: Instant) -> Instant {
    if now == Instant::MAX {
        Instant::ZERO
    } else {
        now
    }
}

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; BUFFER_BYTES]);
}

impl Driver {
    /// Returns whether there was anything to do.
    fn turn(&mut self, buffer: &mut [u8], out: &mut Out<Told>) -> bool {
        let Some(machine) = &mut self.machine else {
            return false;
        };
        let mut has_acted = false;
        while let Some(op) = self.queue.pop_front() {
            if let Ok(mut instance) = machine.propose(op) {
                self.proposed.push((instance, op.id));
                instance.number += u64::from(self.fault == RUNS_AHEAD);
                out.tell(Told::Fact(Fact::Proposed(instance, op)));
            } else if self.fault == QUEUES {
                self.queue.push_front(op);
                break;
            } else {
                out.tell(Told::Answer(op.id, Answer::Elsewhere));
                out.tell(Told::Case("full windows"));
            }
            has_acted = true;
        }
        if let Some(write) = machine.take_write(buffer) {
            match write.is_full {
                true => out.replace(JOURNAL, &write.record),
                false => out.append(JOURNAL, &write.record),
            }
            (self.ticket, has_acted) = (Some(write.ticket), true);
        }
        while let Some(frame) = machine.poll_frame(buffer) {
            if self.sends_status || frame.bytes[8] != STATUS {
                out.send(frame.to.index(), frame.bytes);
            }
            has_acted = true;
        }
        has_acted | self.report(out)
    }

    fn report(&mut self, out: &mut Out<Told>) -> bool {
        let Some(machine) = &mut self.machine else {
            return false;
        };
        let mut has_told = false;
        self.watch.look(&mut **machine, self.window, |mut fact| {
            if let Fact::Executed(executed, _) = &mut fact {
                executed[0] += u64::from(self.fault == RUNS_AHEAD);
            }
            out.tell(Told::Fact(fact.clone()));
            has_told = true;
            if let Fact::Ended(instance, outcome) = fact {
                let position = self.proposed.iter().position(|it| it.0 == instance);
                let (_, id) = self.proposed.remove(position.expect("one outcome each"));
                let (answer, case) = match outcome {
                    Outcome::Executed(value) => (Answer::Done(value), "commands executed"),
                    Outcome::Dropped(_) => (Answer::Elsewhere, "commands dropped"),
                    Outcome::Unknown => (Answer::Unknown, "unknown outcomes"),
                };
                out.tell(Told::Answer(id, answer));
                out.tell(Told::Case(case));
            }
        });
        let after = machine.counters();
        let before = std::mem::replace(&mut self.counters, after);
        let cases = [
            ("fast commits", after.fast_commits - before.fast_commits),
            ("slow commits", after.slow_commits - before.slow_commits),
            ("recoveries", after.recoveries - before.recoveries),
            ("validations", after.validations - before.validations),
            ("merged snapshots", after.merges - before.merges),
        ];
        for (case, times) in cases {
            (0..times).for_each(|_| out.tell(Told::Case(case)));
        }
        has_told
    }
}

impl Process for Driver {
    type Plan = Plan;
    type Wish = Wish;
    type Fact = Told;

    const FAULTS: &'static [&'static str] = &[QUEUES];

    fn plan(chance: &mut Random) -> (usize, Plan) {
        let shape = chance.pick(&super::shapes());
        let plan = Plan {
            shape,
            cluster: 7,
            habits: Habits::draw(chance, false),
            meddling: chance.pick(&[0, 20, 200]),
            retirements: chance.pick(&[0, 0, 1, shape.0 / 2]),
            is_overloaded: false,
            sends_status: true,
        };
        (shape.0, plan)
    }

    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Plan) {
        let (members, mut plan) = Self::plan(chance);
        (plan.retirements, plan.is_overloaded) =
            (0, matches!(hazard, Hazard::Overload | Hazard::SlowMember));
        (members, plan)
    }

    fn foreign_plan(plan: &Plan) -> Plan {
        Plan {
            cluster: plan.cluster + 1,
            ..plan.clone()
        }
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(Response::CallersDuty(match hazard {
            Hazard::WipedDisk => "Do not restart a member with empty storage.",
            Hazard::RolledBackDisk => "Do not restart a member from a backup.",
            Hazard::DamagedRecord => "Checksum each record, and do not start from a damaged one.",
            Hazard::DuplicateId => "Run one process for each member.",
            Hazard::Overload => {
                "Queue the commands that a full window refuses, in order of arrival."
            }
            _ => return Some(Response::Survives),
        }))
    }

    fn patience(_: &Plan) -> Duration {
        TIMEOUT
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let config = Config {
            cluster: seat.plan.cluster,
            ..config(seat.me)
        };
        let journal: Vec<&[u8]> = seat.disk.records(JOURNAL).collect();
        let restored = restore(
            seat.plan.shape,
            config,
            &journal,
            (seat.seed, clock(seat.now)),
        );
        assert!(restored.is_ok() || seat.disk.is_damaged(), "{restored:?}");
        let is_retired = seat.disk.last(RETIRED) == Some(true);
        Self {
            machine: restored.ok().filter(|_| !is_retired),
            window: seat.plan.shape.1,
            sends_status: seat.plan.sends_status,
            watch: Watch::default(),
            ticket: None,
            queue: VecDeque::new(),
            proposed: Vec::new(),
            skipped: Duration::ZERO,
            counters: Counters::default(),
            fault: seat.fault,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Told>) {
        let Some(machine) = &mut self.machine else {
            return;
        };
        if let Input::Wish(Wish::Timeout) = input {
            self.skipped = self.skipped.saturating_add(TIMEOUT);
        }
        let now = clock(now).saturating_add(self.skipped);
        match input {
            Input::Time | Input::Wish(Wish::Timeout) => machine.handle_timeout(now),
            Input::Packet(from, frame) => _ = machine.handle_frame(now, from, frame),
            Input::Written(_, is_stored) => match (self.ticket.take(), is_stored) {
                (Some(ticket), true) => machine.handle_persisted(now, &ticket).unwrap(),
                (Some(ticket), false) => machine.handle_persist_failed(&ticket).unwrap(),
                (None, _) => panic!("no write is outstanding"),
            },
            Input::Wish(Wish::Client(request)) => self.queue.push_back(op(*request)),
            Input::Wish(Wish::Write(key, client)) => self.queue.push_back(Op::write(*key, *client)),
            Input::Wish(Wish::Recover(owner, before)) => {
                let number = machine.executed()[*owner] + 1 + before;
                machine.recover(instance(*owner, number));
            }
            Input::Wish(Wish::Retire) => {
                out.keep(RETIRED, &true);
                self.machine = None;
            }
        }
        // The checker must see each commit, even if the driver is late with all else.
        self.report(out);
    }

    fn serve(&mut self, _: Instant, out: &mut Out<Told>) -> bool {
        BUFFER.with_borrow_mut(|buffer| self.turn(buffer, out))
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.machine.as_ref()?.poll_timeout()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.machine.as_ref().map(|machine| machine.fingerprint()));
        print.value(&(&self.queue, &self.proposed));
    }

    /// Journals of the models are equal if they restore the same member.
    fn print_disk(disk: &Disk, print: &mut Print<'_>) {
        let journal: Vec<&[u8]> = disk.records(JOURNAL).collect();
        let me = journal
            .first()
            .and_then(|record| record.get(8))
            .map_or(0, |me| usize::from(*me));
        match restore((3, 1), config(me % 3), &journal, (0, Instant::ZERO)) {
            Ok(machine) => print.value(&machine.fingerprint()),
            Err(_) => print.value(disk),
        }
    }

    fn words(frame: &[u8]) -> String {
        const KINDS: &str = "Nonsense PreAccept Agreed Amended Accept Accepted Commit Recover \
                             Promised Voted Validate Validated Status Snapshot";
        let tag = frame.get(8).map_or(0, |tag| tag & 0x7f);
        let kind = KINDS.split(' ').nth(tag.into()).unwrap_or("Nonsense");
        match (tag, frame.get(9..22)) {
            (1..12, Some([owner, .., number, _, _, _, ballot])) => {
                format!(
                    "{kind} {owner}.{number} ballot {ballot}, {} bytes",
                    frame.len()
                )
            }
            _ => kind.into(),
        }
    }
}
