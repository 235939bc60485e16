//! Determinism: the same state and input produce the same state and outputs.
//!
//! Occasionally a node is copied before it receives a message, and the copy receives the same
//! message as an encoded frame. The two must then be equal, with the same writes, messages,
//! deliveries and deadline. The copy encodes its messages as frames. It is given the latest time
//! that the node has seen, so time never goes back.

use clocks::Instant;
use quorum::NodeId;
use raft_core::message::{Body, ChunkData};
use raft_core::{Message, Ready, wire};

use super::words::words;
use crate::world::host::Machine;
use crate::world::swarm::FRAME_BYTES_MAX;

/// One message in this many is checked.
const EVERY: u32 = 256;
/// The same while the clock is set back, which a node treats as a paused clock.
const EVERY_BACK: u32 = 16;

/// Selects the messages to check.
#[derive(Clone, Debug, Default)]
pub(super) struct Purity {
    count: u32,
}

impl Purity {
    /// Whether the next message is one of those that are looked at.
    pub(super) fn is_time(&mut self, is_back: bool) -> bool {
        self.count = (self.count + 1) % EVERY;
        let every = if is_back { EVERY_BACK } else { EVERY };
        self.count.is_multiple_of(every)
    }
}

/// `raft` was given `message` at `now`, and became what it is; `twin` was equal to it before.
pub(super) fn check(
    mut twin: Machine,
    raft: &Machine,
    now: Instant,
    from: NodeId,
    message: Message<'_>,
) -> Result<(), String> {
    let name = raft.identity().node;
    let mut frame = [0; FRAME_BYTES_MAX];
    let frame = wire::encode(&message, &mut frame).map_err(|refused| words!("{refused}"))?;
    // Whether there is a piece to store is part of the state too: it is offered again.
    let _ = twin.handle_frame(now, from, frame);
    if twin != *raft {
        return Err(words!(
            "node {name} does two things at one and the same {message:?}: {raft:?} and {twin:?}"
        ));
    }
    let mut raft = raft.clone();
    let differs = |what: &str| Err(words!("node {name} {what} two things in one state"));
    if raft.poll_timeout() != twin.poll_timeout() {
        return differs("waits for");
    }
    let write = |machine: &mut Machine| {
        let write = machine.poll_persist()?;
        let span = (
            write.hard_state(),
            write.after(),
            write.last(),
            write.commit(),
        );
        Some((span, write.begins_anew(), write.snapshot()))
    };
    if write(&mut raft) != write(&mut twin) {
        return differs("writes");
    }
    if !sends_the_same(&mut raft, &mut twin, now) {
        return differs("sends");
    }
    loop {
        match (raft.poll_committed(), twin.poll_committed()) {
            (None, None) => return Ok(()),
            (one, other) if one == other => {}
            _ => return differs("delivers"),
        }
    }
}

/// Drains the node as messages and its copy as frames, and compares them.
fn sends_the_same(raft: &mut Machine, twin: &mut Machine, now: Instant) -> bool {
    let [buffer, twin_buffer] = &mut [[0; FRAME_BYTES_MAX]; 2];
    // Both get zeros as the data of a snapshot chunk.
    let zeros = [0; FRAME_BYTES_MAX];
    while let Some(transmit) = raft.poll_transmit(now, Ready::All) {
        let Ok(Some(draft)) = twin.poll_draft(now, Ready::All, twin_buffer) else {
            return false;
        };
        let wanted = match transmit.message.body {
            Body::Chunk(chunk) => match chunk.data {
                ChunkData::Wanted(len) => Some((chunk.offset, len)),
                ChunkData::Received(_) | ChunkData::Hollow => None,
            },
            _ => None,
        };
        if wanted != draft.wanted().map(|wanted| (wanted.offset, wanted.len)) {
            return false;
        }
        let (offset, len) = wanted.unwrap_or_default();
        let data = zeros.get(..len as usize).unwrap_or_default();
        let encoded = wire::encode_chunk(&transmit.message, data, buffer);
        let is_same = draft
            .fill(offset, data)
            .is_some_and(|frame| frame.to == transmit.to && encoded == Ok(&*frame.bytes));
        if !is_same {
            return false;
        }
    }
    // What is left are capability handshakes, which exist only as frames.
    loop {
        let draft = raft.poll_draft(now, Ready::All, buffer);
        if draft != twin.poll_draft(now, Ready::All, twin_buffer) {
            return false;
        }
        if !matches!(draft, Ok(Some(_))) {
            return draft.is_ok();
        }
    }
}
