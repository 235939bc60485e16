//! Clock synchronisation: NTP, PTP, Cristian's algorithm and the Berkeley algorithm.
//!
//! # The problem
//!
//! A message that says what time it is arrives late, and nobody knows how late. Two machines can measure how long a question
//! and its answer took together, but not how much of that was the way back. So every exchange leaves an error of up
//! to half the round trip, whatever one computes.
//!
//! # The idea
//!
//! Each way of asking a reference ends in an [`Estimate`](crate::Estimate): an offset, and a bound for how wrong it is. From
//! there on it does not matter who was asked.
//!
//! ```text
//! cristian      one server, one question        ─┐
//! ptp           one master, stamps by hardware   ├─▶ Estimate ─┬─▶ bounded::Clock   how wrong can it be?
//! synchroniser  several by NTP, of which some lie ┘            └─▶ discipline       a time that never runs back
//! berkeley      nobody knows: take the average   ──▶ differences ─▶ discipline
//! ```
//!
//! What is known about the network beforehand makes the bound smaller, and is declared as a [`Path`]: the least time that a
//! message takes, and by how much the two ways can differ. Nothing here can check it: no exchange of messages sees
//! a difference between the ways.

pub mod berkeley;
pub mod cristian;
pub mod discipline;
pub mod ntp;
mod path;
pub mod ptp;
pub mod select;
pub mod synchroniser;

pub use path::{Path, TooFast};
