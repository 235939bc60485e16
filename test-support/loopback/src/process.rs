//! Child processes that do not outlive their test or demo.

use std::io::{self, BufRead as _, BufReader, Read};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::{env, fs, thread};

#[cfg(unix)]
pub use rustix::process::Signal;

/// A child process that gets `SIGKILL` when it is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program with the command's standard streams.
    ///
    /// # Errors
    ///
    /// The program cannot be run.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// Starts a program with a pipe as its input, and returns the [`lines`] of its output.
    ///
    /// # Errors
    ///
    /// The program cannot be run.
    pub fn spawn_piped(command: &mut Command) -> io::Result<(Self, Receiver<String>)> {
        let mut process = Self::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let output = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        Ok((process, lines(output)))
    }

    /// Kills the process unless it has ended, and waits for its end.
    pub fn crash(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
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
pub fn lines(pipe: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = channel();
    let mut lines = BufReader::new(pipe).lines().map_while(Result::ok);
    thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
    receiver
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
        let (mut process, _) = Process::spawn_piped(&mut Command::new("cat")).unwrap();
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
