//! The journal records, and their replay at a restart. In the layout, the first byte is
//! hexadecimal, and the other numbers are sizes in bytes. Integers are little endian.
//!
//! ```text
//! f1 | after 8 | length 4 | committed entries | votes
//! f2 | group 8 | node 8 | incarnation 4 | was a member 1 | snapshot 24 | length 2 | configuration
//!    | length 4 | committed entries | votes
//! ```
//!
//! The first kind is an incremental record, which continues the log after the index `after`. The
//! second is a full record, which needs no earlier one.
//!
//! The *votes* are the values that this node has accepted in Multi-Paxos, as a record of
//! `paxos_core::multi`. They may be absent. Each record has all committed entries that no earlier
//! one has, so a vote is never dropped from the disk before its entry is there.

use paxos_core::multi::{self, Entry as Decision};
use quorum::NodeId;
use raft_core::error::{RecoverError, RestoreError};
use raft_core::{Entries, EntryId, EntryKind, GroupId, Identity, Incarnation, LogIndex};
use raft_core::{Snapshot, Survivor};
use raft_driver::protocol::{Record, Replay};

use crate::Value;
use crate::configuration::Configuration;
use crate::log::{Log, Refusal, entry_of, slot_after};
use crate::wire::{Reader, Writer};

/// The first byte of an incremental record.
const INCREMENTAL: u8 = 0xf1;
/// The first byte of a full record.
const FULL: u8 = 0xf2;
/// The length of a full record's head: the fields before the configuration.
pub(crate) const HEAD_BYTES_MAX: usize = 48;

/// The owner of a journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Owner {
    pub(crate) group: GroupId,
    pub(crate) identity: Identity,
    /// A committed configuration has included this incarnation.
    pub(crate) was_member: bool,
}

/// Writes a record's head, the fields before the configuration and the entries, to the front of
/// `buffer`. Returns those bytes, or `None` if they do not fit.
pub(crate) fn head<'b>(
    owner: Owner,
    record: &Record<'_>,
    buffer: &'b mut [u8],
) -> Option<&'b [u8]> {
    let mut out = Writer::new(buffer);
    let len = match &record.snapshot {
        None => out.put([INCREMENTAL]).index(record.after),
        Some(snapshot) => out
            .put([FULL])
            .put(owner.group.value().to_le_bytes())
            .put(owner.identity.node.value().to_le_bytes())
            .put(owner.identity.incarnation.value().to_le_bytes())
            .put([owner.was_member.into()])
            .snapshot(snapshot)
            .put(
                u16::try_from(record.configuration.len())
                    .ok()?
                    .to_le_bytes(),
            ),
    }
    .finish()?;
    buffer.get(..len)
}

/// Decodes a record, its owner if it is a full record, and its encoded votes.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Record<'_>, Option<Owner>, &[u8])> {
    let mut reader = Reader(bytes);
    let (owner, snapshot, configuration, after) = match reader.u8()? {
        INCREMENTAL => (None, None, &[][..], reader.index()?),
        FULL => {
            let owner = Owner {
                group: GroupId::new(reader.u64()?),
                identity: Identity::new(
                    NodeId::new(reader.u64()?),
                    Incarnation::new(reader.u32()?),
                ),
                was_member: reader.u8()? != 0,
            };
            let snapshot = reader.snapshot()?;
            let len = reader.u16()?;
            let configuration = reader.bytes(len.into())?;
            (
                Some(owner),
                Some(snapshot),
                configuration,
                snapshot.last.index,
            )
        }
        _ => return None,
    };

    let len = reader.u32()?;
    let entries = reader.bytes(len as usize)?;
    let last = Entries::from_bytes(entries).iter(after.next()).last();
    let record = Record {
        after,
        last: last.map_or(after, |entry| entry.id.index),
        entries: [entries, &[]],
        snapshot,
        configuration,
    };
    Some((record, owner, reader.0))
}

/// The state that is recovered from the journal of a [`Paxos`](crate::Paxos).
#[derive(Clone, Debug)]
pub struct Recovered<B, V, const N: usize, const W: usize> {
    /// `None` until a full record has been replayed.
    pub(crate) owner: Option<Owner>,
    pub(crate) log: Log<B, N>,
    pub(crate) votes: multi::Recovered<V, W>,
}

impl<B, V, const N: usize, const W: usize> Recovered<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    pub(crate) fn new(memory: B) -> Self {
        Recovered {
            owner: None,
            log: Log::new(memory),
            votes: multi::Recovered::blank(),
        }
    }

    /// The vote for the entry after `index`, if it was cast in `epoch`.
    fn vote_after(
        votes: &multi::Recovered<V, W>,
        index: LogIndex,
        epoch: u16,
    ) -> Option<&Decision<V>> {
        let (ballot, decision) = votes.vote(slot_after(index))?;
        (ballot.epoch().number() == u32::from(epoch)).then_some(decision)
    }

    /// The id of the entry with which the log would end if the votes of its epoch were chosen.
    ///
    /// It stops at the first slot without a vote. Taking later votes would skip commands that other
    /// members may have acknowledged.
    fn last_vote(&self) -> EntryId {
        let mut last = self.log.end.id;
        let epoch = self.log.configuration.epoch;
        while let Some(vote) = Self::vote_after(&self.votes, last.index, epoch) {
            let entry = entry_of(last, vote);
            last = entry.id;
            // A configuration ends the epoch.
            if entry.kind == EntryKind::Configuration {
                break;
            }
        }
        last
    }

    /// Treats the votes as chosen, and appends them to the log, up to `index` or `last_vote`.
    pub(crate) fn adopt_votes(&mut self, index: LogIndex) -> Result<(), RestoreError> {
        let last = self.last_vote().index.min(index);
        let epoch = self.log.configuration.epoch;
        while self.log.end.id.index < last
            && let Some(vote) = Self::vote_after(&self.votes, self.log.end.id.index, epoch)
        {
            let entry = entry_of(self.log.end.id, vote);
            self.log
                .push(&entry)
                .map_err(|refusal| self.log.restore_error(refusal))?;
        }
        Ok(())
    }
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Log<B, N> {
    /// The error to report if the log refuses an entry while a node starts.
    pub(crate) fn restore_error(&self, refusal: Refusal) -> RestoreError {
        match refusal {
            Refusal::NoRoom => RestoreError::WindowTooSmall {
                needed: self.size().saturating_mul(2),
            },
            Refusal::Unreadable => RestoreError::TooManyMembers,
        }
    }
}

impl<B, V, const N: usize, const W: usize> Replay for Recovered<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    fn replay(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        let (record, owner, votes) = decode(bytes).ok_or(match bytes.first() {
            Some(&(INCREMENTAL | FULL)) | None => RestoreError::DamagedRecord,
            Some(other) => RestoreError::UnknownVersion(*other),
        })?;

        let last = self.log.end.id.index;
        let after = record.after;
        match (record.snapshot, self.owner) {
            // A full record replaces everything that was replayed before it.
            (Some(snapshot), _) => {
                let configuration = Configuration::decode(record.configuration);
                let configuration = configuration.ok_or(RestoreError::TooManyMembers)?;
                self.log.reset(snapshot, configuration);
                self.owner = owner;
                self.votes = multi::Recovered::blank();
            }
            // An incremental record needs a full one before it, and must continue the log exactly.
            (None, None) => return Err(RestoreError::NoBeginning),
            (None, Some(_)) if after != last => return Err(RestoreError::Gap { last, after }),
            (None, Some(_)) => {}
        }

        let [entries, _] = record.entries;
        for entry in Entries::from_bytes(entries).iter(after.next()) {
            self.log
                .push(&entry)
                .map_err(|refusal| self.log.restore_error(refusal))?;
            // Only full records store `was_member`, so later configurations have to update it.
            if let (EntryKind::Configuration, Some(owner)) = (entry.kind, &mut self.owner) {
                owner.was_member |= self.log.configuration.member(owner.identity).is_some();
            }
        }
        self.log.written = self.log.end;

        if votes.is_empty() {
            Ok(())
        } else {
            self.votes
                .replay(votes)
                .map_err(|_| RestoreError::DamagedRecord)
        }
    }

    fn snapshot(&self) -> Snapshot {
        self.log.snapshot
    }

    fn survivor(&self) -> Result<Survivor, RecoverError> {
        let owner = self
            .owner
            .ok_or(RecoverError::Restore(RestoreError::NoBeginning))?;
        let configuration = &self.log.configuration;
        let last = self.last_vote();
        if configuration.members.is_empty() {
            return Err(RecoverError::NothingToKeep);
        }

        let seat = configuration
            .members
            .iter()
            .find(|seat| seat.identity == owner.identity);
        let standing = Some(seat.ok_or(RecoverError::NotAMember)?.standing);
        Ok(Survivor {
            group: owner.group,
            identity: owner.identity,
            standing,
            last,
            commit: self.log.end.id.index,
            term: last.term,
        })
    }
}

#[cfg(feature = "defmt")]
impl<B, V, const N: usize, const W: usize> defmt::Format for Recovered<B, V, N, W> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Recovered {{ commit: {}, .. }}", self.log.end.id);
    }
}
