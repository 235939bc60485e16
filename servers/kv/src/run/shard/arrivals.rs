//! The target's leader decides whether its shard can hold a batch of slots.

use hashring::handoff::Move;

use super::request::Need;
use super::{Answer, propose, raise_version};
use crate::base::version::Version;
use crate::run::node::Node;
use crate::state::operation::ShardChange;
use crate::state::store::Arrival;

/// The refusal of a shard whose members do not all read the version that a batch needs.
pub(super) fn outdated(shard: u16) -> String {
    format!(
        "UPGRADE shard {shard} cannot hold strings above 1 MiB until all its nodes are upgraded"
    )
}

/// Whether an error is a refusal that only an operator can end.
pub(super) fn is_refusal(error: &str) -> bool {
    error.starts_with("OOM ") || error.starts_with("UPGRADE ")
}

fn reserve(node: &Node, of: (u16, u64), bytes: u64) -> Answer {
    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    node.look(|engine| node.quota.reserve_move(of, bytes, engine))
}

/// Makes room for a batch.
pub(super) async fn accept(node: &Node, need: Need) -> Answer {
    let own = node.look(|engine| Some(engine.store().shard()?.id()));
    let outdated = || outdated(own.unwrap_or_default());
    match Version::new(need.version) {
        version if version > Version::SEVENTH => return Err(outdated()),
        Version::SEVENTH => {
            raise_version(node)
                .await
                .map_err(|why| match why.starts_with("ERR") {
                    true => outdated(),
                    false => why,
                })?
        }
        _ => {}
    }
    reserve(node, (need.source, need.number), need.bytes)
}

/// Commits a piece. A source of version 6 offers none, but its keys take at least their bytes.
pub(super) async fn store(node: &Node, piece: ShardChange<'_>, need: Option<Need>) -> Answer {
    let ShardChange::Piece { of, total, .. } = piece else {
        return Err("ERR only a piece can be offered".into());
    };
    match need {
        Some(need) => accept(node, need).await?,
        None => reserve(node, (of.source, of.number), total)?,
    }
    propose(node, piece).await
}

/// This node's client address if the keys of a move are ready and fit, and nothing until then.
pub(super) fn confirm(node: &Node, of: &Move) -> Answer<Vec<u8>> {
    node.look(|engine| {
        let shard = engine.store().shard();
        match shard.map(|own| (own.arrival(of), own.staged().find(|it| it.0 == of.source))) {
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
