//! The interface of a load-balancing policy.
//!
//! The balancer calls [`Policy::choose`] for each request. The caller later reports the request's
//! [`Outcome`], and the balancer passes it to [`Policy::learn`] as a [`Lesson`], together with the
//! latency.

use super::node::Open;
use crate::{Identifier, Key};

/// How a request ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome {
    /// The node handled the request. A negative result, such as "key not found", counts too.
    Answered,
    /// The node failed: an internal error, a connection failure or a timeout.
    Failed,
    /// The caller cancelled the request, which says nothing about the node.
    Abandoned,
}

/// The feedback that a policy gets from a request that succeeded or failed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lesson {
    /// Whether the request failed.
    pub has_failed: bool,
    /// The time from the pick to the end, in nanoseconds.
    pub latency_nanos: u64,
    /// When the request ended, in nanoseconds since the caller's origin.
    pub now_nanos: u64,
}

/// Chooses which node gets a request. It chooses among the available nodes, which the API calls
/// [`Open`].
///
/// The [`Balancer`](super::Balancer) counts requests in flight, excludes unavailable nodes and
/// keeps the round-robin position, so most policies take a few lines. This one is round robin:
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
    /// The policy's state for each node. A new node starts with the default.
    type Note: Default;

    /// The index of the node that gets the request for `key`.
    ///
    /// `None` leaves the request without a node although one is available. The built-in policies
    /// never return it.
    fn choose(&mut self, open: &mut Open<'_, I, Self::Note>, key: Key) -> Option<usize>;

    /// Updates a node's state, `note`, with the outcome and latency of a request that has ended.
    fn learn(&mut self, note: &mut Self::Note, lesson: Lesson) {
        let _ = (note, lesson);
    }
}
