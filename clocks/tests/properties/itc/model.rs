//! A direct, recursive implementation of the paper's definitions, without optimisations.

use std::fmt;

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Id {
    Leaf(bool),
    Node(Box<Id>, Box<Id>),
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Event {
    Leaf(u64),
    Node(u64, Box<Event>, Box<Event>),
}

use Event::{Leaf as N, Node as E};
use Id::{Leaf as I, Node as P};

fn pair(left: Id, right: Id) -> Id {
    match (left, right) {
        (I(a), I(b)) if a == b => I(a),
        (a, b) => P(Box::new(a), Box::new(b)),
    }
}

/// Builds a node without normalising it.
fn node(base: u64, left: Event, right: Event) -> Event {
    E(base, Box::new(left), Box::new(right))
}

fn split(id: Id) -> (Id, Id) {
    match id {
        I(false) => (I(false), I(false)),
        I(true) => (pair(I(true), I(false)), pair(I(false), I(true))),
        P(left, right) => match (*left, *right) {
            (I(false), id) => {
                let (a, b) = split(id);
                (pair(I(false), a), pair(I(false), b))
            }
            (id, I(false)) => {
                let (a, b) = split(id);
                (pair(a, I(false)), pair(b, I(false)))
            }
            (a, b) => (pair(a, I(false)), pair(I(false), b)),
        },
    }
}

fn sum(a: Id, b: Id) -> Id {
    match (a, b) {
        (I(false), id) | (id, I(false)) => id,
        (P(a, b), P(c, d)) => pair(sum(*a, *c), sum(*b, *d)),
        (a, b) => panic!("{a:?} and {b:?} overlap"),
    }
}

impl Event {
    fn lift(self, by: u64) -> Self {
        match self {
            N(n) => N(n + by),
            E(n, left, right) => E(n + by, left, right),
        }
    }

    fn sink(self, by: u64) -> Self {
        match self {
            N(n) => N(n - by),
            E(n, left, right) => E(n - by, left, right),
        }
    }

    fn min(&self) -> u64 {
        match self {
            N(n) => *n,
            E(n, left, right) => n + left.min().min(right.min()),
        }
    }

    fn max(&self) -> u64 {
        match self {
            N(n) => *n,
            E(n, left, right) => n + left.max().max(right.max()),
        }
    }

    fn norm(self) -> Self {
        match self {
            N(n) => N(n),
            E(n, left, right) => match (*left, *right) {
                (N(a), N(b)) if a == b => N(n + a),
                (left, right) => {
                    let least = left.min().min(right.min());
                    node(n + least, left.sink(least), right.sink(least))
                }
            },
        }
    }

    pub(crate) fn leq(&self, other: &Self) -> bool {
        match (self, other) {
            (N(a), N(b) | E(b, ..)) => a <= b,
            (E(a, left, right), N(b)) => {
                a <= b && left.clone().lift(*a).leq(&N(*b)) && right.clone().lift(*a).leq(&N(*b))
            }
            (E(a, a_left, a_right), E(b, b_left, b_right)) => {
                a <= b
                    && a_left.clone().lift(*a).leq(&b_left.clone().lift(*b))
                    && a_right.clone().lift(*a).leq(&b_right.clone().lift(*b))
            }
        }
    }

    fn join(self, other: Self) -> Self {
        match (self, other) {
            (N(a), N(b)) => N(a.max(b)),
            (N(a), b) => node(a, N(0), N(0)).join(b),
            (a, N(b)) => a.join(node(b, N(0), N(0))),
            (E(a, a_left, a_right), E(b, b_left, b_right)) if a <= b => {
                let left = a_left.join(b_left.lift(b - a));
                let right = a_right.join(b_right.lift(b - a));
                node(a, left, right).norm()
            }
            (a, b) => b.join(a),
        }
    }
}

fn fill(id: &Id, event: Event) -> Event {
    match (id, event) {
        (I(false), event) => event,
        (I(true), event) => N(event.max()),
        (P(..), N(n)) => N(n),
        (P(a, b), E(n, left, right)) => match (&**a, &**b) {
            (I(true), id) => {
                let right = fill(id, *right);
                node(n, N(left.max().max(right.min())), right).norm()
            }
            (id, I(true)) => {
                let left = fill(id, *left);
                let raised = N(right.max().max(left.min()));
                node(n, left, raised).norm()
            }
            (a, b) => node(n, fill(a, *left), fill(b, *right)).norm(),
        },
    }
}

/// Returns the grown tree and its cost.
fn grow(id: &Id, event: Event) -> (Event, u64) {
    match (id, event) {
        (I(true), N(n)) => (N(n + 1), 0),
        (id, N(n)) => {
            let (event, cost) = grow(id, node(n, N(0), N(0)));
            (event, cost + 1_000)
        }
        (P(a, b), E(n, left, right)) => match (&**a, &**b) {
            (I(false), id) => {
                let (right, cost) = grow(id, *right);
                (node(n, *left, right), cost + 1)
            }
            (id, I(false)) => {
                let (left, cost) = grow(id, *left);
                (node(n, left, *right), cost + 1)
            }
            (a, b) => {
                let (left_grown, left_cost) = grow(a, (*left).clone());
                let (right_grown, right_cost) = grow(b, (*right).clone());
                if left_cost < right_cost {
                    (node(n, left_grown, *right), left_cost + 1)
                } else {
                    (node(n, *left, right_grown), right_cost + 1)
                }
            }
        },
        (id, event) => panic!("{event:?} is not filled for {id:?}"),
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Stamp {
    pub(crate) id: Id,
    pub(crate) events: Event,
}

impl Stamp {
    pub(crate) fn seed() -> Self {
        Self {
            id: I(true),
            events: N(0),
        }
    }

    pub(crate) fn fork(self) -> (Self, Self) {
        let (a, b) = split(self.id);
        let events = self.events;
        let stamp = |id| Self {
            id,
            events: events.clone(),
        };
        (stamp(a), stamp(b))
    }

    pub(crate) fn event(self) -> Self {
        let filled = fill(&self.id, self.events.clone());
        let events = if filled == self.events {
            grow(&self.id, self.events).0
        } else {
            filled
        };
        Self { events, ..self }
    }

    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            id: sum(self.id, other.id),
            events: self.events.join(other.events),
        }
    }

    pub(crate) fn peek(&self) -> Self {
        Self {
            id: I(false),
            events: self.events.clone(),
        }
    }

    /// The number of leaves in the larger of the two trees.
    pub(crate) fn leaves(&self) -> usize {
        let leaves = |shown: String| shown.matches(", ").count() + 1;
        leaves(self.id.to_string()).max(leaves(self.events.to_string()))
    }
}

/// Formats a tree as the crate does, with absolute values at the leaves.
impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            I(owned) => write!(f, "{owned}"),
            P(left, right) => write!(f, "({left}, {right})"),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            N(n) => write!(f, "{n}"),
            E(n, left, right) => {
                let (left, right) = (left.clone().lift(*n), right.clone().lift(*n));
                write!(f, "({left}, {right})")
            }
        }
    }
}
