//! One client's writes. The systems take turns, so that noise falls on all of them.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::client::{Client, random_keys};
use crate::cluster::Cluster;
use crate::{SMALL_KEYS, VALUE_BYTES, percentile};

/// What the floor is sent, which is the same `SET` as kv, and what it answers.
pub(crate) const REQUEST_BYTES: usize = 43 + VALUE_BYTES;
pub(crate) const ANSWER: [u8; 5] = *b"+OK\r\n";

const TURNS: usize = 200;
const WRITES_PER_TURN: usize = 20;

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
    let floor = percentile(&mut clients[0].1, 50.0);
    for (cluster, (_, micros)) in clusters.iter().zip(&mut clients) {
        let [median, tail] = [50.0, 99.0].map(|percent| percentile(micros, percent));
        println!(
            "one client's write, {:?}: median {median:.0} us, 99th percentile {tail:.0} us: {:.2} times the baseline",
            cluster.system,
            median / floor
        );
    }
    Ok(())
}
