//! What a policy has to decide.

use super::node::Open;
use crate::{Identifier, Key};

/// How a request ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome {
    /// The node did its work. That it said no, as for a key that does not exist, is work done.
    Answered,
    /// The node did not do its work: an error of its own, no connection, no answer in time.
    Failed,
    /// Nobody waits for it any more. That says nothing about the node.
    Abandoned,
}

/// What a policy learns from a request that was answered or has failed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lesson {
    /// Whether it failed.
    pub has_failed: bool,
    /// From the pick to the end, in nanoseconds.
    pub latency_nanos: u64,
    /// When it ended, in nanoseconds since the moment that the caller has chosen.
    pub now_nanos: u64,
}

/// Which of the open nodes gets a request: the one thing in which balancers differ.
///
/// Counting what is in flight, leaving out who is down and keeping the order are done by the
/// [`Balancer`](super::Balancer), so most policies are a few lines. This one would take whoever is next:
///
/// ```
/// use hashring::{Identifier, Key, balance::{Open, Policy}};
///
/// struct Next;
///
/// impl<I: Identifier> Policy<I> for Next {
///     type Note = ();
///
///     fn choose(&mut self, open: &mut Open<'_, I, ()>, _: Key) -> Option<usize> {
///         open.in_turn().next().map(|(place, _)| place)
///     }
/// }
/// ```
pub trait Policy<I: Identifier> {
    /// What is remembered of each node. A new node has the default.
    type Note: Default;

    /// The place of the node that gets the request for `key`. `None` leaves the request without a node, and there is always
    /// one: the policies here never do.
    fn choose(&mut self, open: &mut Open<'_, I, Self::Note>, key: Key) -> Option<usize>;

    /// A request has ended at the node with this note.
    fn learn(&mut self, note: &mut Self::Note, lesson: Lesson) {
        let _ = (note, lesson);
    }
}
