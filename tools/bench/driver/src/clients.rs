//! The CPU time and the rate of short commands, with the numbers of clients that openraft's own
//! benchmark has.

use anyhow::{Context as _, Result};

use crate::child::Child;
use crate::contenders::{CONTENDERS, MEMORY, PEERS};
use crate::turns;

/// The clients, and the commands of a turn.
const LOADS: [(usize, usize); 4] = [(1, 8192), (64, 1 << 17), (256, 1 << 18), (4096, 1 << 18)];
/// Enough to go through a whole log window, whose first use costs page faults.
const WARM_UP_COMMANDS: usize = 1 << 20;

pub(crate) fn measure() -> Result<()> {
    // A child is killed, so it cannot remove its own files.
    let directory = tempfile::TempDir::with_prefix_in("driver-bench-", MEMORY)?;
    let path = directory.path().to_str().context("no UTF-8")?;
    let (names, mut children) = (CONTENDERS.map(|(name, _)| name), Vec::new());
    for name in names {
        let mut child = Child::spawn(&["clients", name, path])?;
        turns::take(&mut child, 256, WARM_UP_COMMANDS)?;
        children.push(child);
    }
    for (clients, commands) in LOADS {
        let timings = turns::time(&mut children, clients, commands)?;
        let peers = timings[..PEERS].iter().map(|it| it.cpu_micros);
        let least = peers.fold(f64::MAX, f64::min);
        println!("### Time of a command, all three nodes, {clients} in flight\n");
        turns::print(&names, &timings, "openraft's least", least);
    }
    Ok(())
}
