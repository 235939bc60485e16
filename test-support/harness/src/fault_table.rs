//! Keeps the tables of docs/faults.md equal to what the simulations show.

use std::fs::{self, File};

/// Set it to rewrite the rows, not to compare them.
const WRITE: &str = "WRITE_FAULT_TABLE";

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/faults.md");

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
        "docs/faults.md: run this test with {WRITE}=1"
    );
}

/// The first cell of a row.
fn name_of(row: &str) -> Option<&str> {
    row.strip_prefix("| ")?.split(" | ").next()
}

/// A paragraph of the page. A table gets those of the new rows that have as many cells as its head.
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
