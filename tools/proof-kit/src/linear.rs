//! A linearizability checker, `[Herlihy90]`: do the clients' results agree with one order of all
//! operations, in which each takes effect between its call and its return?
//!
//! A checker that sees the replicated log can compare log indexes, as the simulator's oracles do in
//! large runs. But it needs a log, and must trust that each response matches its index. This
//! checker needs only the history that the clients saw.
//!
//! Trying every order ([`brute`]) is infeasible from about ten operations. [`search`] tries orders
//! depth first (`[Wing93]`), and never continues twice from the same set of operations and value
//! (`[Lowe17]`). It checks each register separately, because a history is linearizable exactly if
//! it is so for each object (locality, `[Herlihy90 §3.1]`).
//!
//! An operation without a return has an unknown outcome: its client stopped waiting. It may have
//! taken effect once, at any time since its call, or never.
//!
//! [`search::explain`] checks any other object, such as keys that change together, against a
//! [sequential specification](Deed).
//!
//! The time is exponential in the number of overlapping operations, so the search has a step budget
//! and may end undecided.

pub mod brute;
pub mod random;
pub mod search;
pub mod text;

use std::hash::Hash;

/// An operation on an object of any kind, with the result that its client saw. Implementing it
/// defines the object's sequential specification.
#[doc(alias = "SequentialSpec")]
pub trait Deed {
    /// The object's state, which starts as the default.
    type State: Clone + Eq + Hash + Default;

    /// The next state, or `None` if this operation and its result are impossible in `state`.
    fn apply(&self, state: &Self::State) -> Option<Self::State>;

    /// Whether the operation is read-only, so that it never changes the state.
    fn is_idle(&self) -> bool;
}

/// An operation with the times of its call and return.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timed<D> {
    /// The operation as its client saw it, or as intended if there was no response.
    pub deed: D,
    /// The time of the call.
    pub call: u64,
    /// The time of the return, or `None` if the outcome is unknown.
    pub end: Option<u64>,
}

/// An operation on a register, with its result. A register initially holds 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Action {
    /// Wrote this value.
    Write(u64),
    /// Read this value.
    Read(u64),
    /// A successful compare-and-swap.
    Swap {
        /// The value before the swap.
        from: u64,
        /// The value after the swap.
        to: u64,
    },
    /// A compare-and-swap that expected this value, found another and changed nothing.
    SwapFailed(u64),
}

impl Action {
    /// The next value, or `None` if this action is impossible on a register that holds `value`.
    pub const fn apply(self, value: u64) -> Option<u64> {
        match self {
            Action::Write(written) => Some(written),
            Action::Read(seen) if seen == value => Some(value),
            Action::Swap { from, to } if from == value => Some(to),
            Action::SwapFailed(wanted) if wanted != value => Some(value),
            Action::Read(_) | Action::Swap { .. } | Action::SwapFailed(_) => None,
        }
    }
}

impl Deed for Action {
    type State = u64;

    fn apply(&self, state: &u64) -> Option<u64> {
        Action::apply(*self, *state)
    }

    fn is_idle(&self) -> bool {
        matches!(self, Action::Read(_) | Action::SwapFailed(_))
    }
}

/// One operation of a client on a register, with the times of its call and return.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Operation {
    /// The register.
    pub key: u32,
    /// The action as its client saw it, or as intended if there was no response.
    pub action: Action,
    /// The time of the call.
    pub call: u64,
    /// The time of the return, or `None` if the outcome is unknown.
    pub end: Option<u64>,
}

impl Operation {
    /// Whether this operation returned before `other` was called, so that it must be ordered first.
    pub fn is_before(&self, other: &Operation) -> bool {
        self.end.is_some_and(|end| end < other.call)
    }
}

/// The result of a linearizability check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists for the operations on one register.
    Contradiction {
        /// The register.
        key: u32,
    },
    /// The step budget ran out.
    Undecided,
}
