//! A cluster with a large state: the bytes that it writes, a restart, and a new member.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use loopback::proxy::{Link, Proxy};

use crate::child::Child;
use crate::cluster::{Cluster, Driver, UNLIMITED, free_addresses, wait_until};
use crate::map::{Map, PUT_BYTES};
use crate::{Row, quantile};

/// A node sends frames only on connections that it has dialled. So a proxy in front of the distant
/// node delays its inbound traffic by a whole round trip.
const ROUND_TRIP: Duration = Duration::from_millis(20);
const IN_FLIGHT: usize = 1024;
const CYCLES: u64 = 2;
const RESTARTS: usize = 3;
/// The new member has caught up when it has answered a linearizable read within this time.
const READ_TIME_MAX: Duration = Duration::from_millis(250);
/// For this long it then has to keep up.
const OBSERVATION: Duration = Duration::from_secs(5);

fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

pub(crate) fn measure(
    driver: Driver,
    directory: &Path,
    rows: &[Row],
    state_megabytes: u64,
) -> Result<()> {
    let keys = state_megabytes * 1_000_000 / PUT_BYTES;
    let mut cluster = Cluster::start(driver, directory, keys)?;
    cluster.load(1, IN_FLIGHT, UNLIMITED)?;
    wait_until("not filled", || Ok(cluster.acknowledged()? >= keys))?;
    let has_written = rows.contains(&Row::Written);
    let (cycles, last) = run_cycles(&mut cluster, if has_written { CYCLES } else { 0 })?;
    let pause = cluster.stop(1)?;
    wait_for_snapshots(&mut cluster)?;
    if has_written {
        print_written(&mut cluster, &cycles, pause)?;
    }
    cluster.verify()?;
    // The node that has begun its snapshot last has the least log after it.
    let (follower, leader) = (last, last % 3 + 1);
    cluster.lead(leader)?;
    if rows.contains(&Row::Restart) {
        restart(&mut cluster, leader, follower)?;
    }
    if rows.contains(&Row::CatchUp) {
        catch_up(&mut cluster, leader, follower)?;
    }
    Ok(())
}

/// The counts at the moment when a node begins a snapshot.
struct Mark {
    at: Instant,
    commands: u64,
    written_bytes: u64,
}

/// Waits until each node has started one snapshot and then `cycles` more. Returns each node's
/// marks, and the node that finished last.
fn run_cycles(cluster: &mut Cluster, cycles: u64) -> Result<([Vec<Mark>; 3], u64)> {
    let (mut marks, mut begun, mut last) = (<[Vec<Mark>; 3]>::default(), [None; 3], 1);
    let is_complete = |marks: &Vec<Mark>| marks.len() as u64 > cycles;
    wait_until("no snapshot", || {
        for (id, (marks, begun)) in (1..).zip(marks.iter_mut().zip(&mut begun)) {
            let status = cluster.status(id)?;
            let before = begun.replace(status.snapshots_begun);
            if before.is_some_and(|it| it != status.snapshots_begun) && !is_complete(marks) {
                marks.push(Mark {
                    at: Instant::now(),
                    written_bytes: cluster.node(id)?.written_bytes()?,
                    commands: cluster.acknowledged()?,
                });
                last = id;
            }
        }
        Ok(marks.iter().all(is_complete))
    })?;
    Ok((marks, last))
}

fn wait_for_snapshots(cluster: &mut Cluster) -> Result<()> {
    for id in 1..=3 {
        wait_until("a snapshot is not saved", || {
            let status = cluster.status(id)?;
            Ok(status.snapshots_saved == status.snapshots_begun)
        })?;
    }
    // The log before it is dropped within a heartbeat or two.
    thread::sleep(Duration::from_secs(1));
    Ok(())
}

fn print_written(cluster: &mut Cluster, marks: &[Vec<Mark>; 3], pause: Duration) -> Result<()> {
    let name = cluster.driver.name();
    println!("### Bytes written by {name} in {CYCLES} snapshot cycles\n");
    println!("| node | snapshot MB | commands MB | written MB | a byte | writes a second |");
    println!("|--:|--:|--:|--:|--:|--:|");
    for (id, marks) in (1..).zip(marks) {
        let (first, last) = (&marks[0], &marks[marks.len() - 1]);
        let commands = last.commands - first.commands;
        let given = megabytes(commands * PUT_BYTES);
        let written = megabytes(last.written_bytes - first.written_bytes);
        ensure!(
            written > given,
            "the kernel counts no writes here; choose a directory on a disk"
        );
        let snapshot = megabytes(cluster.status(id)?.snapshot_bytes);
        let rate = commands as f64 / (last.at - first.at).as_secs_f64();
        let ratio = written / given;
        println!("| {id} | {snapshot:.0} | {given:.0} | {written:.0} | {ratio:.2} | {rate:.0} |");
    }
    println!(
        "\nThe longest pause between two answers was {} ms.\n",
        pause.as_millis()
    );
    Ok(())
}

/// The child process that decodes a snapshot from memory. It says how many microseconds that took.
pub(crate) fn decode(path: &Path) -> Result<()> {
    let (bytes, began) = (fs::read(path)?, Instant::now());
    let map: Map = rmp_serde::from_slice(&bytes)?;
    println!("{} {}", began.elapsed().as_micros(), map.commands);
    Ok(())
}

fn restart(cluster: &mut Cluster, leader: u64, follower: u64) -> Result<()> {
    println!("### Restart of a follower after SIGKILL\n");
    println!(
        "| snapshot MB | journal MB | entries replayed | decoding s | started s | × decoding | \
         first read s | × decoding |\n|--:|--:|--:|--:|--:|--:|--:|--:|"
    );
    let (path, commands) = (cluster.path("encoded"), cluster.acknowledged()?);
    let path = path.to_str().context("no UTF-8")?;
    cluster.node(leader)?.ask::<0>(&format!("encode {path}"))?;
    print_restarts(cluster, follower, path, commands)?;
    // Half a cycle later, which is the average.
    cluster.load(leader, IN_FLIGHT, UNLIMITED)?;
    wait_until("the log does not grow", || {
        let status = cluster.status(follower)?;
        Ok(status.log_bytes >= status.snapshot_bytes / 2)
    })?;
    cluster.stop(leader)?;
    print_restarts(cluster, follower, path, commands)?;
    println!();
    fs::remove_file(path)?;
    cluster.verify()
}

/// The file at `path` has the map after `encoded` commands.
fn print_restarts(cluster: &mut Cluster, id: u64, path: &str, encoded: u64) -> Result<()> {
    thread::sleep(Duration::from_secs(1));
    let (status, commands) = (cluster.status(id)?, cluster.acknowledged()?);
    let mut seconds: [Vec<f64>; 3] = Default::default();
    for _ in 0..RESTARTS {
        cluster.kill(id)?;
        let [micros, decoded] = Child::spawn(&["decode", path])?.numbers()?;
        ensure!(
            decoded == encoded,
            "the baseline has decoded something else"
        );
        seconds[0].push(micros as f64 / 1e6);
        let began = Instant::now();
        seconds[1].push(cluster.start_seed(id)?.as_secs_f64());
        ensure!(
            cluster.node(id)?.ask("commands")? == [commands],
            "commands are missing"
        );
        seconds[2].push(began.elapsed().as_secs_f64());
    }
    let [decoding, started, read] = seconds.map(|mut it| quantile(&mut it, 0.5));
    println!(
        "| {:.0} | {:.0} | {} | {decoding:.2} | {started:.2} | {:.2} | {read:.2} | {:.2} |",
        megabytes(status.snapshot_bytes),
        megabytes(status.log_bytes),
        status.applied_index - status.snapshot_index,
        started / decoding,
        read / decoding,
    );
    Ok(())
}

/// Replaces the member `lost` with a distant node 4.
fn catch_up(cluster: &mut Cluster, leader: u64, lost: u64) -> Result<()> {
    let mut peak = 0.0_f64;
    for _ in 0..3 {
        peak = peak.max(cluster.rate(leader, IN_FLIGHT)?);
    }
    cluster.kill(lost)?;
    fs::remove_dir_all(cluster.path(lost))?;
    cluster.node(leader)?.ask::<0>(&format!("remove {lost}"))?;
    let listen = free_addresses(1)?.remove(0);
    let link = Link::with_latency(ROUND_TRIP);
    let proxy = Proxy::start("127.0.0.1:0".parse()?, listen.parse()?, &link)?;
    let announced = proxy.address().to_string();
    let (before, began) = (cluster.status(leader)?, Instant::now());
    cluster.load(leader, IN_FLIGHT, (peak / 2.0) as u64)?;
    cluster.start_node(4, &listen, &announced)?;
    (cluster.node(leader)?).ask::<0>(&format!("add 4 {announced}"))?;
    let read = |cluster: &mut Cluster| {
        let began = Instant::now();
        cluster.node(4)?.ask::<1>("commands")?;
        ensure!(began.elapsed() >= ROUND_TRIP, "the proxy was bypassed");
        Ok(began.elapsed())
    };
    wait_until("not caught up", || Ok(read(cluster)? < READ_TIME_MAX))?;
    let (seconds, sent) = (began.elapsed().as_secs_f64(), link.bytes() as u64);
    let rate = (cluster.status(leader)?.acknowledged - before.acknowledged) as f64 / seconds;
    ensure!(sent > before.snapshot_bytes, "the proxy was bypassed");
    let (observed, mut reads) = (Instant::now(), Vec::new());
    while observed.elapsed() < OBSERVATION {
        reads.push(read(cluster)?.as_secs_f64() * 1e3);
    }
    let pause = cluster.stop(leader)?.as_millis();
    println!("### An empty member, {} ms away\n", ROUND_TRIP.as_millis());
    println!(
        "| peak writes a second | meanwhile | longest pause ms | caught up after s | MB sent | \
         snapshots | then a read, median ms | max |\n|--:|--:|--:|--:|--:|--:|--:|--:|"
    );
    println!(
        "| {peak:.0} | {rate:.0} | {pause} | {seconds:.1} | {:.0} | {} | {:.0} | {:.0} |\n",
        megabytes(sent),
        cluster.status(4)?.snapshots_installed,
        quantile(&mut reads, 0.5),
        quantile(&mut reads, 1.0),
    );
    ensure!(
        cluster.status(leader)?.term == before.term,
        "the leader has changed"
    );
    cluster.verify()
}
