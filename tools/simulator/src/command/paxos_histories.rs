//! Simulates `paxos-core` with random faults, one run per seed.

use std::process::ExitCode;
use std::time::Instant;

use clap::Args;
use proof_kit::storm::Options;
use proof_kit::{Court, Fault, clients};
use simulator::figures::{Figures, Merge};
use simulator::paxos::{FAULTS, PROTOCOLS, Protocol};

/// Options of `paxos-histories`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// How many seeds, for each protocol.
    #[arg(long, default_value_t = 10_000)]
    seeds: u64,
    /// Start no further seed after this many seconds.
    #[arg(long)]
    seconds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Run this one alone.
    #[arg(long)]
    seed: Option<u64>,
    /// Run this protocol alone.
    #[arg(long, value_name = "NAME", value_parser = protocol)]
    protocol: Option<Protocol>,
    /// Print everything that happens.
    #[arg(long)]
    verbose: bool,
    /// Inject this fault into the harness, to see which invariant detects it.
    #[arg(long, value_name = "NAME", default_value = "none", value_parser = fault)]
    fault: Fault,
}

/// Seeds after which everything must have happened that can.
const ENOUGH: u64 = 1_000;

fn protocol(name: &str) -> Result<Protocol, String> {
    let found = PROTOCOLS.into_iter().find(|known| known.name == name);
    found.ok_or_else(|| "the protocols are register, log and chain".into())
}

fn fault(name: &str) -> Result<Fault, String> {
    let found = FAULTS.into_iter().find(|known| known.name() == name);
    let names = || FAULTS.map(Fault::name).join(", ");
    found.ok_or_else(|| format!("the faults are {}", names()))
}

/// Runs them.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    let mut figures = Figures::new("paxos-histories");
    let began = Instant::now();
    let mut is_well = true;
    let wanted = arguments.protocol.map(|wanted| vec![wanted]);
    for protocol in wanted.unwrap_or(PROTOCOLS.to_vec()) {
        is_well &= sweep(arguments, &protocol, began, &mut figures);
    }
    print!("{figures}");
    match is_well {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

/// Runs the seeds of one protocol; says whether all is well.
fn sweep(
    arguments: &Arguments,
    protocol: &Protocol,
    began: Instant,
    figures: &mut Figures,
) -> bool {
    let (first, count) = match arguments.seed {
        Some(seed) => (seed, 1),
        None => (arguments.first, arguments.seeds),
    };
    let options = Options {
        fault: arguments.fault,
        ..Options::default()
    };
    let (mut seen, mut ran, mut events, mut calm_events) = (Court::default(), 0, 0, 0);
    let started = Instant::now();
    for seed in first..first.saturating_add(count) {
        let is_over = |seconds| began.elapsed().as_secs() >= seconds;
        if arguments.seconds.is_some_and(is_over) {
            break;
        }
        if arguments.verbose {
            (protocol.tell)(seed, options, |line| println!("{line}"));
        }
        let history = (protocol.run)(seed, options);
        if let Some(breach) = history.breach {
            let (name, fault) = (protocol.name, arguments.fault.name());
            println!("FAILED {name} seed {seed}: {breach}");
            println!(
                "cargo run --release -p quorate-simulator -- paxos-histories --protocol {name} --seed {seed} --fault {fault} --verbose"
            );
            return false;
        }
        ran += 1;
        events += history.events;
        calm_events = calm_events.max(history.calm_events);
        for (case, times) in history.court.met() {
            seen.meet(case, *times);
        }
    }
    let (name, millis) = (protocol.name, started.elapsed().as_millis() as u64);
    println!(
        "{name}: {ran} histories in {millis} ms, at most {calm_events} events after the last fault"
    );
    println!("{events:>12}  events");
    for (case, times) in seen.met() {
        println!("{times:>12}  {case}");
    }
    let mut add = |what, value| figures.add(&format!("{name}-{what}"), value, Merge::Sum);
    add("histories", ran);
    add("events", events);
    add("milliseconds", millis);
    let mut amiss = protocol.amiss(&seen);
    amiss.retain(|case| ran >= ENOUGH || *case == clients::UNDECIDED);
    if !amiss.is_empty() {
        let amiss = amiss.join(", ");
        println!("FAILED: expected events are missing, or unexpected ones happened: {amiss}");
    }
    amiss.is_empty()
}
