//! One cell of the table while it runs: its program, its scratch directory and its time limit.

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Result, anyhow};
use loopback::Wait;

use crate::columns::Column;

const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// What the affected node does in a cell that passes. Of several trials, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Outcome {
    /// The mishap cannot happen to this program.
    Impossible,
    Works,
    /// It comes back by itself as a new incarnation.
    Rejoins,
    /// It keeps running without storing new writes, and logs the cause and the cure.
    Waits,
    /// It exits with the cause and the cure.
    Stops,
}

impl Outcome {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Impossible => "n/a",
            Self::Works => "works",
            Self::Rejoins => "rejoins",
            Self::Waits => "waits",
            Self::Stops => "stops",
        }
    }
}

/// The error of a cell that cannot run on this machine. It reads `why; how to get it`.
#[derive(Clone, Debug)]
pub(crate) struct Skip(pub(crate) String);

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Skip {}

/// The result of one look at something that the harness waits for.
pub(crate) enum Poll<T> {
    Ready(T),
    /// Not yet, for this reason.
    Pending(anyhow::Error),
}

impl<T> From<Result<T>> for Poll<T> {
    fn from(result: Result<T>) -> Self {
        result.map_or_else(Self::Pending, Self::Ready)
    }
}

pub(crate) struct Cell {
    pub(crate) column: &'static Column,
    pub(crate) program: PathBuf,
    pub(crate) scratch: PathBuf,
    /// The limit of each single wait. Only a cell that fails ever reaches it.
    pub(crate) timeout: Duration,
    /// Whether the committed table allows [`Outcome::Waits`] here, or is being rewritten.
    pub(crate) may_wait: bool,
    /// Whether to print the messages of the affected nodes.
    pub(crate) is_verbose: bool,
    /// The first claim of health that the writes have refuted.
    pub(crate) false_health: OnceLock<String>,
}

impl Cell {
    /// Looks until the result is ready. An error of `look` itself ends the wait at once.
    pub(crate) fn until<T>(
        &self,
        what: &str,
        mut look: impl FnMut() -> Result<Poll<T>>,
    ) -> Result<T> {
        let wait = Wait::new(self.timeout, POLL_INTERVAL_MAX);
        let mut why = String::new();
        let found = wait.backing_off_from(POLL_INTERVAL_MAX / 16).poll(|| {
            match look()? {
                Poll::Ready(value) => return anyhow::Ok(Some(value)),
                Poll::Pending(error) => why = format!("{error:#}"),
            }
            Ok(None)
        })?;
        found.ok_or_else(|| anyhow!("timed out waiting until {what}: {why}"))
    }

    pub(crate) fn until_true(
        &self,
        what: &str,
        mut is_true: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        self.until(what, || {
            let seen = is_true()?.then_some(());
            Ok(seen.ok_or_else(|| anyhow!("it never happened")).into())
        })
    }

    pub(crate) fn note(&self, text: &str) {
        if self.is_verbose {
            println!("     {}: {text}", self.column.name);
        }
    }
}
