//! Writes the steps of simulated nodes, for `check-raft` and `check-paxos`.

use std::io::{self, BufWriter, ErrorKind, StdoutLock, Write as _, stdout};
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use simulator::raft_trace::{Stopped, write};
use simulator::{Bench, Oracle, paxos};

/// Options of `trace-paxos` and `trace-raft`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Write at least this many steps.
    #[arg(long, default_value_t = 1_000_000)]
    steps: u64,
    /// The seed of the first run.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Options of `trace-raft`.
#[derive(Args, Debug)]
pub(crate) struct RaftArguments {
    #[command(flatten)]
    runs: Arguments,
    /// Stop when one of these oracles fails, to compare them with the checker.
    #[arg(long)]
    oracles: Option<Oracles>,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Oracles {
    /// The five properties that are proved of the model.
    Properties,
    /// All oracles, including those that check single rules.
    All,
}

const PROPERTIES: Bench = Bench::only(Oracle::ElectionSafety)
    .with(Oracle::LogMatching)
    .with(Oracle::LeaderCompleteness)
    .with(Oracle::StateMachineSafety)
    .with(Oracle::Linearizability);

pub(crate) fn raft(arguments: &RaftArguments) -> ExitCode {
    let oracles = match arguments.oracles {
        None => Bench::NONE,
        Some(Oracles::Properties) => PROPERTIES,
        Some(Oracles::All) => Bench::ALL,
    };
    let Arguments { steps, seed } = arguments.runs;
    print(|out| write(seed, steps, oracles, out))
}

pub(crate) fn paxos(arguments: &Arguments) -> ExitCode {
    print(|out| {
        let (mut seed, mut written) = (arguments.seed, 0);
        while written < arguments.steps {
            let (text, steps) = paxos::trace::run(seed);
            out.write_all(text.as_bytes())?;
            (seed, written) = (seed.wrapping_add(1), written + steps);
        }
        writeln!(out, "end")?;
        out.flush().map(|()| None)
    })
}

/// Writes a trace to standard output, and reports why it has stopped early, if it has.
fn print(
    trace: impl FnOnce(&mut BufWriter<StdoutLock<'_>>) -> io::Result<Option<Stopped>>,
) -> ExitCode {
    match trace(&mut BufWriter::with_capacity(1 << 16, stdout().lock())) {
        Ok(None) => return ExitCode::SUCCESS,
        Ok(Some(Stopped {
            seed,
            steps,
            violation,
        })) => eprintln!("FAILED: seed {seed} ({steps} in all): {violation}"),
        // The checker closes the pipe at the first wrong step.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
        Err(error) => eprintln!("cannot write the trace: {error}"),
    }
    ExitCode::FAILURE
}
