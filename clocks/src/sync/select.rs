//! Time source selection: Marzullo's algorithm, and NTP's intersection and clustering, which
//! discard falsetickers (called liars here).
//!
//! # The problem
//!
//! A server can be wrong by years and answer promptly. An average over all servers follows it, and so does whoever
//! believes the one with the smallest error.
//!
//! # The idea
//!
//! Each server says an interval in which the truth lies. Those of honest servers all contain it, so they overlap; a
//! liar can only hide by saying almost the truth. Three questions are asked about the intervals:
//!
//! - [`marzullo`]: where do most of them overlap? `[Marzullo85]`
//! - [`enclose`]: where can the truth be, if at most so many lie? `[Marzullo85]`
//! - [`intersection`]: where do most of them overlap, with the middles of most of them inside? [Mills10 §11.2.1] The
//!   middle is a server's best guess, and a tiny corner that many intervals touch is no place for the truth.
//!
//! [`select`] answers the question that a client has: of those whose middles are inside it drops the ones that lie
//! farthest from the others, as long as that helps [Mills10 §11.2.2], and takes the mean of the rest, each
//! weighted by the inverse of its error [Mills10 §11.2.3].
//!
//! # Bounds
//!
//! No memory beside the arguments; [`select`] copies its intervals once. For n sources [`marzullo`] and [`enclose`] take
//! n² steps; [`intersection`] takes as many for each liar that it has to assume, at most n³ / 2. With a handful of
//! sources that is less than sorting them.
//!
//! # Deviations
//!
//! From [Mills10 §11.2.3], where the error of the mean is that of one server: three servers that agree do not
//! prove that all three are honest. A liar can overlap the others and yet cut the truth off. So the error here
//! reaches to the ends of [`enclose`], which holds the truth whatever the assumed number of liars say.
//!
//! From [Mills10 §11.2.1]: intervals that only touch do overlap. And where most of the middles lie outside every overlap,
//! as those of honest servers can when the ways there and back differ much, [`select`] takes the overlap without them.

mod cluster;
mod interval;

pub use cluster::{NoAgreement, Selection, Source, Standing, select};
pub use interval::{Agreement, Interval, enclose, intersection, marzullo};
