//! The committed table in docs/mishaps.md.

use std::collections::BTreeMap;

use crate::columns::COLUMNS;
use crate::rows::ROWS;

const HEAD: &str = "| row | mishap |";
/// What a cell says that has failed, and one that has never run.
pub(crate) const FAILS: &str = "**fails**";
const NOT_RUN: &str = "not run";

/// The text of each cell, by the names of its row and its column.
pub(crate) struct Table(BTreeMap<(String, String), String>);

impl Table {
    pub(crate) fn parse(page: &str) -> Self {
        let from_head = page.lines().skip_while(|line| !line.starts_with(HEAD));
        let lines: Vec<Vec<&str>> = from_head
            .take_while(|line| line.starts_with('|'))
            .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
            .collect();
        let mut cells = BTreeMap::new();
        for line in lines.iter().skip(2) {
            for (column, text) in lines[0].iter().zip(line).skip(2) {
                let row = line[0].trim_matches('`');
                cells.insert((row.into(), (*column).into()), (*text).into());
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

    /// The page with this table in place of its own.
    pub(crate) fn insert_into(&self, page: &str) -> String {
        let names = COLUMNS.iter().map(|column| format!(" {} |", column.name));
        let mut table = format!("{HEAD}{}\n|", names.collect::<String>());
        table += &"---|".repeat(2 + COLUMNS.len());
        for row in ROWS {
            table += &format!("\n| `{}` | {} |", row.name, row.what);
            for column in COLUMNS {
                table += &format!(" {} |", self.text(row.name, column.name));
            }
        }
        let paragraphs = page.trim_end().split("\n\n");
        let paragraphs = paragraphs.map(|it| if it.starts_with(HEAD) { &table } else { it });
        paragraphs.collect::<Vec<_>>().join("\n\n") + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_every_row_and_column() {
        let page = std::fs::read_to_string(crate::PAGE).unwrap();
        assert!(page.contains(HEAD));
        assert_eq!(Table::parse(&page).insert_into(&page), page);
    }

    #[test]
    fn a_stated_set_stays_until_an_outcome_is_outside_it() {
        let page = "| row | mishap | mesh |\n|---|---|---|\n| `idle` | x | works or stops |\n";
        let mut table = Table::parse(page);
        table.record("idle", "mesh", "stops");
        assert!(table.allows("idle", "mesh", "works"));
        assert!(!table.allows("idle", "mesh", "waits"));
        table.record("idle", "mesh", "waits");
        let table = Table::parse(&table.insert_into(page));
        assert_eq!(table.text("idle", "mesh"), "waits");
    }
}
