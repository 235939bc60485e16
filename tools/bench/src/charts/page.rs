//! The figures in the tables of a Markdown page.

use std::path::Path;
use std::{fs, io};

/// A number, and how the page writes it.
pub(super) struct Figure {
    pub(super) value: f64,
    pub(super) text: String,
}

/// The text from one heading to the next.
pub(super) struct Section {
    /// The page and the heading, for errors.
    place: String,
    text: String,
}

impl Section {
    pub(super) fn read(page: &Path, heading: &str) -> io::Result<Self> {
        let place = format!("{}, section {heading:?}", page.display());
        let page = fs::read_to_string(page)
            .map_err(|error| io::Error::other(format!("{place}: {error}")))?;
        let mut sections = page.split("\n##").filter_map(|it| it.split_once('\n'));
        let (_, text) = sections
            .find(|(title, _)| title.trim_start_matches('#').trim() == heading)
            .ok_or_else(|| io::Error::other(format!("{place} does not exist")))?;
        let text = text.to_owned();
        Ok(Self { place, text })
    }

    /// The number at `index` among those of a cell. A row is named by its first cell.
    pub(super) fn figure(&self, row: &str, column: &str, index: usize) -> io::Result<Figure> {
        let cell = self.text.split("\n\n").find_map(|table| {
            let mut lines = table.lines().filter(|line| line.starts_with('|'));
            let position = cells(lines.next()?).position(|it| it == column)?;
            cells(lines.find(|line| cells(line).next() == Some(row))?).nth(position)
        });
        let words = cell.unwrap_or_default().split([' ', '(', ')']);
        let mut figures = words.filter_map(|word| {
            let value = word.replace(',', "").parse().ok()?;
            let text = word.to_owned();
            Some(Figure { value, text })
        });
        figures.nth(index).ok_or_else(|| {
            let place = &self.place;
            io::Error::other(format!(
                "{place} lacks a figure in row {row:?}, column {column:?}"
            ))
        })
    }
}

fn cells(line: &str) -> impl Iterator<Item = &str> {
    line.split('|').skip(1).map(str::trim)
}

#[test]
fn a_figure_is_found_by_row_and_column_or_is_an_error() {
    let section = Section {
        place: String::new(),
        text: "| | a |\n|-|-|\n| x | 1 |\n\n| | b | c |\n|-|-|-|\n| x | 2,000 / 0.5 | |".into(),
    };
    let value = |row, column, index| Some(section.figure(row, column, index).ok()?.value);
    assert_eq!(value("x", "b", 0), Some(2000.0));
    assert_eq!(value("x", "b", 1), Some(0.5));
    for (row, column, index) in [("x", "b", 2), ("x", "c", 0), ("x", "d", 0), ("y", "a", 0)] {
        assert_eq!(value(row, column, index), None);
    }
}
