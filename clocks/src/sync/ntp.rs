//! The Network Time Protocol (NTP): packets, client exchanges and the clock filter.
//!
//! The client reads its clock when it sends a request (T1) and when it receives the response (T4).
//! The server reads its own when it receives the request (T2) and when it responds (T3)
//! [Mills10 §8]. No packet arrives before it is sent, so the offset is between T3 - T4 and T2 - T1.
//! The midpoint of that range is the estimate. Half its width, which is half the round-trip delay,
//! bounds the error *for any asymmetry of the path*.
//!
//! - A request carries a nonce ([`Nonces`]) in place of the client's time, which stays private. A
//!   response without that nonce is forged or stale.
//! - [`Exchange`] validates a response, and returns a [`Sample`] or the reason for rejecting it.
//! - [`Filter`] keeps a server's last eight samples and selects the one with the smallest current
//!   error [Mills10 §10]. One sample with a short delay is more accurate than the mean of many.
//!
//! [`select`](crate::sync::select) chooses among servers, and
//! [`Synchroniser`](crate::sync::synchroniser::Synchroniser) combines all of this into a client.
//!
//! `[Mills10]` is RFC 5905, the specification of NTP version 4.
//!
//! # Bounds
//!
//! A packet takes 48 bytes and a filter 264. All operations take constant time, and any input
//! decodes to a packet or an error.
//!
//! # Limits
//!
//! There is no authentication, so an on-path attacker can forge responses, although an off-path one
//! cannot. Symmetric mode, broadcast mode and extension fields are not supported. Leap seconds are
//! not announced: the time follows the servers at their next responses.
//!
//! # Deviations
//!
//! A response is rejected if the server claims to have held the request for longer than the round
//! trip, by more than the clocks' precision. That would be a negative network delay. [Mills10 §8]
//! instead raises such a delay to the clock's precision, which makes a wrong offset look exact.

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
