//! Time source selection: Marzullo's algorithm, and NTP's intersection and clustering. They discard
//! servers with a wrong time, which NTP calls falsetickers and this API calls liars.
//!
//! A server can respond promptly and still be wrong by years. It would skew an average, and it may
//! also report the smallest error.
//!
//! Each server reports an interval for the true offset. The intervals of correct servers all
//! contain it and so overlap, and a falseticker can go unnoticed only by being nearly right.
//!
//! - [`marzullo`] finds where the most intervals overlap `[Marzullo85]`.
//! - [`enclose`] finds where the true offset can be, given a maximum number of falsetickers
//!   `[Marzullo85]`.
//! - [`intersection`] finds an overlap of a majority that also contains most of the midpoints
//!   [Mills10 §11.2.1]. A midpoint is a server's best estimate, so a small overlap at the edges of
//!   many intervals is unlikely to hold the true offset.
//!
//! [`select`] is what a client uses. It takes the sources whose midpoints are in the intersection,
//! and drops outliers while that reduces the spread [Mills10 §11.2.2]. It then averages the rest,
//! weighted by the inverse of their errors [Mills10 §11.2.3].
//!
//! `[Mills10]` is RFC 5905, the specification of NTP version 4.
//!
//! # Bounds
//!
//! The only extra memory is one copy of the intervals in [`select`]. For n sources, [`marzullo`]
//! and [`enclose`] take n² steps. [`intersection`] takes n² for each falseticker that it has to
//! assume, and at most n³ / 2. For a few sources, that is cheaper than sorting.
//!
//! # Deviations
//!
//! In [Mills10 §11.2.3], the error of the average is that of a single server. But agreement among
//! three servers does not prove that all are correct: a falseticker can overlap the others and
//! still exclude the true offset. So here the error extends to both ends of the interval from
//! [`enclose`]. That interval contains the true offset unless there are more falsetickers than
//! assumed.
//!
//! Unlike in [Mills10 §11.2.1], intervals that only touch count as overlapping. And if most
//! midpoints are outside every overlap, which can happen to correct servers on very asymmetric
//! paths, [`select`] uses the overlap regardless of the midpoints.

mod cluster;
mod interval;

pub use cluster::{NoAgreement, Selection, Source, Standing, select};
pub use interval::{Agreement, Interval, enclose, intersection, marzullo};
