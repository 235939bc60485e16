//! Starting a node: with empty storage, from its journal or a backup, or after the loss of a
//! quorum.
//!
//! This implements the driver's `Start` trait. `restore` restarts a node from its replayed journal.
//! `recover` makes a surviving node the only member of a new group. `found_after` bootstraps a
//! group from a backup.
//!
//! A *vote* is a value that this node has accepted in Multi-Paxos, and an *epoch* is a period of
//! fixed membership. A node is large for a microcontroller, so the `inline` attributes keep extra
//! copies of it off the stack.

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
    /// An idle node that holds only `log`. Its identity and its settings are placeholders.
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
            configuration: Configuration::default(),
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

    /// Checks the node's capacities, applies `config`, and starts the timers.
    fn configure(&mut self, config: &Config, seed: u64, now: Instant) -> Result<(), RestoreError> {
        // Half of the log window must have room for the entry of a full configuration.
        let needed = 2 * (raft_core::ENTRY_HEADER_BYTES + Configuration::<N>::BYTES_MAX);
        if self.log.size() < needed {
            return Err(RestoreError::WindowTooSmall { needed });
        } else if !(1..=64).contains(&N) {
            return Err(RestoreError::MembersOutOfRange);
        }

        self.settings = Common::of(config);
        self.jitter = Jitter::new(seed);
        self.clock = Latest::new(now);
        self.next_heartbeat = now;
        self.leader_heard = now;
        Ok(())
    }

    /// Gives an uninitialised node a new incarnation. It then waits to be added to `group`, or, if
    /// that is `None`, bootstraps a new group as its only member.
    pub(super) fn begin(
        &mut self,
        config: &Config,
        group: Option<GroupId>,
        seed: u64,
        now: Instant,
    ) -> Result<(), RestoreError> {
        self.configure(config, seed, now)?;

        // The upper half of a random `u64` always fits.
        let incarnation = u32::try_from(self.jitter.next_u64() >> 32).unwrap_or(0);
        self.owner.identity = Identity::new(config.id(), Incarnation::new(incarnation));
        self.owner.group = group.unwrap_or(GroupId::new(self.jitter.next_u64()));
        if group.is_none() {
            self.log
                .push_alone(self.owner.identity)
                .map_err(|refusal| self.log.restore_error(refusal))?;
        }

        // A journal begins with a full record. No vote holds the first configuration, so it is
        // treated like a fetched entry: it counts as deliverable only once it is stored.
        self.storage.is_full_record_due = true;
        self.storage.delivered = self.log.delivered.id.index;
        self.storage
            .note_fetched(self.storage.delivered, self.commit_index());
        self.note_committed();
        Ok(())
    }

    /// Restores a node that holds only its replayed log. The log counts as delivered up to
    /// `applied`, or up to its end if it is shorter.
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

        let last = applied.min(self.commit_index());
        let log = &mut self.log;
        log.delivered = log.seek(last).unwrap_or(log.base);
        self.storage.delivered = last;
        // A state machine that is behind the start of the log needs the snapshot first.
        self.storage.is_snapshot_due = last < log.base.id.index;
        self.storage.stored = log.written.id.index;
        self.owner = owner;
        self.term = log.end.id.term;
        Ok(())
    }

    /// Reopens `paxos`, and enters its epoch with the journal's votes. `stored_epoch` is the epoch
    /// at the end of the stored log.
    ///
    /// `votes` is the first parameter so that a caller can take the votes before it moves the log,
    /// without another copy on the stack.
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

        // A member whose votes could not be restored must not run: it could break its promises.
        if paxos.acceptor.is_none() && paxos.configuration.member(paxos.owner.identity).is_some() {
            return Err(RestoreError::DamagedRecord);
        }
        Ok(paxos)
    }
}

/// Calls `build` in a stack frame of its own, so that its temporary copies of a node, which is
/// large, are off the stack when it returns.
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
        // Read the stored epoch first: a vote that is adopted below may begin the next one.
        let stored = (recovered.owner, recovered.log.configuration.epoch);
        // Applied entries were chosen, even if the journal has them only as votes.
        recovered.adopt_votes(applied)?;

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
        // The same steps as in `restore`, but the node is moved to its final place early, and
        // completed there to save stack.
        let missing = RestoreError::NoBeginning;
        let paxos = in_own_frame(|| {
            let replayed = recovered.as_mut().ok_or(missing)?;
            let stored = (replayed.owner, replayed.log.configuration.epoch);
            replayed.adopt_votes(applied)?;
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
        // The lost majority may have chosen any of this node's votes, so they are kept.
        let last = recovered.survivor()?.last.index;
        recovered.adopt_votes(last)?;
        let mut paxos = Self::with_log(recovered.log);
        paxos.reopen(&config, recovered.owner, applied, seed, now)?;

        // The new group id makes this node ignore the members of the old group.
        paxos.owner.group = GroupId::new(paxos.jitter.next_u64());
        paxos
            .log
            .push_alone(paxos.owner.identity)
            .map_err(|refusal| paxos.log.restore_error(refusal))?;

        // Entries after the stored log are delivered only once the new group's first record is
        // durable.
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
        // The 4 bytes hold the length of the entries.
        (HEAD_BYTES_MAX + Configuration::<N>::BYTES_MAX + 4)
            .saturating_add(votes)
            .saturating_add(window_bytes)
    }

    fn check_frames(frame_bytes: usize, _: &[NodeId]) -> Result<(), ConfigError> {
        // A frame must hold a configuration: as a proposed value, and in each snapshot chunk,
        // together with at least one byte of data.
        let needed =
            COMMAND_OVERHEAD_BYTES.max(CHUNK_HEADER_BYTES + 1) + Configuration::<N>::BYTES_MAX;
        if frame_bytes < needed {
            Err(ConfigError::FrameTooSmall { needed })
        } else {
            Ok(())
        }
    }
}
