//! The CPU time of commands with a long `String` or `Vec<u8>`, beside a floor without a protocol.
//!
//! Each cluster has three nodes in one process, which talk over TCP and sync to a disk.

use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bench_floor::{Batches, Spread, figure};
use raft_driver::server::{Context, InMemory};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::child::Child;
use crate::contenders::server::Servers;
use crate::load::{Cluster, Load, Outcome, Pace};
use crate::turns::{self, Timing};

const CONTENDERS: [&str; 3] = ["floor", "`String`", "`Vec<u8>`"];

/// The length of a payload, and for each table the clients and the commands of a turn. With many
/// clients a turn is long enough for the log to be cut.
const LOADS: [(usize, &[(usize, usize)]); 4] = [
    (100, &[(256, 1 << 18)]),
    (4 << 10, &[(1, 1024), (256, 1 << 14)]),
    (64 << 10, &[(1, 512), (16, 1024), (256, 1024)]),
    (1 << 20, &[(1, 64), (16, 64)]),
];
/// The first use of the log window and of the journal's segments must not count.
const WARM_UP_BYTES: usize = 80 << 20;

/// The work of `apply`, which reads every byte.
fn sum(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let rest = rest.iter().map(|byte| u64::from(*byte));
    words.chain(rest).fold(0, u64::wrapping_add)
}

/// The sum of all payloads.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Total<P>(u64, PhantomData<P>);

trait Payload:
    AsRef<[u8]> + Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static
{
}
impl Payload for String {}
impl Payload for Vec<u8> {}

impl<P: Payload> InMemory for Total<P> {
    type Command = P;
    type Answer = ();

    fn apply(&mut self, payload: P, _: &Context) {
        self.0 = self.0.wrapping_add(sum(payload.as_ref()));
    }
}

/// Checks that each node has applied `commands` payloads with this sum.
fn verify(totals: &[u64], payload_sum: u64, commands: usize) -> Result<()> {
    let wanted = payload_sum.wrapping_mul(commands as u64);
    ensure!(
        totals == [wanted; 3],
        "the nodes have {totals:?}, and not {wanted}"
    );
    Ok(())
}

/// Bytes from a xorshift generator, so that an encoding meets all values.
fn random_bytes(len: usize) -> impl Iterator<Item = u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    (0..len).map(move |_| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state as u8
    })
}

pub(crate) fn start(name: &str, directory: &Path, len: usize) -> Result<Cluster> {
    let letter = |byte: u8| char::from(b'a' + byte % 26);
    match name {
        "floor" => start_floor(directory, &Vec::from_iter(random_bytes(len))),
        "`String`" => start_servers(directory, String::from_iter(random_bytes(len).map(letter))),
        "`Vec<u8>`" => start_servers(directory, Vec::from_iter(random_bytes(len))),
        _ => bail!("the contender is unknown"),
    }
}

fn start_floor(directory: &Path, payload: &[u8]) -> Result<Cluster> {
    let (mut floor, payload_sum) = (Batches::start(directory, payload, sum)?, sum(payload));
    Ok(Cluster::new(move |load: &Load| {
        let totals = floor.write(load.clients()?, load.numbers.len())?;
        verify(&totals, payload_sum, load.numbers.end)?;
        Ok(Outcome::default())
    }))
}

fn start_servers<P: Payload>(directory: &Path, payload: P) -> Result<Cluster> {
    let servers = Servers::<Total<P>>::start(directory)?;
    let (payload_sum, payload) = (sum(payload.as_ref()), Arc::new(payload));
    Ok(Cluster::new(move |load: &Load| {
        let payload = Arc::clone(&payload);
        let outcome = servers.write(load, move |leader, _| leader.execute(&payload))?;
        let totals = Vec::from_iter(servers.states()?.iter().map(|total| total.0));
        verify(&totals, payload_sum, load.numbers.end)?;
        Ok(outcome)
    }))
}

pub(crate) fn measure(directory: &Path) -> Result<()> {
    for (len, loads) in LOADS {
        // A child is killed, so it cannot remove its own files.
        let directory = tempfile::TempDir::with_prefix_in("driver-bench-", directory)?;
        let path = directory.path().to_str().context("no UTF-8")?;
        let mut children = Vec::new();
        for name in CONTENDERS {
            let mut child = Child::spawn(&["payloads", name, path, &len.to_string()])?;
            let pace = Pace::Clients(((1 << 20) / len).min(256));
            turns::take(&mut child, pace, WARM_UP_BYTES / len)?;
            children.push(child);
        }
        for &(clients, commands) in loads {
            let timings = turns::time(&mut children, Pace::Clients(clients), commands)?;
            println!("### Time of a command of {len} bytes, {clients} in flight\n");
            print(&timings);
        }
    }
    Ok(())
}

fn print(timings: &[Timing]) {
    println!("| | CPU µs a write | writes a second | CPU time, × the floor |\n|---|--:|--:|--:|");
    for (name, timing) in CONTENDERS.iter().zip(timings) {
        let cpu = Spread::of(timing.cpu_micros.iter().copied());
        let rate = figure(Spread::of(timing.writes_per_second.iter().copied()).median);
        let ratio = Spread::of_ratios(&timing.cpu_micros, &timings[0].cpu_micros);
        println!("| {name} | {cpu} | {rate} | {ratio} |");
    }
    println!();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_contender_applies_all_payloads_on_all_nodes() {
        let directory = tempfile::tempdir().unwrap();
        for name in CONTENDERS {
            let mut cluster = start(name, directory.path(), 5003).unwrap();
            for (clients, commands) in [(8, 21), (1, 3)] {
                let written = cluster.write(Pace::Clients(clients), commands);
                written.unwrap_or_else(|error| panic!("{name}: {error:#}"));
            }
        }
    }

    #[test]
    fn a_change_of_any_byte_is_noticed() {
        let payload = Vec::from_iter(random_bytes(43));
        assert!(verify(&[sum(&payload); 3], sum(&payload), 1).is_ok());
        for at in 0..payload.len() {
            let mut changed = payload.clone();
            changed[at] ^= 1;
            assert!(verify(&[sum(&changed); 3], sum(&payload), 1).is_err());
        }
    }
}
