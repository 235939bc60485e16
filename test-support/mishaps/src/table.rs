//! The committed table, docs/data/mishaps.csv. Its last column describes the row, and is the only
//! one that may contain commas.

use std::collections::BTreeMap;

use crate::columns::COLUMNS;
use crate::rows::ROWS;

/// What a cell says that has failed, and one that has never run.
pub(crate) const FAILS: &str = "FAILS";
const NOT_RUN: &str = "not run";

/// The text of each cell, by the names of its row and its column.
pub(crate) struct Table(BTreeMap<(String, String), String>);

impl Table {
    pub(crate) fn parse(csv: &str) -> Self {
        let lines = Vec::from_iter(csv.lines().map(|line| Vec::from_iter(line.split(','))));
        let mut cells = BTreeMap::new();
        for line in lines.iter().skip(1) {
            for (column, text) in lines[0].iter().zip(line).skip(1) {
                cells.insert((line[0].into(), (*column).into()), (*text).into());
            }
        }
        Self(cells)
    }

    pub(crate) fn text(&self, row: &str, column: &str) -> &str {
        let text = self.0.get(&(row.into(), column.into()));
        text.map_or(NOT_RUN, String::as_str)
    }

    /// Where a race decides, a cell lists several outcomes: "works or stops".
    pub(crate) fn allows(&self, row: &str, column: &str, word: &str) -> bool {
        self.text(row, column).split(" or ").any(|it| it == word)
    }

    /// Changes a cell, unless it allows that outcome already.
    pub(crate) fn record(&mut self, row: &str, column: &str, word: &str) {
        if !self.allows(row, column, word) {
            self.0.insert((row.into(), column.into()), word.into());
        }
    }

    pub(crate) fn to_csv(&self) -> String {
        let names = Vec::from_iter(COLUMNS.iter().map(|column| column.name));
        let mut csv = format!("row,{},mishap\n", names.join(","));
        for row in ROWS {
            let cells = Vec::from_iter(names.iter().map(|column| self.text(row.name, column)));
            csv += &format!("{},{},\"{}\"\n", row.name, cells.join(","), row.what);
        }
        csv
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_every_row_and_column() {
        let csv = std::fs::read_to_string(crate::TABLE).unwrap();
        assert_eq!(Table::parse(&csv).to_csv(), csv);
    }

    #[test]
    fn a_stated_set_stays_until_an_outcome_is_outside_it() {
        let mut table = Table::parse("row,mesh,mishap\nidle,works or stops,x\n");
        table.record("idle", "mesh", "stops");
        assert!(table.allows("idle", "mesh", "works"));
        assert!(!table.allows("idle", "mesh", "waits"));
        table.record("idle", "mesh", "waits");
        let table = Table::parse(&table.to_csv());
        assert_eq!(table.text("idle", "mesh"), "waits");
    }
}
