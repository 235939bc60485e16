//! The rows in which nodes get signals while clients write.

use std::os::unix::process::ExitStatusExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;

use crate::cell::{Cell, Outcome};
use crate::cluster::{Cluster, ensure_running};

/// The pause of a client between two writes. It bounds the data that has to be read back.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) fn sigterm(cell: &Cell) -> Result<Outcome> {
    under_load(&Cluster::start(cell)?, |cluster| {
        for node in &cluster.nodes {
            await_progress(cluster)?;
            node.signal(Signal::TERM)?;
            let status = cluster.await_exit(node)?;
            let is_orderly = status.success() || status.signal() == Some(Signal::TERM.as_raw());
            ensure!(
                is_orderly,
                "{} ends with {status}:\n{}",
                node.name(),
                node.log_tail()
            );
            cluster.program.start(node)?;
            cluster.write(node)?;
        }
        Ok(())
    })
}

pub(super) fn sigkill(cell: &Cell) -> Result<Outcome> {
    under_load(&Cluster::start(cell)?, |cluster| {
        for _ in 0..2 {
            await_progress(cluster)?;
            for node in &cluster.nodes {
                node.signal(Signal::KILL)?;
            }
            for node in &cluster.nodes {
                let status = cluster.await_exit(node)?;
                let is_killed = status.signal() == Some(Signal::KILL.as_raw());
                ensure!(is_killed, "{} ends with {status}", node.name());
            }
            cluster.start_all(&cluster.nodes)?;
        }
        Ok(())
    })
}

/// Runs `mishap` while one client writes through each node.
fn under_load(
    cluster: &Cluster<'_>,
    mishap: impl FnOnce(&Cluster<'_>) -> Result<()>,
) -> Result<Outcome> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for node in &cluster.nodes {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    // The history has the write if it is acknowledged.
                    let pauses = if cluster.try_write(node).is_ok() {
                        1
                    } else {
                        5
                    };
                    thread::sleep(pauses * PAUSE);
                }
            });
        }
        let result = mishap(cluster).and_then(|()| await_progress(cluster));
        is_over.store(true, Ordering::Relaxed);
        result
    })?;
    cluster.verify_whole()?;
    Ok(Outcome::Works)
}

/// Proves that the load is real.
fn await_progress(cluster: &Cluster<'_>) -> Result<()> {
    let goal = cluster.history().acknowledged.len() + 30;
    cluster.cell.until_true("the clients make progress", || {
        cluster.nodes.iter().try_for_each(ensure_running)?;
        Ok(cluster.history().acknowledged.len() >= goal)
    })
}
