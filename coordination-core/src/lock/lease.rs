//! The holder's side of a lock.

use clocks::{Duration, Instant};

use super::Grant;
use crate::fence::Token;

const PART_BITS: u32 = 20;

/// A holder's view of its lock, which yields the token until the lease expires.
///
/// It expires before the table grants the lock to another client, if both clocks stay within the
/// given drift. That avoids useless work but is no protection, because a process can be paused
/// between the check and the action. Always send the token to the resource's
/// [`Fence`](crate::fence::Fence).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lease {
    token: Token,
    sent: Instant,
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
        // The holder's clock may be slow and the leader's fast. Units of 2^-20 avoid a division,
        // and adding a sixteenth converts from ppm.
        let (drift, time) = (drift as u64, grant.time.as_micros());
        let both = 2 * (drift + drift / 16 + 1);
        let whole = Duration::from_micros(time >> PART_BITS).saturating_mul(both);
        let rest = (time % (1 << PART_BITS) * both) >> PART_BITS;
        let lost = whole.saturating_add(Duration::from_micros(rest + 1));
        Self {
            token: grant.token,
            sent,
            until: sent.saturating_add(grant.time.saturating_sub(lost)),
        }
    }

    /// The token to send with a request, or `None` for good once the lease has expired.
    ///
    /// A reading before the request was sent shows that the clock was wrong, and ends the lease.
    #[must_use]
    pub const fn token(&mut self, now: Instant) -> Option<Token> {
        if now.as_micros() < self.sent.as_micros() || now.as_micros() >= self.until.as_micros() {
            self.until = Instant::ZERO;
            return None;
        }
        Some(self.token)
    }

    /// When it ends. Renew the lock well before.
    #[inline]
    #[must_use]
    pub const fn until(&self) -> Instant {
        self.until
    }
}
