//! Compares the write rate through a follower with that through the leader.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, Driver};
use crate::quantile;

const KEYS: u64 = 100_000;
const TURNS: usize = 5;

pub(crate) fn measure(directory: &Path) -> Result<()> {
    let mut cluster = Cluster::start(Driver::Raft, directory, KEYS)?;
    let term = cluster.status(1)?.term;
    println!("### Writes a second at a follower and at the leader\n");
    println!("| in flight | leader | follower | share |\n|--:|--:|--:|--:|");
    for in_flight in [1, 64, 1024] {
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..TURNS {
            for (id, rates) in (1..).zip(&mut rates) {
                rates.push(cluster.rate(id, in_flight)?);
            }
        }
        let [leader, follower] = rates.map(|mut rates| quantile(&mut rates, 0.5));
        let share = follower / leader;
        println!("| {in_flight} | {leader:.0} | {follower:.0} | {share:.2} |");
    }
    println!();
    ensure!(cluster.status(1)?.term == term, "the leader has changed");
    cluster.verify()
}
