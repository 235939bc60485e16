//! One client's writes. The systems take turns, so that noise falls on all of them.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use bench_floor::Spread;

use crate::client::{Client, random_keys};
use crate::cluster::Cluster;
use crate::{SMALL_KEYS, VALUE_BYTES, percentile, print_kv_and_etcd};

/// What the floor is sent, which is the same `SET` as kv, and what it answers.
pub(crate) const REQUEST_BYTES: usize = 43 + VALUE_BYTES;
pub(crate) const ANSWER: [u8; 5] = *b"+OK\r\n";

const TURNS: usize = 200;
/// A turn is too short for a ratio of its own, so consecutive turns count together as a run.
const RUNS: usize = 10;
const WRITES_PER_TURN: usize = 20;

/// The clusters are the floor, kv and etcd.
pub(crate) fn compare(clusters: [&Cluster; 3]) -> Result<()> {
    let (mut clients, mut keys) = (Vec::new(), random_keys(SMALL_KEYS));
    for cluster in clusters {
        clients.push((Client::connect(cluster, VALUE_BYTES)?, Vec::new()));
    }
    for _ in 0..TURNS {
        for (client, micros) in &mut clients {
            // The followers of the system before finish their work.
            sleep(Duration::from_millis(5));
            for key in keys.by_ref().take(WRITES_PER_TURN) {
                let start = Instant::now();
                client.send([key].into_iter())?;
                while client.receive()? == 0 {}
                micros.push(start.elapsed().as_secs_f64() * 1e6);
            }
        }
    }
    let [floor, kv, etcd] = [0, 1, 2].map(|at| {
        let runs = clients[at].1.chunks_mut(TURNS / RUNS * WRITES_PER_TURN);
        Vec::from_iter(runs.map(|micros| percentile(micros, 50.0)))
    });
    print_kv_and_etcd("one client's write, median µs", &kv, &etcd);
    let [kv, etcd] = [kv, etcd].map(|it| Spread::of_ratios(&it, &floor));
    println!("| the same, times the floor | {kv} | {etcd} | |");
    Ok(())
}
