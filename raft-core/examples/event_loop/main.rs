//! A complete driver for `Raft`: storage, restarts, snapshots under writes and changes of members.
//!
//! Run it with `cargo run -p quorate-raft-core --example event_loop`. `cluster.rs` stands in for
//! the sockets, the clock and the clients. `raft_tokio.rs` runs the same node as a real process.

mod cluster;
mod node;
mod storage;

use std::path::Path;
use std::{env, fs, process};

use cluster::Cluster;
use node::{Origin, Result};
use node_io::Folder;
use raft_core::quorum::NodeId;

fn main() -> Result {
    let root = env::temp_dir().join(format!("raft-event-loop-{}", process::id()));
    fs::create_dir(&root)?;
    let result = run(&root);
    fs::remove_dir_all(&root)?;
    result
}

fn run(root: &Path) -> Result {
    let [one, two, three, four] = [1, 2, 3, 4].map(NodeId::new);
    let folder = |id: NodeId| Folder::open(root.join(id.value().to_string()));

    let mut cluster = Cluster::bootstrap(one, folder(one)?, 42)?;
    cluster.loss_percent = 1;
    for id in [two, three] {
        cluster.start(id, folder(id)?)?;
        cluster.add_voter(id)?;
    }
    cluster.reader = Some(three);
    cluster.write(200)?;
    println!("Three voters run. A client never stops writing, and 1 % of the frames are lost.");

    cluster.crash(one);
    cluster.write(700)?;
    println!("Node 1 has crashed. The others have elected a leader, and compacted their logs.");

    cluster.start_as(one, Origin::Restart, folder(one)?)?;
    cluster.catch_up(one)?;
    println!("Node 1 has restarted from its files, and caught up from a snapshot.");

    cluster.start(four, folder(four)?)?;
    cluster.add_voter(four)?;
    cluster.remove(two)?;
    println!("Node 4 has replaced node 2.");

    cluster.verify()?;
    let writes = cluster.acknowledged.len();
    println!("Every member has all {writes} acknowledged writes.");
    let reads = cluster.reads_answered;
    println!("Each of {reads} reads has seen the writes that were acknowledged before it.");
    Ok(())
}

#[test]
fn example_keeps_every_acknowledged_write() -> Result {
    main()
}
