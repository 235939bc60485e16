//! Delivers frames between nodes in one thread.

use quorum::Member;

use super::member;
use crate::others::Others;

/// What the carrier wants of a node.
pub(super) trait Node: Sized {
    /// Does what is to be done before it speaks; says whether it speaks in this turn.
    fn begin_turn(&mut self) -> bool;

    /// Writes the next thing that it has to say into `room`: for whom, and how many bytes.
    fn say(&mut self, room: &mut [u8]) -> Option<(Member, usize)>;

    /// Does what can wait until it has spoken.
    fn end_turn(&mut self) {}

    /// Something that another node said.
    fn hear(&mut self, from: Member, frame: &[u8]);

    /// Hands the next thing that it has to say to its receiver, whom it returns.
    fn pass_on(
        &mut self,
        me: Member,
        room: &mut [u8],
        others: &mut Others<'_, Self>,
    ) -> Option<Member> {
        pass_on_encoded(self, me, room, others)
    }
}

/// Passes a frame on through `room`.
pub(super) fn pass_on_encoded<T: Node>(
    node: &mut T,
    me: Member,
    room: &mut [u8],
    others: &mut Others<'_, T>,
) -> Option<Member> {
    let (to, len) = node.say(room)?;
    others.node(to.index()).hear(me, &room[..len]);
    Some(to)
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
        let (node, mut others) = Others::split(&mut self.nodes, at);
        if node.begin_turn() {
            while let Some(to) = node.pass_on(member(at), &mut self.frame, &mut others) {
                receivers |= 1 << to.index();
            }
        }
        node.end_turn();
        receivers
    }
}
