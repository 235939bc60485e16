//! Times clusters that take turns, so that a slow period of the machine affects all alike.
//!
//! Each cluster has a child process of its own, whose CPU clock includes all threads and the
//! kernel.

use std::io;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustix::time::{ClockId, clock_gettime};

use crate::child::Child;
use crate::load::Cluster;
use crate::quantile;

const TURNS: usize = 7;

/// The medians of a cluster's turns.
pub(crate) struct Timing {
    /// The CPU time of a command, on all nodes and in its client.
    pub(crate) cpu_micros: f64,
    /// The least and the most of that in a turn.
    pub(crate) cpu_micros_range: [f64; 2],
    pub(crate) writes_per_second: f64,
}

fn cpu_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// The child process. It takes a turn for each line, and answers with its CPU and wall nanoseconds.
pub(crate) fn serve(mut cluster: Cluster) -> Result<()> {
    for line in io::stdin().lines() {
        let line = line?;
        let (clients, commands) = line.split_once(' ').context("a turn needs two numbers")?;
        let (began, used_before) = (Instant::now(), cpu_time()?);
        cluster.write(clients.parse()?, commands.parse()?)?;
        let used = cpu_time()? - used_before;
        println!("{} {}", used.as_nanos(), began.elapsed().as_nanos());
    }
    Ok(())
}

/// Gives a child one turn, and returns its CPU and wall nanoseconds.
pub(crate) fn take(child: &mut Child, clients: usize, commands: usize) -> Result<[u64; 2]> {
    child.ask(&format!("{clients} {commands}"))
}

/// Gives all children the same turns, and returns their timings in order.
pub(crate) fn time(children: &mut [Child], clients: usize, commands: usize) -> Result<Vec<Timing>> {
    let mut samples = vec![(Vec::new(), Vec::new()); children.len()];
    for _ in 0..TURNS {
        for (child, (cpu_micros, rates)) in children.iter_mut().zip(&mut samples) {
            let [cpu_nanos, wall_nanos] = take(child, clients, commands)?;
            cpu_micros.push(cpu_nanos as f64 / 1e3 / commands as f64);
            rates.push(commands as f64 * 1e9 / wall_nanos as f64);
        }
    }
    let timing = |(mut cpu_micros, mut rates): (Vec<f64>, Vec<f64>)| Timing {
        cpu_micros: quantile(&mut cpu_micros, 0.5),
        cpu_micros_range: [0.0, 1.0].map(|share| quantile(&mut cpu_micros, share)),
        writes_per_second: quantile(&mut rates, 0.5),
    };
    Ok(samples.into_iter().map(timing).collect())
}

/// Prints a table. Its last column compares each CPU time with `base_micros`, which is `base`.
pub(crate) fn print(names: &[&str], timings: &[Timing], base: &str, base_micros: f64) {
    println!("| | CPU µs a write | least to most | writes a second | CPU time, × {base} |");
    println!("|---|--:|--:|--:|--:|");
    for (name, timing) in names.iter().zip(timings) {
        let (cpu, rate) = (timing.cpu_micros, timing.writes_per_second);
        let ([least, most], ratio) = (timing.cpu_micros_range, cpu / base_micros);
        println!("| {name} | {cpu:.2} | {least:.2} to {most:.2} | {rate:.0} | {ratio:.2} |");
    }
    println!();
}
