//! Three Raft processes keep every acknowledged write through crashes and a wiped disk.
//!
//! ```text
//! cargo run -p demo
//! ```
//!
//! This file has the sequence of faults. [`node`] is the part to copy for a service of your own.

mod client;
mod cluster;
mod node;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use client::Client;
use cluster::{Cluster, IDS};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const USAGE: &str = "\
Runs three Raft processes through crashes and a wiped disk, and fails if a write is lost.

Usage: demo [--wipe-all]

Options:
      --wipe-all  Also wipe all three disks at once, to see the check fail
  -h, --help      Print help";

fn main() -> ExitCode {
    if let Err(error) = run() {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        [] => demo(&[])?,
        ["--wipe-all"] => demo(&IDS)?,
        ["-h" | "--help"] => println!("{USAGE}"),
        // The demo starts each node as a copy of this program.
        ["node", id, directory, addresses @ ..] => node::run(id.parse()?, directory, addresses)?,
        _ => return Err(format!("unexpected arguments {arguments:?}\n\n{USAGE}").into()),
    }
    Ok(())
}

/// `wiped_in_outage` are the nodes that lose their disks while the whole cluster is down.
fn demo(wiped_in_outage: &[u64]) -> Result<()> {
    // A signal such as Ctrl-C only sets a flag, so that the cluster is dropped as after any error.
    let interrupted = Arc::new(AtomicBool::new(false));
    for &signal in signal_hook::consts::TERM_SIGNALS {
        signal_hook::flag::register(signal, Arc::clone(&interrupted))?;
    }
    #[cfg(unix)]
    signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::clone(&interrupted))?;

    let mut cluster = Cluster::new(Arc::clone(&interrupted))?;
    println!("Three Raft processes at {}", cluster.addresses().join(", "));
    println!("with their files in {}\n", cluster.root().display());

    let result = write_through_faults(&mut cluster, wiped_in_outage)
        .and_then(|client| read_back(&cluster, &client));
    drop(cluster);
    if interrupted.load(Ordering::Relaxed) {
        return Err("interrupted".into());
    }
    result
}

fn write_through_faults(cluster: &mut Cluster, wiped_in_outage: &[u64]) -> Result<Client> {
    let start = Instant::now();
    let show = |client: &Client, step: &str| {
        let seconds = start.elapsed().as_secs_f32();
        println!(
            "{seconds:5.1} s {:6} writes   {step}",
            client.acknowledged()
        );
    };
    let mut client = Client::default();

    show(&client, "starting the cluster");
    IDS.into_iter().try_for_each(|id| cluster.start(id))?;
    client.write(cluster)?;

    for round in 1..=3 {
        let leader = cluster.await_leader()?;
        show(&client, &format!("killing the leader, node {leader}"));
        client.write_and_kill(cluster, &[leader])?;
        client.write(cluster)?;

        if round == 2 {
            show(&client, &format!("wiping the disk of node {leader}"));
            cluster.wipe(leader)?;
        }
        show(&client, &format!("restarting node {leader}"));
        cluster.start(leader)?;
        client.write(cluster)?;
    }

    show(&client, "killing all three nodes");
    client.write_and_kill(cluster, &IDS)?;
    for &id in wiped_in_outage {
        show(&client, &format!("wiping the disk of node {id}"));
        cluster.wipe(id)?;
    }
    show(&client, "restarting all three nodes");
    IDS.into_iter().try_for_each(|id| cluster.start(id))?;
    client.write(cluster)?;

    show(&client, "reading every write back\n");
    Ok(client)
}

fn read_back(cluster: &Cluster, client: &Client) -> Result<()> {
    let total = client.acknowledged();
    let mut is_complete = true;
    for id in IDS {
        let lost = client.count_lost(cluster, id)?;
        println!(
            "node {id} has {} of {total} acknowledged writes",
            total - lost
        );
        is_complete &= lost == 0;
    }
    if !is_complete {
        return Err("acknowledged writes were lost".into());
    }
    println!("\nNothing was lost. The code of a node is in examples/demo/src/node.rs.");
    Ok(())
}
