//! Delivers frames between nodes in one thread.

use quorum::Member;

use super::member;

/// What the carrier wants of a node.
pub(super) trait Node {
    /// Does what is to be done before it speaks; says whether it speaks in this turn.
    fn begin_turn(&mut self) -> bool;

    /// Writes the next thing that it has to say into `room`: for whom, and how many bytes.
    fn say(&mut self, room: &mut [u8]) -> Option<(Member, usize)>;

    /// Does what can wait until it has spoken.
    fn end_turn(&mut self) {}

    /// Something that another node said.
    fn hear(&mut self, from: Member, frame: &[u8]);
}

/// Nodes, and the frame on its way: written by its sender, read by its receiver.
pub(super) struct Cluster<T> {
    pub(super) nodes: Vec<T>,
    frame: Box<[u8]>,
}

impl<T: Node> Cluster<T> {
    /// No frame is longer than `frame_bytes`.
    pub(super) fn new(nodes: Vec<T>, frame_bytes: usize) -> Self {
        let frame = vec![0; frame_bytes].into_boxed_slice();
        Self { nodes, frame }
    }

    /// Gives turns, beginning with the node at `at`, until nobody has anything to say.
    pub(super) fn settle(&mut self, at: usize) {
        self.settle_from(1 << at);
    }

    /// The same, beginning with everybody.
    pub(super) fn settle_all(&mut self) {
        self.settle_from((1 << self.nodes.len()) - 1);
    }

    /// One bit of `awake` for each node.
    fn settle_from(&mut self, mut awake: u64) {
        while awake != 0 {
            let mut turns = core::mem::take(&mut awake);
            while turns != 0 {
                awake |= self.turn(turns.trailing_zeros() as usize);
                turns &= turns - 1;
            }
        }
    }

    /// Says who got a frame, one bit for each node.
    fn turn(&mut self, at: usize) -> u64 {
        let mut receivers = 0;
        if self.nodes[at].begin_turn() {
            while let Some((to, len)) = self.nodes[at].say(&mut self.frame) {
                receivers |= 1 << to.index();
                self.nodes[to.index()].hear(member(at), &self.frame[..len]);
            }
        }
        self.nodes[at].end_turn();
        receivers
    }
}
