//! Formats the tables of the size report, and compares them with the committed page.

use std::fmt::Write;

/// A heading, what the figures mean, and the figures.
pub(super) struct Table {
    pub(super) heading: &'static str,
    pub(super) meaning: &'static str,
    /// The first row names the columns. Numeric cells are measurements, and the others label the
    /// row.
    pub(super) rows: Vec<Vec<String>>,
}

impl Table {
    /// The table as Markdown.
    pub(super) fn text(&self) -> String {
        let mut text = format!("## {}\n\n{}\n", self.heading, self.meaning);
        for (index, row) in self.rows.iter().enumerate() {
            let _ = write!(text, "\n| {} |", row.join(" | "));
            if index == 0 {
                let is_figure = |column: usize| {
                    self.rows
                        .iter()
                        .skip(1)
                        .any(|row| number(&row[column]).is_some())
                };
                text.push_str("\n|");
                for column in 0..row.len() {
                    text.push_str(if is_figure(column) { "---:|" } else { "---|" });
                }
            }
        }
        text + "\n"
    }

    /// The differences from the page, one per line. `is_exact` is false if the page was made with
    /// another compiler: figures may then be lower, or up to an eighth higher.
    pub(super) fn differences(&self, page: &str, is_exact: bool) -> Vec<String> {
        let written = rows(page, self.heading);
        let mut differences = Vec::new();
        for row in self.rows.iter().skip(1) {
            let Some(old) = written.iter().find(|old| names(old).eq(names(row))) else {
                differences.push(format!("new: {}", row.join(", ")));
                continue;
            };
            let is_well = |(old, new): (&String, &String)| match (number(old), number(new)) {
                (Some(old), Some(new)) if !is_exact => new <= old + old / 8,
                _ => !is_exact || old == new,
            };
            if !old.iter().zip(row).all(is_well) {
                differences.push(format!(
                    "was: {}\n   now: {}",
                    old.join(", "),
                    row.join(", ")
                ));
            }
        }
        let is_gone = |old: &&Vec<String>| !self.rows.iter().any(|row| names(old).eq(names(row)));
        let gone = written.iter().filter(is_gone);
        differences.extend(gone.map(|old| format!("gone: {}", old.join(", "))));
        differences
    }
}

/// Formats a number as `12,345`.
pub(super) fn figure(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

fn number(cell: &str) -> Option<u64> {
    cell.replace(',', "").parse().ok()
}

/// What a row is about.
fn names(row: &[String]) -> impl Iterator<Item = &String> {
    row.iter().take_while(|cell| number(cell).is_none())
}

/// The rows of a table on the page, without that of the columns.
fn rows(page: &str, heading: &str) -> Vec<Vec<String>> {
    let lines = page
        .lines()
        .skip_while(|line| line.strip_prefix("## ") != Some(heading));
    let lines = lines.skip(1).take_while(|line| !line.starts_with("## "));
    let rows = lines.filter_map(|line| line.strip_circumfix("| ", " |"));
    rows.skip(1)
        .map(|row| row.split(" | ").map(str::to_owned).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: &[[&str; 2]]) -> Table {
        let rows = [["piece", "flash"]].iter().chain(rows);
        Table {
            heading: "Memory",
            meaning: "Bytes.",
            rows: rows.map(|row| row.map(str::to_owned).to_vec()).collect(),
        }
    }

    #[test]
    fn numbers_are_read_as_they_are_written() {
        for (value, text) in [
            (0, "0"),
            (999, "999"),
            (1_000, "1,000"),
            (1_234_567, "1,234,567"),
        ] {
            assert_eq!(figure(value), text);
            assert_eq!(number(text), Some(value));
        }
    }

    #[test]
    fn every_difference_is_found() {
        let page = table(&[["a", "1,000"], ["b", "8"]]).text() + "## Other\n\n| c | 1 |\n";
        assert!(
            table(&[["a", "1,000"], ["b", "8"]])
                .differences(&page, true)
                .is_empty()
        );
        for other in [
            &[["a", "1,001"], ["b", "8"]][..],
            &[["a", "999"], ["b", "8"]],
            &[["a", "1,000"]],
            &[["a", "1,000"], ["b", "8"], ["c", "1"]],
        ] {
            assert_eq!(table(other).differences(&page, true).len(), 1, "{other:?}");
        }
    }

    #[test]
    fn for_another_compiler_figures_are_limits() {
        let page = table(&[["a", "1,000"]]).text();
        for (now, count) in [("10", 0), ("1,125", 0), ("1,126", 1)] {
            assert_eq!(table(&[["a", now]]).differences(&page, false).len(), count);
        }
    }
}
