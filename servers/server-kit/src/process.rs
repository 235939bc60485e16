//! The signals that a process gets.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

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
