//! Stops a server whose names a recovery has superseded, so that two Raft groups do not both serve.
//!
//! The Raft port's handshake does that for good, by the rules of [`node_io::peer`]. This comparison
//! remains for a server or a recovery of an earlier release, and for one at a new address.
//!
//! A recovery makes a new group, and raises its last shift far above that of the names before. Each
//! member reports the last shift of its latest linearizable read, and nothing if that read failed.
//!
//! The invariants: the last shift of one group never falls, so only another group can report more
//! than a later read here finds. A member executes no command before its first comparison.

use anyhow::anyhow;
use bytes::Bytes;
use futures::future::join_all;
use tokio::time::sleep;

use super::io::within;
use super::leader::PING_TIMEOUT;
use super::metrics::Report;
use super::{Node, Options, TICK};
use crate::chunk::{ServerId, ShiftId};
use crate::names::Names;
use crate::wire::Request;
use crate::{Error, Result, lock};

/// Of two recoveries the handshake may keep the one with the lower shift, so it gets time to act first.
const HANDSHAKE_TICKS: u32 = 10;

/// Ends only when this server's names are superseded.
pub(super) async fn run(node: &Node) -> anyhow::Error {
    let mut ticks = 0;
    loop {
        match find_successor(node).await {
            Ok(Some(id)) if ticks >= HANDSHAKE_TICKS => {
                return superseded(&node.options, &format!("server {id}"));
            }
            Ok(Some(_)) => {
                node.io.has_compared.send_replace(false);
                ticks += 1;
            }
            Ok(None) => {
                node.io.has_compared.send_replace(true);
                ticks = 0;
            }
            Err(_) => *lock(&node.last_shift) = None,
        }
        sleep(TICK).await;
    }
}

/// The error of a server whose Raft node has stopped, or does not start. The driver's cure for a
/// replaced cluster is an empty directory, which would lose the chunks here.
pub(super) fn explain(options: &Options, error: anyhow::Error) -> anyhow::Error {
    if error.to_string().contains("cluster was replaced") {
        return superseded(options, "another server");
    }
    error
}

fn superseded(options: &Options, successor: &str) -> anyhow::Error {
    let directory = options.dir.display();
    anyhow!(
        "{successor} has other names, from a recovery, and serving both would split the cluster; run \
         `files restore --dir {directory} --follow` here, which keeps these names aside, and start \
         again. If that recovery was a mistake, stop that server, run `--follow` there instead, and \
         run `files resume --dir {directory}` here"
    )
}

async fn find_successor(node: &Node) -> Result<Option<ServerId>> {
    let raft = node.io.member()?;
    let look = |it: &Names| (it.last_shift, it.cluster, it.view.servers.clone());
    let (own, cluster, servers) = raft.read(look).await.map_err(Error::unavailable)?;
    // A folder of another cluster's names, put here by mistake, must not stop this cluster.
    *lock(&node.last_shift) = (cluster == Some(node.cluster)).then_some(own);
    let others = servers.into_keys().filter(|id| *id != node.agent.id);
    let reported = join_all(others.map(|id| ask(node, id))).await;
    let Some((highest, id)) = reported.into_iter().flatten().max().filter(|it| it.0 > own) else {
        return Ok(None);
    };
    // This group may have opened shifts since the first read.
    let (own, ..) = raft.read(look).await.map_err(Error::unavailable)?;
    Ok((highest > own).then_some(id))
}

async fn ask(node: &Node, id: ServerId) -> Option<(ShiftId, ServerId)> {
    let ping = node.io.network.call(id, Request::Ping, Bytes::new());
    let (_, data) = within(PING_TIMEOUT, ping).await.ok()?;
    Some((
        serde_json::from_slice::<Report>(&data).ok()?.last_shift?,
        id,
    ))
}
