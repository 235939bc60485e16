//! A child process with one node, a load generator, and a port for one client at a time.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufWriter, Read as _, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use raft_driver::protocol::Server;
use raft_driver::server::{BuilderOf, Frozen as _, Handle};

use crate::cluster::Driver;
use crate::latency::{ANSWER, REQUEST_BYTES};
use crate::map::{Store, put};

/// The deadline of calls that take time in proportion to the state.
const LONG: Duration = Duration::from_secs(600);

/// What makes commands.
#[derive(Clone)]
struct Writer {
    node: Handle<Store>,
    keys: u64,
    acknowledged: Arc<AtomicU64>,
    is_stopped: Arc<AtomicBool>,
}

impl Writer {
    /// Keeps commands in flight until it is stopped, at most `rate` a second. Returns the longest
    /// time between two answers.
    fn load(&self, first: u64, in_flight: usize, rate: u64) -> Result<Duration> {
        let (began, mut calls, mut issued) = (Instant::now(), VecDeque::new(), 0);
        let (mut answered, mut pause_max) = (began, Duration::ZERO);
        loop {
            let is_stopped = self.is_stopped.load(Relaxed);
            let due = (began.elapsed().as_secs_f64() * rate as f64) as u64;
            while !is_stopped && calls.len() < in_flight && issued < due {
                calls.push_back(self.node.execute(&put(first + issued, self.keys)));
                issued += 1;
            }
            match calls.pop_front() {
                Some(call) => call.wait()?,
                None if is_stopped => return Ok(pause_max),
                None => {
                    thread::sleep(Duration::from_millis(1));
                    continue;
                }
            }
            let mut done = 1;
            while let Some(call) = calls.pop_front_if(|call| call.is_finished()) {
                call.wait()?;
                done += 1;
            }
            self.acknowledged.fetch_add(done, Relaxed);
            let before = std::mem::replace(&mut answered, Instant::now());
            pause_max = pause_max.max(answered - before);
        }
    }

    /// Executes one command for each request.
    fn serve(&self, listener: &TcpListener) -> Result<()> {
        loop {
            let (mut client, _) = listener.accept()?;
            client.set_nodelay(true)?;
            while client.read_exact(&mut [0; REQUEST_BYTES]).is_ok() {
                let number = self.acknowledged.load(Relaxed);
                self.node.execute(&put(number, self.keys)).wait()?;
                self.acknowledged.fetch_add(1, Relaxed);
                client.write_all(&ANSWER)?;
            }
        }
    }
}

/// Without its writer the benchmark would wait for ever.
fn or_exit<T>(result: Result<T>) -> T {
    result.unwrap_or_else(|error| {
        eprintln!("a write has failed: {error:#}");
        std::process::exit(1)
    })
}

pub(crate) fn run(driver: &str, arguments: &[&str]) -> Result<()> {
    let driver = Driver::ALL.into_iter().find(|it| it.name() == driver);
    match driver.context("the driver is unknown")? {
        Driver::Raft => run_on(raft_driver::server::Builder::new, arguments),
        Driver::Paxos => run_on(paxos_driver::server::Builder::new, arguments),
    }
}

/// Starts the node, says how many microseconds that took, and follows the orders on its input.
fn run_on<P: Server>(
    new: fn(&str, u64, PathBuf) -> BuilderOf<P>,
    arguments: &[&str],
) -> Result<()> {
    let [directory, keys, id, listen, announce, members @ ..] = arguments else {
        bail!("a node lacks arguments");
    };
    let (id, members): (u64, Vec<_>) = (id.parse()?, (1..).zip(members).collect());
    let (store, began) = (Store::default(), Instant::now());
    let snapshots = Arc::clone(&store.snapshots);
    let builder = new("bench", id, directory.into());
    let builder = builder.listen(listen).announce(announce);
    let node = match id <= members.len() as u64 {
        true => builder.bootstrap(&members, store)?,
        false => builder.join(&members, store)?,
    };
    println!("{}", began.elapsed().as_micros());
    // A start stores the first state, which is no snapshot.
    snapshots.store(0, Relaxed);
    let writer = Writer {
        node,
        keys: keys.parse()?,
        acknowledged: Arc::default(),
        is_stopped: Arc::default(),
    };
    let mut load = None;
    for line in io::stdin().lines() {
        let line = line?;
        let answer = or_exit(obey(&line, &writer, &snapshots, &mut load).context(line));
        let answer: Vec<String> = answer.iter().map(u64::to_string).collect();
        println!("{}", answer.join(" "));
    }
    Ok(())
}

fn obey(
    line: &str,
    writer: &Writer,
    snapshots: &AtomicU64,
    load: &mut Option<JoinHandle<Duration>>,
) -> Result<Vec<u64>> {
    let node = writer.node.with_timeout(LONG);
    let (order, rest) = line.split_once(' ').unwrap_or((line, ""));
    let words: Vec<&str> = rest.split_whitespace().collect();
    match (order, &words[..]) {
        ("status", []) => {
            let status = node.status();
            return Ok(vec![
                status.is_leader().into(),
                status.term,
                status.applied_index,
                status.snapshot_index,
                status.snapshot_bytes,
                status.log_bytes,
                status.counters.snapshots_saved,
                status.counters.snapshots_installed,
                snapshots.load(Relaxed),
                writer.acknowledged.load(Relaxed),
            ]);
        }
        ("commands", []) => return Ok(vec![node.read(|it| it.map.commands).wait()?]),
        ("digest", []) => {
            let map = node.read(|it| it.map.clone()).wait()?;
            return Ok(vec![map.commands, map.keys(), map.digest()]);
        }
        ("serve", []) => {
            let (listener, writer) = (TcpListener::bind("127.0.0.1:0")?, writer.clone());
            let port = listener.local_addr()?.port();
            thread::spawn(move || or_exit(writer.serve(&listener)));
            return Ok(vec![port.into()]);
        }
        ("load", [first, in_flight, rate]) => {
            let (first, in_flight, rate) = (first.parse()?, in_flight.parse()?, rate.parse()?);
            writer.is_stopped.store(false, Relaxed);
            let writer = writer.clone();
            *load = Some(thread::spawn(move || {
                or_exit(writer.load(first, in_flight, rate))
            }));
        }
        ("stop", []) => {
            writer.is_stopped.store(true, Relaxed);
            let pause = load.take().and_then(|it| it.join().ok());
            return Ok(vec![pause.context("no load runs")?.as_micros() as u64]);
        }
        ("encode", _) => {
            let mut file = BufWriter::new(File::create(rest)?);
            node.read(|it| it.map.clone()).wait()?.write(&mut file)?;
            file.into_inner()?.sync_all()?;
        }
        ("transfer", [id]) => node.transfer(Some(id.parse()?)).wait()?,
        ("remove", [id]) => node.remove(id.parse::<u64>()?).wait()?,
        ("add", [id, address]) => node.add(id.parse::<u64>()?, address).wait()?,
        _ => bail!("the order is unknown"),
    }
    Ok(Vec::new())
}
