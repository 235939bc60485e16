//! Compares kv with a large map against kv with a small one.
//!
//! The large map is filled, and then gets as many random writes as it has keys. Those writes
//! produce more log than the size of a snapshot, so their cost includes a full snapshot.

use std::time::Instant;

use anyhow::{Result, ensure};

use crate::client::{KEY_BYTES, load, random_keys};
use crate::cluster::{Cluster, System};
use crate::{Options, PIPELINED, SMALL_KEYS};

const VALUE_BYTES: usize = 100;

pub(crate) fn measure(options: &Options) -> Result<()> {
    let (keys, count) = (options.keys, usize::try_from(options.keys)?);
    let small = Cluster::kv(options, options.nodes)?;
    load(&small, PIPELINED, VALUE_BYTES, 0..SMALL_KEYS)?;
    let overwrite_small = || {
        let name = format!("overwriting {SMALL_KEYS} keys");
        write(&name, &small, count.div_ceil(4), random_keys(SMALL_KEYS))
    };
    let before = overwrite_small()?;

    let mut large = Cluster::kv(options, options.nodes)?;
    write(&format!("filling {keys} keys"), &large, count, 0..keys)?;
    let rate = write(
        &format!("overwriting {keys} keys"),
        &large,
        count,
        random_keys(keys),
    )?;
    for node in &large.nodes {
        let millis = node.metric("kv_longest_turn_seconds")? * 1e3;
        let peak = node.counter("status", "VmHWM:")? / 1024.0;
        println!(
            "longest turn of a node's thread: {millis:.1} ms of CPU time; peak memory {peak:.0} MiB"
        );
    }
    let (node, start) = (&mut large.nodes[0], Instant::now());
    node.restart(System::Kv)?;
    let seconds = start.elapsed().as_secs_f64();
    ensure!(
        node.metric("kv_keys")? >= keys as f64,
        "keys are missing after a restart"
    );
    let peak = node.counter("status", "VmHWM:")? / 1024.0;
    println!("restart after SIGKILL: {seconds:.1} s; peak memory {peak:.0} MiB");
    drop(large);

    let ratio = rate / f64::midpoint(before, overwrite_small()?);
    println!("write rate at {keys} keys against {SMALL_KEYS}: {ratio:.2}");
    Ok(())
}

/// Writes the given number of keys, prints the cost on the leader, and returns the rate.
fn write(
    name: &str,
    cluster: &Cluster,
    count: usize,
    keys: impl Iterator<Item = u64>,
) -> Result<f64> {
    let node = cluster.leader();
    let counters = || -> Result<_> {
        Ok((
            node.counter("io", "write_bytes:")?,
            node.metric("raft_snapshots_total{kind=\"saved\"}")?,
        ))
    };
    let before = counters()?;
    let run = load(cluster, PIPELINED, VALUE_BYTES, keys.take(count))?;
    let after = counters()?;
    let bytes = (after.0 - before.0) / (count * (KEY_BYTES + VALUE_BYTES)) as f64;
    println!(
        "{name}: {:.0} writes per second, {bytes:.2} bytes written per byte stored, {} snapshots, longest pause {} ms",
        run.rate,
        after.1 - before.1,
        run.pause.as_millis()
    );
    Ok(run.rate)
}
