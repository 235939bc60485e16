//! Child processes that end with their parent, and the signals that the parent gets.

use std::io;
use std::process::Stdio;

use anyhow::Context;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

/// Starts a child process that is killed when its handle is dropped.
///
/// The child has its own process group, so Ctrl-C in a terminal reaches only this process, which
/// then cleans up. Its standard input is a pipe, so a child that exits when the pipe closes does
/// not outlive a parent that is killed.
///
/// # Errors
/// The program cannot be run.
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    command
        .stdin(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
}

/// Starts a child process as [`spawn`] does, and waits for the first line that it prints.
///
/// The line is `None` if the child exits without printing one. Its standard output is closed
/// afterwards.
///
/// # Errors
/// The program cannot be run, or its output cannot be read.
pub async fn spawn_and_read_line(command: &mut Command) -> anyhow::Result<(Child, Option<String>)> {
    let mut child = spawn(command.stdout(Stdio::piped())).context("cannot start a process")?;
    let stdout = child.stdout.take().context("a process has no output")?;
    let line = BufReader::new(stdout).lines().next_line().await?;
    Ok((child, line))
}

/// Makes SIGHUP call `reload` instead of ending the process. Call it inside a tokio runtime.
///
/// # Errors
/// The handler cannot be installed.
pub fn on_hangup(reload: impl Fn() + Send + 'static) -> io::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            reload();
        }
    });
    Ok(())
}

/// Runs `work`, and drops it if SIGINT, SIGTERM or SIGHUP arrives first.
///
/// # Errors
/// The error of `work`, or one that says which signal arrived.
pub async fn unless_interrupted<T>(
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    tokio::select! {
        done = work => done,
        _ = interrupt.recv() => Err(anyhow::anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow::anyhow!("terminated")),
        _ = hang_up.recv() => Err(anyhow::anyhow!("the terminal is gone")),
    }
}
