//! Ready-made checkers for any protocol: a linearizable register workload, and agreement.
//!
//! [`Clients`] read, write and compare-and-swap a few registers. They send to any node, retry at
//! another after a timeout, miss some responses, and give up. The check is black-box: the history
//! that the clients saw must be linearizable. [`Decisions`] checks that all nodes report the same
//! decision for each slot.
//!
//! Both implement [`Judge`], the kit's trait for invariant checkers. The simulation shows each
//! event to `look`, asks `wish` for the next client request, and calls `close` at the end of a run.
//! A node's requests have the type [`Process::Wish`], and its reports the type [`Process::Fact`].
//!
//! A run ends with a *recovery phase* without faults ([`Group::is_calm`]). The clients then send
//! *probes*, which write each register and read it at every node, to check liveness.

mod client_op;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

use serde::{Deserialize, Serialize};

use self::client_op::{ClientOp, Stage};
use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::law::{Court, Fault, Judge, Law, law};
use crate::linear::{Action, Operation, Verdict, search, text};
use crate::process::Process;
use crate::random::Random;

/// The step budget of the linearizability check.
const STEPS_MAX: u64 = 4 * search::STEPS_MAX;
/// The limit on writes with an unknown outcome. Each doubles the number of orders that the checker
/// may have to try.
const UNKNOWN_MAX: usize = 12;
/// Operations start in bursts of this many, so that they contend.
const BURST_LEN: usize = 8;
/// The number of node timeouts between two bursts.
const BURST_GAP_TIMEOUTS: u64 = 5;
/// The number of node timeouts after which a client retries at another node.
const RETRY_TIMEOUTS: u64 = 4;
/// One response in this many is lost.
const MISS_ONE_IN: u32 = 16;

/// A coverage counter that should stay at zero: the linearizability check ran out of steps.
pub const UNDECIDED: &str = "histories without a verdict";

/// An operation on a register, whose initial value is 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Want {
    /// Reads the value.
    Read,
    /// Writes a value that is unique to this operation, or 0 to delete.
    Write(u32),
    /// Compare-and-swap: writes the second value if the register holds the first.
    Swap(u32, u32),
}

/// A client request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The operation's id, which a retry keeps.
    pub number: u32,
    /// The register that the operation is on.
    pub key: u32,
    /// What to do with the register.
    pub want: Want,
}

/// A node's response to a [`Request`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Answer {
    /// The operation took effect, and left this value in the register.
    Done(u32),
    /// The outcome is unknown, but the operation will not take effect later.
    Unknown,
    /// Retry at another node: the operation did not take effect here, or is safe to repeat.
    Elsewhere,
}

/// A [`Process::Wish`] type that can carry a client [`Request`].
pub trait Asks {
    /// Wraps a client request.
    fn ask(request: Request) -> Self;
    /// The client request, if this is one.
    fn asked(&self) -> Option<Request>;
}

/// A [`Process::Fact`] type that can carry responses and decisions.
pub trait Tells {
    /// The operation's id and its response, if this is a response.
    fn answer(&self) -> Option<(u32, Answer)>;
    /// The object and slot, if this reports a decision. Facts about the same slot must be equal.
    fn place(&self) -> Option<(u64, u64)>;
}

/// The parameters of the client workload.
#[derive(Clone, Copy, Debug)]
#[doc(alias = "Workload")]
pub struct Habits {
    /// Whether retries are safe, because a request takes effect at most once.
    pub is_repeatable: bool,
    /// How many registers there are.
    pub keys: u32,
    /// The total number of operations.
    pub operations_max: usize,
    /// The limit on concurrent operations.
    pub open_max: usize,
    /// The number of node timeouts after which a client gives up, while faults last.
    pub patience: u64,
    /// The share of writes that write 0, in thousandths.
    pub deletions: u64,
}

impl Habits {
    /// Draws a random workload.
    pub fn draw(rng: &mut Random, is_repeatable: bool) -> Self {
        // Deletions all write the same value, so the checker has more orders to try, and gets fewer
        // operations.
        let (deletions, operations_max) = if rng.chance(500) {
            (300, 20 + rng.index(30))
        } else {
            (0, 20 + rng.index(100))
        };
        Habits {
            is_repeatable,
            keys: rng.pick(&[1, 1, 2, 3]),
            operations_max,
            open_max: rng.pick(&[2, 4, 8]),
            patience: rng.between(2, 20),
            deletions,
        }
    }
}

impl Want {
    /// The register's value after this operation, given the value before.
    pub const fn apply(self, found: u32) -> u32 {
        match self {
            Want::Write(value) => value,
            Want::Swap(from, to) if from == found => to,
            Want::Read | Want::Swap(..) => found,
        }
    }
}

/// A register workload, and the linearizability check of its history.
#[derive(Clone, Debug, Default)]
pub struct Clients {
    /// The history: all operations, in the order in which they began.
    ops: Vec<ClientOp>,
    /// A logical clock that counts calls and responses.
    clock: u64,
    /// The number of operations started in the recovery phase.
    probes: usize,
}

impl Clients {
    /// An operation id that has not been used yet.
    fn next_number(&self) -> u32 {
        let numbers = self.ops.iter().map(|op| op.request.number + 1);
        numbers.max().unwrap_or(0)
    }

    /// Draws a new request.
    fn draw_request(&self, habits: &Habits, rng: &mut Random) -> Request {
        let number = self.next_number();
        let key = rng.below(habits.keys.into()) as u32;

        // A swap expects the value of the latest operation on this register that has a response, so
        // that it has a fair chance to succeed.
        let of_key = |op: &&ClientOp| op.request.key == key;
        let mut seen = self.ops.iter().rev().filter(of_key);
        let seen = seen.find_map(ClientOp::value).unwrap_or(0);

        // Too many writes with an unknown outcome would exhaust the checker, so only reads follow
        // then. Writes use `number + 1`, which is unique and never 0.
        let is_unknown = |op: &&ClientOp| op.value().is_none() && op.request.want != Want::Read;
        let unknown = self.ops.iter().filter(is_unknown).count();
        // Of ten requests, four are reads, three writes and three swaps.
        let want = match rng.below(10) {
            _ if unknown >= UNKNOWN_MAX => Want::Read,
            0..4 => Want::Read,
            4..7 if rng.chance(habits.deletions) => Want::Write(0),
            4..7 => Want::Write(number + 1),
            _ => Want::Swap(seen, number + 1),
        };
        Request { number, key, want }
    }

    /// The next request of the recovery phase, which writes each register and then reads it at
    /// every node in turn. Returns the node to ask and the request, or `None` if an operation is
    /// still open or all probes were sent.
    fn probe(&self, keys: u32, members: usize) -> Option<(usize, Request)> {
        let key = self.probes / (members + 1);
        let step = self.probes % (members + 1);
        let number = self.next_number();
        let key = key as u32;
        let want = match step {
            0 => Want::Write(number + 1),
            _ => Want::Read,
        };
        let is_next = key < keys && self.ops.iter().all(ClientOp::is_over);
        is_next.then_some((step.saturating_sub(1), Request { number, key, want }))
    }

    /// Records a request that was sent to `member`, either as a retry or as a new operation.
    fn record_request(&mut self, member: usize, request: Request, now: u64, is_repeatable: bool) {
        let mut stage = Stage::Waiting;
        let mut ops = self.ops.iter_mut().rev();
        if let Some(op) = ops.find(|op| op.request == request) {
            if is_repeatable || op.stage == Stage::RetryDue {
                op.member = member;
                op.last_sent = now;
                op.retries += 1;
                if !op.is_over() {
                    op.stage = Stage::Waiting;
                }
                return;
            }
            // An edited trace can repeat a request that is not repeatable. It may then take effect
            // twice, and responses cannot be matched to attempts.
            stage = Stage::Lost;
            if op.stage == Stage::Waiting {
                op.stage = stage;
            }
        }

        self.clock += 1;
        self.ops.push(ClientOp {
            request,
            stage,
            member,
            retries: 0,
            first_sent: now,
            last_sent: now,
            call: self.clock,
        });
    }

    /// Records a node's response, unless no operation is waiting for it.
    fn record_answer(
        &mut self,
        member: usize,
        (number, answer): (u32, Answer),
        is_calm: bool,
        is_repeatable: bool,
    ) {
        let is_addressed = |op: &&mut ClientOp| {
            // Unless requests are repeatable, only the node of the latest attempt can answer.
            let was_asked = is_repeatable || op.member == member;
            op.request.number == number && was_asked && !op.is_over()
        };
        let Some(op) = self.ops.iter_mut().rev().find(is_addressed) else {
            return;
        };

        // This uses no RNG, so that a replay misses the same responses.
        let is_missed = !is_calm && (number + op.retries) % MISS_ONE_IN == 1;
        op.stage = match answer {
            Answer::Done(value) if !is_missed => {
                self.clock += 1;
                Stage::Done(value, self.clock)
            }
            // The client missed the response. It keeps waiting, and retries after its timeout.
            Answer::Done(_) if is_repeatable => return,
            Answer::Done(_) | Answer::Unknown => Stage::Lost,
            Answer::Elsewhere => Stage::RetryDue,
        };
    }

    /// Abandons operations older than `timeout` microseconds, unless they were just retried.
    fn give_up(&mut self, now: u64, timeout: u64) {
        let is_late = |op: &&mut ClientOp| now > op.first_sent + timeout && now > op.last_sent;
        for op in self.ops.iter_mut().filter(is_late) {
            if !op.is_over() {
                op.stage = Stage::Lost;
            }
        }
    }
}

impl<P: Process<Plan: AsRef<Habits>, Wish: Asks, Fact: Tells>> Judge<P> for Clients {
    fn laws() -> Vec<Law> {
        let description = "one order of all operations explains every answer";
        vec![law("linearizable", description, Fault::Forgets)]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "writes done",
            "reads done",
            "swaps done",
            "swaps that found another value",
            "operations given up",
            "questions asked again",
        ]
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, _: &mut Court) {
        let habits = group.plan.as_ref();
        let is_calm = group.is_calm();
        match event {
            Event::Asked(me, wish) => {
                if let Some(request) = wish.asked() {
                    // In the recovery phase, every request that is not a retry is a probe.
                    self.probes += usize::from(is_calm && request.number == self.next_number());
                    let now = group.now().as_micros();
                    self.record_request(*me, request, now, habits.is_repeatable);
                    if !is_calm {
                        let timeout = habits.patience * P::patience(group.plan).as_micros();
                        self.give_up(now, timeout);
                    }
                }
            }
            Event::Told(me, fact) => {
                if let Some(answer) = fact.answer() {
                    self.record_answer(*me, answer, is_calm, habits.is_repeatable);
                }
            }
            Event::Crashed(me) => {
                // The crashed node will not answer the requests that it was working on.
                let is_at_crashed_node =
                    |op: &&mut ClientOp| op.stage == Stage::Waiting && op.member == *me;
                for op in self.ops.iter_mut().filter(is_at_crashed_node) {
                    op.stage = if habits.is_repeatable {
                        Stage::RetryDue
                    } else {
                        Stage::Lost
                    };
                }
            }
            Event::Started(_) | Event::Sent(..) | Event::Served(_) => {}
        }
    }

    fn wish(&self, group: &Group<'_, P>, rng: &mut Random) -> Option<(usize, P::Wish)> {
        let habits = group.plan.as_ref();
        let ops = || self.ops.iter();
        let timeout = P::patience(group.plan).as_micros().max(1);
        let timeouts_since = |since: u64| (group.now().as_micros() - since) / timeout;

        // Retries come first, starting with the one that has waited longest. While faults last, a
        // retry is sometimes put off.
        let is_due = |op: &&ClientOp| match op.stage {
            Stage::Waiting => {
                habits.is_repeatable && timeouts_since(op.last_sent) >= RETRY_TIMEOUTS
            }
            Stage::RetryDue => true,
            Stage::Lost | Stage::Done(..) => false,
        };
        let retry = ops().filter(is_due).min_by_key(|op| op.last_sent);
        let retry = retry.filter(|_| group.is_calm() || rng.chance(800));
        let request = match retry {
            Some(op) => op.request,
            None if group.is_calm() => {
                let (member, request) = self.probe(habits.keys, group.len())?;
                return Some((member, P::Wish::ask(request)));
            }
            None => {
                // Start a new operation, within the limits on concurrency and on bursts.
                let is_open = |op: &&ClientOp| {
                    op.stage == Stage::Waiting && timeouts_since(op.last_sent) < RETRY_TIMEOUTS
                };
                let bursts = 1 + timeouts_since(0) / BURST_GAP_TIMEOUTS;
                let may_begin = ops().filter(is_open).count() < habits.open_max
                    && self.ops.len() < habits.operations_max.min(BURST_LEN * bursts as usize);
                may_begin.then(|| self.draw_request(habits, rng))?
            }
        };

        // Most requests go to a node that believes it is the leader.
        let leaders = || group.members().filter(|(_, member, _)| member.is_leader());
        let leader = leaders().nth(rng.index(leaders().count()));
        let leader = leader.filter(|_| rng.chance(700));
        let member = leader.map_or_else(|| rng.index(group.len()), |(me, ..)| me);
        Some((member, P::Wish::ask(request)))
    }

    fn is_well(&self, group: &Group<'_, P>) -> bool {
        let probes = group.plan.as_ref().keys as usize * (group.len() + 1);
        self.probes >= probes && self.ops.iter().all(ClientOp::is_over)
    }

    fn close(&mut self, _: &Group<'_, P>, court: &mut Court) {
        let operations: Vec<Operation> = self.ops.iter().map(ClientOp::operation).collect();
        for (op, operation) in self.ops.iter().zip(&operations) {
            let case = match (operation.action, op.request.want) {
                _ if operation.end.is_none() => "operations given up",
                (Action::Write(_), _) => "writes done",
                (Action::Swap { .. }, _) => "swaps done",
                (_, Want::Read) => "reads done",
                _ => "swaps that found another value",
            };
            // Update the coverage counters.
            court.meet(case, 1);
            court.meet("questions asked again", op.retries.into());
        }

        // A check that runs out of steps is counted, but is not a violation.
        let verdict = search::check(&operations, STEPS_MAX);
        court.meet(UNDECIDED, (verdict == Verdict::Undecided).into());
        let is_wrong = matches!(verdict, Verdict::Contradiction { .. });
        court.must("linearizable", !is_wrong, || {
            let seen = text::line("what clients saw", &operations);
            format!("{verdict:?}\n{seen}")
        });
    }

    fn print(&self, print: &mut Print<'_>) {
        for op in &self.ops {
            let Operation { call, end, .. } = op.operation();
            print.member(op.member);
            print.value(&(op.request, op.value(), call, end));
        }
    }
}

/// An agreement checker. For each object and slot, it keeps the first report of a decision, and the
/// node that made it.
#[derive(Clone, Debug)]
pub struct Decisions<F>(BTreeMap<(u64, u64), (usize, F)>);

impl<F> Default for Decisions<F> {
    fn default() -> Self {
        Decisions(BTreeMap::new())
    }
}

impl<F, P: Process<Fact = F>> Judge<P> for Decisions<F>
where
    F: Tells + Clone + PartialEq + Hash + Debug,
{
    fn laws() -> Vec<Law> {
        let description = "all members report the same decision for a slot";
        vec![law("one-decision", description, Fault::Forgets)]
    }

    fn look(&mut self, _: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        if let Event::Told(me, fact) = event
            && let Some(place) = fact.place()
        {
            let known = self.0.entry(place);
            let (first, known) = known.or_insert_with(|| (*me, (*fact).clone()));
            court.must("one-decision", *known == **fact, || {
                format!("member {first} reports {known:?}, member {me} {fact:?}")
            });
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.0.values().map(|(_, fact)| fact).collect::<Vec<_>>());
    }
}
