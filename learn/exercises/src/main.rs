//! Checks the student's solutions in `yours`.

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use exercises::{cache, clock, election, paxos, quorum, raft, ring};

#[path = "../yours/cache.rs"]
mod your_cache;
#[path = "../yours/clock.rs"]
mod your_clock;
#[path = "../yours/election.rs"]
mod your_election;
#[path = "../yours/paxos.rs"]
mod your_paxos;
#[path = "../yours/quorum.rs"]
mod your_quorum;
#[path = "../yours/raft.rs"]
mod your_raft;
#[path = "../yours/ring.rs"]
mod your_ring;

/// Tests your solution of an exercise, and explains any failure.
#[derive(Parser)]
struct Arguments {
    /// The exercise to test.
    exercise: Exercise,
}

#[derive(Clone, Copy, ValueEnum)]
enum Exercise {
    /// Logical clocks: which of two events came first?
    Clock,
    /// Consistent hashing: which node owns which key?
    Ring,
    /// An LRU cache.
    Cache,
    /// Leader election: at most one leader in each term.
    Election,
    /// Single-decree Paxos: acceptors and proposers.
    Paxos,
    /// Raft's log: votes, AppendEntries and the commit rule.
    Raft,
    /// Quorum replication: a linearizable register without a leader.
    Quorum,
}

fn main() -> ExitCode {
    proof_kit::pipe::end_with_reader();
    let (name, verdict) = match Arguments::parse().exercise {
        Exercise::Clock => ("clock", clock::check::<your_clock::Clock>()),
        Exercise::Ring => ("ring", ring::check::<your_ring::Ring>()),
        Exercise::Cache => ("cache", cache::check::<your_cache::Cache>()),
        Exercise::Election => ("election", election::check::<your_election::Member>()),
        Exercise::Paxos => ("paxos", paxos::check(your_paxos::RULES)),
        Exercise::Raft => ("raft", raft::check(your_raft::RULES)),
        Exercise::Quorum => ("quorum", quorum::check(your_quorum::RULES)),
    };
    match verdict {
        Ok(right) => {
            println!("{right}");
            ExitCode::SUCCESS
        }
        Err(wrong) => {
            println!(
                "Your {name} is wrong:\n\n{}\n\nChange learn/exercises/yours/{name}.rs and try again.",
                wrong.trim_end()
            );
            ExitCode::FAILURE
        }
    }
}
