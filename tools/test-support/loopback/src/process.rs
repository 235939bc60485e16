//! Child processes that do not outlive their test or demo.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use std::{env, fs, thread};

#[cfg(unix)]
pub use rustix::process::Signal;

/// A child process that gets `SIGKILL` when it is dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// The lines of its standard output, if that is piped.
    pub output: Receiver<String>,
    /// The lines of its standard error, if that is piped.
    pub log: Receiver<String>,
}

impl Process {
    /// Starts a program with the command's standard streams.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let mut child = command.spawn()?;
        let output = lines(child.stdout.take());
        let log = lines(child.stderr.take());
        Ok(Self { child, output, log })
    }

    /// Starts a program with pipes as its input and its output.
    pub fn spawn_piped(command: &mut Command) -> io::Result<Self> {
        Self::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))
    }

    /// Writes a line to its input. Fails if that is closed.
    pub fn tell(&self, line: &str) -> io::Result<()> {
        let mut input = self.stdin.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all(format!("{line}\n").as_bytes())
    }

    /// Waits for the next line of its output.
    pub fn line(&self, timeout: Duration) -> Result<String, RecvTimeoutError> {
        self.output.recv_timeout(timeout)
    }

    /// Skips to the next line of its log that has all of these texts. If the log ends, or is silent
    /// for `timeout`, the error has the skipped lines.
    pub fn await_log(&self, texts: &[&str], timeout: Duration) -> io::Result<String> {
        let mut skipped = Vec::new();
        while let Ok(line) = self.log.recv_timeout(timeout) {
            if texts.iter().all(|text| line.contains(text)) {
                return Ok(line);
            }
            skipped.push(line);
        }
        let text = format!("no line has {texts:?}: {skipped:?}");
        Err(io::Error::other(text))
    }

    /// Waits until it ends by itself. Unlike `wait` this keeps its input open, because closing that
    /// ends a server too.
    pub fn await_exit(&mut self) -> io::Result<ExitStatus> {
        let _input = self.stdin.take();
        self.wait()
    }

    /// Waits until it ends by itself, and returns the rest of its log. Panics unless the exit code
    /// is 1.
    #[track_caller]
    pub fn expect_failure(&mut self) -> String {
        let status = self.await_exit().expect("it is a child");
        let log = Vec::from_iter(&self.log).join("\n");
        assert_eq!(status.code(), Some(1), "{log}");
        log
    }

    /// Kills the process unless it has ended, and waits for its end.
    pub fn crash(&mut self) {
        let _ = (self.kill(), self.wait());
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.crash();
    }
}

/// The variables that cargo has set for this program's package. Remove them when you start cargo:
/// build scripts watch them, so the next build would start over.
pub fn package_variables() -> impl Iterator<Item = String> {
    let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|it| it.starts_with("CARGO_PKG_") || it.starts_with("CARGO_MANIFEST_"))
}

/// Reads a pipe on another thread, so that its writer never blocks and its reader can time out.
fn lines(pipe: Option<impl Read + Send + 'static>) -> Receiver<String> {
    let (sender, receiver) = channel();
    if let Some(pipe) = pipe {
        let mut lines = BufReader::new(pipe).lines().map_while(Result::ok);
        thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
    }
    receiver
}

/// Runs a command to its end, and returns its output. If it fails, the error has its log.
pub fn output_of(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    if !output.status.success() {
        let log = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{command:?}: {log}")));
    }
    String::from_utf8(output.stdout).map_err(io::Error::other)
}

/// Sends a signal to the process with this id.
///
/// # Errors
///
/// There is no such process.
#[cfg(unix)]
pub fn signal(id: u32, signal: Signal) -> io::Result<()> {
    let id = i32::try_from(id)
        .ok()
        .and_then(rustix::process::Pid::from_raw);
    Ok(rustix::process::kill_process(
        id.ok_or(io::ErrorKind::NotFound)?,
        signal,
    )?)
}

/// Whether `SIGSTOP` has reached every thread, which happens only when one of them is scheduled.
///
/// While a thread is exiting the answer is no, so ask again. A process that has ended is not
/// paused. On other systems than Linux the answer is always yes.
#[must_use]
pub fn is_paused(id: u32) -> bool {
    let is_stopped = |thread: io::Result<fs::DirEntry>| {
        let stat = thread.and_then(|it| fs::read_to_string(it.path().join("stat")));
        // The state follows the thread's name, which may contain parentheses itself.
        stat.is_ok_and(|it| {
            it.rsplit(')')
                .next()
                .is_some_and(|it| it.starts_with(" T "))
        })
    };
    let threads = fs::read_dir(format!("/proc/{id}/task"));
    !cfg!(target_os = "linux") || threads.is_ok_and(|mut threads| threads.all(is_stopped))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_has_ended_does_not_count_as_paused() {
        let mut process = Process::spawn_piped(&mut Command::new("cat")).unwrap();
        let (id, stat) = (process.id(), format!("/proc/{}/stat", process.id()));
        for (sent, state) in [(Signal::STOP, ") T "), (Signal::KILL, ") Z ")] {
            signal(id, sent).unwrap();
            while !fs::read_to_string(&stat).unwrap().contains(state) {
                thread::yield_now();
            }
            assert_eq!(is_paused(id), sent == Signal::STOP);
        }
        process.crash();
        assert!(!is_paused(id));
    }
}
