//! Converts the journal of a [`Node`](crate::Node) on [`Flash`](crate::Flash), or of the former
//! crate `device`, to that of a runner.
//!
//! Both have the same Raft records as a runner, but no start number (the counter of restarts that
//! keeps the link's nonces unique). Their snapshots and commands are the application's own bytes,
//! and not in postcard's format. So the log is replayed and written back as one *full* record,
//! which holds the whole log, and in which only those bytes differ. The identity, the vote and each
//! entry's index and term stay, so to Raft the migration is a restart. The journal's rewrite makes
//! it atomic.

use clocks::Instant;
use links::sealed::OVERHEAD_BYTES;
use links::{Link, Timer};
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::wire::APPEND_HEADER_BYTES;
use raft_core::{
    Config, ENTRY_HEADER_BYTES, Entries, EntryKind, RECORD_HEADER_BYTES_MAX, Recovered,
};
use serde::{Deserialize, Serialize};

use super::membership::Raft;
use super::replay::Replay;
use super::staging::Bytes;
use super::state::{encode, is_readable};
use super::storage::Records;
use super::{Error, Runner, StateMachine, Storage};
use crate::disk::low_half;
use crate::flash::{RECORD, SNAPSHOT as SNAPSHOT_TAG};
use crate::state::fnv1a;
use crate::{Failure, Stored};

/// The header of a full record. Postcard encodes these numbers and options as `docs/WIRE.md`
/// specifies.
#[derive(Serialize, Deserialize)]
struct Header {
    version: u8,
    group: u64,
    /// The writer's node id and incarnation.
    identity: (u64, u32),
    term: u32,
    /// The node id and incarnation of the candidate that got this node's vote.
    vote: Option<(u64, u32)>,
    commit: u64,
    /// The tag of the option that only a full record has. The next five fields are its content.
    is_full: bool,
    /// The index and term of the snapshot's last entry.
    snapshot_last: (u64, u32),
    snapshot_size: u64,
    snapshot_checksum: u32,
    configuration_bytes: u16,
    is_witness: bool,
    /// The index that precedes the record's entries.
    after: u64,
    entries_bytes: usize,
}

impl<
    S: StateMachine,
    D: Storage,
    L: Link,
    T: Timer,
    const WINDOW: usize,
    const SNAPSHOT: usize,
    const FRAME: usize,
    const MEMBERS: usize,
> Runner<'_, S, D, L, T, WINDOW, SNAPSHOT, FRAME, MEMBERS>
{
    /// Converts the journal of a [`Node`](crate::Node) on [`Flash`](crate::Flash), or of the former
    /// crate `device`, and returns whether there was one. Call it before every [`run`](Self::run).
    /// After a power cut the journal is either the old one or the new one.
    ///
    /// `state` converts the bytes that the old `save` wrote, and `command` converts the bytes of an
    /// old command. Both functions must be the same on all nodes, and each converted command must
    /// have its old effect. A node without a snapshot starts from `S::default()`, which must equal
    /// the converted old default.
    ///
    /// # Errors
    ///
    /// The old records are still there, unless a write has failed with [`Error::Storage`]; then
    /// call it again. [`Error::UnreadableState`] and [`Error::UnreadableCommand`] mean that a
    /// conversion has returned `None`, or more than fits `SNAPSHOT` or a message. The sizes and the
    /// id are checked as in `run`.
    pub async fn migrate(
        &mut self,
        state: impl FnOnce(&[u8]) -> Option<S>,
        mut command: impl FnMut(&[u8]) -> Option<S::Command>,
    ) -> Result<bool, Error<D::Error, L::DriverError>> {
        self.check_sizes()?;

        // Replay the old journal.
        let buffers = &mut *self.buffers;
        let old = buffers.base_snapshot.get_mut();
        let record = buffers.record.get_mut();
        let mut replay = Replay::<MEMBERS>::new(&mut buffers.window, old)?;
        let each = &mut |record: &[u8]| replay.take(record);
        let opened = self.storage.open(&mut record.buffer, each).await;
        let mut journal = opened.map_err(Error::Storage)?;
        // Only a runner's journal has a start number.
        if replay.is_blank || replay.start.number != 0 {
            return Ok(false);
        }
        if let Some(refusal) = replay.error {
            return Err(refusal.into());
        }

        // Convert the snapshot, and then the log.
        let recovered = replay.recovered;
        let old: &Bytes = old;
        let record: &mut Bytes = record;
        let snapshot: &mut Bytes = &mut buffers.fresh;
        convert_state(recovered.snapshot().size, old.as_slice(), state, snapshot)
            .ok_or(Error::UnreadableState)?;

        // Each converted command must fit one frame, or it could not be replicated.
        let bytes_max = FRAME - OVERHEAD_BYTES - APPEND_HEADER_BYTES - ENTRY_HEADER_BYTES;
        let command_buffer = buffers.inbox.get_mut(..bytes_max);
        let snapshot = snapshot.as_slice();
        let convert = &mut |old: &[u8], new: &mut [u8]| {
            let len = encode(&command(old)?, new).ok()?;
            S::decode::<S::Command>(new.get(..len)?).map(|_| len)
        };
        let converter = (convert as _, command_buffer.unwrap_or_default());
        convert_log(self.settings.node, recovered, snapshot, converter, record)?;

        // Only a record that the next start can replay may replace the old ones.
        let replayed = Recovered::<_, MEMBERS>::new(buffers.window.as_mut_slice())
            .and_then(|mut recovered| recovered.replay(record.as_slice()));
        replayed.map_err(Failure::Restore)?;

        // Replace the journal with a first start number, the snapshot and the log.
        let start = self.starts.next(0, self.timer.now().as_micros());
        let (_, start) = start.ok_or(Error::Link(links::Error::StartExhausted))?;
        let start = start.encode();
        let record = [RECORD, record.as_slice()];
        let records: [&[&[u8]]; 3] = [&[&start], &[SNAPSHOT_TAG, snapshot], &record];
        match journal.rewrite(&records).await.map_err(Error::Storage)? {
            Stored::Done(()) => Ok(true),
            Stored::Full | Stored::Later => Err(Failure::Full.into()),
        }
    }
}

/// Converts an old snapshot of this size to the runner's format. An empty one is the default state.
#[inline(never)]
fn convert_state<S: StateMachine>(
    size: u64,
    old: &[u8],
    convert: impl FnOnce(&[u8]) -> Option<S>,
    new: &mut Bytes,
) -> Option<()> {
    if size == 0 {
        return new.put(0, &[]);
    }
    // The stored snapshot must have the size that the log gives for it.
    (old.len() as u64 == size).then_some(())?;
    new.encode(&(S::VERSION, &convert(old)?)).ok()?;
    is_readable::<S>(new.as_slice()).then_some(())
}

/// Writes an old command's new bytes to the front of a buffer, and returns their length.
type Convert<'c> = &'c mut dyn FnMut(&[u8], &mut [u8]) -> Option<usize>;

/// Writes the full record of a replayed log to `record`, with converted commands and the size and
/// checksum of the new `snapshot`. Not inlined, so that the Raft node takes stack only during this
/// call.
#[inline(never)]
fn convert_log<D, L, const MEMBERS: usize>(
    node: NodeId,
    recovered: Recovered<&mut [u8], MEMBERS>,
    snapshot: &[u8],
    (convert, command_buffer): (Convert<'_>, &mut [u8]),
    record: &mut Bytes,
) -> Result<(), Error<D, L>> {
    // Restore a Raft node only to have it encode its log as one full record.
    let config = Config::builder(node).build().map_err(Failure::Config)?;
    let mut raft = Raft::vacant(&mut []);
    let base = recovered.snapshot().last.index;
    let restored = raft.restore_in(config, recovered, base, 0, Instant::ZERO);
    restored.map_err(Failure::Restore)?;
    raft.rewrite();
    let damaged = || Failure::Restore(RestoreError::DamagedRecord);
    let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
    let write = raft.poll_persist().ok_or_else(damaged)?;
    let [header, configuration, head, tail] = write.record(&mut scratch);
    let header = postcard::from_bytes::<Header>(header).ok();
    let mut header = header.filter(|header| header.is_full).ok_or_else(damaged)?;

    // Copy the configuration and the entries. Only the commands change.
    let needed = record.buffer.len().saturating_mul(2);
    let too_long = || Failure::Restore(RestoreError::WindowTooSmall { needed });
    record.put(0, configuration).ok_or_else(too_long)?;
    let mut index = base.next();
    for mut rest in [head, tail] {
        for entry in Entries::from_bytes(rest).iter(index) {
            let split = rest.split_at_checked(ENTRY_HEADER_BYTES + entry.payload.len());
            let (bytes, later) = split.ok_or_else(damaged)?;
            let appended = if entry.kind == EntryKind::Command {
                let payload = convert(entry.payload, command_buffer)
                    .and_then(|len| command_buffer.get(..len));
                let payload = payload.ok_or(Error::UnreadableCommand { index })?;
                // An entry's header has its term in bits 0 to 31, its length in bits 32 to 59, and
                // its kind in the top four bits. The kind of a command is zero.
                let entry_header = u64::from(entry.id.term.value()) | (payload.len() as u64) << 32;
                append(record, &entry_header.to_le_bytes()).and_then(|()| append(record, payload))
            } else {
                append(record, bytes)
            };
            appended.ok_or_else(too_long)?;
            rest = later;
            index = index.next();
        }
    }

    // The header's length depends on these fields, which are known only now. So the header is
    // appended, and then rotated to the front.
    header.entries_bytes = record.as_slice().len().saturating_sub(configuration.len());
    header.snapshot_size = snapshot.len() as u64;
    if !snapshot.is_empty() {
        header.snapshot_checksum = low_half(fnv1a(None, snapshot));
    }
    let header = postcard::to_slice(&header, &mut scratch).map_err(|_| damaged())?;
    append(record, header).ok_or_else(too_long)?;
    let len = record.as_slice().len();
    // The record and its tag must fit the buffer at the next start, so one spare byte is required.
    let whole = record
        .buffer
        .get_mut(..=len)
        .and_then(<[u8]>::split_last_mut);
    let (_, whole) = whole.ok_or_else(too_long)?;
    whole.rotate_right(header.len());
    Ok(())
}

fn append(record: &mut Bytes, bytes: &[u8]) -> Option<()> {
    record.put(record.as_slice().len(), bytes)
}
