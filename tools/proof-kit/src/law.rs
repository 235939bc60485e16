//! Invariants, their checkers, and for each an injected fault that must violate it.
//!
//! A [`Law`] describes an invariant. A [`Judge`] is a checker: it observes the events of a run, and
//! records a violation (a [`Breach`]) in the [`Court`]. A checker that can never fail would pass
//! every test, so each invariant names a [`Fault`] that it must detect.
//!
//! A checker also generates the workload: a *wish* is a client request. A *case* is a named
//! coverage counter, which shows that a run has reached some situation. A run ends with a recovery
//! phase (*calm*), in which no faults are injected and liveness is checked.

use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::process::Process;
use crate::random::Random;

/// An invariant: its name, its description and the fault that must violate it. Tests and documents
/// are generated from these.
#[doc(alias("Invariant", "Property"))]
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Law {
    /// The invariant's name, in one word.
    pub name: &'static str,
    /// What must hold, in one sentence.
    pub says: &'static str,
    /// An injected fault that this invariant must detect without the others.
    pub seeded: Fault,
    /// Whether the invariant is local: an honest node keeps it whatever its peers send. Only local
    /// invariants are enforced when the peers are Byzantine.
    pub is_own: bool,
}

/// An invariant of clusters whose nodes are all honest.
#[doc(alias = "invariant")]
pub const fn law(name: &'static str, says: &'static str, seeded: Fault) -> Law {
    Law {
        name,
        says,
        seeded,
        is_own: false,
    }
}

/// A local invariant, which each honest node keeps whatever its peers send.
#[doc(alias = "local_invariant")]
pub const fn own_law(name: &'static str, says: &'static str, seeded: Fault) -> Law {
    Law {
        is_own: true,
        ..law(name, says, seeded)
    }
}

/// Liveness: the cluster recovers once the faults stop.
pub const ENDS: Law = law(
    "ends",
    "once the faults stop, the cluster makes progress",
    Fault::StaysCut,
);
/// Under [overload](crate::Hazard::Overload), every client is served in turn.
pub const FAIR: Law = law(
    "fair",
    "under overload every client is answered, none more than twice as often as another",
    Fault::None,
);
/// The other nodes do not wait for [a slow member](crate::Hazard::SlowMember).
pub const THROUGHPUT: Law = law(
    "throughput",
    "with one slow member the clients get at least a third as many answers",
    Fault::None,
);
/// No node or checker panics.
pub const NO_PANIC: Law = own_law("no-panic", "nothing panics, whatever arrives", Fault::None);

/// The invariants of a checker, and those that hold for every protocol.
#[doc(alias = "invariants")]
pub fn laws<P: Process, J: Judge<P>>() -> Vec<Law> {
    let mut laws = J::laws();
    laws.extend([ENDS, NO_PANIC]);
    laws
}

/// Formats invariants as a Markdown table.
pub fn table(laws: &[Law]) -> String {
    let head =
        "| invariant | what must hold | injected fault that it detects alone |\n|---|---|---|\n";
    let rows = laws.iter().map(|law| {
        let fault = match law.seeded {
            Fault::None => String::new(),
            fault => format!("`{}`", fault.name()),
        };
        format!("| `{}` | {} | {fault} |\n", law.name, law.says)
    });
    head.to_owned() + &rows.collect::<String>()
}

/// An injected fault that breaks an assumption, to show that an invariant detects it.
#[doc(alias = "InjectedFault")]
#[derive(Clone, Copy, Debug, Default)]
pub enum Fault {
    /// No injected fault, so any violation is a bug in the protocol.
    #[default]
    None,
    /// A crashed node restarts with an empty disk.
    Forgets,
    /// Writes are acknowledged before they are durable.
    ReportsEarly,
    /// One write in five is acknowledged but not stored.
    LosesWrites,
    /// Clocks drift beyond the declared bound.
    ClocksRunAway,
    /// Cut links stay cut in the recovery phase.
    StaysCut,
    /// One packet in ten names its receiver as the sender.
    MixesUp,
    /// Packets are tampered with. The fields are the fault's name, and a function that modifies
    /// each packet, or drops it by returning false.
    Bends(&'static str, fn(&mut Vec<u8>) -> bool),
    /// A bug planted in the protocol, which nodes read from [`Seat::fault`](crate::Seat::fault).
    Own(&'static str),
}

impl Fault {
    /// The fault's name in traces and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Fault::None => "none",
            Fault::Forgets => "forgets",
            Fault::ReportsEarly => "reports-early",
            Fault::LosesWrites => "loses-writes",
            Fault::ClocksRunAway => "clocks-run-away",
            Fault::StaysCut => "stays-cut",
            Fault::MixesUp => "mixes-up",
            Fault::Bends(name, _) | Fault::Own(name) => name,
        }
    }
}

/// Names are unique, so faults are compared by name.
impl PartialEq for Fault {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for Fault {}

/// An invariant checker, which also generates the requests of clients and operators. A pair of
/// checkers is a checker.
#[doc(alias("Checker", "Oracle"))]
pub trait Judge<P: Process>: Clone + Default {
    /// The invariants that this checker enforces.
    fn laws() -> Vec<Law>;

    /// The coverage counters ([`Court::meet`]) that must be non-zero after 1,000 runs. An invariant
    /// whose case never arises proves nothing.
    fn cases() -> &'static [&'static str] {
        &[]
    }

    /// Observes an event and checks the invariants.
    #[doc(alias("check", "observe"))]
    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court);

    /// The next client request, if any, and the node that gets it.
    #[doc(alias("request", "workload"))]
    fn wish(&self, group: &Group<'_, P>, rng: &mut Random) -> Option<(usize, P::Wish)> {
        let _ = (group, rng);
        None
    }

    /// The liveness condition, which must eventually hold after the faults have stopped.
    ///
    /// [`wish`](Judge::wish) is still called in that phase, so new requests could keep the
    /// condition false. Either return `None` from it once [`Group::is_calm`] is true, or require
    /// only that some request was answered since the faults stopped.
    #[doc(alias("liveness", "eventually"))]
    fn is_well(&self, group: &Group<'_, P>) -> bool {
        let _ = group;
        true
    }

    /// How many answers each client has had, for [`FAIR`] and [`THROUGHPUT`]. Empty if the protocol
    /// has no clients.
    fn answered(&self, group: &Group<'_, P>) -> Vec<u64> {
        let _ = group;
        Vec::new()
    }

    /// Runs the checks that need the complete history, at the end of a run.
    fn close(&mut self, group: &Group<'_, P>, court: &mut Court) {
        let _ = (group, court);
    }

    /// Adds the checker's state to a fingerprint.
    fn print(&self, print: &mut Print<'_>);
}

impl<P: Process, A: Judge<P>, B: Judge<P>> Judge<P> for (A, B) {
    fn laws() -> Vec<Law> {
        A::laws().into_iter().chain(B::laws()).collect()
    }

    fn cases() -> &'static [&'static str] {
        match (A::cases(), B::cases()) {
            (cases, []) | ([], cases) => cases,
            // The trait requires a `'static` slice.
            (one, other) => [one, other].concat().leak(),
        }
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        self.0.look(group, event, court);
        self.1.look(group, event, court);
    }

    fn wish(&self, group: &Group<'_, P>, rng: &mut Random) -> Option<(usize, P::Wish)> {
        // A random checker is asked first, so that neither workload starves the other.
        if rng.chance(500) {
            let wish = self.0.wish(group, rng);
            return wish.or_else(|| self.1.wish(group, rng));
        }
        let wish = self.1.wish(group, rng);
        wish.or_else(|| self.0.wish(group, rng))
    }

    fn is_well(&self, group: &Group<'_, P>) -> bool {
        self.0.is_well(group) && self.1.is_well(group)
    }

    fn answered(&self, group: &Group<'_, P>) -> Vec<u64> {
        [self.0.answered(group), self.1.answered(group)].concat()
    }

    fn close(&mut self, group: &Group<'_, P>, court: &mut Court) {
        self.0.close(group, court);
        self.1.close(group, court);
    }

    fn print(&self, print: &mut Print<'_>) {
        self.0.print(print);
        self.1.print(print);
    }
}

/// An invariant violation.
#[doc(alias = "Violation")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Breach {
    /// The invariant's name.
    pub law: &'static str,
    /// A description of the violation, such as the two facts that contradict each other.
    pub what: String,
}

impl core::fmt::Display for Breach {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}: {}", self.law, self.what)
    }
}

/// Collects the violations and coverage counters that checkers report.
#[doc(alias = "Violations")]
#[derive(Clone, Debug, Default)]
pub struct Court {
    /// The names of the invariants to enforce. If this is empty, all are enforced.
    pub only: Vec<&'static str>,
    /// The number of invariant checks, that is, of calls of [`must`](Court::must).
    pub looks: u64,
    /// The first violation.
    pub breach: Option<Breach>,
    /// The name and the value of each coverage counter.
    pub(crate) met: Vec<(&'static str, u64)>,
}

impl Court {
    /// Asserts the invariant `law`: records a violation unless `holds`. Only then is `what` called,
    /// to describe the violation.
    #[inline]
    pub fn must(&mut self, law: &'static str, holds: bool, what: impl FnOnce() -> String) {
        self.looks += 1;
        if !holds {
            self.record_violation(law, what);
        }
    }

    /// Keeps the violation if it is the first one and its invariant is enforced.
    #[cold]
    fn record_violation(&mut self, law: &'static str, what: impl FnOnce() -> String) {
        if self.breach.is_none() && (self.only.is_empty() || self.only.contains(&law)) {
            self.breach = Some(Breach { law, what: what() });
        }
    }

    /// Adds `times` to the coverage counter named `case`.
    pub fn meet(&mut self, case: &'static str, times: u64) {
        match self.met.iter_mut().find(|(known, _)| *known == case) {
            Some((_, count)) => *count += times,
            None => self.met.push((case, times)),
        }
    }

    /// The name and the value of each coverage counter.
    pub fn met(&self) -> &[(&'static str, u64)] {
        &self.met
    }
}
