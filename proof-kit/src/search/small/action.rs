//! The transitions of a model.

use super::Bounds;
use crate::decision::{Decision, Which};
use crate::disk::Fate;
use crate::process::Process;

/// A transition of a model. Except in `Rates`, the first field is the id of the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// The clocks of the nodes in this bit mask run fast, and the others slow.
    Rates(u8),
    /// A timer fires, this many microseconds after the previous step.
    Wake(u8, u64),
    /// The driver does one task of this kind.
    Serve(u8, u8),
    /// The node crashes with this many pending writes stored, and restarts.
    Crash(u8, u8),
    /// The node starts, after this many crashes in the cluster. It is part of a `Crash` step.
    Start(u8, u8),
    /// The node gets its first input after a start, which is the time. It is also part of a `Crash`
    /// step.
    Greet(u8),
    /// The oldest pending write to a file completes.
    Written(u8, u8, Fate),
    /// The node gets its request with this index.
    Ask(u8, u8),
    /// The packet with this id arrives.
    Deliver(u8, u16),
}

impl Action {
    /// The node at which the action happens. The result is meaningless for `Rates`.
    pub(super) fn node(self) -> usize {
        let (Action::Rates(node)
        | Action::Wake(node, _)
        | Action::Serve(node, _)
        | Action::Crash(node, _)
        | Action::Start(node, _)
        | Action::Greet(node)
        | Action::Written(node, ..)
        | Action::Ask(node, _)
        | Action::Deliver(node, _)) = self;
        usize::from(node)
    }

    /// A cache key for the action, which ignores the node and the elapsed time.
    pub(super) fn cache_key(self) -> u32 {
        let (kind, argument) = match self {
            Action::Rates(_) => (0, 0),
            Action::Wake(..) => (1, 0),
            Action::Serve(_, chore) => (2, chore.into()),
            Action::Crash(_, kept) => (3, kept.into()),
            Action::Start(_, restarts) => (4, restarts.into()),
            Action::Greet(_) => (5, 0),
            // The three outcomes of a write take the kinds 6 to 8.
            Action::Written(_, file, fate) => (6 + fate as u32, file.into()),
            Action::Ask(_, nth) => (9, nth.into()),
            Action::Deliver(_, packet) => (10, packet.into()),
        };
        kind << 16 | argument
    }

    /// The trace lines that replay this action in a [`World`](crate::World).
    pub(super) fn lines<P: Process>(
        self,
        (members, bounds): (usize, &Bounds<P::Wish>),
        packets: &[(usize, usize, Vec<u8>)],
    ) -> String {
        let node = self.node();
        let decisions: Vec<Decision<P::Wish>> = match self {
            Action::Rates(fast) => {
                let (_, drift) = bounds.timers.in_time();
                let rate = |node: usize| if fast >> node & 1 == 1 { drift } else { -drift };
                (0..members)
                    .map(|node| Decision::Rate(node, rate(node)))
                    .collect()
            }
            Action::Wake(..) => vec![Decision::Wake(node)],
            Action::Serve(_, chore) => vec![Decision::ServeOnce(node, chore)],
            Action::Crash(_, kept) => {
                vec![Decision::Crash(node, kept.into()), Decision::Start(node)]
            }
            // The lines of the `Crash` step cover these.
            Action::Start(..) | Action::Greet(_) => Vec::new(),
            Action::Written(_, file, fate) => vec![Decision::Written(node, file, fate)],
            Action::Ask(_, nth) => {
                vec![Decision::Ask(
                    node,
                    bounds.wishes[node][usize::from(nth)].clone(),
                )]
            }
            Action::Deliver(_, packet) => {
                let (from, to, bytes) = &packets[usize::from(packet)];
                let which = Which::Named {
                    from: *from,
                    to: *to,
                    words: P::words(bytes),
                };
                // In a model, a packet stays in flight after it has arrived.
                vec![Decision::Deliver(which, true)]
            }
        };

        let lines: Vec<String> = decisions.iter().map(Decision::to_string).collect();
        match self {
            Action::Wake(_, micros @ 1..) => {
                format!("+{}.{:03} {}", micros / 1000, micros % 1000, lines[0])
            }
            _ => lines.join("\n"),
        }
    }
}
