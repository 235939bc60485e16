//! Sends one request, and prints the replies.
//!
//! Results go to the standard output. Progress goes to the standard error, if that is a terminal.

use std::io::{self, ErrorKind, Read, Stdout, Write as _};
use std::mem::ManuallyDrop;
use std::time::UNIX_EPOCH;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use raft_driver::server::socket::{Connection, Reply};
use serde_json::Value;

use crate::arguments::{Arguments, Command};
use crate::exit::Exit;
use crate::status;
use crate::text::printable;

/// The line that says what a long call waits for. It appears with its first text.
pub(crate) struct Progress(ProgressBar);

impl Progress {
    pub(crate) fn new() -> Self {
        let progress = Progress(ProgressBar::no_length().with_finish(ProgressFinish::AndClear));
        progress.set_template("");
        progress
    }

    pub(crate) fn show(&self, text: &str) {
        self.set_template("{spinner} {elapsed} {wide_msg}");
        self.0.set_message(printable(text));
        self.0.tick();
    }

    /// Shows how much of a file has been read.
    fn count(&self, file: impl Read, bytes: u64) -> impl Read {
        self.set_template("{wide_bar} {bytes} of {total_bytes}");
        self.0.set_position(0);
        self.0.set_length(bytes);
        self.0.wrap_read(file)
    }

    fn set_template(&self, template: &str) {
        let style = ProgressStyle::with_template(template).expect("the template is a constant");
        self.0.set_style(style);
    }

    fn print(&self, lines: &[String]) -> io::Result<()> {
        let text = String::from_iter(lines.iter().map(|line| printable(line) + "\n"));
        self.0.suspend(|| io::stdout().write_all(text.as_bytes()))
    }
}

/// Makes the call of the command line.
pub(crate) fn make(arguments: &Arguments, progress: &Progress) -> Result<(), Exit> {
    let directory = &arguments.directory;
    let opened = Connection::open(directory, &arguments.request()?);
    let mut node = opened.map_err(|error| Exit::unreached(directory, &error))?;
    let mut files = None::<Files>;
    loop {
        let printed = match node.receive().map_err(lost)? {
            Reply::Progress(text) => {
                progress.show(&text);
                Ok(())
            }
            Reply::Line(line) => progress.print(&[line]),
            Reply::Value => {
                let value = node.receive().map_err(lost)?;
                progress.print(&render(&arguments.command, &value))
            }
            Reply::File { name, bytes } => {
                let file = progress.count(&mut node, bytes);
                let written = files
                    .get_or_insert_default()
                    .write(file, name.as_deref(), bytes);
                written.map_err(incomplete)?;
                Ok(())
            }
            Reply::End(result) => {
                result?;
                return files.map_or(Ok(()), Files::finish).map_err(incomplete);
            }
        };
        match printed {
            Ok(()) => {}
            // A reader such as `head` has seen enough. Other calls still have a result to report.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                if let Command::Events { .. } = arguments.command {
                    return Ok(());
                }
            }
            Err(error) => return Err(Exit::Refused(format!("cannot print the result: {error}"))),
        }
    }
}

fn lost(error: io::Error) -> Exit {
    Exit::Unknown(match error.kind() {
        ErrorKind::InvalidData => error.to_string(),
        _ => "the node has ended the connection before it answered; see its log".into(),
    })
}

fn incomplete(error: io::Error) -> Exit {
    Exit::Refused(format!("the streamed backup is incomplete: {error}"))
}

/// The lines for a value that the node has sent.
fn render(command: &Command, value: &Value) -> Vec<String> {
    match command {
        Command::Status { json: false } => status::describe(value),
        Command::Groups { json: false } => status::groups(value),
        _ => format!("{value:#}").lines().map(String::from).collect(),
    }
}

/// Where streamed files go: the standard output, as they are or in a tar archive.
#[derive(Default)]
struct Files {
    /// It is never dropped, because that would end an incomplete archive as if it were whole.
    archive: Option<ManuallyDrop<tar::Builder<Stdout>>>,
}

impl Files {
    /// Copies a file. One with a name becomes an entry of the archive.
    fn write(&mut self, file: impl Read, name: Option<&str>, bytes: u64) -> io::Result<()> {
        let mut file = file.take(bytes);
        if let Some(name) = name {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes);
            header.set_mode(0o600);
            header.set_mtime(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
            let begin = || ManuallyDrop::new(tar::Builder::new(io::stdout()));
            let archive = self.archive.get_or_insert_with(begin);
            archive.append_data(&mut header, name, &mut file)?;
        } else {
            io::copy(&mut file, &mut io::stdout())?;
        }
        match file.limit() {
            0 => Ok(()),
            _ => Err(io::Error::other("the node has ended the connection")),
        }
    }

    fn finish(mut self) -> io::Result<()> {
        if let Some(archive) = &mut self.archive {
            archive.finish()?;
        }
        io::stdout().flush()
    }
}
