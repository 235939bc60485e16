//! The transitions of a model, which is a small cluster whose states the model checker explores.
//!
//! An [`Action`] is the model checker's compact counterpart of a simulation's [`Decision`]: it
//! refers to packets and client requests by index. The actions of a counterexample are converted to
//! the lines of a trace, so that it can be replayed.

use super::Bounds;
use crate::decision::{Decision, Which};
use crate::disk::Fate;
use crate::process::Process;

/// A transition of a model. Except in `Rates`, the first field is the id of the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// The clocks of the nodes in this bit mask run fast, and the others slow.
    Rates(u8),
    /// A timer fires. The second field is the microseconds since the previous step.
    Wake(u8, u64),
    /// The node's driver does one pending task. The second field is the task's kind; see
    /// [`Process::CHORES`].
    Serve(u8, u8),
    /// The node crashes and restarts. The second field is the number of its oldest pending writes
    /// that survive.
    Crash(u8, u8),
    /// The node starts, at the beginning or as a part of a `Crash` step. The second field is the
    /// number of crashes in the cluster so far, from which the node's RNG seed is derived.
    Start(u8, u8),
    /// The node gets its first input after a start, which is `Input::Time`. This directly follows
    /// every `Start`.
    Greet(u8),
    /// The oldest pending write to a file ends. The other fields are the file and the outcome.
    Written(u8, u8, Fate),
    /// The node gets a client request. The second field is its index in the node's list in
    /// [`Bounds::wishes`].
    Ask(u8, u8),
    /// A packet arrives. The second field is the packet's id.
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

    /// A cache key for the action: its kind in the high 16 bits, and its argument in the low 16. It
    /// omits the node and the elapsed time, which the host state in the rest of the key already
    /// reflects.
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

    /// The trace lines that replay this action in a [`World`](crate::World). `members` is the
    /// number of nodes, and `packets` has the sender, receiver and bytes of each packet, by id.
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
            // A line starts with the milliseconds since the previous one, unless that is zero.
            Action::Wake(_, micros @ 1..) => {
                format!("+{}.{:03} {}", micros / 1000, micros % 1000, lines[0])
            }
            _ => lines.join("\n"),
        }
    }
}
