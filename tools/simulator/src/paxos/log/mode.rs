//! The forms of a log entry: a command alone, or a command chained to those before it.

use core::fmt::Debug;
use core::hash::Hash;

use clocks::{BufferTooSmall, Canonical, DecodeError};
use paxos_core::multi::{Chain, Chosen, Entry, Link, Multi};
use proof_kit::clients::Request;
use serde::{Deserialize, Serialize};

use crate::paxos::group::{Group, HOSTS, Quorums};

pub(super) const WINDOW: usize = 8;

pub(super) type Node<V> = Multi<V, Quorums, Quorums, HOSTS, WINDOW>;

/// A command of a client, or who goes on in the next epoch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(in crate::paxos) enum Command {
    /// It takes effect once, however often it is decided. Behind it stands what its leader found
    /// under the key.
    Client(Request, u32),
    Members(Group),
}

impl Canonical for Command {
    /// Six numbers and two kinds.
    const LEN_MAX: usize = 6 * 5 + 2;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let used = postcard::to_slice(self, &mut *buffer).map(|bytes| bytes.len());
        let used = used.map_err(|_| BufferTooSmall)?;
        buffer.get_mut(used..).ok_or(BufferTooSmall)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        postcard::take_from_bytes(bytes).map_err(|_| DecodeError::NotCanonical)
    }
}

/// Which decisions count. The application's state has a chain, used or not.
pub(in crate::paxos) trait Mode: Clone {
    /// What a slot holds.
    type Value: Canonical + Copy + Eq + Hash + Debug;

    /// Whether a command that counts does so in the state that its leader had.
    const IS_CHAINED: bool;

    /// Proposes a command, or the end of the epoch. Says whether it was taken.
    fn propose(chain: &mut Chain, node: &mut Node<Self::Value>, command: Command) -> bool;
    /// The next decision, if it counts.
    fn admit(chain: &mut Chain, chosen: &Chosen<'_, Self::Value>) -> Option<Command>;
}

/// Every command counts.
#[derive(Clone, Debug)]
pub(in crate::paxos) struct Alone;

impl Mode for Alone {
    type Value = Command;

    const IS_CHAINED: bool = false;

    fn propose(_: &mut Chain, node: &mut Node<Command>, command: Command) -> bool {
        match command {
            Command::Client(..) => node.propose(command).is_ok(),
            Command::Members(_) => node.stop(command).is_ok(),
        }
    }

    fn admit(_: &mut Chain, chosen: &Chosen<'_, Command>) -> Option<Command> {
        match chosen.entry {
            Entry::Noop => None,
            Entry::Command(command) | Entry::Stop(command) => Some(*command),
        }
    }
}

impl Mode for Chain {
    type Value = Link<Command>;

    const IS_CHAINED: bool = true;

    fn propose(chain: &mut Chain, node: &mut Node<Link<Command>>, command: Command) -> bool {
        match command {
            Command::Client(..) => chain.propose(node, command).is_ok(),
            Command::Members(_) => chain.stop(node, command).is_ok(),
        }
    }

    fn admit(chain: &mut Chain, chosen: &Chosen<'_, Link<Command>>) -> Option<Command> {
        chain.admit(chosen).copied()
    }
}
