//! The client's side of a distributed lock.
//!
//! The replicated lock table answers a request with a [`Grant`]: a fencing token and a duration.
//! The client turns it into a [`Lease`], which expires by the client's own clock, a little earlier
//! than the grant does in the table.

use clocks::{Duration, Instant};

use super::Grant;
use crate::fence::Token;

/// Drift is computed in parts per 2^20, because a shift is cheaper than a division.
const PART_BITS: u32 = 20;

/// A holder's view of its lock, which yields the token until the lease expires.
///
/// The lease expires before the table grants the lock to another client, if both clocks stay within
/// the given drift. That avoids useless work but is no protection, because a process can be paused
/// between the check and the action. Always send the token to the resource's
/// [`Fence`](crate::fence::Fence).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lease {
    token: Token,
    /// When the request was first sent.
    sent: Instant,
    /// When the lease expires by the holder's clock, or `Instant::ZERO` once it has expired.
    until: Instant,
}

impl Lease {
    /// Makes a lease from the grant that answers a request.
    ///
    /// The lease counts from `sent`, when the request was first sent, because its delay is unknown.
    /// A waiter that is notified of a grant must renew the lock, and make the lease from that
    /// response.
    ///
    /// `drift` is the maximum clock drift in ppm. Clocks must keep running while the machine
    /// sleeps.
    #[must_use]
    pub const fn new<K: Copy>(grant: &Grant<K>, sent: Instant, drift: u32) -> Self {
        // The drift counts twice, because the holder's clock may be slow and the leader's fast. One
        // ppm is about 1.049 parts per 2^20, so adding a sixteenth converts the unit and errs on
        // the safe side.
        let drift = drift as u64;
        let time = grant.time.as_micros();
        let total_drift = 2 * (drift + drift / 16 + 1);

        // The margin is `time * total_drift / 2^20`, rounded up. It is computed in two parts,
        // because the full product could overflow.
        let whole = Duration::from_micros(time >> PART_BITS).saturating_mul(total_drift);
        let rest = (time % (1 << PART_BITS) * total_drift) >> PART_BITS;
        let margin = whole.saturating_add(Duration::from_micros(rest + 1));

        Self {
            token: grant.token,
            sent,
            until: sent.saturating_add(grant.time.saturating_sub(margin)),
        }
    }

    /// The token to send with a request, or `None` for good once the lease has expired.
    ///
    /// A reading before the request was sent shows that the clock was wrong, and ends the lease.
    #[must_use]
    pub const fn token(&mut self, now: Instant) -> Option<Token> {
        if now.as_micros() < self.sent.as_micros() || now.as_micros() >= self.until.as_micros() {
            // Keep the lease expired even if the clock goes back later.
            self.until = Instant::ZERO;
            return None;
        }
        Some(self.token)
    }

    /// When the lease expires. Renew the lock well before.
    #[inline]
    #[must_use]
    pub const fn until(&self) -> Instant {
        self.until
    }
}
