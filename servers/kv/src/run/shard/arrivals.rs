//! The target's side of a *move*, which transfers a batch of hash slots from a source shard.
//!
//! The source's `mover` sends the requests, and `host` passes them here on the target's leader.
//! `accept` reserves memory for the batch. `store` commits each *piece* (chunk of the encoded keys)
//! to the target's log, where it stays *staged* until the source decides the move. `confirm` tells
//! the source when all pieces are decoded.
//!
//! A `Need` states the memory and the log `Version` that the keys require. Strings above 1 MiB need
//! version 7.

use hashring::handoff::Move;

use super::request::Need;
use super::{Answer, propose, raise_version, with_shard};
use crate::base::version::Version;
use crate::run::node::Node;
use crate::state::operation::ShardChange;
use crate::state::store::Arrival;

/// Whether an error will persist until an operator acts.
pub(super) fn is_refusal(error: &str) -> bool {
    error.starts_with("OOM ") || error.starts_with("UPGRADE ")
}

/// Reserves memory for a move. `move_id` is its source shard and its sequence number there.
fn reserve(node: &Node, move_id: (u16, u64), bytes: u64) -> Answer {
    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    node.look(|engine| node.quota.reserve_move(move_id, bytes, engine))
}

/// Prepares for a batch: raises the log's version if the keys need that, and reserves their memory.
pub(super) async fn accept(node: &Node, need: Need) -> Answer {
    match Version::new(need.version) {
        version if version > Version::SEVENTH => {
            let shard = with_shard(node, |own| own.id()).unwrap_or_default();
            return Err(format!(
                "UPGRADE shard {shard} cannot hold these keys until all its nodes are upgraded"
            ));
        }
        Version::SEVENTH => raise_version(node).await?,
        _ => {}
    }
    reserve(node, (need.source, need.number), need.bytes)
}

/// Reserves memory for the piece's move, and commits the piece.
pub(super) async fn store(node: &Node, piece: ShardChange<'_>, need: Need) -> Answer {
    let ShardChange::Piece { .. } = piece else {
        return Err("ERR only a piece can be offered".into());
    };
    accept(node, need).await?;
    propose(node, piece).await
}

/// Returns this node's client address if the keys of the move `of` are decoded and fit into memory,
/// and an empty reply while they are being decoded. Fails if they cannot be used.
pub(super) fn confirm(node: &Node, of: &Move) -> Answer<Vec<u8>> {
    node.look(|engine| {
        let shard = engine.store().shard();
        let progress = shard.map(|own| {
            let staged = own.staged().find(|(source, _)| *source == of.source);
            (own.arrival(of), staged)
        });
        match progress {
            Some((Arrival::Ready, Some((_, bytes)))) => {
                node.quota
                    .reserve_move((of.source, of.number), bytes, engine)?;
                Ok(engine.settings().client().into_bytes())
            }
            Some((Arrival::Pending, _)) => Ok(Vec::new()),
            Some((Arrival::Ready | Arrival::Failed, _)) | None => {
                Err("ERR the target cannot use the pieces".into())
            }
        }
    })
}
