//! Times clusters that take turns, so that a slow period of the machine affects all alike.
//!
//! Each cluster has a child process of its own, whose CPU clock includes all threads and the
//! kernel.

use std::io;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use rustix::time::{ClockId, clock_gettime};

use crate::child::Child;
use crate::load::{Cluster, Outcome, Pace};

pub(crate) const TURNS: usize = 7;

/// The figures of a cluster, with one value for each turn.
#[derive(Default)]
pub(crate) struct Timing {
    /// The CPU time of a command, on all nodes and in its client.
    pub(crate) cpu_micros: Vec<f64>,
    /// The mean time from the call of a command to its answer.
    pub(crate) latency_micros: Vec<f64>,
    pub(crate) writes_per_second: Vec<f64>,
}

/// What a child reports of one turn.
pub(crate) struct Turn {
    cpu: Duration,
    wall: Duration,
    pub(crate) outcome: Outcome,
}

fn cpu_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// The child process. It takes a turn for each line, and answers with the numbers of a [`Turn`].
pub(crate) fn serve(mut cluster: Cluster) -> Result<()> {
    for line in io::stdin().lines() {
        let line = line?;
        let (pace, commands) = match Vec::from_iter(line.split(' '))[..] {
            ["clients", clients, commands] => (Pace::Clients(clients.parse()?), commands),
            ["rate", rate, commands] => (Pace::PerSecond(rate.parse()?), commands),
            _ => bail!("{line:?} is no turn"),
        };
        let (began, used_before) = (Instant::now(), cpu_time()?);
        let Outcome { waited, syncs } = cluster.write(pace, commands.parse()?)?;
        let times = [cpu_time()? - used_before, began.elapsed(), waited];
        let [cpu, wall, waited] = times.map(|time| time.as_nanos());
        println!("{cpu} {wall} {waited} {syncs}");
    }
    Ok(())
}

/// Gives a child one turn.
pub(crate) fn take(child: &mut Child, pace: Pace, commands: usize) -> Result<Turn> {
    let [cpu, wall, waited, syncs] = child.ask(&match pace {
        Pace::Clients(clients) => format!("clients {clients} {commands}"),
        Pace::PerSecond(rate) => format!("rate {rate} {commands}"),
    })?;
    let [cpu, wall, waited] = [cpu, wall, waited].map(Duration::from_nanos);
    let outcome = Outcome { waited, syncs };
    Ok(Turn { cpu, wall, outcome })
}

/// Gives all children the same turns, and returns their timings in order.
pub(crate) fn time(children: &mut [Child], pace: Pace, commands: usize) -> Result<Vec<Timing>> {
    let mut timings = Vec::from_iter(children.iter().map(|_| Timing::default()));
    let micros_each = |time: Duration| time.as_secs_f64() * 1e6 / commands as f64;
    for _ in 0..TURNS {
        for (child, timing) in children.iter_mut().zip(&mut timings) {
            let turn = take(child, pace, commands)?;
            timing.cpu_micros.push(micros_each(turn.cpu));
            timing.latency_micros.push(micros_each(turn.outcome.waited));
            timing.writes_per_second.push(1e6 / micros_each(turn.wall));
        }
    }
    Ok(timings)
}
