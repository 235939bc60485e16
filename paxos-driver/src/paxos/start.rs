//! Starting a node: with empty storage, from its journal or a backup, or after the loss of a
//! quorum.

use core::mem;

use clocks::{Instant, Jitter, Latest};
use paxos_core::multi;
use quorum::NodeId;
use raft_core::adapter::Common;
use raft_core::error::{ConfigError, RecoverError, RestoreError};
use raft_core::{Config, GroupId, Identity, Incarnation, LogIndex, Snapshot, Term};
use raft_driver::protocol::{Replay, Start};

use super::{Paxos, Peer};
use crate::configuration::Configuration;
use crate::log::Log;
use crate::record::{self, HEAD_BYTES_MAX, Owner};
use crate::wire::{CHUNK_HEADER_BYTES, COMMAND_OVERHEAD_BYTES};
use crate::{Recovered, Value};

impl<B, V, const N: usize, const W: usize> Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    #[inline(always)]
    fn with_log(log: Log<B, N>) -> Self {
        let id = NodeId::new(0);
        Paxos {
            settings: Common::usual(id),
            owner: Owner {
                group: GroupId::new(0),
                identity: Identity::new(id, Incarnation::new(0)),
                was_member: false,
            },
            log,
            entered: Configuration::default(),
            acceptor: None,
            peers: [Peer::default(); N],
            non_members: heapless::Vec::new(),
            is_joint: false,
            is_removed: false,
            has_amnesia: false,
            #[cfg(feature = "std")]
            is_contradicted: false,
            term: Term::ZERO,
            leader: None,
            leader_heard: Instant::ZERO,
            leading: Default::default(),
            storage: Default::default(),
            catch_up: Default::default(),
            reads: Default::default(),
            vote_bytes: 0,
            clock: Latest::default(),
            next_heartbeat: Instant::ZERO,
            jitter: Jitter::new(0),
            reported: Default::default(),
            event: None,
        }
    }

    fn configure(&mut self, config: &Config, seed: u64, now: Instant) -> Result<(), RestoreError> {
        // Half of it has to hold a configuration.
        let needed = 2 * (raft_core::ENTRY_HEADER_BYTES + Configuration::<N>::BYTES_MAX);
        if self.log.size() < needed {
            return Err(RestoreError::WindowTooSmall { needed });
        } else if !(1..=64).contains(&N) {
            return Err(RestoreError::MembersOutOfRange);
        }
        (self.settings, self.jitter) = (Common::of(config), Jitter::new(seed));
        (self.clock, self.next_heartbeat, self.leader_heard) = (Latest::new(now), now, now);
        Ok(())
    }

    /// Gives an uninitialised node a new incarnation, in this group or as the only member of a new
    /// one.
    pub(super) fn begin(
        &mut self,
        config: &Config,
        group: Option<GroupId>,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        self.configure(config, seed, now)?;
        let incarnation = u32::try_from(self.jitter.next_u64() >> 32).unwrap_or(0);
        self.owner.identity = Identity::new(config.id(), Incarnation::new(incarnation));
        self.owner.group = group.unwrap_or(GroupId::new(self.jitter.next_u64()));
        if group.is_none() {
            (self.log.push_alone(self.owner.identity)).map_err(|it| self.log.explain(it))?;
        }
        self.storage.is_full_record_due = true;
        self.storage.delivered = self.log.delivered.id.index;
        self.storage
            .note_fetched(self.storage.delivered, self.commit_index());
        self.note_committed();
        Ok(())
    }

    /// Restores a node that holds only its log, and counts that as delivered up to `applied`, or to
    /// its end if shorter.
    fn reopen(
        &mut self,
        config: &Config,
        owner: Option<Owner>,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        let owner = owner.ok_or(RestoreError::NoBeginning)?;
        if owner.identity.node != config.id() {
            return Err(RestoreError::ForeignRecord);
        }
        self.configure(config, seed, now)?;
        let (last, log) = (applied.min(self.commit_index()), &mut self.log);
        log.delivered = log.seek(last).unwrap_or(log.base);
        (self.storage.delivered, self.storage.is_snapshot_due) = (last, last < log.base.id.index);
        (self.storage.stored, self.owner) = (log.written.id.index, owner);
        self.term = log.end.id.term;
        Ok(())
    }

    /// Reopens `paxos`, and enters its epoch with the journal's votes. They come first, so that a
    /// caller can take them before it moves the log, without another copy on the stack.
    #[inline(never)]
    fn resume<'a>(
        votes: multi::Recovered<V, W>,
        paxos: &'a mut Self,
        config: &Config,
        (owner, stored_epoch): (Option<Owner>, u16),
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<&'a mut Self, RestoreError> {
        paxos.reopen(config, owner, applied, seed, now)?;
        paxos.storage.epoch = stored_epoch;
        paxos.enter_epoch(votes);
        // A member without its votes must not run.
        if paxos.acceptor.is_none() && paxos.entered.member(paxos.owner.identity).is_some() {
            return Err(RestoreError::DamagedRecord);
        }
        Ok(paxos)
    }
}

/// Calls `build` in a stack frame of its own, so that its copies of a node leave the stack again.
#[inline(never)]
fn in_own_frame<T>(build: impl FnOnce() -> T) -> T {
    build()
}

impl<B, V, const N: usize, const W: usize> Start<B> for Paxos<B, V, N, W>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    V: Value,
{
    type Recovered = Recovered<B, V, N, W>;

    fn recovered(memory: B) -> Result<Self::Recovered, RestoreError> {
        Ok(Recovered::new(memory))
    }

    fn into_memory(recovered: Self::Recovered) -> B {
        recovered.log.memory
    }

    fn vacant(memory: B) -> Self {
        Self::with_log(Log::new(memory))
    }

    fn restore(
        config: Config,
        mut recovered: Self::Recovered,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let stored = (recovered.owner, recovered.log.configuration.epoch);
        // What the state has applied was chosen, though the journal may have it only as votes.
        recovered.adopt(applied)?;
        let mut paxos = Self::with_log(recovered.log);
        Self::resume(
            recovered.votes,
            &mut paxos,
            &config,
            stored,
            applied,
            seed,
            now,
        )?;
        paxos.advance();
        Ok(paxos)
    }

    #[inline(always)]
    fn restore_into<'a>(
        place: impl FnOnce(Self) -> Option<&'a mut Self>,
        config: Config,
        recovered: &mut Option<Self::Recovered>,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError>
    where
        Self: 'a,
    {
        let missing = RestoreError::NoBeginning;
        let paxos = in_own_frame(|| {
            let replayed = recovered.as_mut().ok_or(missing)?;
            let stored = (replayed.owner, replayed.log.configuration.epoch);
            replayed.adopt(applied)?;
            Self::resume(
                mem::replace(&mut replayed.votes, multi::Recovered::blank()),
                in_own_frame(|| place(Self::with_log(recovered.take()?.log))).ok_or(missing)?,
                &config,
                stored,
                applied,
                seed,
                now,
            )
        })?;
        paxos.advance();
        Ok(())
    }

    fn recover(
        config: Config,
        mut recovered: Self::Recovered,
        applied: LogIndex,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RecoverError> {
        let last = recovered.survivor()?.last.index;
        recovered.adopt(last)?;
        let mut paxos = Self::with_log(recovered.log);
        paxos.reopen(&config, recovered.owner, applied, seed, now)?;
        paxos.owner.group = GroupId::new(paxos.jitter.next_u64());
        (paxos.log.push_alone(paxos.owner.identity)).map_err(|it| paxos.log.explain(it))?;
        paxos.storage.is_full_record_due = true;
        paxos
            .storage
            .note_fetched(paxos.storage.stored, paxos.commit_index());
        paxos.note_committed();
        Ok(paxos)
    }

    fn found_after(
        config: Config,
        memory: B,
        snapshot: Snapshot,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let mut paxos = Self::vacant(memory);
        paxos.log.reset(snapshot, Configuration::default());
        paxos.begin(&config, None, seed, now).map(|()| paxos)
    }

    fn decode(record: &[u8]) -> Option<raft_driver::protocol::Record<'_>> {
        record::decode(record).map(|(record, ..)| record)
    }

    fn record_bytes_max(window_bytes: usize) -> usize {
        let votes = multi::Recovered::<V, W>::RECORD_BYTES_MAX;
        (HEAD_BYTES_MAX + Configuration::<N>::BYTES_MAX + 4)
            .saturating_add(votes)
            .saturating_add(window_bytes)
    }

    fn check_frames(frame_bytes: usize, _: &[NodeId]) -> Result<(), ConfigError> {
        // A configuration travels as a value, and in each chunk beside a byte of data.
        let needed =
            COMMAND_OVERHEAD_BYTES.max(CHUNK_HEADER_BYTES + 1) + Configuration::<N>::BYTES_MAX;
        match frame_bytes < needed {
            true => Err(ConfigError::FrameTooSmall { needed }),
            false => Ok(()),
        }
    }
}
