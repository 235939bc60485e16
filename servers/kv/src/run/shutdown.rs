//! Graceful shutdown: stop accepting requests, and answer the pending ones first.
//!
//! Pending writes wait for their commit, and reads for confirmation of leadership, which takes as
//! long as one write. If it takes longer, the quorum or the disk is unavailable, and clients are
//! told that their write is uncertain or their read unanswered. A leader then transfers leadership,
//! so that the others need not wait for an election timeout. A second signal exits immediately,
//! which is as safe as a crash.
//!
//! [`server`](super::server) waits for [`Signals`], and then calls [`drain`]. The *engine* is the
//! node's Raft or Paxos replica.

use core::time::Duration;
use std::process::exit;

use server_kit::process::Signals;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::run::node::Node;

/// How long pending requests may take to be answered.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(4);
/// How long the last replies may take to be sent.
const LAST_REPLIES_TIME_MAX: Duration = Duration::from_secs(1);
/// How long to wait for a successor: longer than the Raft node tries to transfer leadership.
const HANDOVER_TIME_MAX: Duration = Duration::from_secs(2);
/// How often the shutdown checks its progress.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Installs the signal handlers, so that these signals no longer kill the process.
///
/// # Errors
/// The operating system's error.
pub fn catch_signals() -> std::io::Result<Signals> {
    // With `SIGXFSZ` handled, a write beyond the file size limit fails as on a full disk, and does
    // not kill the process.
    let _ = signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?;
    Signals::new()
}

/// Exits the process at the next signal.
pub async fn exit_at_next(signals: &mut Signals) {
    let name = signals.next().await;
    warn!("{name} again: ending at once");
    exit(1);
}

/// Answers the pending requests, and then transfers leadership. Another task must keep running the
/// engine meanwhile.
pub async fn drain(node: &Node) {
    node.end();
    answer_all(node).await;
    hand_over(node).await;
}

/// Transfers leadership to another member, if this node leads.
async fn hand_over(node: &Node) {
    // Keep running until the successor is known, because it may need this node's vote.
    let successor = async {
        loop {
            match node.look(|engine| engine.other_leader()) {
                Some(leader) => break leader,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    };
    if !node.with_engine(|engine| engine.hand_over()) {
        return;
    }
    match timeout(HANDOVER_TIME_MAX, successor).await {
        Ok(leader) => info!("node {leader} leads from now on"),
        Err(_) => warn!("no other node took over in time"),
    }
}

/// Waits for all clients to be answered. After the timeout, pending requests get an error.
async fn answer_all(node: &Node) {
    if timeout(DRAIN_TIME_MAX, all_clients_gone(node))
        .await
        .is_ok()
    {
        info!("all clients are answered");
        return;
    }

    let waiting = node.look(|engine| engine.clients());
    warn!("{waiting} clients could not be answered in time");
    node.with_engine(|engine| engine.give_up());
    // A client that does not read its replies must not delay the exit.
    let _ = timeout(LAST_REPLIES_TIME_MAX, all_clients_gone(node)).await;
}

/// Waits until all connections have closed, which each does once it has no pending replies.
async fn all_clients_gone(node: &Node) {
    while node.look(|engine| engine.clients() > 0) {
        sleep(POLL_INTERVAL).await;
    }
}
