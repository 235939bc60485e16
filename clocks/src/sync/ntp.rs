//! The Network Time Protocol (NTP): packets, client exchanges and the clock filter.
//!
//! # The problem
//!
//! A packet that says what time it is says so too late, by a delay that nobody knows. And whoever can send a packet can
//! claim to be the server.
//!
//! # The idea
//!
//! The client reads its clock when it asks (T1) and when the answer comes (T4), the server when it hears (T2) and when
//! it answers (T3) [Mills10 §8]. The server cannot hear before the client asks, nor the client before the server
//! answers: so the offset lies between T3 - T4 and T2 - T1. Their middle is the estimate and half their distance, which
//! is half the delay of the network, bounds its error *however unlike the two ways are*. Three parts follow from this:
//!
//! - A question carries a number that only its receiver learns ([`Nonces`]), in the place of the client's time, which is
//!   nobody's business. An answer without it is forged or old.
//! - [`Exchange`] judges an answer: whose fault it is if it is of no use, or the [`Sample`] that it is.
//! - [`Filter`] keeps the latest eight samples of a server. The one with the least error now is the server's word
//!   [Mills10 §10]: little delay says more than a mean over much.
//!
//! Which of several servers to believe is the affair of [`select`](crate::sync::select); all of it together is the
//! [`Synchroniser`](crate::sync::synchroniser::Synchroniser).
//!
//! # Bounds
//!
//! 48 bytes for a packet, 264 for a filter (a test says so); constant time. Reading is total: any bytes are a packet or
//! an error.
//!
//! # What it does not do
//!
//! No authentication: who sits on the way can forge answers, who sits elsewhere cannot. No symmetric or broadcast modes,
//! no extension fields. Leap seconds are not announced: wall time follows the servers through them at their next answers.
//!
//! # Deviations
//!
//! From [Mills10 §8]: an answer by which the server held the packet for longer than the whole exchange took is refused.
//! There the negative delay is raised to the clock's precision, as here within the precision, and a wrong offset
//! then passes for an exact one.

mod exchange;
mod filter;
mod nonces;
mod packet;
mod timestamp;

pub use exchange::{Assumptions, Exchange, Kiss, Refusal, Sample};
pub use filter::{Filter, Measure};
pub use nonces::Nonces;
pub use packet::{Header, Leap, Packet, Short};
pub use timestamp::Timestamp;
