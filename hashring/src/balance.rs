//! Load balancing: round robin, least connections, latency, power of two choices, bounded loads.
//!
//! # The problem
//!
//! Several nodes can do the same work, and each request needs one of them. In turn is fair to the nodes and not to the
//! requests: a node that is slower than the others has a queue that grows without end. To ask the one with the least to do is
//! better, until a node fails: it says no at once, has nothing to do, and gets everything.
//!
//! # The idea
//!
//! A [`Balancer`] keeps one table: who is there, how many requests each has in flight, how it did lately. It leaves out nodes
//! that are down, counts a failure as a request that is still in flight, and starts newcomers slowly, as its [`Caution`] says.
//! What is left to decide is small, and is a [`Policy`]: which of these?
//!
//! | policy | when |
//! |---|---|
//! | [`RoundRobin`] | the nodes are alike and so are the requests |
//! | [`SmoothRoundRobin`] | the same, but some nodes are larger and you know by how much |
//! | [`Least`] | requests or nodes differ: the usual choice |
//! | [`Least`] by [`PeakLatency`] | a node may become slow and you do not know which; the answer must come soon |
//! | [`TwoChoices`], by either | there are too many nodes to look at all of them each time |
//! | [`BoundedLoad`] | a node that has served a key is better at it the next time |
//!
//! # What they are good at
//!
//! A simulation of ten nodes. The times are those within which 99 % of the answers came, where a request takes 10 ms on average:
//! with nodes that are alike and busy for 80 % of the time; the same with ten balancers that do not know of each other; with one
//! node that takes four times as long, at 50 %; and with weights that say so. Then, how many requests fail at 80 % if one node
//! fails at once and there is no caution. (With the default one it is less than 0.1 % for each policy.) Last, how many went to the
//! node that had the same key before. `cargo test -p hashring --test properties balance::table` checks these figures.
//!
//! | policy | alike | ten balancers | one slow | weights say so | failed | same node |
//! |---|---|---|---|---|---|---|
//! | at random | 123 ms | 95 ms | overloaded | overloaded | 10 % | 10 % |
//! | [`RoundRobin`] | 22 ms | 47 ms | overloaded | overloaded | 10 % | 8 % |
//! | [`SmoothRoundRobin`] | 22 ms | 47 ms | overloaded | 46 ms | 10 % | 8 % |
//! | [`Least`] | 21 ms | 48 ms | 50 ms | 14 ms | 18 % | 8 % |
//! | [`Least`] by [`PeakLatency`] | 23 ms | 57 ms | 14 ms | 14 ms | 96 % | 9 % |
//! | [`TwoChoices`] | 32 ms | 60 ms | 78 ms | 27 ms | 17 % | 9 % |
//! | [`TwoChoices`] by [`PeakLatency`] | 32 ms | 63 ms | 36 ms | 27 ms | 20 % | 9 % |
//! | [`BoundedLoad`], 25 % | 29 ms | 77 ms | 60 ms | 50 ms | 32 % | 44 % |
//! | [`BoundedLoad`], 100 % | 100 ms | 95 ms | 109 ms | 50 ms | 27 % | 71 % |
//!
//! # Bounds
//!
//! No allocation: a node takes 56 bytes, and 16 more with [`PeakLatency`]. A pick looks at one node ([`RoundRobin`]), at two
//! ([`TwoChoices`]) or at all; the end of a request finds its node in log n steps.
//!
//! # What it does not do
//!
//! It sends nothing, repeats nothing and has no timers: a request that takes too long is for the caller to give up and to
//! report as [`Outcome::Failed`]. It does not limit how much is in flight in all.

mod balancer;
mod bounded;
mod cost;
mod fade;
mod health;
mod latency;
mod least;
mod node;
mod policy;
mod random;
mod round_robin;
mod smooth;
mod two_choices;

pub use balancer::{Balancer, Request};
pub use bounded::BoundedLoad;
pub use cost::{Cost, InFlight};
pub use health::Caution;
pub use latency::{Latency, PeakLatency};
pub use least::Least;
pub use node::{Node, Open};
pub use policy::{Lesson, Outcome, Policy};
pub use round_robin::RoundRobin;
pub use smooth::SmoothRoundRobin;
pub use two_choices::TwoChoices;
