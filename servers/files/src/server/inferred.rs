//! Gives the servers of an inferred copy an identity of their own on the port for chunks.
//!
//! Under the original's identity, a copy at a reused address would share the original's chunks, and
//! stop its servers. So it takes the id of its Raft group, and stores that in the file `lineage`.
//! No server was told that it is a copy, so each finds that out:
//!
//! - One that has recovered or restored the metadata learns it from its Raft group.
//! - One that joins learns it from the answer to its join.
//! - Any other follows its `--contact`, if that refuses it for being in such a copy.
//!
//! A server never follows back to an ancestor, because an outdated `--contact` could otherwise lead
//! it into the original. A copy that is promoted keeps its identity.

use anyhow::Result;
use node_io::peer::{Answer, Inquiry as _, Intent, Lineage, Succession, TcpInquiry};
use node_io::{ClusterId, Identity};
use raft_driver::server::Status;

use super::directory::{self, Contacts, SERVERS};
use super::succession::{copy_id, copy_lineage};
use super::{Node, blocking, has_raft_group};

/// The lineage for the port for chunks, if `group` is an inferred copy and the server is to take
/// its id. A copy of a stated copy keeps that one's identity.
pub(super) fn lineage_for(
    identity: &Identity,
    cluster: u64,
    group: ClusterId,
    succession: Succession,
) -> Result<Option<Lineage>> {
    let is_inferred_copy = succession.intent == Intent::Copy && succession.is_inferred;
    let is_marked = [Some(group), Some(copy_id(cluster))].contains(&identity.cluster);
    (is_inferred_copy && !is_marked)
        .then(|| copy_lineage(identity, cluster, group))
        .transpose()
}

/// After a restore with a list of members, whose group exists only once the servers run.
pub(super) async fn follow_group(node: &Node, status: &Status) -> Result<()> {
    let Some((group, succession)) = status.cluster.zip(status.succession) else {
        return Ok(());
    };
    let identity = node.io.network.peers.identity();
    match lineage_for(
        &identity,
        node.cluster,
        ClusterId::new(group.value()),
        succession,
    )? {
        Some(lineage) => adopt(node, lineage).await,
        None => Ok(()),
    }
}

/// For a server that has not reached a cluster since its start. One that has metadata knows its
/// cluster, and stays there.
pub(super) async fn follow_contact(node: &Node, contacts: &Contacts) -> Result<()> {
    let Some((contact, address)) = node.options.contact.clone() else {
        return Ok(());
    };
    if !node.io.network.is_foreign(contact) || has_raft_group(&node.options)? {
        return Ok(());
    }

    let peers = &node.io.network.peers;
    let own = peers.identity();
    let mut inquiry = TcpInquiry::new(&own.program, own.node, peers.settings().security.clone())?;
    for (_, answer) in blocking(move || inquiry.ask(&[address])).await {
        if let Answer::Node(peer) = answer
            && peer.node().value() == contact
            && let Some(theirs) = peer.own_lineage()
            && theirs.cluster() != copy_id(node.cluster)
            && own
                .cluster
                .is_some_and(|own| theirs.ancestors().contains(&own))
        {
            // With the old addresses, a restart without flags would join the original's Raft group.
            let mut folder = node.folder.clone();
            let contacts = contacts.clone();
            blocking(move || directory::store(&mut folder, SERVERS, &contacts)).await?;
            return adopt(node, theirs.clone()).await;
        }
    }
    Ok(())
}

/// Changes the identity of a running server, once the change is durable.
async fn adopt(node: &Node, lineage: Lineage) -> Result<()> {
    let mut folder = node.folder.clone();
    let stored = lineage.clone();
    blocking(move || stored.store(&mut folder)).await?;

    let peers = &node.io.network.peers;
    peers.set_cluster(lineage.cluster());
    peers.set_lineage(lineage);
    tracing::warn!("this server now belongs to a copy, and the original's servers refuse it");
    Ok(())
}
