//! Lists and sorted sets: their rates beside `SET`, how a sorted set scales, and its memory beside Redis.
//!
//! In a template of a request, `@` is a number of 12 digits, `#` the same number without its
//! leading zeros, `?` a random score and `$` a value.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::client::{call, random_keys};
use crate::cluster::{Cluster, Node};
use crate::{Options, PIPELINED, SMALL_KEYS, percentile};

const ZADD: &str = "ZADD zset ? job:@";
/// New members with rising scores, as a queue adds them.
const ENQUEUE: &str = "ZADD queue # job:@";
const WRITES: [&str; 5] = ["SET key:@ $", "LPUSH list $", "RPUSH list $", ENQUEUE, ZADD];
const SIZES: [u64; 4] = [1_000, 10_000, 100_000, MEMBERS];
const MEMBERS: u64 = 1_000_000;
/// The requests of each kind at each size.
const PROBES: usize = 200_000;

/// The median of five runs each, in turns.
pub(crate) fn compare_rates(options: &Options) -> Result<()> {
    let cluster = Cluster::kv(options, 3)?;
    let cpu_time = || -> Result<Duration> { cluster.nodes.iter().map(Node::cpu_time).sum() };
    for template in WRITES {
        call(&cluster, PIPELINED, template, 0..SMALL_KEYS)?;
    }
    for in_flight in [1, PIPELINED] {
        let mut rates = WRITES.map(|_| Vec::new());
        let mut costs = rates.clone();
        for _ in 0..5 {
            for ((template, rates), costs) in WRITES.iter().zip(&mut rates).zip(&mut costs) {
                call(&cluster, 1, "DEL list queue", 0..1)?;
                let end = Instant::now() + Duration::from_secs(1);
                let choose = |(next, any)| if *template == ENQUEUE { next } else { any };
                let numbers = (0..).zip(random_keys(SMALL_KEYS)).map(choose);
                let numbers = numbers.take_while(|_| Instant::now() < end);
                let (before, mut count) = (cpu_time()?, 0.0);
                let numbers = numbers.inspect(|_| count += 1.0);
                rates.push(call(&cluster, in_flight, template, numbers)?.rate);
                costs.push((cpu_time()? - before).as_micros() as f64 / count);
            }
        }
        let rates = rates.map(|mut rates| percentile(&mut rates, 50.0));
        for ((template, rate), costs) in WRITES.iter().zip(rates).zip(&mut costs) {
            let share = 100.0 * rate / rates[0];
            println!(
                "{template}, {in_flight} in flight: {rate:.0} per second, {share:.0} % of SET; {:.1} µs of CPU time",
                percentile(costs, 50.0)
            );
        }
    }
    Ok(())
}

/// The CPU time of a request in a lone node and in redis-server.
pub(crate) fn compare_scaling(options: &Options) -> Result<()> {
    let clusters = [Cluster::kv(options, 1)?, Cluster::redis(options)?];
    for size in SIZES {
        for cluster in &clusters {
            call(cluster, PIPELINED, ZADD, 0..size)?;
            print!("{:?}, {size} members, µs of CPU time:", cluster.system);
            for template in [
                ZADD,
                "ZRANK zset job:@",
                "ZRANGE zset # #",
                "ZCOUNT zset ? +inf",
            ] {
                let before = cluster.leader().cpu_time()?;
                call(cluster, PIPELINED, template, random_keys(size).take(PROBES))?;
                let micros = (cluster.leader().cpu_time()? - before).as_micros();
                print!(" {} {:.1}", name(template), micros as f64 / PROBES as f64);
            }
            println!();
        }
    }
    Ok(())
}

/// The resident memory of fresh processes, with members of 16 bytes and with UUIDs. The set alone
/// takes what a process needs more than one that got as many writes to a single member.
pub(crate) fn compare_memory(options: &Options) -> Result<()> {
    for (bytes, template) in [(16, ZADD), (36, "ZADD zset ? 00000000-0000-0000-0000-@")] {
        let resident = |cluster: Cluster, members: u64| -> Result<f64> {
            call(
                &cluster,
                PIPELINED,
                template,
                (0..MEMBERS).map(|number| number % members),
            )?;
            Ok(cluster.leader().counter("status", "VmRSS:")? / 1024.0)
        };
        let both = |members| -> Result<_> {
            Ok([
                resident(Cluster::kv(options, 1)?, members)?,
                resident(Cluster::redis(options)?, members)?,
            ])
        };
        let (full, base) = (both(MEMBERS)?, both(1)?);
        let set = [full[0] - base[0], full[1] - base[1]];
        println!("{MEMBERS} members of {bytes} bytes, MiB:");
        for (what, [kv, redis]) in [("process", full), ("set alone", set)] {
            println!(
                "  {what}: kv {kv:.0}, Redis {redis:.0}: {:.2} times",
                kv / redis
            );
        }
    }
    Ok(())
}

fn name(template: &str) -> &str {
    template.split(' ').next().unwrap_or_default()
}
