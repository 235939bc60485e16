//! Exports a stream as the Redis commands that rebuild it, for `kv export`.
//!
//! Besides the entries, the commands restore the stream's metadata, its consumer groups, and their
//! *pending* entries: those that were delivered to a consumer and not acknowledged yet.

use std::io;

use super::{Group, Id, Stream};
use crate::state::types::EmitCommand;

/// Emits the commands that rebuild `stream` at `key`, which must not exist.
pub(super) fn rebuild_stream(
    key: &[u8],
    stream: &Stream,
    emit: &mut EmitCommand<'_>,
) -> io::Result<()> {
    let entries = stream.entries();

    // Only an existing entry can be made pending. So pending entries that were removed from the
    // stream are added again as placeholders, and removed once the groups are rebuilt.
    let pending = stream
        .groups()
        .flat_map(|(_, group)| group.pending(Id::ZERO, None));
    let mut removed: Vec<Id> = pending
        .map(|(id, _)| id)
        .filter(|id| entries.get(*id).is_none())
        .collect();
    removed.sort_unstable();
    removed.dedup();

    // `XADD` needs ascending ids, so the placeholders are merged with the real entries.
    let present = entries.by_id.iter().map(|(id, _)| *id);
    let mut ids: Vec<Id> = present.chain(removed.iter().copied()).collect();
    ids.sort();
    // Create an empty stream by adding an entry and trimming it at once.
    if ids.is_empty() {
        emit(&[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"", b""])?;
    }
    for id in ids {
        let id_text = text(id);
        let mut words = vec![b"XADD", key, &id_text];
        match entries.get(id) {
            Some(fields) => words.extend(fields.strings().iter()),
            None => words.extend([&b""[..]; 2]),
        }
        emit(&words)?;
    }

    for (name, group) in stream.groups() {
        rebuild_group(key, name, group, emit)?;
    }

    // Remove the placeholders. Those before the first real entry are trimmed, because deleting them
    // would raise the stream's greatest deleted id.
    let (trimmed, deleted) =
        removed.split_at(removed.partition_point(|id| entries.is_empty() || *id < entries.first()));
    if !trimmed.is_empty() {
        emit(&[
            b"XTRIM",
            key,
            b"MAXLEN",
            &text(entries.len() + deleted.len()),
        ])?;
    }
    deleted
        .iter()
        .try_for_each(|id| emit(&[b"XDEL", key, &text(id)]))?;

    // Restore the metadata, which the commands above have changed.
    let last = text(entries.last);
    let added = text(entries.added);
    let deleted = text(entries.deleted);
    emit(&[
        b"XSETID",
        key,
        &last,
        b"ENTRIESADDED",
        &added,
        b"MAXDELETEDID",
        &deleted,
    ])?;

    // A group's count of entries read is capped at the number ever added, so it must be set after
    // `XSETID`.
    for (name, group) in stream.groups() {
        if let Some(read) = group.read {
            emit(&[
                b"XGROUP",
                b"SETID",
                key,
                name,
                &text(group.last),
                b"ENTRIESREAD",
                &text(read),
            ])?;
        }
    }
    Ok(())
}

/// Emits the commands that create a group, its consumers and its pending entries.
fn rebuild_group(
    key: &[u8],
    name: &[u8],
    group: &Group,
    emit: &mut EmitCommand<'_>,
) -> io::Result<()> {
    emit(&[b"XGROUP", b"CREATE", key, name, &text(group.last)])?;
    for (consumer, _) in group.consumers() {
        emit(&[b"XGROUP", b"CREATECONSUMER", key, name, consumer])?;
    }

    // A forced claim makes an entry pending, with its original delivery time and count.
    for (id, delivery) in group.pending(Id::ZERO, None) {
        let id = text(id);
        let at = text(delivery.at.0);
        let count = text(delivery.count);
        let claim: [&[u8]; 6] = [b"XCLAIM", key, name, &delivery.consumer, b"0", &id];
        let options: [&[u8]; 6] = [b"TIME", &at, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"];
        emit(&[claim, options].concat())?;
    }
    Ok(())
}

/// Formats a number or an id as a command argument.
fn text(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}
