//! Load balancing: round robin, least connections, latency, power of two choices, bounded loads.
//!
//! Round robin overloads a node that is slower than the others, whose queue then grows without
//! bound. Least connections avoids that, but sends everything to a node that fails fast, because it
//! never has a request in flight.
//!
//! A [`Balancer`] tracks the nodes, their requests in flight and their recent outcomes. It ejects
//! failing nodes, counts a recent failure as load, and gives new nodes a slow start. [`Caution`]
//! holds the settings for that. A [`Policy`] then only has to choose among the available nodes.
//!
//! | policy | use it when |
//! |---|---|
//! | [`RoundRobin`] | nodes and requests are uniform |
//! | [`SmoothRoundRobin`] | the same, but nodes have known, different capacities |
//! | [`Least`] | requests or nodes differ; this is the usual choice |
//! | [`Least`] by [`PeakLatency`] | any node may become slow, and latency matters |
//! | [`TwoChoices`], by either cost | there are too many nodes to scan for each request |
//! | [`BoundedLoad`] | nodes cache, so a key should stay on one node |
//!
//! # Comparison
//!
//! These figures come from a simulation of ten nodes, in which a request takes 10 ms on average.
//! The first four columns are the 99th percentile of latency:
//!
//! - *alike*: equal nodes at 80 % utilisation;
//! - *ten balancers*: the same, with ten independent balancers;
//! - *one slow*: one node is four times slower, at 50 % utilisation;
//! - *weights say so*: the same, with weights that match the speeds.
//!
//! *Failed* is the fraction of requests that fail at 80 % utilisation if one node fails fast and
//! failure handling is off ([`Caution::NONE`]). With the default settings it is below 0.1 % for
//! every policy. *Same node* is the fraction that went to the node that had served the same key
//! before.
//!
//! `cargo test-all -p quorate-hashring --test properties balance::table` checks these figures.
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
//! A node takes 56 bytes, plus 16 with [`PeakLatency`], and nothing is allocated. A pick examines
//! one node ([`RoundRobin`]), two ([`TwoChoices`]) or all. Ending a request finds its node in log n
//! steps.
//!
//! # Limits
//!
//! The balancer does not send or retry, and has no timers. The caller must time out slow requests
//! and report them as [`Outcome::Failed`]. There is no limit on the total number of requests in
//! flight.

mod balancer;
mod bounded;
mod cost;
mod decay;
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
