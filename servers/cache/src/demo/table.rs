//! The rows of the demo's table, and its conclusions.
//!
//! The scenario in the parent module measures one `Row` for each phase, and prints it at once. At
//! the end, `conclude` checks the rows against the guarantees that the demo shows.

use std::io::{self, Write as _, stdout};

use super::load::Tally;

/// The measurements of one phase of the scenario.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) name: &'static str,
    /// The duration of the phase.
    pub(super) seconds: f64,
    /// The results of the clients' requests during the phase.
    pub(super) tally: Tally,
    /// The number of requests that each node has executed.
    pub(super) work: Vec<u64>,
    /// The share of all copies that moved between nodes, and the share that had to move according
    /// to the ring, both from 0 to 1. `None` in a steady phase.
    pub(super) moved: Option<(f64, f64)>,
}

/// Prints the two lines of the table's heading.
pub(super) fn head() -> io::Result<()> {
    writeln!(
        stdout(),
        "{:20} {:>5} {:>10} {:>6} {:>18} {:>14} {:>7} {:>5} {:>6}",
        "",
        "s",
        "requests/s",
        "hits %",
        "work per node %",
        "moved %",
        "failed",
        "old",
        "wrong"
    )?;
    writeln!(
        stdout(),
        "{:20} {:>5} {:>10} {:>6} {:>18} {:>14} {:>7} {:>5} {:>6}",
        "",
        "",
        "",
        "",
        "min mean max",
        "(planned)",
        "",
        "",
        ""
    )
}

impl Row {
    /// The minimum, mean and maximum work of a node, in percent of the total.
    fn load(&self) -> [f64; 3] {
        let total = self.work.iter().sum::<u64>().max(1) as f64;
        let percent = |work: Option<&u64>| work.map_or(0.0, |work| *work as f64 * 100.0 / total);
        let mean = 100.0 / self.work.len().max(1) as f64;
        [
            percent(self.work.iter().min()),
            mean,
            percent(self.work.iter().max()),
        ]
    }

    pub(super) fn print(&self) -> io::Result<()> {
        let [least, mean, most] = self.load();
        let moved = self.moved.map_or(String::new(), |(moved, planned)| {
            format!("{:.1} ({:.1})", moved * 100.0, planned * 100.0)
        });
        writeln!(
            stdout(),
            "{:20} {:>5.1} {:>10.0} {:>6.1} {:>18} {:>14} {:>7} {:>5} {:>6}",
            self.name,
            self.seconds,
            self.tally.requests as f64 / self.seconds,
            self.tally.hit_rate() * 100.0,
            format!("{least:3.0} {mean:4.0} {most:3.0}"),
            moved,
            self.tally.failed,
            self.tally.old,
            self.tally.wrong,
        )
    }
}

/// Whether the hit rate of `tally` is less than 15 percentage points below that of the first row,
/// which was measured before any change.
pub(super) fn has_recovered(rows: &[Row], tally: &Tally) -> bool {
    let steady = rows.first().map_or(0.0, |row| row.tally.hit_rate());
    tally.hit_rate() > steady - 0.15
}

/// Prints whether each guarantee held, and the lessons. Returns whether all of them held.
pub(super) fn conclude(rows: &[Row], total: &Tally) -> io::Result<bool> {
    let mut steady_rows = rows.iter().filter(|row| row.moved.is_none());
    let has_recovered = steady_rows.all(|row| has_recovered(rows, &row.tally));
    let moves = rows.iter().filter_map(|row| row.moved);
    // The largest share of copies that moved beyond the plan in any phase.
    let excess = moves
        .map(|(moved, planned)| moved - planned)
        .fold(0.0, f64::max);
    // The busiest node's share of the work in the last row, which is the hot-key phase.
    let busiest = rows.last().map_or(0.0, |row| row.load()[2]);

    let guarantees = [
        (
            total.wrong == 0,
            "no read returned a value that was never written to its key",
        ),
        (
            has_recovered,
            "after every change the hit rate came back to within 15 points",
        ),
        (
            excess < 0.05,
            "no more moved than the plan said, give or take 5 points",
        ),
        (
            busiest < 50.0,
            "no node did half of the work when half of all wanted one key",
        ),
    ];

    let mut out = stdout();
    writeln!(out)?;
    for (is_kept, promise) in guarantees {
        let word = if is_kept { "held:  " } else { "BROKEN:" };
        writeln!(out, "{word} {promise}")?;
    }
    writeln!(out, "{LESSONS}")?;
    Ok(guarantees.iter().all(|(is_kept, _)| *is_kept))
}

/// The explanation that is printed after the table.
const LESSONS: &str = "
What happens when a node fails? Requests to it fail until the clients turn to another node. No node waits for it: the second
owner of each of its keys answers in its place, and after 2 seconds the next node on the ring makes a new second copy.

What consistency is given? One owner orders all that is done to a key and the others have it before a write is acknowledged, so
a read returns the last acknowledged write while the nodes agree on membership. While they do not, for a second or two, it can
return an older value. Of two versions the later one stays. Values can disappear at any time: it is a cache.

What would production need? Passwords and encryption, metrics, clocks that are synchronised, a way to tell racks and zones
apart, and clients that know the ring and save the hop through another node.";
