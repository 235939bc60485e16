//! Four processes that release money only together, while one of them lies: `cargo run -p treasury -- demo`.

/// As `println!`, but a closed output is an error and no panic.
macro_rules! say {
    ($($words:tt)*) => { writeln!(std::io::stdout(), $($words)*)? };
}

mod demo;
mod lie;
mod member;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use clap::Parser;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// Four processes that release money only together, while one of them is Byzantine.
#[derive(Debug, Parser)]
#[command(version)]
enum Word {
    /// Runs four members and a clerk on this machine, and compares the ledgers.
    Demo(demo::Arguments),
    /// One member, as the demo starts it.
    #[command(hide = true)]
    Member(member::Arguments),
    /// Prepares a directory that holds only a copy of a member's secret to replace its lost one.
    #[command(hide = true)]
    Rejoin { directory: PathBuf },
}

fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        // A log on a full disk must not end the process.
        .log_internal_errors(false)
        .init();
    match Word::parse() {
        Word::Demo(arguments) => demo::main(&arguments),
        Word::Member(arguments) => member::main(&arguments),
        Word::Rejoin { directory } => member::rejoin(&directory),
    }
}

static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Turns a signal into an error of [`check_signals`], so that a process cleans up before it ends.
fn catch_signals() -> anyhow::Result<()> {
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, IS_INTERRUPTED.clone())?;
    }
    Ok(())
}

fn check_signals() -> anyhow::Result<()> {
    anyhow::ensure!(!IS_INTERRUPTED.load(Ordering::Relaxed), "interrupted");
    Ok(())
}
