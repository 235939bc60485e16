//! The simulator's subcommands: `cargo run --release -p quorate-simulator -- --help`.

mod command;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Deterministic simulation and model checking of raft-core, paxos-core and raft-driver.
#[derive(Parser, Debug)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    word: Word,
}

#[derive(Subcommand, Debug)]
enum Word {
    /// Draws a trace, or the run of a seed, as a sequence diagram.
    Draw(command::draw::Arguments),
    /// Replays a trace or a seed, and prints the outcome.
    Replay(command::replay::Arguments),
    /// Compares each seed with itself, and prints one hash of many for other builds to compare.
    Determinism(command::determinism::Arguments),
    /// Crashes scripted histories at every persist boundary, on every node and on pairs.
    CrashPoints(command::crash_points::Arguments),
    /// Simulates `raft-driver` clusters with fault injection, and checks what clients see.
    Drivers(command::drivers::Arguments),
    /// Simulates Raft clusters with fault injection, one run per seed, and checks invariants at
    /// every step.
    #[command(visible_alias = "simulate")]
    Histories(command::histories::Arguments),
    /// Coverage-guided simulation: forks a run wherever it reaches a new situation.
    Explore(command::explore::Arguments),
    /// Feeds one node with Byzantine messages, and checks its local invariants.
    #[command(visible_alias = "byzantine")]
    Hostile(command::hostile::Arguments),
    /// Compares the linearizability checker with a brute-force one.
    #[command(visible_alias = "linearizability")]
    Linear(command::linear::Arguments),
    /// Runs one checker until it finds a violation, as mutation testing does for each mutant.
    #[command(visible_alias = "mutation-test")]
    Museum(command::museum::Arguments),
    /// Bounded model checking of the Paxos protocols.
    #[command(visible_alias = "paxos-model-check")]
    Paxos(command::paxos::Arguments),
    /// Simulates the Paxos protocols with fault injection, and checks linearizability.
    #[command(visible_alias = "paxos-simulate")]
    PaxosHistories(command::paxos_histories::Arguments),
    /// Runs a proof-kit subcommand on one protocol: simulation, crash points, traces and more.
    #[command(visible_alias = "check")]
    Prove(command::prove::Arguments),
    /// Merges the reports of a soak test's slices.
    Report(command::report::Arguments),
    /// Writes the steps of simulated Multi-Paxos nodes, for the checker in `tools/proof/`.
    TracePaxos(command::trace::Arguments),
    /// Minimises the trace of a failing seed.
    Shrink(command::shrink::Arguments),
    /// Runs groups on every link graph of three, four and five nodes.
    Topologies(command::topologies::Arguments),
    /// Writes the steps of simulated Raft nodes, for the checker of the proved model.
    TraceRaft(command::trace::RaftArguments),
    /// Measures how many of a bounded model's states the simulations visit.
    Coverage(command::coverage::Arguments),
    /// Bounded model checking of raft-core's production code.
    #[command(visible_alias = "model-check")]
    Search(command::search::Arguments),
}

fn main() -> ExitCode {
    proof_kit::pipe::end_with_reader();
    match Arguments::parse().word {
        Word::Draw(arguments) => command::draw::main(&arguments),
        Word::Replay(arguments) => command::replay::main(&arguments),
        Word::Determinism(arguments) => command::determinism::main(&arguments),
        Word::CrashPoints(arguments) => command::crash_points::main(&arguments),
        Word::Drivers(arguments) => command::drivers::main(&arguments),
        Word::Histories(arguments) => command::histories::main(&arguments),
        Word::Explore(arguments) => command::explore::main(&arguments),
        Word::Hostile(arguments) => command::hostile::main(&arguments),
        Word::Linear(arguments) => command::linear::main(&arguments),
        Word::Museum(arguments) => command::museum::main(&arguments),
        Word::Paxos(arguments) => command::paxos::main(&arguments),
        Word::PaxosHistories(arguments) => command::paxos_histories::main(&arguments),
        Word::Prove(arguments) => command::prove::main(&arguments),
        Word::Report(arguments) => command::report::main(&arguments),
        Word::TracePaxos(arguments) => command::trace::paxos(&arguments),
        Word::Shrink(arguments) => command::shrink::main(&arguments),
        Word::Topologies(arguments) => command::topologies::main(&arguments),
        Word::TraceRaft(arguments) => command::trace::raft(&arguments),
        Word::Coverage(arguments) => command::coverage::main(&arguments),
        Word::Search(arguments) => command::search::main(&arguments),
    }
}
