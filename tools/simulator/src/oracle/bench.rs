//! The set of enabled oracles, how often each ran, and the violation that one reports.

use core::fmt;
use core::ops::Deref;

use super::name::Oracle;

/// The set of enabled oracles (invariant checkers). It has nothing to do with benchmarks.
#[doc(alias = "OracleSet")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bench(u64);

impl Bench {
    /// All oracles.
    pub const ALL: Bench = Bench(u64::MAX);

    /// No oracle.
    pub const NONE: Bench = Bench(0);

    /// Only this oracle.
    pub const fn only(oracle: Oracle) -> Self {
        Bench(1 << oracle as u32)
    }

    /// This set and `oracle`.
    #[must_use]
    pub const fn with(self, oracle: Oracle) -> Self {
        Bench(self.0 | 1 << oracle as u32)
    }

    /// This set without `oracle`.
    #[must_use]
    pub const fn without(self, oracle: Oracle) -> Self {
        Bench(self.0 & !(1 << oracle as u32))
    }

    /// Whether `oracle` is enabled.
    pub const fn has(self, oracle: Oracle) -> bool {
        self.0 & (1 << oracle as u32) != 0
    }
}

/// A violated invariant. It is boxed because almost every simulator function can return one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation(Box<Finding>);

/// What an oracle found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The oracle that detected it.
    pub oracle: Oracle,
    /// The two facts that contradict each other.
    pub what: String,
}

impl Violation {
    #[cold]
    fn new(oracle: Oracle, what: String) -> Self {
        Violation(Box::new(Finding { oracle, what }))
    }
}

impl Deref for Violation {
    type Target = Finding;

    fn deref(&self) -> &Finding {
        &self.0
    }
}

impl core::error::Error for Violation {}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.oracle, self.what)
    }
}

/// How many non-trivial checks each oracle has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judged([u64; Oracle::ALL.len()]);

impl Default for Judged {
    fn default() -> Self {
        Judged([0; Oracle::ALL.len()])
    }
}

impl Judged {
    /// The count for one oracle.
    pub fn count(&self, oracle: Oracle) -> u64 {
        self.0[oracle as usize]
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &Judged) {
        for (sum, more) in self.0.iter_mut().zip(other.0) {
            *sum += more;
        }
    }

    /// The oracles that made no check.
    pub fn idle(&self) -> impl Iterator<Item = Oracle> + '_ {
        let all = Oracle::ALL.into_iter();
        all.filter(|oracle| self.count(*oracle) == 0)
    }
}

impl fmt::Display for Judged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for oracle in Oracle::ALL {
            writeln!(f, "  {:>12}  checked by {oracle}", self.count(oracle))?;
        }
        Ok(())
    }
}

/// Collects the results of invariant checks.
#[doc(alias = "Violations")]
#[derive(Clone, Debug)]
pub(crate) struct Court {
    bench: Bench,
    judged: Judged,
}

impl Court {
    /// Starts with all counts at zero.
    pub(crate) fn new(bench: Bench) -> Self {
        Court {
            bench,
            judged: Judged::default(),
        }
    }

    /// The enabled oracles.
    pub(crate) fn bench(&self) -> Bench {
        self.bench
    }

    /// The number of checks per oracle.
    pub(crate) fn judged(&self) -> &Judged {
        &self.judged
    }

    /// Counts a check, and turns a failed one into a violation if the oracle is enabled.
    #[inline]
    pub(crate) fn judge(
        &mut self,
        oracle: Oracle,
        found: Result<(), String>,
    ) -> Result<(), Violation> {
        self.judged.0[oracle as usize] += 1;
        match found {
            Ok(()) => Ok(()),
            Err(what) if self.bench.has(oracle) => Err(Violation::new(oracle, what)),
            Err(_) => Ok(()),
        }
    }
}
