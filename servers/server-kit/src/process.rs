//! The life of a server's process: its runtime, the signals that it gets, and its exit code.

use std::io;
use std::process::ExitCode;

use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::LocalSet;

/// Runs `work` on a `LocalSet`, in a new runtime with one thread.
///
/// # Errors
/// The error of `work`, or the runtime cannot start.
pub fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, work)
}

/// Prints the error that ends `program`, and returns the exit code. It is no failure if the reader
/// of the output has exited, as `head` does.
pub fn report(program: &str, error: &anyhow::Error) -> ExitCode {
    if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe) {
        return ExitCode::SUCCESS;
    }
    eprintln!("{program}: {error:#}");
    ExitCode::FAILURE
}

/// Calls `action` on another thread when the standard input closes, as it does when the parent
/// process dies.
pub fn on_input_closed(action: impl FnOnce() + Send + 'static) {
    // A plain thread, because the runtime would wait for a blocking task when it shuts down.
    std::thread::spawn(|| {
        // A read error counts as the end of the input.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        action();
    });
}

/// The signals that ask the process to shut down: SIGTERM and SIGINT.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// Installs the signal handlers, so that these signals no longer kill the process.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal, and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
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
