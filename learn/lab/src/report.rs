//! An experiment's output: text, tables, and conclusions derived from its measurements.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, Result};
use clap::ValueEnum;

/// How tables are written.
#[derive(Clone, Copy, Debug, PartialEq, Default, ValueEnum)]
pub(crate) enum Format {
    /// For people, in 80 columns.
    #[default]
    Text,
    /// For a report.
    Markdown,
    /// For another program: the tables alone, with an empty line between two.
    Csv,
}

static FORMAT: OnceLock<Format> = OnceLock::new();
static PICTURE: OnceLock<PathBuf> = OnceLock::new();

/// Chooses the format and the picture's file, once.
pub(crate) fn choose(format: Format, picture: PathBuf) {
    let _ = FORMAT.set(format);
    let _ = PICTURE.set(picture);
}

/// Where the picture goes.
pub(crate) fn picture() -> &'static Path {
    PICTURE.get().expect("it is chosen first")
}

/// Writes a file, and names it in an error.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    std::fs::write(path, text).with_context(|| path.display().to_string())
}

fn format() -> Format {
    FORMAT.get().copied().unwrap_or_default()
}

/// What a terminal shows beside each other.
const COLUMNS: usize = 80;
/// Lines of a table's head, if there is room.
const HEAD_LINES: usize = 2;

/// Says something that is no table. It takes what `println!` takes.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::report::wrapped(format_args!($($text)*))
    };
}
pub(crate) use say;

/// Prints each line of a text in as many as it takes.
pub(crate) fn wrapped(text: impl Display) {
    if format() == Format::Csv {
        return;
    }
    for line in text.to_string().split('\n') {
        let words = line.trim_start();
        let indent = line.len() - words.len();
        for part in broken(words, COLUMNS - indent) {
            println!("{:indent$}{part}", "");
        }
    }
}

/// Shows something whose lines have to stay as they are.
pub(crate) fn raw(text: impl Display) {
    if format() != Format::Csv {
        println!("{text}");
    }
}

/// A table: the first column names the rows, the others hold numbers.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new<const N: usize>(head: [&str; N]) -> Self {
        Self {
            rows: vec![head.map(str::to_owned).to_vec()],
        }
    }

    pub(crate) fn add<const N: usize>(&mut self, cells: [&dyn Display; N]) {
        self.rows.push(cells.map(|it| it.to_string()).into());
    }

    /// Adds a row whose cells, after the first, are of one type.
    pub(crate) fn add_row(&mut self, name: impl Display, cells: impl IntoIterator<Item: Display>) {
        let mut row = vec![name.to_string()];
        row.extend(cells.into_iter().map(|it| it.to_string()));
        self.rows.push(row);
    }

    pub(crate) fn print(&self) {
        print!("{}", self.written(format()));
    }

    fn written(&self, format: Format) -> String {
        match format {
            Format::Text => self.text(),
            Format::Markdown => self.markdown(),
            Format::Csv => self.csv(),
        }
    }

    /// No column is wider than its numbers or its longest word, unless there is room for heads of fewer lines.
    fn text(&self) -> String {
        let (head, body) = (&self.rows[0], &self.rows[1..]);
        let length = |text: &str| text.chars().count();
        let mut widths: Vec<usize> = (0..head.len())
            .map(|column| {
                let words = head[column].split(' ').map(length);
                let cells = body.iter().map(|row| length(&row[column]));
                words.chain(cells).max().unwrap_or(0)
            })
            .collect();
        let (heads, lines) = loop {
            let heads = head.iter().zip(&widths);
            let heads: Vec<_> = heads.map(|(name, width)| broken(name, *width)).collect();
            let lines = heads.iter().map(Vec::len).max().unwrap_or(0);
            let is_full = widths.iter().map(|width| width + 2).sum::<usize>() >= COLUMNS;
            match heads.iter().position(|head| head.len() == lines) {
                Some(highest) if lines > HEAD_LINES && !is_full => widths[highest] += 1,
                _ => break (heads, lines),
            }
        };
        let mut text = String::new();
        let mut line = |cells: Vec<&str>| {
            let cells = cells.iter().zip(&widths).enumerate();
            let cells = cells.map(|(column, (cell, width))| match column {
                0 => format!("{cell:<width$}"),
                _ => format!("{cell:>width$}"),
            });
            let cells: Vec<_> = cells.collect();
            text += cells.join("  ").trim_end();
            text += "\n";
        };
        for at in 0..lines {
            // The last lines of all heads stand beside each other.
            let parts = heads.iter().map(|head| {
                let place = (at + head.len()).checked_sub(lines);
                place.map_or("", |place| &head[place])
            });
            line(parts.collect());
        }
        for row in body {
            line(row.iter().map(String::as_str).collect());
        }
        text
    }

    fn markdown(&self) -> String {
        let row = |cells: &Vec<String>| {
            let cells: Vec<_> = cells
                .iter()
                .map(|cell| cell.trim().replace('|', "\\|"))
                .collect();
            format!("| {} |\n", cells.join(" | "))
        };
        let (head, body) = (&self.rows[0], &self.rows[1..]);
        let numbers = "---:|".repeat(head.len() - 1);
        let body: String = body.iter().map(row).collect();
        format!("\n{}|---|{numbers}\n{body}\n", row(head))
    }

    fn csv(&self) -> String {
        let cell = |text: &String| {
            let text = text.trim();
            if text.contains([',', '"']) {
                format!("\"{}\"", text.replace('"', "\"\""))
            } else {
                text.to_owned()
            }
        };
        let row = |cells: &Vec<String>| cells.iter().map(cell).collect::<Vec<_>>().join(",") + "\n";
        self.rows.iter().map(row).collect::<String>() + "\n"
    }
}

/// Words in lines of at most this width.
pub(crate) fn broken(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                *line += " ";
                *line += word;
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// An explanation, which is given only if the run has shown what it explains.
pub(crate) fn only_if(was_seen: bool, explanation: &str) -> &str {
    if was_seen { explanation } else { "" }
}

/// Ends an experiment: what its numbers answer, and what to change and predict before the next run.
pub(crate) fn conclude<const N: usize>(answers: [(&str, String); N], tries: [&str; 2]) {
    say!("\nWhat these numbers say");
    for (question, answer) in answers {
        say!("  {question}\n    {answer}");
    }
    say!("\nPredict, then try");
    for line in tries {
        say!("  {line}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let mut table = Table::new(["latency, ms", "new leader, median", "slowest"]);
        table.add([&0.1, &212.5, &"1,300"]);
        table.add_row(20, ["9", "-"]);
        table
    }

    #[test]
    fn heads_are_broken_and_numbers_stand_under_each_other() {
        let text = "latency,  new leader,\n\
                    ms             median  slowest\n\
                    0.1             212.5    1,300\n\
                    20                  9        -\n";
        assert_eq!(table().written(Format::Text), text);
    }

    #[test]
    fn other_programs_get_every_cell() {
        let csv = "\"latency, ms\",\"new leader, median\",slowest\n0.1,212.5,\"1,300\"\n20,9,-\n\n";
        assert_eq!(table().written(Format::Csv), csv);
        let markdown = table().written(Format::Markdown);
        assert!(markdown.contains("|---|---:|---:|\n| 0.1 | 212.5 | 1,300 |\n"));
    }
}
