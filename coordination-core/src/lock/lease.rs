//! What a holder knows of its lock.

use clocks::{Duration, Instant};

use super::Grant;
use crate::fence::Token;

const PART_BITS: u32 = 20;

/// A lock on the side of its holder: the token, as long as it is sure.
///
/// It ends before the table lends the lock to somebody else, if both clocks run right to within the rate that is given. That saves useless
/// work and is no protection: a process can be paused between its last look and what it does. So whatever is done under the lock takes the
/// token along, to the [`Fence`](crate::fence::Fence) of the resource.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lease {
    token: Token,
    sent: Instant,
    until: Instant,
}

impl Lease {
    /// Of a grant that answers a request. `sent` is when the request was sent first: the lease counts from then, for nobody knows how long
    /// it was on its way. A client that has waited, and is told that the lock is its own now, renews it first and makes a lease of the
    /// answer.
    ///
    /// Clocks may run fast or slow by so many millionths, and must go on while the machine sleeps.
    #[must_use]
    pub const fn new<K: Copy>(grant: &Grant<K>, sent: Instant, drift: u32) -> Self {
        // The holder's clock may be slow and the leader's fast. Parts of 2^20 take no division; a sixteenth more makes them millionths.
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

    /// What to send along, if the lock is still held. Once this was `None` it stays so.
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
