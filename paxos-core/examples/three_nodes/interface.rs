//! What a node and its event loop exchange.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::catch_up::{Reply, Request};
use super::state::{Result, StateMachine};

/// A node's disk. A write is atomic, has a checksum, and returns only when it is durable.
///
/// A new node has a new `Identity`, the snapshot of `State::new`, and no records.
pub(crate) trait Storage {
    fn snapshot(&self) -> Result<Vec<u8>>;
    fn replace_snapshot(&mut self, snapshot: &[u8]) -> Result;
    fn records(&self) -> Result<Vec<Vec<u8>>>;
    fn append_record(&mut self, record: &[u8]) -> Result;
    fn replace_records(&mut self, record: &[u8]) -> Result;
}

/// Packets may be lost, duplicated or reordered.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Packet {
    /// A frame of the log of this epoch.
    Frame(u32, Vec<u8>),
    /// The sender's `Multi` cannot send slots of earlier epochs, or before its window.
    Status {
        epoch: u32,
        window_start: u64,
        applied: u64,
    },
    Request(Request),
    Reply(Request, Reply),
    /// The leader asks its successor to campaign.
    TakeOver,
}

/// The number of a proposal or a read.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Id(pub(crate) u64);

/// What a turn asks of your event loop.
pub(crate) enum Output<'a, S: StateMachine> {
    /// Send this packet now, because the turn may go on with a sync.
    Send(SocketAddr, Packet),
    /// This proposal is chosen and applied, so give its client the answer.
    Applied(Id, S::Answer),
    /// This node has lost the leadership or its majority, and the proposal may or may not take
    /// effect. Retry it only if the state machine ignores a repetition.
    Unknown(Id),
    /// A state with every write that was acknowledged before the read began, or `None` if this node
    /// has lost the leadership or its majority.
    Read(Id, Option<&'a S>),
    /// Log it.
    Event(Event),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    LeaderChanged(Option<SocketAddr>),
    EpochBegan {
        epoch: u32,
        is_member: bool,
    },
    /// A packet from this address was dropped, because its sender belongs to another group.
    WrongGroup(SocketAddr),
}

/// Why a request was refused. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// Retry at the leader, if one is known.
    NotLeader(Option<SocketAddr>),
    /// This member hears no majority. Retry at another, or start the members that are down.
    CutOff,
    /// The window is full, or the members or the leader are changing. Retry shortly.
    Busy,
    /// The command is longer than `COMMAND_BYTES_MAX`.
    TooLarge,
    /// Too few of the next members respond. Start one, or remove one that is down.
    NoMajority,
    /// The member at that address has lost its storage. Remove it first.
    AddressTaken,
    /// A group has from one to `MEMBERS_MAX` members.
    MemberCount,
}
