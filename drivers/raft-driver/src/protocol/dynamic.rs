//! A protocol as a trait object, so that the server is compiled once for all protocols.
//!
//! An [`Engine`] is the factory for one protocol. It creates a [`Stored`], into which the server
//! replays its journal (its write-ahead log). The `Stored` is then turned into a running
//! [`DynProtocol`] protocol. The *window* is the part of the log that is in memory.

use std::any::Any;

use clocks::Instant;
use raft_core::error::{RecoverError, RestoreError};
use raft_core::{Config, LogIndex, Raft, Snapshot};

use super::{Protocol, Record, Replay, Start};

/// The most members of a server's cluster, learners included.
pub const CLUSTER_MEMBERS_MAX: usize = 40;
/// The [`Engine::prefix`] of Raft.
const RAFT_PREFIX: &str = "cluster";
/// The most members of a [`Machine`].
pub(crate) const SMALL_MEMBERS_MAX: usize = 7;

/// A Raft node for at most seven members. As the parameter of a [builder](crate::server::BuilderOf)
/// it selects Raft, whose servers have room for [`CLUSTER_MEMBERS_MAX`] members.
pub type Machine = Raft<Vec<u8>, SMALL_MEMBERS_MAX>;

/// A protocol that a server can run.
pub trait DynProtocol: Protocol + Any + Send {}

impl<P: Protocol + Any + Send> DynProtocol for P {}

/// Selects the protocol of a [builder](crate::server::BuilderOf).
pub trait Server {
    /// The protocol's engine. An implementation must not be inlined, so that the protocol is
    /// compiled in its own crate.
    fn engine() -> Engine;
}

/// Creates the state of an empty journal, with this memory for the log window.
type Open = fn(Vec<u8>) -> Result<Box<dyn Stored>, RestoreError>;

/// How a server reads the journal of a protocol, and starts it.
#[derive(Clone, Copy, Debug)]
pub struct Engine {
    /// Precedes the cluster's name, so that directories and peers of another protocol are refused.
    pub(crate) prefix: &'static str,
    open: Open,
    /// Decodes one of the protocol's stored records.
    pub(crate) decode: fn(&[u8]) -> Option<Record<'_>>,
    /// Whether the protocol supports lease reads.
    pub(crate) has_leases: bool,
    /// Whether a record's entries include the uncommitted ones. Paxos stores those as votes.
    pub(crate) lists_uncommitted: bool,
    /// The memory that the protocol needs for itself, in addition to the window.
    extra_bytes: usize,
}

impl Engine {
    /// The engine of `P`. The prefix, which precedes the cluster's name, has at most seven letters.
    #[must_use]
    pub fn of<P>(prefix: &'static str) -> Self
    where
        P: Start<Vec<u8>, Recovered: Send> + DynProtocol,
    {
        Engine {
            prefix,
            open: |window| Ok(Box::new(Journal::<P>(P::recovered(window)?))),
            decode: P::decode,
            has_leases: false,
            lists_uncommitted: prefix == RAFT_PREFIX,
            extra_bytes: 0,
        }
    }

    /// The engine of [`Machine`], which a host of many groups runs.
    pub(crate) fn small() -> Self {
        Engine::of::<Machine>(RAFT_PREFIX)
    }

    /// The state of an empty journal, with a log window of this size.
    pub(crate) fn open(&self, window_bytes: usize) -> Result<Box<dyn Stored>, RestoreError> {
        (self.open)(vec![0; window_bytes + self.extra_bytes])
    }
}

/// A replayed journal, and the ways to start a node from it. The node's clock begins at zero.
pub(crate) trait Stored: Send {
    /// The state that the replayed records add up to.
    fn records(&self) -> &dyn Replay;
    /// Replays the next record.
    fn replay(&mut self, record: &[u8]) -> Result<(), RestoreError>;

    // Each of the remaining methods calls the constructor of `Start` with the same name.
    fn vacant(self: Box<Self>) -> Box<dyn DynProtocol>;
    fn restore(self: Box<Self>, config: Config, applied: LogIndex, seed: u64) -> Started;
    fn found_after(self: Box<Self>, config: Config, snapshot: Snapshot, seed: u64) -> Started;
    fn recover(
        self: Box<Self>,
        config: Config,
        applied: LogIndex,
        seed: u64,
    ) -> Started<RecoverError>;
}

/// A running protocol, or the error of its start.
type Started<E = RestoreError> = Result<Box<dyn DynProtocol>, E>;

/// The replayed journal of the protocol `P`.
struct Journal<P: Start<Vec<u8>>>(P::Recovered);

impl<P: Start<Vec<u8>, Recovered: Send> + DynProtocol> Stored for Journal<P> {
    fn records(&self) -> &dyn Replay {
        &self.0
    }

    fn replay(&mut self, record: &[u8]) -> Result<(), RestoreError> {
        self.0.replay(record)
    }

    fn vacant(self: Box<Self>) -> Box<dyn DynProtocol> {
        Box::new(P::vacant(P::into_memory(self.0)))
    }

    fn restore(self: Box<Self>, config: Config, applied: LogIndex, seed: u64) -> Started {
        let started = P::restore(config, self.0, applied, seed, Instant::ZERO);
        Ok(Box::new(started?))
    }

    fn found_after(self: Box<Self>, config: Config, snapshot: Snapshot, seed: u64) -> Started {
        let memory = P::into_memory(self.0);
        let started = P::found_after(config, memory, snapshot, seed, Instant::ZERO);
        Ok(Box::new(started?))
    }

    fn recover(
        self: Box<Self>,
        config: Config,
        applied: LogIndex,
        seed: u64,
    ) -> Started<RecoverError> {
        let started = P::recover(config, self.0, applied, seed, Instant::ZERO);
        Ok(Box::new(started?))
    }
}

impl Server for Machine {
    #[inline(never)]
    fn engine() -> Engine {
        Engine {
            has_leases: true,
            // Raft keeps room for its longest configurations in the window. With 2 KiB more, a log
            // that a node for seven members has filled still fits into a node for forty.
            extra_bytes: 2 << 10,
            ..Engine::of::<Raft<Vec<u8>, CLUSTER_MEMBERS_MAX>>(RAFT_PREFIX)
        }
    }
}
