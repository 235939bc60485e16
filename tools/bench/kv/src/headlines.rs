//! What a user of `raft_driver::server`, kv and etcd feels: failover, tail latency, CPU time and
//! pauses. All get the same client.

use std::collections::VecDeque;
use std::convert::identity;
use std::io::{Seek as _, Write as _};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bench_floor::{Spread, figure};
use loopback::process::Signal;

use crate::client::{Client, drive, load, random_keys, ready};
use crate::cluster::{Cluster, Node, System, TIMEOUT};
use crate::{
    CONNECTIONS, Options, PIPELINED, SMALL_KEYS, VALUE_BYTES, median, percentile, print_row,
};

const HEADER: &str = "\n| | `raft_driver::server` | kv | etcd |\n|---|--:|--:|--:|";
const KILLS: usize = 7;
/// During a failover each survivor gets a new write this often, and the newest ones stay open.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(5);
const ATTEMPTS_MAX: usize = 200;
const TURNS: usize = 10;
const TURN: Duration = Duration::from_secs(1);

fn start_all(options: &Options) -> Result<[Cluster; 3]> {
    let (driver, kv) = (Cluster::driver(options, 3)?, Cluster::kv(options, 3)?);
    Ok([driver, kv, Cluster::etcd(options)?])
}

/// Sends the leader requests for random keys for one turn, one at a time on each connection.
/// Returns their microseconds.
fn run_turn(
    system: System,
    leader: &Node,
    connections: usize,
    kind: fn(Client) -> Client,
) -> Result<Vec<f64>> {
    let connect = || Client::connect_to(system, leader, VALUE_BYTES).map(kind);
    let end = Instant::now() + TURN;
    let keys = random_keys(SMALL_KEYS).take_while(|_| Instant::now() < end);
    Ok(drive(connect, connections, 1, keys)?.micros)
}

pub(crate) fn compare_failover(options: &Options) -> Result<()> {
    let mut clusters = start_all(options)?;
    println!("{HEADER}");
    // A frozen process neither answers nor closes its connections, like a machine that vanishes.
    for (fault, signal) in [("killed", Signal::KILL), ("frozen", Signal::STOP)] {
        let mut cells = Vec::new();
        for cluster in &mut clusters {
            let times = (0..KILLS).map(|_| fail_over(cluster, signal));
            cells.push(Spread::of(times.collect::<Result<Vec<_>>>()?));
        }
        print_row(&format!("failover from a {fault} leader, ms"), cells);
    }
    Ok(())
}

/// Signals the leader, and restarts it once a survivor has acknowledged a write. Returns the
/// milliseconds until that write.
fn fail_over(cluster: &mut Cluster, signal: Signal) -> Result<f64> {
    run_turn(cluster.system, cluster.leader(), 1, identity)?;
    let (system, mut attempts) = (cluster.system, VecDeque::new());
    let leader = cluster.nodes.iter().position(|node| node.leads(system));
    let mut leader = cluster.nodes.remove(leader.context("no node leads")?);
    let killed = Instant::now();
    leader.signal(signal)?;
    let mut next_attempt = killed;
    let took = 'outage: loop {
        ensure!(killed.elapsed() < TIMEOUT, "no survivor takes writes");
        if Instant::now() >= next_attempt {
            next_attempt = Instant::now() + ATTEMPT_INTERVAL;
            // A write that was forwarded to the dead leader may never be answered.
            for node in &cluster.nodes {
                let mut client = Client::connect_to(system, node, VALUE_BYTES)?;
                client.send([0].into_iter())?;
                attempts.push_front(client);
            }
            attempts.truncate(ATTEMPTS_MAX);
        }
        let wait = next_attempt.saturating_duration_since(Instant::now());
        for index in ready(attempts.make_contiguous(), wait)?.into_iter().rev() {
            match attempts[index].receive() {
                Ok(0) => {}
                Ok(_) => break 'outage killed.elapsed(),
                Err(_) => drop(attempts.remove(index)),
            }
        }
    };
    drop(attempts);
    leader.restart(system)?;
    cluster.nodes.push(leader);
    Ok(took.as_secs_f64() * 1e3)
}

/// What the turns of one cluster have measured.
#[derive(Default)]
struct Turns {
    /// The latency of each request of all turns.
    micros: Vec<f64>,
    /// For each turn, the CPU time of a request on all nodes.
    cpu_micros: Vec<f64>,
}

fn take_turns(
    clusters: &[Cluster; 3],
    connections: usize,
    kind: fn(Client) -> Client,
) -> Result<[Turns; 3]> {
    let mut results: [Turns; 3] = Default::default();
    for _ in 0..TURNS {
        for (cluster, turns) in clusters.iter().zip(&mut results) {
            // This reads pages of metrics, whose CPU time must not count.
            let leader = cluster.leader();
            let cpu_time = || cluster.nodes.iter().map(Node::cpu_time).sum();
            let before: Result<Duration> = cpu_time();
            let micros = run_turn(cluster.system, leader, connections, kind)?;
            // The followers finish their work.
            sleep(Duration::from_millis(20));
            let used = (cpu_time()? - before?).as_secs_f64() * 1e6;
            turns.cpu_micros.push(used / micros.len() as f64);
            turns.micros.extend(micros);
        }
    }
    Ok(results)
}

/// Prints the median turn of each system, and a row with the ratios to the last, which is etcd.
fn print_beside_etcd(name: &str, ratio_name: &str, turns: &[Vec<f64>; 3]) {
    print_row(name, turns.each_ref().map(|it| median(it)));
    let [first, second, etcd] = turns;
    let [first, second] = [first, second].map(|it| Spread::of_ratios(it, etcd).to_string());
    print_row(ratio_name, [&first, &second, "1"]);
}

pub(crate) fn compare_costs(options: &Options) -> Result<()> {
    let clusters = start_all(options)?;
    println!("{HEADER}");
    // The load comes first, so that the lone client finds journals that reuse their segments.
    for (connections, load) in [(CONNECTIONS, "50 connections"), (1, "1 connection")] {
        let mut results = take_turns(&clusters, connections, identity)?;
        for (name, percent) in [("median", 50.0), ("99.9th percentile", 99.9)] {
            let micros = results
                .iter_mut()
                .map(|it| percentile(&mut it.micros, percent));
            print_row(&format!("{load}, {name} µs"), micros.map(figure));
        }
        print_beside_etcd(
            &format!("{load}, CPU µs a write"),
            &format!("{load}, CPU time as a share of etcd's"),
            &results.map(|it| it.cpu_micros),
        );
    }
    Ok(())
}

pub(crate) fn compare_reads(options: &Options) -> Result<()> {
    let clusters = [
        Cluster::driver(options, 3)?,
        Cluster::driver_with_leases(options, 3)?,
        Cluster::etcd(options)?,
    ];
    for cluster in &clusters {
        load(cluster, PIPELINED, VALUE_BYTES, 0..SMALL_KEYS)?;
    }
    println!("\n| | `raft_driver::server` | with `lease_reads` | etcd |\n|---|--:|--:|--:|");
    let results = take_turns(&clusters, CONNECTIONS, Client::reading)?;
    let rates = results.map(|it| Vec::from_iter(it.cpu_micros.iter().map(|micros| 1e6 / micros)));
    print_beside_etcd("reads a CPU second", "times etcd", &rates);
    Ok(())
}

pub(crate) fn compare_gaps(options: &Options) -> Result<()> {
    println!("| | seconds | longest gap ms | that of a bare sync loop |\n|---|--:|--:|--:|");
    for start in [Cluster::driver, Cluster::kv] {
        let (cluster, began) = (start(options, options.nodes)?, Instant::now());
        let gap = load(&cluster, PIPELINED, VALUE_BYTES, 0..options.keys)?.pause;
        let (name, took) = (cluster.system, began.elapsed());
        let metric = if name == System::Kv {
            "kv_keys"
        } else {
            "keys"
        };
        let keys = cluster.leader().metric(metric)?;
        ensure!(keys == options.keys as f64, "{name:?} has {keys} keys");
        // Deleting the data would hold up the syncs.
        let _directory = cluster.stop();
        let [gap, bare] = [gap, longest_sync(options, took)?].map(|it| it.as_millis());
        println!("| {name:?} | {:.0} | {gap} | {bare} |", took.as_secs_f64());
    }
    Ok(())
}

/// Overwrites one block of a zeroed file after the other for this long, with a sync for each.
fn longest_sync(options: &Options, time: Duration) -> Result<Duration> {
    const BLOCKS: usize = 2048;
    let mut file = tempfile::tempfile_in(&options.directory)?;
    (0..BLOCKS).try_for_each(|_| file.write_all(&[0; 4096]))?;
    file.sync_all()?;
    let (end, mut longest) = (Instant::now() + time, Duration::ZERO);
    for block in (0..BLOCKS).cycle().take_while(|_| Instant::now() < end) {
        let began = Instant::now();
        if block == 0 {
            file.rewind()?;
        }
        file.write_all(&[1; 4096])?;
        file.sync_data()?;
        longest = longest.max(began.elapsed());
    }
    Ok(longest)
}
