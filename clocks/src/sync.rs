//! Clock synchronisation: NTP, PTP, Cristian's algorithm and the Berkeley algorithm.
//!
//! A message that carries the time arrives after an unknown delay. Two machines can measure the
//! round trip, but not how it divides between the two directions. So every exchange has an error of
//! up to half the round trip.
//!
//! Each protocol that queries a reference clock produces an [`Estimate`](crate::Estimate), which is
//! an offset with an error bound. Its consumers do not depend on the protocol.
//!
//! ```text
//! cristian      one server, one request         ─┐
//! ptp           one master, hardware timestamps  ├─▶ Estimate ─┬─▶ bounded::Clock  an interval
//! synchroniser  NTP servers, some faulty        ─┘             └─▶ discipline      monotonic time
//! berkeley      no reference, an average        ──▶ adjustments ─▶ discipline
//! ```
//!
//! A [`Path`] declares what is known about the network in advance, which tightens the bound: the
//! minimum delay, and the maximum asymmetry between the two directions. This cannot be verified,
//! because no exchange of messages can measure asymmetry.

pub mod berkeley;
pub mod cristian;
pub mod discipline;
pub mod ntp;
mod path;
pub mod ptp;
pub mod select;
pub mod synchroniser;

pub use path::{Path, TooFast};
