//! The notice with which a Raft leader tells a member how far that member has acknowledged the log;
//! see [`Acknowledged`]. A member that lacks those entries has lost data, and stops.
//!
//! `Engine::receive` passes every peer frame through `intercept`, on the leader and on the member.
//!
//! The notice is a frame of kv's own. Its numbers are big endian, and no frame of `raft-core`
//! begins with a zero. It is only sent to a member that rejects an append for lack of an entry that
//! it had acknowledged.
//!
//! ```text
//! 0 | group u64 | incarnation u32 | leader's term u32 | entry's index u64 | entry's term u32
//! ```

use clocks::Canonical;
use quorum::NodeId;
use raft_core::{Acknowledged, EntryId, GroupId, Identity, Incarnation, LogIndex, Term};

use super::machine::Machine;
use crate::io::storage::Storage;
use crate::io::transport::Links;
use crate::replicate::amnesia;

/// Inspects a frame before the Raft node gets it. Returns whether it was a notice, which the Raft
/// node must not get.
///
/// # Errors
/// This node has lost acknowledged entries.
pub(super) fn intercept(
    raft: &Machine,
    links: &Links,
    storage: &Storage,
    from: NodeId,
    frame: &[u8],
) -> anyhow::Result<bool> {
    // On the leader: the sender rejects an append for lack of an entry that it had acknowledged.
    if let Some(disputed) = raft.disputed(from, frame)
        && let Some(link) = links.connected(from)
    {
        link.push_parts(&[&encode(&disputed)]);
    }

    // On the member: compare the leader's notice with the log.
    let own = raft.identity().node;
    match decode(frame, own) {
        Some(notice) if raft.has_lost(&notice) => Err(amnesia::stop(storage, own, from)),
        notice => Ok(notice.is_some()),
    }
}

/// Encodes a notice in the layout that the module describes.
fn encode(notice: &Acknowledged) -> Vec<u8> {
    let parts: [&[u8]; 6] = [
        &[0],
        &notice.group.value().to_be_bytes(),
        &notice.member.incarnation.value().to_be_bytes(),
        &notice.term.value().to_be_bytes(),
        &notice.entry.index.value().to_be_bytes(),
        &notice.entry.term.value().to_be_bytes(),
    ];
    parts.concat()
}

/// Decodes a notice. The frame omits the node's id, because it is the receiver's: `own`.
fn decode(frame: &[u8], own: NodeId) -> Option<Acknowledged> {
    let (group, rest) = u64::take(frame.strip_prefix(&[0])?).ok()?;
    let (incarnation, rest) = u32::take(rest).ok()?;
    let (term, rest) = u32::take(rest).ok()?;
    let (index, rest) = u64::take(rest).ok()?;
    let (entry_term, rest) = u32::take(rest).ok()?;
    rest.is_empty().then(|| Acknowledged {
        group: GroupId::new(group),
        member: Identity::new(own, Incarnation::new(incarnation)),
        term: Term::new(term),
        entry: EntryId::new(LogIndex::new(index), Term::new(entry_term)),
    })
}

#[test]
fn a_notice_keeps_its_bytes() {
    let bytes = include_bytes!("../../../tests/specimens/raft.acknowledged");
    let own = NodeId::new(3);
    let notice = Acknowledged {
        group: GroupId::new(0x0102_0304_0506_0708),
        member: Identity::new(own, Incarnation::new(9)),
        term: Term::new(5),
        entry: EntryId::new(LogIndex::new(70_000), Term::new(4)),
    };
    assert_eq!(encode(&notice), bytes);
    assert_eq!(decode(bytes, own), Some(notice));
    assert!((0..bytes.len()).all(|end| decode(&bytes[..end], own).is_none()));
}
