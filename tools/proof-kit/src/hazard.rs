//! Faults beyond crashes and lost packets, and what a protocol declares about each of them.
//!
//! Operators lose disks, restore backups, reuse ids and bring more load than fits. For each
//! [`Hazard`], [`Process::response`] declares one [`Response`], and [`check`] verifies it by
//! simulation. A run has one hazard, which is injected into ("strikes") one node, on top of the
//! usual faults. A *timeout* below is the protocol's retry timeout, [`Process::patience`].
//!
//! An invariant checker ([`Judge`]) learns the hazard and its node from
//! [`Group::struck`](crate::Group::struck). Its liveness condition should not demand progress of a
//! node for which [`Group::is_faulty`](crate::Group::is_faulty) is true.

use core::fmt;

use crate::law::{Breach, FAIR, Judge, THROUGHPUT};
use crate::process::Process;
use crate::prove::{Seeds, failure};
use crate::storm::{self, History, Options, Schedule};

/// The minimum number of seeds that are tried to find the violation that [`Response::CallersDuty`]
/// predicts.
const DUTY_SEEDS: u64 = 2_000;

/// The coverage counter of runs in which the hazard took effect.
pub(crate) const STRUCK: &str = "hazard injected";
/// The coverage counter of runs in which a node halted.
pub(crate) const HALTED: &str = "nodes halted";

/// A fault that the usual crash-recovery model leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Hazard {
    /// A node restarts with a blank disk and the same settings.
    WipedDisk,
    /// A node restarts with an earlier state of its disk, as from a backup.
    RolledBackDisk,
    /// A node's writes stop completing, for a while or for ever, while it goes on running.
    /// [`Out::keep`](crate::Out::keep) is not affected.
    HungDisk,
    /// A node restarts with a flipped bit in one record. [`Disk::damaged`](crate::Disk::damaged)
    /// models the checksum that would detect it.
    DamagedRecord,
    /// A second process runs under a node's id, from a blank disk or from a copy. Packets reach
    /// one of the two. One of them is removed when the faults stop.
    DuplicateId,
    /// A node gets packets of another cluster; see [`Process::foreign_plan`].
    ForeignCluster,
    /// One reading of a node's clock is a day or a year ahead.
    ClockJump,
    /// Nothing fails, but the workload ([`Judge::wish`]) is polled for a request 256 times per
    /// timeout, for 100 timeouts. Every client must get an answer, and none more than twice as many
    /// as another, as counted by [`Judge::answered`]. [`Process::plan_for`] should draw more
    /// clients than the cluster has room for.
    Overload,
    /// The cluster is [overloaded](Hazard::Overload), and the links or the disk of one follower
    /// become 5 or 20 times slower. The clients must get at least a third of the answers that they
    /// get with that node healthy, in the same simulated time. They avoid the node in both cases,
    /// and answers are counted from the 30th timeout of the run to the 60th. A run does not count
    /// if that node comes to lead while it is healthy.
    /// [`Group::struck`](crate::Group::struck) reports this hazard as `Overload`.
    SlowMember,
    /// All links and disks become twenty times slower, so that a packet or a write takes about two
    /// timeouts. They stay so when the other faults stop, and the cluster must recover like that.
    Slowdown,
}

impl Hazard {
    /// The hazards that [`check`] verifies. [`every`](Hazard::every) adds the two that test speed.
    pub const ALL: &'static [Hazard] = &[
        Hazard::WipedDisk,
        Hazard::RolledBackDisk,
        Hazard::HungDisk,
        Hazard::DamagedRecord,
        Hazard::DuplicateId,
        Hazard::ForeignCluster,
        Hazard::ClockJump,
        Hazard::Overload,
    ];

    /// Every hazard, including those that later releases add.
    pub fn every() -> impl Iterator<Item = Hazard> {
        let speed_hazards = [Hazard::SlowMember, Hazard::Slowdown];
        Hazard::ALL.iter().copied().chain(speed_hazards)
    }

    /// The hazard's name in reports, and after `world` in a trace.
    pub const fn name(self) -> &'static str {
        match self {
            Hazard::WipedDisk => "wiped-disk",
            Hazard::RolledBackDisk => "rolled-back-disk",
            Hazard::HungDisk => "hung-disk",
            Hazard::DamagedRecord => "damaged-record",
            Hazard::DuplicateId => "duplicate-id",
            Hazard::ForeignCluster => "foreign-cluster",
            Hazard::ClockJump => "clock-jump",
            Hazard::Overload => "overload",
            Hazard::SlowMember => "slow-member",
            Hazard::Slowdown => "slowdown",
        }
    }

    /// The hazard with this name.
    pub(crate) fn named(name: &str) -> Option<Hazard> {
        Hazard::every().find(|hazard| hazard.name().eq_ignore_ascii_case(name))
    }
}

/// What a protocol does about a [`Hazard`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Response {
    /// Every invariant holds, no node halts, and the cluster makes progress.
    Survives,
    /// The node that is struck may notice it and [halt](Process::has_halted), and in some run it
    /// does. Every invariant holds, and the other nodes make progress.
    Stops,
    /// The protocol cannot detect the hazard, so the application must prevent it, and the string
    /// says how. Some run must violate an invariant, which shows that this requirement is real and
    /// that the checker notices when it is not met.
    CallersDuty(&'static str),
}

/// The result of simulating one hazard.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Verdict {
    /// The hazard that was simulated.
    pub hazard: Hazard,
    /// The response that the protocol declares, which the simulation confirmed.
    pub response: Response,
    /// Runs in which the hazard struck. It is 0 if the protocol has no disk, packets or clients.
    pub struck: u64,
    /// Runs in which a node halted.
    pub halted: u64,
    /// For [`Response::CallersDuty`]: the first seed that violates an invariant, and the violation.
    pub violation: Option<(u64, Breach)>,
}

impl Verdict {
    /// The response in a word or two, for tables.
    pub fn summary(&self) -> &'static str {
        match self.response {
            _ if self.struck == 0 => "n/a",
            Response::Survives => "survives",
            Response::Stops => "stops",
            Response::CallersDuty(_) => "caller's duty",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.hazard.name(), self.summary())?;
        match &self.violation {
            Some((seed, breach)) => write!(f, " (seed {seed} violates {})", breach.law),
            None if self.struck == 0 && self.hazard == Hazard::Overload => {
                f.write_str(" (not checked: `Judge::answered` lists no clients)")
            }
            None if self.struck == 0 && self.hazard == Hazard::SlowMember => {
                f.write_str(" (not checked: `Judge::answered` shows too few answers to compare,")?;
                f.write_str(" or the chosen member came to lead)")
            }
            None if self.struck == 0 => f.write_str(" (not checked: it had nothing to strike)"),
            None => write!(f, " (struck {} runs, {} halted)", self.struck, self.halted),
        }
    }
}

/// Simulates one seed with this hazard, whatever the protocol declares.
pub fn run<P: Process, J: Judge<P>>(
    hazard: Hazard,
    seed: u64,
    options: Options,
) -> History<P::Wish> {
    storm::run_with::<P, J>(Schedule::Hazard(hazard), seed, options)
}

/// Verifies the declared response to each of [`Hazard::ALL`], with the seeds `1..=seeds`.
///
/// # Errors
///
/// As [`check_one`], for the first hazard that fails.
pub fn check<P: Process, J: Judge<P>>(seeds: u64) -> Result<Vec<Verdict>, String> {
    let seeds = Seeds::first(seeds);
    let all = Hazard::ALL.iter();
    all.map(|hazard| check_one::<P, J>(*hazard, &seeds))
        .collect()
}

/// Verifies the declared response to one hazard. By default it takes 1,000 seeds. A run under load
/// is long and barely random, so an overload takes one seed in 50, and a slow member twice as many.
/// A slowdown takes one in five.
///
/// # Errors
///
/// No response is declared, or the declaration does not hold. A violation comes with its shrunk
/// trace.
pub fn check_one<P: Process, J: Judge<P>>(
    hazard: Hazard,
    seeds: &Seeds,
) -> Result<Verdict, String> {
    let failed = |what: &str| format!("FAILED {}: {what}", hazard.name());
    let response = P::response(hazard);
    let response = response.ok_or_else(|| failed("`Process::response` declares nothing for it"))?;
    let is_duty = matches!(response, Response::CallersDuty(_));

    let count = seeds.seeds.unwrap_or(1_000);
    let count = match hazard {
        Hazard::Overload => count.div_ceil(50),
        Hazard::SlowMember => 2 * count.div_ceil(50),
        _ if is_duty => count.max(DUTY_SEEDS),
        Hazard::Slowdown => count.div_ceil(5),
        _ => count,
    };

    let mut verdict = Verdict {
        hazard,
        response,
        struck: 0,
        halted: 0,
        violation: None,
    };
    for seed in seeds.take(count) {
        let history = run::<P, J>(hazard, seed, Options::default());
        let was_counted = |case: &str| history.court.met().iter().any(|(name, _)| *name == case);
        verdict.struck += u64::from(was_counted(STRUCK));
        verdict.halted += u64::from(was_counted(HALTED));

        match history.breach {
            // A violation after the hazard has struck confirms the caller's duty.
            Some(breach) if is_duty && was_counted(STRUCK) => {
                verdict.violation = Some((seed, breach));
                return Ok(verdict);
            }
            // Violations of fairness and throughput are not shrunk: the counts of answers mean
            // nothing once lines are removed from the trace.
            Some(breach) if [FAIR.name, THROUGHPUT.name].contains(&breach.law) => {
                return Err(failed(&format!("seed {seed}: {breach}")));
            }
            Some(breach) => return Err(failure::<P, J>(Schedule::Hazard(hazard), seed, breach)),
            None => {}
        }
    }

    // No run violated an invariant. But `Stops` predicts that some node halts, and `CallersDuty`
    // predicts a violation.
    match response {
        Response::Stops if verdict.halted == 0 => Err(failed(
            "no node halted; declare `Survives`, or implement `Process::has_halted`",
        )),
        Response::CallersDuty(_) => Err(failed(
            "it violated no invariant; declare `Survives`, or add the invariant that it breaks",
        )),
        Response::Survives | Response::Stops => Ok(verdict),
    }
}

/// The verdicts of one protocol as Markdown table rows. The first row has a cell for each hazard,
/// and each further one names a hazard and the caller's duty.
pub fn rows(name: &str, verdicts: &[Verdict]) -> Vec<String> {
    let cells: Vec<&str> = verdicts.iter().map(Verdict::summary).collect();
    let mut rows = vec![format!("| {name} | {} |", cells.join(" | "))];
    for verdict in verdicts {
        if let Response::CallersDuty(duty) = verdict.response {
            let duty = duty.replace('|', "\\|");
            rows.push(format!("| {name} | {} | {duty} |", verdict.hazard.name()));
        }
    }
    rows
}
