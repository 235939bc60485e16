//! Distributed locks and semaphores with leases, as the state machine of any replicated log.
//!
//! # The problem
//!
//! A lock holder can crash, so a distributed lock is a lease that expires. All replicas of the
//! table must agree on when it does, although their clocks differ and they apply commands at
//! different moments. And a holder can be paused until long after expiry without noticing.
//!
//! # The idea
//!
//! The leader of the log puts a [`Stamp`] on each command. The table adds up the time between
//! consecutive stamps of one leader, and counts none across a change of leader. So its time is the
//! same on all replicas, never runs faster than a real clock, and needs no clock synchronisation. A
//! change of leader can lengthen a lease, but never shorten it.
//!
//! A client's request for a lock, granted or not, is a *claim*. The claim of a waiting client
//! expires too, unless the client repeats its request. So a crashed client leaves the queue. Locks
//! are granted in FIFO order, and later readers cannot starve a writer.
//!
//! Each grant has a fencing [`Token`] greater than all earlier ones. The holder turns the grant
//! into a [`Lease`], which yields the token until it expires. There is no `is_held` call, because
//! its answer could be wrong a moment later. The resource is protected by its
//! [`Fence`](crate::fence::Fence), which compares tokens.
//!
//! # Exclusive, shared, counted
//!
//! One rule covers all three: each claim limits the number of concurrent holders, itself included.
//! See [`Mode`].
//!
//! # What the caller must ensure
//!
//! - On every replica, each command first calls [`Table::handle_time`] with its stamp.
//! - The leader stamps a command when it proposes it, even if the command comes from another
//!   machine. It takes the stamp from a [`Stamper`], which corrects a wrong clock.
//! - The table is part of every snapshot. It is deterministic: equal logs give equal tables.
//! - Clients retry commands whose response was lost. `raft_core::session` deduplicates them.
//! - When [`Stamper::poll_timeout`] is due, the leader proposes a command with only a stamp.
//! - After each command, [`Table::next_holder`] names the new holders, which must be notified.
//! - The table cannot tell that it was lost or restored from a backup. Before it serves again, wait
//!   for the longest lease to end, and apply [`Table::skip_past`].
//! - A full table remembers nothing of the clients that it refuses, so it serves them in no order.
//!   Give it room for every claim that can exist at one time.
//! - Snapshots and the log have checksums, and one table serves a cluster.
//! - Each resource takes tokens from one table only, and no two clients are the same [`Owner`].
//!   Tokens and commands do not name their cluster, so the transport keeps other clusters out.
//!
//! # Elections and queues
//!
//! The claims on a lock work like ZooKeeper's ephemeral sequential nodes `[Hunt10]`. They vanish
//! with their owner, the first one leads, and [`Table::predecessor`] names the only other claim
//! that a candidate must watch. The leader's token is its epoch. See `examples/leader.rs`.
//!
//! # Bounds
//!
//! The table holds up to `CLAIMS` claims over all locks, held or waiting, at about 40 bytes each.
//! An unclaimed lock takes no space. A call scans the claims once, and once more for each lease
//! that ends.

mod lease;
mod stamper;
mod status;

use core::fmt;

use clocks::{Duration, Instant};
use heapless::Vec;

use crate::fence::Token;

pub use lease::Lease;
pub use stamper::Stamper;
pub use status::{Holder, Status};

/// Identifies a client, for example by its session id. A client that restarts must use a new one,
/// or late requests of its previous incarnation would count as its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Owner(pub u64);

/// The number of clients that may hold a lock at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Mode {
    /// One holder.
    Exclusive,
    /// Any number of holders.
    Shared,
    /// At most this many holders, as for a semaphore; 0 counts as 1. If claims differ, the smallest
    /// limit among the holders applies.
    Counted(u16),
}

impl Mode {
    /// The maximum number of concurrent holders.
    const fn limit(self) -> u16 {
        match self {
            Self::Exclusive | Self::Counted(0) => 1,
            Self::Shared => u16::MAX,
            Self::Counted(limit) => limit,
        }
    }
}

/// The time at which a command was proposed, by the leader's clock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamp {
    /// The leader's term, which identifies the clock. It must differ between leaders, and across a
    /// leader's restart.
    pub term: u64,
    /// The clock's reading.
    pub at: Instant,
}

/// A granted lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Grant<K> {
    /// The lock.
    pub lock: K,
    /// Its holder.
    pub owner: Owner,
    /// The fencing token.
    pub token: Token,
    /// The lease's duration, from the command that returned this grant.
    pub time: Duration,
}

/// The status of a claim on a lock.
#[doc(alias = "status")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "the lock may not be granted yet"]
pub enum Standing<K> {
    /// The lock is granted. Make a [`Lease`] of the grant that [`Table::acquire`] returns.
    Granted(Grant<K>),
    /// Other claims come first. Call `acquire` again before the claim expires, to stay in the
    /// queue.
    Waits,
}

/// Why a claim was refused. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum AcquireError {
    /// The table has no room for another claim. Try again later.
    Full,
    /// This owner has claimed the lock in another mode, and must release it first. Two shared
    /// holders that both waited for an upgrade would deadlock.
    OtherMode,
}

impl fmt::Display for AcquireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full => "the table of locks is full; try again later",
            Self::OtherMode => "you have claimed this lock in another mode; release it first",
        })
    }
}

impl core::error::Error for AcquireError {}

/// The lock of this token was released or has expired. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stale;

impl fmt::Display for Stale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the lock is no longer yours; acquire it again")
    }
}

impl core::error::Error for Stale {}

/// The token is in the upper half of all tokens, so skipping past it could leave too few. It is
/// probably damaged. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct TokenTooLarge;

impl fmt::Display for TokenTooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the token is too large to skip past; check where it was read")
    }
}

impl core::error::Error for TokenTooLarge {}

/// A claim, held or waiting.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Claim<K> {
    lock: K,
    owner: Owner,
    /// The maximum number of concurrent holders, from the claim's [`Mode`].
    limit: u16,
    /// The fencing token of the grant, or `None` while the claim waits.
    token: Option<Token>,
    /// The duration that the owner asked for.
    time: Duration,
    /// When the claim expires, in the table's time.
    until: Duration,
}

impl<K: Copy + Eq> Claim<K> {
    fn grant(&self) -> Option<Grant<K>> {
        Some(Grant {
            lock: self.lock,
            owner: self.owner,
            token: self.token?,
            time: self.time,
        })
    }

    fn standing(&self) -> Standing<K> {
        self.grant().map_or(Standing::Waits, Standing::Granted)
    }

    fn belongs_to(&self, lock: K, owner: Owner) -> bool {
        self.lock == lock && self.owner == owner
    }
}

/// Locks with names of type `K`, and the claims on them.
///
/// ```
/// use coordination_core::lock::{Mode, Owner, Stamp, Standing, Table};
/// use coordination_core::{Duration, Instant};
///
/// let mut table = Table::<&str, 8>::new();
/// let stamp = |millis| Stamp { term: 1, at: Instant::ZERO.saturating_add(Duration::from_millis(millis)) };
/// let (anna, ben, second) = (Owner(1), Owner(2), Duration::from_secs(1));
///
/// table.handle_time(stamp(0));
/// let Standing::Granted(first) = table.acquire("printer", anna, Mode::Exclusive, second)? else { panic!("it is free") };
/// table.handle_time(stamp(800));
/// assert_eq!(table.acquire("printer", ben, Mode::Exclusive, second)?, Standing::Waits);
///
/// // Anna has vanished.
/// table.handle_time(stamp(1_000));
/// let next = table.next_holder(Some(first.token)).expect("it is Ben's turn");
/// assert_eq!(next.owner, ben);
/// assert!(next.token > first.token);
/// assert!(table.renew(first.token).is_err());
/// # Ok::<(), coordination_core::lock::AcquireError>(())
/// ```
#[doc(alias("LockManager", "mutex", "semaphore"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Table<K, const CLAIMS: usize> {
    /// In order of arrival. For each lock, the holders precede the waiters.
    claims: Vec<Claim<K>, CLAIMS>,
    /// The number of the latest grant, from which its token was made.
    grants: u64,
    /// The table's time: the sum of the intervals that all leaders have measured.
    elapsed: Duration,
    /// The latest stamp, from which the next interval is measured.
    latest: Stamp,
}

impl<K: Copy + Eq, const CLAIMS: usize> Table<K, CLAIMS> {
    /// A table in which all locks are free.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            claims: Vec::new(),
            grants: 0,
            elapsed: Duration::ZERO,
            latest: Stamp {
                term: 0,
                at: Instant::ZERO,
            },
        }
    }

    /// Advances the time to a command's stamp. Leases expire, and the next waiters get their locks.
    ///
    /// The table trusts every stamp, so take stamps from a [`Stamper`].
    pub fn handle_time(&mut self, stamp: Stamp) {
        if stamp.term == self.latest.term {
            let passed = stamp.at.saturating_since(self.latest.at);
            self.elapsed = self.elapsed.saturating_add(passed);
            self.latest.at = self.latest.at.max(stamp.at);
        } else {
            // The clocks of two leaders cannot be compared, so no time passes between them.
            self.latest = stamp;
        }

        // Remove the newest expired claim first, so that an expired waiter is not granted the lock.
        while let Some(claim) = self.find_last(|claim, elapsed| claim.until <= elapsed) {
            self.remove(claim.lock, claim.owner);
        }
    }

    /// Claims a lock for `time`, or extends an existing claim to `time` from now. A waiting client
    /// must repeat this call, and a holder may.
    ///
    /// A shorter `time` shortens the claim, so a holder must drop its earlier [`Lease`] before it
    /// asks for less time.
    ///
    /// # Errors
    ///
    /// [`AcquireError`].
    pub fn acquire(
        &mut self,
        lock: K,
        owner: Owner,
        mode: Mode,
        time: Duration,
    ) -> Result<Standing<K>, AcquireError> {
        let limit = mode.limit();
        let until = self.elapsed.saturating_add(time);
        let existing = self
            .claims
            .iter_mut()
            .find(|claim| claim.belongs_to(lock, owner));
        match existing {
            Some(claim) if claim.limit != limit => return Err(AcquireError::OtherMode),
            Some(claim) => {
                claim.time = time;
                claim.until = until;
            }
            None => {
                let claim = Claim {
                    lock,
                    owner,
                    limit,
                    token: None,
                    time,
                    until,
                };
                self.claims.push(claim).map_err(|_| AcquireError::Full)?;
                self.grant(lock);
            }
        }

        let claim = self.claim(lock, owner);
        Ok(claim.map_or(Standing::Waits, Claim::standing))
    }

    /// Extends a held lock by its original duration, counted from now.
    ///
    /// # Errors
    ///
    /// [`Stale`].
    pub fn renew(&mut self, token: Token) -> Result<Grant<K>, Stale> {
        let claim = self
            .claims
            .iter_mut()
            .find(|claim| claim.token == Some(token));
        let claim = claim.ok_or(Stale)?;
        claim.until = self.elapsed.saturating_add(claim.time);
        claim.grant().ok_or(Stale)
    }

    /// Releases a lock.
    ///
    /// A later `acquire` can overtake this command and return the old grant. A client must not make
    /// a lease from a token that it has released, and should release it again.
    ///
    /// # Errors
    ///
    /// [`Stale`].
    pub fn release(&mut self, token: Token) -> Result<(), Stale> {
        let claim = self.find_last(|claim, _| claim.token == Some(token));
        let claim = claim.ok_or(Stale)?;
        self.remove(claim.lock, claim.owner);
        Ok(())
    }

    /// Makes every later token greater than `token`. This is a command of the log, for a table that
    /// was lost or restored from a backup and would otherwise issue its tokens again.
    ///
    /// Pass a token above all that were ever issued: the greatest
    /// [`Mark::latest`](crate::fence::Mark::latest) of all fences, plus a generous margin such as
    /// 2^32 for grants that no fence has seen. Locks that are held keep their old tokens, which a
    /// fence may refuse; their holders release them and acquire them again.
    ///
    /// # Errors
    ///
    /// [`TokenTooLarge`] for values from 2^63 on.
    pub fn skip_past(&mut self, token: Token) -> Result<(), TokenTooLarge> {
        if token.value() > u64::MAX >> 1 {
            return Err(TokenTooLarge);
        }
        // A token is the number of its grant, followed by one bit that marks a shared lock.
        self.grants = self.grants.max(token.value() >> 1);
        Ok(())
    }

    /// Removes all claims of an owner whose session has ended.
    pub fn handle_vanished(&mut self, owner: Owner) {
        while let Some(claim) = self.find_last(|claim, _| claim.owner == owner) {
            self.remove(claim.lock, owner);
        }
    }

    /// When the leader of `term` should propose a command with only a stamp, because a lease
    /// expires. One such command in flight is enough. For a new leader it is due at once, because
    /// only its first stamp restarts the table's time.
    ///
    /// The result is in the time of the stamps. With a [`Stamper`], use [`Stamper::poll_timeout`].
    #[must_use]
    pub fn poll_timeout(&self, term: u64) -> Option<Instant> {
        let until = self.claims.iter().map(|claim| claim.until).min()?;
        if term != self.latest.term {
            return Some(Instant::ZERO);
        }
        let left = until.saturating_sub(self.elapsed);
        Some(self.latest.at.saturating_add(left))
    }

    /// The owner of the claim just before that of `owner`, which is the only claim that `owner`
    /// must watch. `None` if `owner` is first.
    #[must_use]
    pub fn predecessor(&self, lock: K, owner: Owner) -> Option<Owner> {
        let mut before = None;
        for claim in self.claims.iter().filter(|claim| claim.lock == lock) {
            if claim.owner == owner {
                return before;
            }
            before = Some(claim.owner);
        }
        None
    }

    fn claim(&self, lock: K, owner: Owner) -> Option<&Claim<K>> {
        self.claims
            .iter()
            .find(|claim| claim.belongs_to(lock, owner))
    }

    /// The newest claim that matches. `predicate` also gets the table's time.
    fn find_last(&self, predicate: impl Fn(&Claim<K>, Duration) -> bool) -> Option<Claim<K>> {
        let mut claims = self.claims.iter().rev();
        claims.find(|claim| predicate(claim, self.elapsed)).copied()
    }

    /// Removes a claim, and grants the lock to the waiters that now fit.
    fn remove(&mut self, lock: K, owner: Owner) {
        self.claims.retain(|claim| !claim.belongs_to(lock, owner));
        self.grant(lock);
    }

    /// Grants a lock to its waiters in order, until one exceeds the limit.
    fn grant(&mut self, lock: K) {
        let mut holders = 0_u16;
        let mut limit = u16::MAX;
        for claim in self.claims.iter_mut().filter(|claim| claim.lock == lock) {
            limit = limit.min(claim.limit);
            if claim.token.is_none() {
                let number = self.grants.saturating_add(1);
                let token = Token::of_grant(number, claim.limit > 1);
                // Stop at the first waiter that does not fit, so that no later one overtakes it.
                // There is no token if all tokens are used up.
                if holders >= limit || token.is_none() {
                    return;
                }

                self.grants = number;
                claim.token = token;
                // The lease counts from the grant, not from the request.
                claim.until = self.elapsed.saturating_add(claim.time);
            }
            holders = holders.saturating_add(1);
        }
    }
}

impl<K: Copy + Eq, const CLAIMS: usize> Default for Table<K, CLAIMS> {
    fn default() -> Self {
        Self::new()
    }
}
