//! The nodes of a cluster, which are started, killed and restarted, and keep their logs.
//!
//! The caller supplies the command line of a node, and its own probe to a [`Wait`].

use std::fs::{self, File};
use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

#[cfg(unix)]
use crate::process::{self, Signal};
use crate::{Process, Wait};

/// How much of the end of a log an error shows.
const LOG_END_BYTES: usize = 2000;

/// A node that runs at most one process at a time. Threads may share it.
///
/// Dropping it kills the process, and prints its log if the thread is panicking. A method that
/// needs a process returns an error if the node is not [started](Self::is_started).
#[derive(Debug)]
pub struct Node {
    name: String,
    log: Option<PathBuf>,
    run: Mutex<Run>,
}

#[derive(Debug, Default)]
struct Run {
    process: Option<Process>,
    /// The length of the log when the last process started.
    log_start: u64,
}

impl Node {
    /// A node whose processes append their standard error to `log`, or else inherit it.
    pub fn new(name: impl Into<String>, log: Option<PathBuf>) -> Self {
        Self {
            name: name.into(),
            log,
            run: Mutex::default(),
        }
    }

    /// A node that is named after its data directory, and has its log beside that.
    pub fn beside(directory: &Path) -> Self {
        let name = directory.file_name().unwrap_or_default().to_string_lossy();
        Self::new(name, Some(directory.with_extension("log")))
    }

    /// Its name in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn run(&self) -> MutexGuard<'_, Run> {
        self.run.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn error(&self, text: &str) -> io::Error {
        io::Error::other(format!("{} {text}", self.name))
    }

    /// Calls a function with the process.
    pub fn with<T>(&self, call: impl FnOnce(&mut Process) -> io::Result<T>) -> io::Result<T> {
        let mut run = self.run();
        let process = run.process.as_mut();
        call(process.ok_or_else(|| self.error("does not run"))?)
    }

    fn take(&self) -> io::Result<Process> {
        let process = self.run().process.take();
        process.ok_or_else(|| self.error("does not run"))
    }

    /// Kills the last process, and starts another. Its standard input is a pipe, so a server with
    /// `--exit-with-stdin` does not outlive a parent that is killed.
    pub fn start(&self, command: &mut Command) -> io::Result<()> {
        self.kill();
        if self.log.is_some() {
            let log = self.open_log()?;
            self.run().log_start = log.metadata()?.len();
            command.stderr(log);
        }
        self.run().process = Some(Process::spawn(command.stdin(Stdio::piped()))?);
        Ok(())
    }

    /// Starts a process in a process group of its own, as a demo does. Ctrl-C in a terminal then
    /// reaches only the parent, which cleans up.
    #[cfg(unix)]
    pub fn start_detached(&self, command: &mut Command) -> io::Result<()> {
        use std::os::unix::process::CommandExt as _;
        self.start(command.process_group(0))
    }

    /// Starts a detached process, and waits for the first line of its output. Returns `None` if the
    /// process exits without one, and an error after the timeout.
    #[cfg(all(unix, feature = "tokio"))]
    pub async fn start_and_read_line(
        &self,
        command: &mut Command,
        timeout: std::time::Duration,
    ) -> io::Result<Option<String>> {
        use std::sync::mpsc::TryRecvError;
        self.start_detached(command.stdout(Stdio::piped()))?;
        let read = |process: &mut Process| match process.output.try_recv() {
            Err(TryRecvError::Empty) => Ok(None),
            line => Ok(Some(line.ok())),
        };
        let wait = Wait::new(timeout, std::time::Duration::from_millis(1));
        let line = wait.poll_async(async || self.with(read)).await?;
        line.ok_or_else(|| self.error("does not start"))
    }

    /// Whether a process was started, and not killed or shut down since. It may have exited.
    pub fn is_started(&self) -> bool {
        self.run().process.is_some()
    }

    /// The id of the process while it runs.
    pub fn pid(&self) -> Option<u32> {
        let id = self.with(|process| Ok(process.try_wait()?.is_none().then(|| process.id())));
        id.ok()?
    }

    /// How the process has ended by itself or by a signal, if it has.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.with(|process| process.try_wait()).ok()?
    }

    /// Fails, with the end of the log, if the process has ended by itself.
    pub fn check(&self) -> io::Result<()> {
        let Some(status) = self.exit_status() else {
            return Ok(());
        };
        let mut text = format!("ended by itself ({status})");
        if self.log.is_some() {
            text += &format!("; its log ends with:\n{}", self.end_of_log());
        }
        Err(self.error(&text))
    }

    /// Waits until the process ends by itself, and leaves the node stopped. Panics after the
    /// timeout of [`Wait::TEST`].
    #[track_caller]
    pub fn expect_exit(&self) -> ExitStatus {
        let what = format!("the end of {}", self.name);
        let status = Wait::TEST.expect(&what, || self.exit_status());
        self.kill();
        status
    }

    /// Closes the standard input of the process, and waits for its end.
    pub fn shut_down(&self) -> io::Result<ExitStatus> {
        self.take()?.wait()
    }

    /// Kills the process with `SIGKILL`, if there is one, and waits until it is gone.
    pub fn kill(&self) {
        self.run().process = None;
    }

    /// Kills the process, and waits until it is gone without blocking the runtime.
    #[cfg(feature = "tokio")]
    pub async fn kill_async(&self) -> io::Result<()> {
        let mut process = self.take()?;
        process.kill()?;
        tokio::task::spawn_blocking(move || process.wait().map(drop)).await?
    }

    /// Sends a signal to the process, unless it has exited. `CONT` resumes a paused one.
    #[cfg(unix)]
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        self.with(|process| match process.try_wait()? {
            None => process::signal(process.id(), signal),
            Some(_) => Ok(()),
        })
    }

    /// Sends `SIGSTOP`, and waits until it has reached every thread. Panics after the timeout of
    /// [`Wait::TEST`].
    #[cfg(unix)]
    #[track_caller]
    pub fn pause(&self) {
        self.signal(Signal::STOP).expect("the node runs");
        Wait::TEST.expect("the pause", || {
            process::is_paused(self.pid()?).then_some(())
        });
    }

    /// Opens the log for appending, for example to send standard output there too.
    pub fn open_log(&self) -> io::Result<File> {
        let path = self.log.as_ref().ok_or_else(|| self.error("has no log"))?;
        File::options().create(true).append(true).open(path)
    }

    fn read_log(&self, start: impl FnOnce(usize) -> usize) -> String {
        let bytes = self.log.as_ref().and_then(|path| fs::read(path).ok());
        let bytes = bytes.unwrap_or_default();
        let rest = bytes.get(start(bytes.len())..).unwrap_or_default();
        String::from_utf8_lossy(rest).into_owned()
    }

    /// The log of the last process.
    pub fn log(&self) -> String {
        self.read_log(|_| self.run().log_start as usize)
    }

    /// The log of all processes.
    pub fn whole_log(&self) -> String {
        self.read_log(|_| 0)
    }

    /// The end of the log, for an error message.
    pub fn end_of_log(&self) -> String {
        let end = self.read_log(|len| len.saturating_sub(LOG_END_BYTES));
        end.trim_end().to_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let status = self.exit_status();
            eprintln!("{}, exit status {status:?}:\n{}", self.name, self.log());
        }
    }
}

/// The nodes `n1`, `n2` and so on, and the scratch directory with their data and logs.
///
/// `D` removes the directory when it is dropped, as `tempfile::TempDir` does.
#[derive(Debug)]
pub struct Cluster<D> {
    /// Declared before the directory, so that the processes end before it is removed.
    nodes: Vec<Node>,
    scratch: D,
}

impl<D: AsRef<Path>> Cluster<D> {
    /// A cluster without nodes.
    pub fn new(scratch: D) -> Self {
        let nodes = Vec::new();
        Self { nodes, scratch }
    }

    /// Adds a node, and does not start it.
    pub fn add(&mut self) {
        let directory = self.directory(self.nodes.len());
        self.nodes.push(Node::beside(&directory));
    }

    /// The data directory of the node at this index.
    pub fn directory(&self, index: usize) -> PathBuf {
        self.scratch.as_ref().join(format!("n{}", index + 1))
    }

    /// Kills all processes, and returns the scratch directory.
    pub fn stop(self) -> D {
        self.scratch
    }
}

impl<D> Deref for Cluster<D> {
    type Target = [Node];

    fn deref(&self) -> &[Node] {
        &self.nodes
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_node_keeps_the_logs_of_its_processes_apart() {
        let log = std::env::temp_dir().join(format!("loopback-{}.log", std::process::id()));
        let node = Node::new("n1", Some(log.clone()));
        let mut shell = Command::new("sh");
        shell.args(["-c", "read word; echo $word >&2; exit 3"]);
        for word in ["first", "second"] {
            node.start(&mut shell).unwrap();
            node.pause();
            node.with(|process| process.tell(word)).unwrap();
            node.check().unwrap();
            node.signal(Signal::CONT).unwrap();
            let error = Wait::TEST.expect("the exit", || node.check().err());
            assert!(error.to_string().ends_with(word), "{error}");
            assert_eq!(node.expect_exit().code(), Some(3));
            assert_eq!(node.log().trim(), word);
        }
        assert_eq!(node.whole_log(), "first\nsecond\n");
        assert!(node.signal(Signal::TERM).is_err());
        fs::remove_file(log).unwrap();
    }
}
