//! The transitions of a model.

use super::Bounds;
use crate::decision::{Decision, Which};
use crate::disk::Fate;
use crate::process::Process;

/// An event at a node, whose id is the first field.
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
    /// The node gets its first input. It is also part of a `Crash` step.
    Greet(u8),
    /// The oldest pending write to a file completes.
    Written(u8, u8, Fate),
    /// The node gets its request with this index.
    Ask(u8, u8),
    /// A packet arrives.
    Deliver(u8, u16),
}

impl Action {
    /// The node at which it happens.
    pub(super) fn who(self) -> usize {
        let (Action::Rates(who)
        | Action::Wake(who, _)
        | Action::Serve(who, _)
        | Action::Crash(who, _)
        | Action::Start(who, _)
        | Action::Greet(who)
        | Action::Written(who, ..)
        | Action::Ask(who, _)
        | Action::Deliver(who, _)) = self;
        usize::from(who)
    }

    /// A cache key for the action, which ignores the node and the elapsed time.
    pub(super) fn code(self) -> u32 {
        let (kind, what) = match self {
            Action::Rates(_) => (0, 0),
            Action::Wake(..) => (1, 0),
            Action::Serve(_, chore) => (2, chore.into()),
            Action::Crash(_, kept) => (3, kept.into()),
            Action::Start(_, returns) => (4, returns.into()),
            Action::Greet(_) => (5, 0),
            Action::Written(_, file, fate) => (6 + fate as u32, file.into()),
            Action::Ask(_, nth) => (9, nth.into()),
            Action::Deliver(_, packet) => (10, packet.into()),
        };
        kind << 16 | what
    }

    /// The trace lines that replay this action in a [`World`](crate::World).
    pub(super) fn lines<P: Process>(
        self,
        (members, bounds): (usize, &Bounds<P::Wish>),
        packets: &[(usize, usize, Vec<u8>)],
    ) -> String {
        let who = self.who();
        let decisions: Vec<Decision<P::Wish>> = match self {
            Action::Rates(fast) => {
                let (_, drift) = bounds.timers.in_time();
                let rate = |who: usize| if fast >> who & 1 == 1 { drift } else { -drift };
                (0..members)
                    .map(|who| Decision::Rate(who, rate(who)))
                    .collect()
            }
            Action::Wake(..) => vec![Decision::Wake(who)],
            Action::Serve(_, chore) => vec![Decision::ServeOnce(who, chore)],
            Action::Crash(_, kept) => vec![Decision::Crash(who, kept.into()), Decision::Start(who)],
            Action::Start(..) | Action::Greet(_) => Vec::new(),
            Action::Written(_, file, fate) => vec![Decision::Written(who, file, fate)],
            Action::Ask(_, nth) => {
                vec![Decision::Ask(
                    who,
                    bounds.wishes[who][usize::from(nth)].clone(),
                )]
            }
            Action::Deliver(_, packet) => {
                let (from, to, bytes) = &packets[usize::from(packet)];
                let (from, to, words) = (*from, *to, P::words(bytes));
                vec![Decision::Deliver(Which::Named { from, to, words }, true)]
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
