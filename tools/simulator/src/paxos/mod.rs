//! Simulation of `paxos-core` serving registers to clients, with one instance for each register or
//! with a Multi-Paxos log.
//!
//! The model checker ([`crate::search::paxos`]) covers three members and a handful of steps. That
//! is too little for a full window, a state transfer, a crash during a membership change, or a very
//! old packet. Here clusters of any shape serve clients under random faults ([`proof_kit::storm`]),
//! and their responses are checked.

mod decree;
mod election;
mod group;
pub mod hazards;
mod log;
mod operators;
mod plain;
mod registers;
pub mod trace;

use core::fmt::Debug;

use paxos_core::multi::Chain;
use proof_kit::clients::{Answer, Asks, Decisions, Habits, Request, Tells, UNDECIDED};
use proof_kit::storm::{self, History, Options};
use proof_kit::{Court, Fault, Judge, Law, Process, Random, Word, law::laws, tell};
use serde::{Deserialize, Serialize};

use self::group::Group;
use self::hazards::Users;
use self::log::{Alone, Log};
use self::operators::Operators;
use self::registers::Registers;

/// A request of a client or an operator.
#[doc(alias = "Request")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Wish {
    /// A client request.
    Client(Request),
    /// Asks this member to lead.
    Lead,
    /// Asks it to step down. In a run with fast failover, a follower takes this for evidence that
    /// its leader is down.
    Resign,
    /// Changes the membership to the one that this number selects.
    Regroup(u64),
}

impl Asks for Wish {
    fn ask(request: Request) -> Self {
        Wish::Client(request)
    }

    fn asked(&self) -> Option<Request> {
        match self {
            Wish::Client(request) => Some(*request),
            Wish::Lead | Wish::Resign | Wish::Regroup(_) => None,
        }
    }
}

/// What members tell.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Fact<D> {
    /// A client, about its operation.
    Answer(u32, Answer),
    /// What was decided in a place of an object.
    Decided(u64, u64, D),
    /// Something has happened that has to happen now and then.
    Met(&'static str),
    /// A violated invariant, and the reason.
    Broken(&'static str, String),
}

impl<D> Fact<D> {
    /// Everybody here keeps to the protocol, so nobody is refused.
    fn refused(why: &dyn Debug) -> Self {
        Fact::Broken("trust", format!("an honest packet was refused: {why:?}"))
    }
}

impl<D> Tells for Fact<D> {
    fn answer(&self) -> Option<(u32, Answer)> {
        match self {
            Fact::Answer(number, answer) => Some((*number, *answer)),
            Fact::Decided(..) | Fact::Met(_) | Fact::Broken(..) => None,
        }
    }

    fn place(&self) -> Option<(u64, u64)> {
        match self {
            Fact::Decided(object, place, _) => Some((*object, *place)),
            Fact::Answer(..) | Fact::Met(_) | Fact::Broken(..) => None,
        }
    }
}

/// What a group is like.
#[derive(Clone, Debug)]
struct Plan {
    group: Group,
    habits: Habits,
    /// The maximum clock drift, in parts per million.
    drift: u32,
    /// The length of a leader's lease, in timeouts.
    lease: u64,
    /// Slots after which a state is stored, and the log made shorter.
    compact_after: u64,
    /// How many reads out of two bypass the leader.
    surveys: u32,
    /// Room for a frame of the log beyond the shortest.
    frame_room: usize,
    /// How many requests out of a thousand come from an operator.
    orders: u64,
    /// Whether operators may change the members.
    may_regroup: bool,
    /// Whether a leader answers reads from its lease.
    has_lease_reads: bool,
    /// The persist timeout of a log, as a multiple of the base timeout, unless it is the default.
    persist_timeout: Option<u64>,
    /// Whether followers get evidence that their leader is down, and act on it.
    has_fast_failover: bool,
}

impl Plan {
    fn draw(chance: &mut Random, is_repeatable: bool) -> Self {
        let mut plan = Plan {
            group: Group::draw(chance),
            habits: Habits::draw(chance, is_repeatable),
            drift: chance.pick(&[0, 500, 50_000, 200_000]),
            lease: chance.pick(&[0, 1, 3, 10]),
            compact_after: chance.between(1, 6),
            surveys: chance.pick(&[0, 1, 2]),
            frame_room: chance.index(100),
            orders: chance.pick(&[0, 10, 30, 100]),
            may_regroup: true,
            has_lease_reads: true,
            persist_timeout: None,
            has_fast_failover: false,
        };
        // A third of the runs. A draw of its own would change the run of every recorded seed.
        plan.has_fast_failover = plan.frame_room.is_multiple_of(3);
        plan
    }
}

impl AsRef<Habits> for Plan {
    fn as_ref(&self) -> &Habits {
        &self.habits
    }
}

/// A Paxos variant and its simulation.
#[derive(Clone, Copy, Debug)]
pub struct Protocol {
    /// Its name, as one word.
    pub name: &'static str,
    /// Runs the simulation for a seed.
    pub run: fn(u64, Options) -> History<Wish>,
    /// Runs a seed and reports its trace.
    pub tell: fn(u64, Options, fn(&str)),
    /// Its invariants.
    pub laws: fn() -> Vec<Law>,
    /// Runs a subcommand of `prove`.
    pub work: fn(&Word) -> Result<String, String>,
    cases: fn() -> &'static [&'static str],
}

/// The variants: one `paxos_core::register` per key; `paxos_core::multi` with a small map; and the
/// same with commands chained to their predecessors.
///
/// This is a static because each crate that used a constant would compile all these functions
/// again.
pub static PROTOCOLS: [Protocol; 3] = [
    protocol::<Registers, _>("register"),
    protocol::<Log<Alone>, _>("log"),
    protocol::<Log<Chain>, _>("chain"),
];

/// The faults that can be injected. For example, a command that is decided twice is applied twice,
/// a read skips the leadership check, or the first member skips some commands.
pub const FAULTS: [Fault; 9] = [
    Fault::None,
    Fault::LosesWrites,
    Fault::Forgets,
    Fault::Own("applies-twice"),
    Fault::Own("reads-at-once"),
    Fault::Own("misses-commands"),
    Fault::StaysCut,
    Fault::ClocksRunAway,
    Fault::MixesUp,
];

type Judges<F> = (Users, (Decisions<F>, Operators));

const fn protocol<P: Process<Wish = Wish, Fact = F>, F>(name: &'static str) -> Protocol
where
    Judges<F>: Judge<P>,
{
    Protocol {
        name,
        run: storm::run::<P, Judges<F>>,
        tell: tell::tell::<P, Judges<F>>,
        laws: laws::<P, Judges<F>>,
        work: |word| proof_kit::run::<P, Judges<F>>(word, &[]),
        cases: <Judges<F> as Judge<P>>::cases,
    }
}

impl Protocol {
    /// The expected events that never happened, and the forbidden ones that did.
    pub fn amiss(&self, court: &Court) -> Vec<&'static str> {
        let has_happened = |case: &str| {
            let mut met = court.met().iter();
            met.any(|(met, times)| *met == case && *times > 0)
        };
        let cases = storm::CASES.iter().chain((self.cases)());
        let cases = cases.copied().chain([UNDECIDED]);
        let is_amiss = |case: &&str| has_happened(case) == (*case == UNDECIDED);
        cases.filter(is_amiss).collect()
    }
}
