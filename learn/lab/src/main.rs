//! Experiments, in numbers and a picture: `cargo run --release -p lab -- --help`.

mod agenda;
mod balancing;
mod bulkheads;
mod bully;
mod cap;
mod chart;
mod clocks;
mod commit;
mod compare;
mod conflicts;
mod deadlock;
mod election;
mod epaxos;
mod eventual;
mod idempotency;
mod locality;
mod locks;
mod members;
mod merkle;
mod mining;
mod nodes;
mod partition;
mod paxos;
mod proof_of_stake;
mod quorums;
mod raft;
mod report;
mod ring;
mod saga;
mod sharding;
mod streams;
mod summary;
mod time;
mod traitors;
mod truetime;
mod zab;

use std::ops::RangeBounds;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::builder::RangedU64ValueParser;
use clap::{Arg, Command, CommandFactory, FromArgMatches, Parser, Subcommand};

/// Experiments on distributed systems, run and measured in deterministic simulation.
///
/// The same seeds give the same numbers on every machine. Time is simulated.
#[derive(Debug, Parser)]
#[command(version, mut_subcommands = with_output)]
struct Arguments {
    /// How tables are written.
    #[arg(long, global = true, value_enum, default_value_t)]
    format: report::Format,
    #[command(subcommand)]
    word: Word,
}

#[derive(Debug, Subcommand)]
enum Word {
    /// The leader crashes. How long does an election take, at different network latencies?
    #[command(visible_aliases = ["raft", "leader-election", "failover"])]
    Election(election::Arguments),
    /// The leader is cut off with a minority. What does each side decide, and what becomes of it?
    #[command(visible_aliases = ["split-brain"])]
    Partition(partition::Arguments),
    /// A quorum store and an eventually consistent one under a partition. What is refused, and what
    /// is stale?
    #[command(visible_aliases = ["eventual-consistency", "anti-entropy", "pacelc"])]
    Cap(cap::Arguments),
    /// Processes exchange messages. What do Lamport, vector and hybrid clocks say about causality?
    #[command(visible_aliases = ["lamport", "vector-clocks", "hlc"])]
    Clocks(clocks::Arguments),
    /// People edit one document on replicas that are cut off from each other. What is lost, what is in conflict?
    #[command(visible_aliases = ["version-vectors", "last-writer-wins"])]
    Conflicts(conflicts::Arguments),
    /// A replicated register. What does each choice of read and write quorums cost?
    #[command(visible_aliases = ["quorum", "linearizability"])]
    Quorums(quorums::Arguments),
    /// Several processes propose at once, leaders crash, links are cut. What does it take Paxos to decide something?
    Paxos(paxos::Arguments),
    /// Raft and Multi-Paxos under the same faults. How long is each unavailable, and how many
    /// messages does it send?
    #[command(visible_aliases = ["raft-vs-paxos"])]
    Compare(compare::Arguments),
    /// Five distant sites. When is Egalitarian Paxos faster than Multi-Paxos and Raft, and what do conflicts cost?
    Epaxos(epaxos::Arguments),
    /// The holder of a lease is paused. Which writes are lost, with and without fencing?
    #[command(visible_aliases = ["fencing", "lease", "stonith"])]
    Locks(locks::Arguments),
    /// A payment between two banks. Which commit protocol blocks without its coordinator, and which
    /// loses atomicity in a partition?
    #[command(visible_aliases = ["2pc", "3pc", "two-phase-commit"])]
    Commit(commit::Arguments),
    /// Heartbeats are lost and late, processes pause, links are cut. How fast is each failure
    /// detector, and how often is it wrong?
    #[command(visible_aliases = ["failure-detection", "heartbeat", "phi", "gossip", "swim"])]
    Members(members::Arguments),
    /// Bully and ring elections. What do they cost, and what does a partition do to them?
    #[command(visible_aliases = ["ring-election"])]
    Bully(bully::Arguments),
    /// Transactions wait for each other's locks. Detect the deadlock, prevent it, or time out?
    #[command(visible_aliases = ["deadlock-detection", "wait-die", "wound-wait"])]
    Deadlock(deadlock::Arguments),
    /// A booking across three services. What makes a saga all or nothing?
    #[command(visible_aliases = ["sagas", "orchestration", "choreography", "microservices"])]
    Saga(saga::Arguments),
    /// One of ten servers is slow or broken. Which load balancing policy copes?
    #[command(visible_aliases = ["round-robin", "least-connections"])]
    LoadBalancing(balancing::Arguments),
    /// Clocks are uncertain. What does commit wait guarantee, and what does it cost?
    #[command(visible_aliases = ["commit-wait", "spanner"])]
    Truetime(truetime::Arguments),
    /// A payment times out. When is it safe to retry?
    #[command(visible_aliases = ["retries", "backoff", "exactly-once"])]
    Idempotency(idempotency::Arguments),
    /// Users are in five regions. What do geographic placement and a CDN gain?
    #[command(visible_aliases = ["data-locality", "cdn", "geo-placement", "lru"])]
    Locality(locality::Arguments),
    /// Keys are spread over nodes, and nodes come, go and fail. What moves, how even are the shares, what does it take?
    #[command(visible_aliases = ["consistent-hashing"])]
    Ring(ring::Arguments),
    /// Byzantine generals must agree, and their commander is a traitor. Why are three too few, and
    /// why does Paxos not help?
    #[command(visible_aliases = ["byzantine", "pbft"])]
    Traitors(traitors::Arguments),
    /// Miners hash, and their hash rate grows. What becomes of the block time, and how often do they fork?
    #[command(visible_aliases = ["pow", "blockchain"])]
    ProofOfWork(mining::difficulty::Arguments),
    /// A payer mines a secret branch. How many confirmations should the merchant wait for?
    #[command(visible_aliases = ["double-spending"])]
    DoubleSpend(mining::double_spend::Arguments),
    /// A mining pool withholds its blocks. From what size does that pay?
    SelfishMining(mining::selfish::Arguments),
    /// Validators vote on both sides of a partition. What becomes final, and which of them can be slashed?
    #[command(visible_aliases = ["pos", "casper", "slashing"])]
    ProofOfStake(proof_of_stake::Arguments),
    /// Primaries broadcast state changes, and fail. Why is plain Multi-Paxos not enough for ZooKeeper?
    #[command(visible_aliases = ["zookeeper", "atomic-broadcast"])]
    Zab(zab::Arguments),
    /// Two replicas differ in a few keys. What does it cost to find them with a Merkle tree, and without?
    #[command(visible_aliases = ["merkle-tree"])]
    Merkle(merkle::Arguments),
    /// Keys are sharded by range or by hash. Where is the hot spot, and what does a scan cost?
    #[command(visible_aliases = ["range-sharding"])]
    Sharding(sharding::Arguments),
    /// A dependency hangs. What do a bulkhead, a health check and a fallback each save?
    #[command(visible_aliases = ["bulkhead", "health-checks", "graceful-degradation"])]
    Bulkheads(bulkheads::Arguments),
    /// Events arrive late, and the job that counts them crashes. Which windows are right?
    #[command(visible_aliases = ["stream-processing", "watermarks"])]
    Streams(streams::Arguments),
}

/// Parses an option that is a whole number in this range.
fn within(range: impl RangeBounds<u64>) -> RangedU64ValueParser {
    range.into()
}

/// Gives an experiment the option that all of them have.
fn with_output(experiment: Command) -> Command {
    let name = experiment.get_name();
    let default: &str = format!("lab-{name}.svg").leak();
    let help = match name {
        "partition" => "Where the picture of the first of them goes",
        _ => "Where the picture goes",
    };
    let output = Arg::new("OUTPUT").short('o').long("output").help(help);
    experiment.arg(output.default_value(default).value_parser(chart::picture))
}

fn main() -> anyhow::Result<()> {
    simulator::pipe::end_with_reader();
    let matches = Arguments::command().get_matches();
    let Arguments { format, word } = Arguments::from_arg_matches(&matches)?;
    let picture = matches
        .subcommand()
        .and_then(|(_, it)| it.get_one("OUTPUT"));
    let picture: &PathBuf = picture.context("name an experiment")?;
    report::choose(format, picture.clone());
    match &word {
        Word::Election(arguments) => election::main(arguments),
        Word::Partition(arguments) => partition::main(arguments),
        Word::Cap(arguments) => cap::main(arguments),
        // It names its picture where it shows the history.
        Word::Clocks(arguments) => return clocks::main(arguments),
        Word::Conflicts(arguments) => conflicts::main(arguments),
        Word::Quorums(arguments) => quorums::main(arguments),
        Word::Paxos(arguments) => paxos::main(arguments),
        Word::Compare(arguments) => compare::main(arguments),
        Word::Epaxos(arguments) => epaxos::main(arguments),
        Word::Locks(arguments) => locks::main(arguments),
        Word::Commit(arguments) => commit::main(arguments),
        Word::Members(arguments) => members::main(arguments),
        Word::Bully(arguments) => bully::main(arguments),
        Word::Deadlock(arguments) => deadlock::main(arguments),
        Word::Saga(arguments) => saga::main(arguments),
        Word::LoadBalancing(arguments) => balancing::main(arguments),
        Word::Truetime(arguments) => truetime::main(arguments),
        Word::Idempotency(arguments) => idempotency::main(arguments),
        Word::Locality(arguments) => locality::main(arguments),
        Word::Ring(arguments) => ring::main(arguments),
        Word::Traitors(arguments) => traitors::main(arguments),
        Word::ProofOfWork(arguments) => mining::difficulty::main(arguments),
        Word::DoubleSpend(arguments) => mining::double_spend::main(arguments),
        Word::SelfishMining(arguments) => mining::selfish::main(arguments),
        Word::ProofOfStake(arguments) => proof_of_stake::main(arguments),
        Word::Zab(arguments) => zab::main(arguments),
        Word::Merkle(arguments) => merkle::main(arguments),
        Word::Sharding(arguments) => sharding::main(arguments),
        Word::Bulkheads(arguments) => bulkheads::main(arguments),
        Word::Streams(arguments) => streams::main(arguments),
    }?;
    report::say!("\npicture: {}", picture.display());
    Ok(())
}
