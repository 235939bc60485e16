//! What a user of `raft_driver::server`, kv and etcd feels: failover, tail latency, CPU time and
//! pauses. All get the same client.

use std::collections::VecDeque;
use std::convert::identity;
use std::io::{Seek as _, Write as _};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use loopback::process::Signal;

use crate::client::{Client, drive, load, random_keys, ready};
use crate::cluster::{Cluster, Node, System, TIMEOUT};
use crate::{CONNECTIONS, Options, PIPELINED, SMALL_KEYS, VALUE_BYTES, percentile};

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
fn run_turn(cluster: &Cluster, connections: usize, kind: fn(Client) -> Client) -> Result<Vec<f64>> {
    let leader = cluster.leader();
    let connect = || Client::connect_to(cluster.system, leader, VALUE_BYTES).map(kind);
    let end = Instant::now() + TURN;
    let keys = random_keys(SMALL_KEYS).take_while(|_| Instant::now() < end);
    Ok(drive(connect, connections, 1, keys)?.micros)
}

pub(crate) fn compare_failover(options: &Options) -> Result<()> {
    let mut clusters = start_all(options)?;
    println!("| | the leader | failover ms, median | least | most |\n|---|---|--:|--:|--:|");
    // A frozen process neither answers nor closes its connections, like a machine that vanishes.
    for (fault, signal) in [("is killed", Signal::KILL), ("freezes", Signal::STOP)] {
        for cluster in &mut clusters {
            let times = (0..KILLS).map(|_| fail_over(cluster, signal));
            let mut millis = times.collect::<Result<Vec<_>>>()?;
            let median = percentile(&mut millis, 50.0);
            let (name, least, most) = (cluster.system, millis[0], millis[KILLS - 1]);
            println!("| {name:?} | {fault} | {median:.0} | {least:.0} | {most:.0} |");
        }
    }
    Ok(())
}

/// Signals the leader, and restarts it once a survivor has acknowledged a write. Returns the
/// milliseconds until that write.
fn fail_over(cluster: &mut Cluster, signal: Signal) -> Result<f64> {
    run_turn(cluster, 1, identity)?;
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

/// For each cluster, the microseconds of all its requests, and the CPU time of all its nodes.
fn take_turns(
    clusters: &[Cluster; 3],
    connections: usize,
    kind: fn(Client) -> Client,
) -> Result<[(Vec<f64>, Duration); 3]> {
    let mut results: [(Vec<f64>, Duration); 3] = Default::default();
    for _ in 0..TURNS {
        for (cluster, (micros, used)) in clusters.iter().zip(&mut results) {
            let cpu_time = || cluster.nodes.iter().map(Node::cpu_time).sum();
            let before: Result<Duration> = cpu_time();
            micros.extend(run_turn(cluster, connections, kind)?);
            // The followers finish their work.
            sleep(Duration::from_millis(20));
            *used += cpu_time()? - before?;
        }
    }
    Ok(results)
}

pub(crate) fn compare_costs(options: &Options) -> Result<()> {
    let clusters = start_all(options)?;
    println!("| | connections | writes | median µs | p99.9 µs | CPU µs a write |");
    println!("|---|--:|--:|--:|--:|--:|");
    // The load comes first, so that the lone client finds journals that reuse their segments.
    for connections in [CONNECTIONS, 1] {
        let results = take_turns(&clusters, connections, identity)?;
        for (cluster, (mut micros, used)) in clusters.iter().zip(results) {
            let [median, tail] = [50.0, 99.9].map(|percent| percentile(&mut micros, percent));
            let (name, writes) = (cluster.system, micros.len());
            let cpu = used.as_secs_f64() * 1e6 / writes as f64;
            println!(
                "| {name:?} | {connections} | {writes} | {median:.0} | {tail:.0} | {cpu:.0} |"
            );
        }
    }
    Ok(())
}

pub(crate) fn compare_reads(options: &Options) -> Result<()> {
    let mut clusters = [
        Cluster::driver(options, 3)?,
        Cluster::driver_with_leases(options, 3)?,
        Cluster::etcd(options)?,
    ];
    for cluster in &mut clusters {
        load(cluster, PIPELINED, VALUE_BYTES, 0..SMALL_KEYS)?;
        // A burst of writes enlarges a buffer of etcd 3.4, which every later read copies.
        for node in &mut cluster.nodes {
            node.restart(cluster.system)?;
        }
    }
    println!("| | reads | median µs | reads a CPU second |\n|---|--:|--:|--:|");
    let results = take_turns(&clusters, CONNECTIONS, Client::reading)?;
    for (cluster, (mut micros, used)) in clusters.iter().zip(results) {
        let name = cluster.system;
        let reads = micros.len();
        let median = percentile(&mut micros, 50.0);
        let rate = reads as f64 / used.as_secs_f64();
        println!("| {name:?} | {reads} | {median:.0} | {rate:.0} |");
    }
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
