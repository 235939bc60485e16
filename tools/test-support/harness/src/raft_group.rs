//! Three Raft nodes in the memory of one program.

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::NodeId;
use raft_core::{Config, GroupId, Raft};

/// Members of the group.
pub const NODES: usize = 3;
/// Bytes of the log window of each node.
pub const WINDOW_BYTES: usize = 1024;
/// The frame size of a small radio.
pub const FRAME_BYTES: usize = 127;

const TOO_SMALL: &str = "a window is too small";

/// The members. They are constructed in place, because moving them would need their size in stack
/// several times.
pub type Nodes<'a> = Vec<Node<'a>, NODES>;
/// One member, with a borrowed log window.
pub type Node<'a> = Raft<&'a mut [u8], NODES>;

/// Creates one bootstrap node and two that wait to be added. Each is made in a call of its own,
/// because constructing a node takes several times its size in stack, and two kinds of node in one
/// call would double that.
///
/// # Errors
///
/// Settings that contradict each other, or a window that is too small.
pub fn make<'a>(
    nodes: &mut Nodes<'a>,
    windows: &'a mut [[u8; WINDOW_BYTES]; NODES],
) -> Result<(), &'static str> {
    for (id, window) in (1..).zip(windows) {
        match nodes.first().map(Node::group) {
            None => found(nodes, id, window)?,
            Some(group) => join(nodes, id, window, group)?,
        }
    }
    Ok(())
}

#[inline(never)]
fn found<'a>(nodes: &mut Nodes<'a>, id: u64, window: &'a mut [u8]) -> Result<(), &'static str> {
    let made = Raft::found(config(id)?, window, id, Instant::ZERO);
    place(nodes, made.map_err(|_| TOO_SMALL)?)
}

#[inline(never)]
fn join<'a>(
    nodes: &mut Nodes<'a>,
    id: u64,
    window: &'a mut [u8],
    group: GroupId,
) -> Result<(), &'static str> {
    let made = Raft::join(config(id)?, group, window, id, Instant::ZERO);
    place(nodes, made.map_err(|_| TOO_SMALL)?)
}

#[inline(always)]
fn place<'a>(nodes: &mut Nodes<'a>, node: Node<'a>) -> Result<(), &'static str> {
    nodes.push(node).map_err(|_| "too many nodes")
}

fn config(id: u64) -> Result<Config, &'static str> {
    let config = Config::builder(NodeId::new(id))
        .election_timeout(Duration::from_millis(1_000), Duration::from_millis(2_000))
        .heartbeat_interval(Duration::from_millis(250))
        .frame_bytes_max(FRAME_BYTES);
    config
        .build()
        .map_err(|_| "the settings contradict each other")
}
