//! The committed table, which stands in the page tools/test-support/mishaps/table.md.

use std::collections::BTreeMap;

use crate::columns::COLUMNS;
use crate::rows::ROWS;

/// What a cell says that has failed, and one that has never run.
pub(crate) const FAILS: &str = "FAILS";
const NOT_RUN: &str = "not run";

/// How the table begins. It ends with its paragraph.
const HEADER: &str = "| row | mishap |";

/// The text of each cell, by the names of its row and its column.
pub(crate) struct Table(BTreeMap<(String, String), String>);

impl Table {
    pub(crate) fn parse(page: &str) -> Self {
        let (_, table, _) = split(page);
        let lines = table.lines().map(|line| line.trim_matches('|').split('|'));
        let lines = Vec::from_iter(lines.map(|cells| Vec::from_iter(cells.map(str::trim))));
        let mut cells = BTreeMap::new();
        for line in lines.iter().skip(2) {
            for (column, text) in lines[0].iter().zip(line).skip(2) {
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

    /// Returns the page with this table in place of the one that it has.
    pub(crate) fn replace_in(&self, page: &str) -> String {
        let (before, _, after) = split(page);
        let names = Vec::from_iter(COLUMNS.iter().map(|column| column.name));
        let rule = "---|".repeat(names.len() + 2);
        let mut table = format!("{HEADER} {} |\n|{rule}\n", names.join(" | "));
        for row in ROWS {
            let cells = Vec::from_iter(names.iter().map(|column| self.text(row.name, column)));
            table += &format!("| {} | {} | {} |\n", row.name, row.what, cells.join(" | "));
        }
        format!("{before}{table}{after}")
    }
}

/// The text before the table, the table, and the text after it.
fn split(page: &str) -> (&str, &str, &str) {
    let (before, rest) = page.split_at(page.find(HEADER).unwrap_or(page.len()));
    let (table, after) = rest.split_at(rest.find("\n\n").map_or(rest.len(), |end| end + 1));
    (before, table, after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_every_row_and_column() {
        let page = std::fs::read_to_string(crate::PAGE).unwrap();
        assert_eq!(Table::parse(&page).replace_in(&page), page);
    }

    #[test]
    fn a_stated_set_stays_until_an_outcome_is_outside_it() {
        let page = "| row | mishap | mesh |\n|---|---|---|\n| idle | x | works or stops |\n";
        let mut table = Table::parse(page);
        table.record("idle", "mesh", "stops");
        assert!(table.allows("idle", "mesh", "works"));
        assert!(!table.allows("idle", "mesh", "waits"));
        table.record("idle", "mesh", "waits");
        let table = Table::parse(&table.replace_in(page));
        assert_eq!(table.text("idle", "mesh"), "waits");
    }
}
