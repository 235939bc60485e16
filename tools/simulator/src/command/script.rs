//! Loads a scenario file, and reports the lines that could not be executed.

use std::fs;
use std::path::Path;

use simulator::scenario::{Played, Scenario};

/// The most skipped lines that are listed.
const LISTED_MAX: usize = 10;

/// Where the steps of a scenario were written.
pub(crate) struct Script<'p> {
    path: &'p Path,
    lines: Vec<usize>,
}

impl<'p> Script<'p> {
    pub(crate) fn read(path: &'p Path) -> Result<(Scenario, Self), String> {
        let name = path.display();
        let text = fs::read_to_string(path).map_err(|error| format!("{name}: {error}"))?;
        let parsed = Scenario::parse_strictly(&text);
        let (scenario, lines) = parsed.map_err(|error| format!("{name}: {error}"))?;
        Ok((scenario, Self { path, lines }))
    }

    /// Fails with a list of the lines that were skipped, if there are any.
    pub(crate) fn check(&self, played: &Played) -> Result<(), String> {
        let name = self.path.display();
        let skipped = played.skipped().take(LISTED_MAX);
        let list: Vec<_> = skipped
            .map(|(step, why)| format!("{name}: line {}: {why}", self.lines[step]))
            .collect();
        match list.is_empty() {
            true => Ok(()),
            false => Err(list.join("\n")),
        }
    }
}

/// How many of the steps happened.
pub(crate) fn progress(played: &Played) -> String {
    let count = played.happened.iter().filter(|did| **did).count();
    format!("{count} of {} lines happened", played.happened.len())
}
