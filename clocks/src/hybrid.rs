//! Hybrid logical clocks (HLC): timestamps that stay close to wall time and respect causality.
//!
//! A query such as "what did the database hold at noon?" needs physical timestamps, but clock skew
//! can give an effect an earlier timestamp than its cause. [Lamport clocks](crate::lamport) respect
//! causality but are unrelated to wall time.
//!
//! An HLC timestamp is the physical time, unless the process has already issued or observed a
//! timestamp that is at least as late. It is then the greatest such timestamp with its logical
//! counter incremented `[Kulkarni14]`. So an effect is never stamped before its cause, and
//! timestamps lead the physical clock by at most the clock skew. The physical time and the counter
//! are packed into one integer, whose low `LOGICAL` bits are the counter. The algorithm is:
//!
//! ```text
//! send      next = max(last + 1, now << LOGICAL)
//! receive   next = max(last + 1, remote + 1, now << LOGICAL)
//! refuse    next, if it is further ahead of now than mint_ahead
//! ```
//!
//! [`Clock`] implements this. [`Persisted`] adds a durable bound, so that no timestamp is reused
//! after a restart, and [`Watch`] detects steps of the physical clock. For other programs, a
//! timestamp converts to [`text`], [NTP64](Time::to_ntp64) or a [UUID](Time::to_uuid_v7).
//!
//! # Bounds
//!
//! A timestamp is 8 bytes and a clock 24. Every call takes constant time and has no division. The
//! range of timestamps depends on their layout; see [`Time`].
//!
//! Concurrent events may be ordered either way, and a smaller timestamp does not imply causality.
//! The clock does not measure skew: [`Limits::accept_ahead`] is the bound that you declare.
//!
//! # Deviations
//!
//! The paper's counter is unbounded. Here it carries into the physical part when it overflows. That
//! preserves the order during a burst, but lets timestamps run ahead of the physical clock.
//! [`Limits::mint_ahead`] limits how far ahead a clock issues ("mints") them.

mod clock;
mod convert;
mod persisted;
pub(crate) mod rule;
mod run;
mod stamp;
pub mod text;
mod time;
mod watch;

pub use clock::{Clock, Hlc};
pub use persisted::{ForeignTicket, Persisted, Refused, Ticket, Write};
pub use rule::{Limits, ObserveError, TickError};
pub use run::{Run, RunError};
pub use stamp::Stamp;
pub use time::Time;
pub use watch::{Jump, Watch};
