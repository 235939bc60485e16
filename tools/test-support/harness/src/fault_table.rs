//! Keeps the tables of tools/test-support/harness/faults.md equal to what the simulations show.

use std::fs::{self, File};

use proof_kit::hazard::{self, Verdict};
use proof_kit::{Hazard, Judge, Process, Response, Seeds, determinism, restarts};

/// Set this environment variable to rewrite the rows instead of comparing them.
const WRITE: &str = "WRITE_FAULT_TABLE";

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/faults.md");

/// The seeds `1..=count`, or others in a [soak test](crate::soak).
pub fn seeds(count: u64) -> Seeds {
    let seeds = crate::soak::seeds(1..count + 1);
    Seeds {
        first: seeds.start,
        ..Seeds::first(seeds.end - seeds.start)
    }
}

/// Runs a state machine under immediate restarts and under each hazard, with `count` seeds each, and
/// compares its rows with the page.
///
/// # Panics
///
/// If an invariant is violated, a run is not deterministic, or the page has other rows.
pub fn verify<P: Process, J: Judge<P>>(name: &str, count: u64) {
    passed(restarts::check::<P, J>(&seeds(count)));
    passed(determinism::check::<P, J>(&Seeds::first(2)));
    check(&hazard::rows(name, &verdicts::<P, J>(count)));
}

/// Runs a state machine under each hazard, with `count` seeds each.
///
/// # Panics
///
/// If it does not respond as it declares.
pub fn verdicts<P: Process, J: Judge<P>>(count: u64) -> Vec<Verdict> {
    let seeds = seeds(count);
    let verdict = |hazard: Hazard| {
        let seeds = match P::response(hazard) {
            // One violation shows that the requirement is needed, and these seeds are known to have
            // one.
            Some(Response::CallersDuty(_)) => Seeds::first(count),
            _ => seeds,
        };
        let verdict = passed(hazard::check_one::<P, J>(hazard, &seeds));
        println!("{verdict}");
        verdict
    };
    Hazard::every().map(verdict).collect()
}

fn passed<T>(result: Result<T, String>) -> T {
    result.unwrap_or_else(|report| panic!("{report}"))
}

/// Compares the rows of one state machine, from `proof_kit::hazard::rows`, with the page.
///
/// # Panics
///
/// If the page has other rows for that state machine.
pub fn check(rows: &[String]) {
    let lock = File::open(PAGE).expect("the page exists");
    lock.lock().expect("the page can be locked");
    let page = fs::read_to_string(PAGE).expect("the page can be read");
    let name = name_of(&rows[0]);
    if std::env::var_os(WRITE).is_some() {
        let tables = page.split("\n\n").map(|part| replace(part, name, rows));
        let page = tables.collect::<Vec<_>>().join("\n\n") + "\n";
        return fs::write(PAGE, page).expect("the page can be written");
    }
    let written: Vec<&str> = page.lines().filter(|row| name_of(row) == name).collect();
    assert_eq!(
        written, rows,
        "tools/test-support/harness/faults.md: run this test with {WRITE}=1"
    );
}

/// The first cell of a row.
fn name_of(row: &str) -> Option<&str> {
    row.strip_prefix("| ")?.split(" | ").next()
}

/// Updates a paragraph of the page. A table gets the new rows that have as many cells as its
/// header.
fn replace(paragraph: &str, name: Option<&str>, rows: &[String]) -> String {
    let mut lines: Vec<&str> = paragraph.lines().collect();
    if paragraph.starts_with('|') {
        let cells = |row: &str| row.matches(" | ").count();
        let width = cells(lines[0]);
        lines.retain(|row| name_of(row) != name);
        lines.extend(
            rows.iter()
                .map(String::as_str)
                .filter(|row| cells(row) == width),
        );
        lines[2..].sort_by_key(|row| name_of(row));
    }
    lines.join("\n")
}
