//! Collects the result of a command, and prints it for a person or as JSON.
//!
//! Results go to the standard output. Progress goes to the standard error, if that is a terminal.

use std::io::{self, ErrorKind, Read, Write as _};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::Value;

use crate::exit::Exit;
use crate::text::printable;

pub(crate) struct Output {
    pub(crate) is_json: bool,
    /// The result for a person. With `--json` they become the field `lines`.
    pub(crate) lines: Vec<String>,
    /// The result for `--json`, or null.
    pub(crate) value: Value,
    /// The line that says what a long call waits for. It appears with its first text.
    progress: ProgressBar,
}

impl Output {
    pub(crate) fn new(is_json: bool) -> Self {
        let output = Output {
            is_json,
            lines: Vec::new(),
            value: Value::Null,
            progress: ProgressBar::no_length().with_finish(ProgressFinish::AndClear),
        };
        output.set_template("");
        output
    }

    /// Adds a field for `--json`.
    pub(crate) fn set(&mut self, field: &str, value: impl Into<Value>) {
        if self.value.is_null() || self.value.is_object() {
            self.value[field] = value.into();
        }
    }

    pub(crate) fn show_progress(&self, text: &str) {
        self.set_template("{spinner} {elapsed} {wide_msg}");
        self.progress.set_message(printable(text));
        self.progress.tick();
    }

    /// Shows how much of a file has been read.
    pub(crate) fn count<R: Read>(&self, file: R, bytes: u64) -> impl Read + use<R> {
        self.set_template("{wide_bar} {bytes} of {total_bytes}");
        self.progress.set_position(0);
        self.progress.set_length(bytes);
        self.progress.wrap_read(file)
    }

    fn set_template(&self, template: &str) {
        let style = ProgressStyle::with_template(template).expect("the template is a constant");
        self.progress.set_style(style);
    }

    /// Prints a line to the standard error.
    pub(crate) fn warn(&self, line: &str) {
        let write = || writeln!(io::stderr(), "quorate: {}", printable(line));
        let _ = self.progress.suspend(write);
    }

    /// Prints lines at once. Returns false if a reader such as `head` has seen enough.
    pub(crate) fn print(&self, lines: &[String]) -> Result<bool, Exit> {
        let text = String::from_iter(lines.iter().map(|line| printable(line) + "\n"));
        match self
            .progress
            .suspend(|| io::stdout().write_all(text.as_bytes()))
        {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
            Err(error) => Err(Exit::Refused(format!("cannot print the result: {error}"))),
        }
    }

    /// Prints what was collected, which a command that has failed may have too.
    pub(crate) fn finish(mut self) -> Result<(), Exit> {
        if self.is_json && !self.lines.is_empty() {
            self.set("lines", self.lines.clone());
        }
        if self.is_json && !self.value.is_null() {
            let json = format!("{:#}", self.value);
            self.lines = json.lines().map(String::from).collect();
        }
        self.print(&self.lines).map(drop)
    }
}
