//! Three Raft nodes in one program, with every message encoded in the wire format.
//!
//! Time is simulated: when no node has anything to send, the loop jumps to the next deadline. There
//! is no flash, so writes complete at once. This shows that the state machines fit and work on the
//! CPU, and not that they survive a power cut.

use clocks::Instant;
use harness::raft_group::{self, FRAME_BYTES, NODES, Node, Nodes, WINDOW_BYTES};
use quorum::NodeId;
use raft_core::{Change, Committed, EntryId, Raft, Ready, Standing};

/// Many times what the run takes: reached only if the group makes no progress.
const STEPS_MAX: usize = 10_000;
const COMMAND: &[u8] = b"valve 3 open";

struct Group<'a, 'b> {
    nodes: &'a mut Nodes<'b>,
    now: Instant,
    /// The node that nobody hears and that hears nobody.
    cut_off: Option<NodeId>,
    /// Where each node found the command among what it applied.
    applied: [Option<EntryId>; NODES],
}

/// Runs the whole scenario.
///
/// # Errors
///
/// What did not happen.
pub(crate) fn run() -> Result<(), &'static str> {
    let mut windows = [[0; WINDOW_BYTES]; NODES];
    let mut nodes = Nodes::new();
    raft_group::make(&mut nodes, &mut windows)?;
    let mut group = Group {
        nodes: &mut nodes,
        now: Instant::ZERO,
        cut_off: None,
        applied: [None; NODES],
    };
    let founder = group.nodes[0].identity().node;
    group.drive("the bootstrap node was not elected", |group| {
        group.nodes[0].is_established()
    })?;

    let others = [1, 2].map(|index| Change::AddVoter(group.nodes[index].identity()));
    group.nodes[0]
        .force_change(&others)
        .map_err(|_| "the others were refused")?;
    group.drive("the others were not added", |group| {
        group.nodes.iter().all(Group::is_complete)
    })?;

    group.cut_off = Some(founder);
    group.drive("no new leader was elected", |group| {
        group.leader_but(founder).is_some()
    })?;
    group.cut_off = None;

    let leader = group.leader_but(founder).ok_or("the new leader is gone")?;
    let id = leader
        .propose(COMMAND)
        .map_err(|_| "the command was refused")?;
    group.drive("not all applied the command", |group| {
        group.applied == [Some(id); NODES]
    })
}

impl<'b> Group<'_, 'b> {
    /// Whether a node knows all members as voters for good.
    fn is_complete(node: &Node<'_>) -> bool {
        node.members()
            .filter(|seat| seat.standing == Standing::Voter)
            .count()
            == NODES
    }

    /// The established leader, unless it is this node.
    fn leader_but(&mut self, other: NodeId) -> Option<&mut Node<'b>> {
        self.nodes
            .iter_mut()
            .find(|node| node.is_established() && node.identity().node != other)
    }

    /// Lets messages flow and time pass until `done`.
    fn drive(
        &mut self,
        otherwise: &'static str,
        mut done: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), &'static str> {
        for _ in 0..STEPS_MAX {
            if done(self) {
                return Ok(());
            }
            let mut is_quiet = true;
            for index in 0..NODES {
                is_quiet &= !self.serve(index)?;
            }
            if is_quiet {
                self.pass_time()?;
            }
        }
        Err(otherwise)
    }

    /// Does all that one node wants; says whether it wanted anything.
    fn serve(&mut self, index: usize) -> Result<bool, &'static str> {
        let mut wanted = false;
        let node = &mut self.nodes[index];
        if let Some(write) = node.poll_persist() {
            let ticket = write.into_ticket();
            node.handle_persisted(self.now, ticket)
                .map_err(|_| "a ticket was refused")?;
            wanted = true;
        }
        while self.transmit(index)? {
            wanted = true;
        }
        while let Some(committed) = self.nodes[index].poll_committed() {
            match committed {
                Committed::Command(entry) if entry.payload == COMMAND => {
                    self.applied[index] = Some(entry.id);
                }
                Committed::Command(_) => {}
                Committed::Snapshot(_) => return Err("a member has received a snapshot"),
            }
            wanted = true;
        }
        while self.nodes[index].poll_event().is_some() {}
        Ok(wanted)
    }

    /// Carries one message of a node to its receiver, through bytes; says whether there was one.
    fn transmit(&mut self, index: usize) -> Result<bool, &'static str> {
        let mut frame = [0; FRAME_BYTES];
        let sender = &mut self.nodes[index];
        let from = sender.identity().node;
        let draft = sender.poll_draft(self.now, Ready::All, &mut frame);
        let Some(draft) = draft.map_err(|_| "a frame was too small")? else {
            return Ok(false);
        };
        let sent = draft.fill(0, &[]).ok_or("a member needs a snapshot")?;
        let (to, frame) = (sent.to, sent.bytes);
        if self.cut_off == Some(from) || self.cut_off == Some(to) {
            return Ok(true);
        }
        let receiver = self
            .nodes
            .iter_mut()
            .find(|node| node.identity().node == to);
        let receiver = receiver.ok_or("a message went to a non-member")?;
        let chunk = receiver
            .handle_frame(self.now, from, frame)
            .map_err(|_| "a frame was not understood, or a node is faulted")?;
        if chunk.is_some() {
            return Err("a member has received a snapshot");
        }
        Ok(true)
    }

    /// Moves time to the next moment at which a node wants to be woken.
    fn pass_time(&mut self) -> Result<(), &'static str> {
        let wanted = self.nodes.iter().filter_map(Raft::poll_timeout).min();
        self.now = self.now.max(wanted.ok_or("no node wants to be woken")?);
        for node in self.nodes.iter_mut() {
            node.handle_timeout(self.now)
                .map_err(|_| "a node is faulted")?;
        }
        Ok(())
    }
}
