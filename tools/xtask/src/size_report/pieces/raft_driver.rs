//! Pieces of `raft-driver`: a node on flash whose state is a sum, and a hand-written loop without
//! it.
//!
//! The difference between the two is the cost of the crate. The state machine, flash and clients
//! are minimal stubs. The node of `paxos-driver` is the same node with another protocol.

use super::{Piece, piece};

/// All that a node has.
const NODE: &[&str] = &[
    "start_in",
    "handle",
    "execute",
    "read",
    "serve",
    "serve_ready",
    "checkpoint",
    "poll_timeout",
    "poll_notice",
    "is_outvoted",
    "stop_comparing",
    "raft",
    "(|node, now, changes| node.raft_mut().is_some_and(|raft| raft.change(now, changes).is_ok())) \
     as fn(&mut State, Instant, &[raft_core::Change]) -> bool",
    "state",
    "disk",
    "close",
];

/// The same with Multi-Paxos. A transfer of leadership is the one other call that the node does not
/// make itself.
const PAXOS_NODE: &[&str] = &[
    "start_in",
    "handle",
    "execute",
    "read",
    "serve",
    "serve_ready",
    "checkpoint",
    "poll_timeout",
    "poll_notice",
    "is_outvoted",
    "stop_comparing",
    "raft",
    "(|node, now, changes| node.raft_mut().is_some_and(|paxos| paxos.change(now, changes).is_ok())) \
     as fn(&mut State, Instant, &[Change]) -> bool",
    "(|node, now, to| node.raft_mut().is_some_and(|paxos| paxos.transfer(now, to).is_ok())) \
     as fn(&mut State, Instant, NodeId) -> bool",
    "state",
    "disk",
    "close",
];

/// What a node calls of the machine and of its journal.
const LOOP: &[&str] = &[
    "found",
    "join",
    "restore",
    "handle_frame",
    "disputed",
    "has_lost",
    "handle_timeout",
    "handle_persisted",
    "handle_persist_failed",
    "handle_stored",
    "handle_store_failed",
    "propose",
    "read",
    "change",
    "compact",
    "rewrite",
    "is_log_filled",
    "can_compact",
    "poll_persist",
    "poll_draft",
    "poll_committed",
    "poll_read",
    "poll_event",
    "poll_timeout",
    "raft_core::ConfigBuilder::build",
    "raft_core::Recovered::<[u8; 1024], 5>::new",
    "raft_core::Recovered::<[u8; 1024], 5>::replay",
    "raft_core::Write::record",
    "raft_core::Write::into_ticket",
    "raft_core::Draft::fill",
    "(|flash, buffer, each| flashlog::Journal::open_range(flash, flashlog::whole_flash(&Chip), buffer, |record| each(record)).is_ok()) \
     as fn(Chip, &mut [u8], &mut dyn FnMut(&[u8])) -> bool",
    "flashlog::Journal::<Chip>::append",
    "flashlog::Journal::<Chip>::begin_anew",
];

const ITEMS: &str = "\
use embedded_storage::nor_flash::{ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash};
type Done = Result<(), NorFlashErrorKind>;
type Record = &'static mut [u8];
type Command = &'static [u8];
struct Chip;
impl ErrorType for Chip { type Error = NorFlashErrorKind; }
impl ReadNorFlash for Chip {
    const READ_SIZE: usize = 4;
    fn read(&mut self, from: u32, bytes: &mut [u8]) -> Done { black_box((from, bytes)); black_box(Ok(())) }
    fn capacity(&self) -> usize { 12 * Self::ERASE_SIZE }
}
impl NorFlash for Chip {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 4096;
    fn erase(&mut self, from: u32, to: u32) -> Done { black_box((from, to)); black_box(Ok(())) }
    fn write(&mut self, to: u32, bytes: &[u8]) -> Done { black_box((to, bytes)); black_box(Ok(())) }
}
#[derive(Default)] struct Sum(u32);
impl raft_driver::State for Sum {
    type Answer = u32;
    fn apply(&mut self, command: &Entry<'_>) -> u32 {
        self.0 = self.0.wrapping_add(command.payload.len() as u32);
        self.0
    }
    fn save(&self, out: &mut Sink<'_>) { out.put(&self.0.to_le_bytes()); }
    fn load(from: &mut Source<'_>) -> Option<Self> { from.array().map(|bytes| Sum(u32::from_le_bytes(bytes))) }
}";

const STATE: &str = "Node<Sum, Flash<Chip, Record, 4>, Command, [u8; 1024]>";
const MACHINE: &str = "Raft<[u8; 1024], 5>";

pub(super) const PIECES: &[Piece] = &[
    piece("raft-driver", STATE, NODE).with(ITEMS),
    piece("raft-driver", STATE, &["start"]).with(ITEMS).rest(),
    piece("raft-driver", MACHINE, LOOP)
        .with(ITEMS)
        .noted(" and a journal, for a loop without the crate"),
    piece("raft-driver", STATE, NODE)
        .with(ITEMS)
        .bare(" without admission, reads, quiet mode and witnesses"),
    piece("raft-driver", MACHINE, LOOP)
        .with(ITEMS)
        .bare(" and a journal, for a loop without the crate and without these"),
    piece("paxos-driver", STATE, PAXOS_NODE).with(ITEMS),
    piece("paxos-driver", STATE, &["start"]).with(ITEMS).rest(),
];
