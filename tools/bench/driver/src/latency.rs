//! The latency and the system calls of a durable write, with one client in another process.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::child::{self, Child};
use crate::cluster::{Cluster, Driver};
use crate::{Row, quantile};

pub(crate) const REQUEST_BYTES: usize = 128;
pub(crate) const ANSWER: [u8; 2] = *b"ok";
const KEYS: u64 = 100_000;
/// After two snapshot cycles the journal reuses its segments. Until then it zeroes new ones.
const WARM_UP_WRITES: usize = 10_000;
/// Together they take more than one snapshot cycle.
const TURNS: usize = 250;
const WRITES_PER_TURN: usize = 20;
const COUNTED_WRITES: usize = 5000;

struct Client(TcpStream);

impl Client {
    fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Client(stream))
    }

    /// Returns the microseconds that it took.
    fn write(&mut self) -> Result<f64> {
        let (began, mut answer) = (Instant::now(), [0; ANSWER.len()]);
        self.0.write_all(&[b'x'; REQUEST_BYTES])?;
        self.0.read_exact(&mut answer)?;
        ensure!(answer == ANSWER, "a wrong answer");
        Ok(began.elapsed().as_secs_f64() * 1e6)
    }
}

/// The child process for whose lifetime `perf` counts.
pub(crate) fn run_client(address: &str) -> Result<()> {
    let mut client = Client::connect(address)?;
    (0..COUNTED_WRITES).try_for_each(|_| client.write().map(drop))
}

struct Side {
    name: &'static str,
    address: String,
    process_ids: Vec<u32>,
}

pub(crate) fn measure(directory: &Path, rows: &[Row]) -> Result<()> {
    let path = directory.to_str().context("no UTF-8")?;
    let mut leader = Child::spawn(&["leader", path])?;
    let address = format!("127.0.0.1:{}", leader.line()?);
    let follow = || Child::spawn(&["follower", path, &address]);
    let followers = [follow()?, follow()?];
    leader.line()?;
    let mut sides = vec![Side {
        name: "baseline",
        address,
        process_ids: vec![leader.id(), followers[0].id(), followers[1].id()],
    }];
    let (mut clusters, mut writes) = (Vec::new(), WARM_UP_WRITES);
    for driver in Driver::ALL {
        let mut cluster = Cluster::start(driver, directory, KEYS)?;
        let (term, [port]) = (cluster.status(1)?.term, cluster.node(1)?.ask("serve")?);
        let address = format!("127.0.0.1:{port}");
        let mut client = Client::connect(&address)?;
        (0..writes).try_for_each(|_| client.write().map(drop))?;
        sides.push(Side {
            name: driver.name(),
            address,
            process_ids: cluster.process_ids(),
        });
        clusters.push((cluster, term));
    }
    if rows.contains(&Row::Latency) {
        print_latency(&sides)?;
        writes += TURNS * WRITES_PER_TURN;
    }
    if rows.contains(&Row::SystemCalls) {
        let counts = sides.iter().map(count_calls).collect::<Result<Vec<_>>>()?;
        println!("### System calls of a durable write, all three processes\n");
        println!("| | a write |\n|---|--:|");
        for (side, calls) in sides.iter().zip(counts) {
            println!("| {} | {calls:.1} |", side.name);
        }
        println!();
        writes += COUNTED_WRITES;
    }
    for (mut cluster, term) in clusters {
        ensure!(
            cluster.acknowledged()? == writes as u64,
            "answers are missing"
        );
        ensure!(cluster.status(1)?.term == term, "the leader has changed");
        cluster.verify()?;
    }
    Ok(())
}

/// The sides are the baseline, raft-driver and paxos-driver.
fn print_latency(sides: &[Side]) -> Result<()> {
    let connect = |side: &Side| Client::connect(&side.address);
    let mut clients = sides.iter().map(connect).collect::<Result<Vec<_>>>()?;
    let mut samples = vec![Vec::new(); sides.len()];
    for _ in 0..TURNS {
        for (client, samples) in clients.iter_mut().zip(&mut samples) {
            for _ in 0..WRITES_PER_TURN {
                samples.push(client.write()?);
            }
            // The work that follows the last answer must not fall into the next side's turn.
            thread::sleep(Duration::from_millis(5));
        }
    }
    println!("### Latency of a durable write, one client\n");
    println!("| | median µs | × baseline | × raft-driver | mean µs | p99 µs |");
    println!("|---|--:|--:|--:|--:|--:|");
    let [baseline, raft] = [0, 1].map(|side| quantile(&mut samples[side], 0.5));
    for (side, samples) in sides.iter().zip(&mut samples) {
        let [median, p99] = [0.5, 0.99].map(|share| quantile(samples, share));
        let mean = samples.iter().sum::<f64>() / samples.len() as f64;
        let (name, to_baseline, to_raft) = (side.name, median / baseline, median / raft);
        println!(
            "| {name} | {median:.0} | {to_baseline:.2} | {to_raft:.2} | {mean:.0} | {p99:.0} |"
        );
    }
    println!();
    Ok(())
}

/// `perf` counts in the kernel. Unlike `strace` it slows nothing down, which would add timeouts.
fn count_calls(side: &Side) -> Result<f64> {
    const EVENT: &str = "raw_syscalls:sys_enter";
    let ids: Vec<String> = side.process_ids.iter().map(u32::to_string).collect();
    let output = Command::new("perf")
        .args(["stat", "-x,", "-e", EVENT, "-p", &ids.join(","), "--"])
        .arg(std::env::current_exe()?)
        .args([child::FLAG, "client", &side.address])
        .output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    let line = text.lines().find(|line| line.contains(EVENT));
    let count = line.and_then(|line| line.split(',').next()?.parse::<u64>().ok());
    let count = count.filter(|_| output.status.success()).with_context(|| {
        format!("perf did not count; it needs the right to read tracepoints, as root has:\n{text}")
    })?;
    Ok(count as f64 / COUNTED_WRITES as f64)
}
