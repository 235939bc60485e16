//! Distributed locks and semaphores with leases, as the state machine of any replicated log.
//!
//! # The problem
//!
//! A process that has a lock can vanish, so a lock between machines is lent for a while. Somebody has to say when that while is over. All
//! replicas of the table have to say the same, though their clocks differ and each applies a command at another moment. And a holder can be
//! paused until long after its time without noticing.
//!
//! # The idea
//!
//! Commands bring the time along: each has a [`Stamp`], which the leader of the log puts on it. The table adds up what passed from one
//! stamp of a leader to its next, and counts nothing between two leaders. So the time of the table is the same on all replicas, it never
//! runs faster than a clock has measured, and no clocks have to agree. When the leader changes, leases become longer, never shorter.
//!
//! A client that waits has a claim, which is lent for a while too. It repeats its wish, and a client that has vanished leaves the queue.
//! Locks are granted in the order of the claims. Nobody overtakes, so a writer does not wait for readers that come after it.
//!
//! Each grant has a [`Token`] greater than all before. The holder makes a [`Lease`] of it, which gives the token while the time lasts.
//! There is no function that says "yes, it is yours": that could be wrong a moment later. The [`Fence`](crate::fence::Fence) at the
//! resource compares tokens, and protects it.
//!
//! # Exclusive, shared, counted
//!
//! They are one rule: each claim says how many may have the lock at the same time, itself included. See [`Mode`].
//!
//! # Duties of the state machine
//!
//! - Every command calls [`Table::handle_time`] with its stamp, then does what it wants, on all replicas.
//! - The leader puts the stamp on a command when it proposes it, also if the command comes from
//!   another machine. It takes the stamp from a [`Stamper`], which corrects a wrong clock.
//! - The table is part of every snapshot. It is a value: equal logs make equal tables.
//! - Clients repeat commands whose answer was lost. `raft_core::session` lets each take effect once.
//! - When [`Stamper::poll_timeout`] says so, the leader proposes a command that brings nothing but the time.
//! - After each command, [`Table::next_holder`] names the clients that have got a lock and have to be told.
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
//! The claims on one lock are the ephemeral, numbered entries of `[Hunt10]`. They vanish with their owner, the first one leads, and
//! [`Table::predecessor`] names the only other entry that a candidate has to watch. The token of the leader is its epoch.
//! `examples/leader.rs` does it.
//!
//! # Bounds
//!
//! `CLAIMS` claims, held or waiting, of all locks together, with some 40 bytes each. A lock that nobody claims takes nothing. A call looks
//! at each claim once, and once more for each lease that ends.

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

/// A client that claims locks: the number of its session, say. A client that comes back after a crash is another owner, or late requests of
/// its earlier life would count as its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Owner(pub u64);

/// How many may have a lock at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Mode {
    /// Nobody else.
    Exclusive,
    /// All that share it too.
    Shared,
    /// So many in all; 0 counts as 1. If claims differ, the smallest number among the holders counts.
    Counted(u16),
}

impl Mode {
    const fn limit(self) -> u16 {
        match self {
            Self::Exclusive | Self::Counted(0) => 1,
            Self::Shared => u16::MAX,
            Self::Counted(limit) => limit,
        }
    }
}

/// When a command was put into the log, by the clock of the leader that did it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamp {
    /// Whose clock it is: the term in which it leads. No two leaders have the same, nor one leader before and after a restart.
    pub term: u64,
    /// What it showed.
    pub at: Instant,
}

/// A lock that somebody has got.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Grant<K> {
    /// Which lock.
    pub lock: K,
    /// Its holder.
    pub owner: Owner,
    /// The number of the grant.
    pub token: Token,
    /// For how long, from the command on that is answered with this.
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
    /// Others are before it. Acquire it again before the time of the claim is over, to keep the place.
    Waits,
}

/// Why there is no claim. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum AcquireError {
    /// The table has no room for another claim. Try again later.
    Full,
    /// This owner has claimed the lock in another mode, and has to release it first: two that both keep a shared lock and wait for the
    /// exclusive one would wait for ever.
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

/// No lock is held under this token any more: it was released, or its time was over. Nothing changed.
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
    limit: u16,
    token: Option<Token>,
    time: Duration,
    /// Until then in the time of the table.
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

    fn is_of(&self, lock: K, owner: Owner) -> bool {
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
    /// In the order in which they came. Of one lock, those that hold it stand before those that wait.
    claims: Vec<Claim<K>, CLAIMS>,
    /// So many there were.
    grants: u64,
    /// What all leaders together have measured.
    elapsed: Duration,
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

    /// A command of the log was stamped then. Leases end, and those whose turn it is get their locks.
    ///
    /// The table believes every stamp, so take stamps from a [`Stamper`].
    pub fn handle_time(&mut self, stamp: Stamp) {
        if stamp.term == self.latest.term {
            let passed = stamp.at.saturating_since(self.latest.at);
            self.elapsed = self.elapsed.saturating_add(passed);
            self.latest.at = self.latest.at.max(stamp.at);
        } else {
            self.latest = stamp;
        }
        // The latest first: a client that waits and has vanished leaves before its turn can come.
        while let Some(claim) = self.find_last(|claim, elapsed| claim.until <= elapsed) {
            self.remove(claim.lock, claim.owner);
        }
    }

    /// Claims a lock for `time`, or keeps the claim for as long from now on: a client that waits repeats this, and a holder may.
    ///
    /// A shorter `time` shortens the claim, so a holder drops its earlier [`Lease`] before it asks
    /// for one.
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
        match self.claims.iter_mut().find(|it| it.is_of(lock, owner)) {
            Some(claim) if claim.limit != limit => return Err(AcquireError::OtherMode),
            Some(claim) => (claim.time, claim.until) = (time, until),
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

    /// Keeps a lock for as long from now on as it was claimed for.
    ///
    /// # Errors
    ///
    /// [`Stale`].
    pub fn renew(&mut self, token: Token) -> Result<Grant<K>, Stale> {
        let claim = self.claims.iter_mut().find(|it| it.token == Some(token));
        let claim = claim.ok_or(Stale)?;
        claim.until = self.elapsed.saturating_add(claim.time);
        claim.grant().ok_or(Stale)
    }

    /// Gives a lock back.
    ///
    /// A wish for the same lock can overtake this on its way, and is answered with the old grant. So a client takes no lease with a token
    /// that it has released, but releases it again.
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
        self.grants = self.grants.max(token.value() >> 1);
        Ok(())
    }

    /// An owner is gone for good: its session has ended. All that it claims is free.
    pub fn handle_vanished(&mut self, owner: Owner) {
        while let Some(claim) = self.find_last(|claim, _| claim.owner == owner) {
            self.remove(claim.lock, owner);
        }
    }

    /// When the leader of this term shall propose a command with nothing but the time, by its own clock: a lease ends then. One at a time
    /// is enough. A new leader does so at once, for only then time goes on.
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

    /// Whose claim on this lock stands right before that of `owner`, which has nobody else to watch. `None` if it is the first.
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
        self.claims.iter().find(|claim| claim.is_of(lock, owner))
    }

    fn find_last(&self, is_meant: impl Fn(&Claim<K>, Duration) -> bool) -> Option<Claim<K>> {
        let mut claims = self.claims.iter().rev();
        claims.find(|claim| is_meant(claim, self.elapsed)).copied()
    }

    fn remove(&mut self, lock: K, owner: Owner) {
        self.claims.retain(|claim| !claim.is_of(lock, owner));
        self.grant(lock);
    }

    /// Grants a lock to those that wait, in their order, up to the first that does not fit.
    fn grant(&mut self, lock: K) {
        let (mut holders, mut limit) = (0_u16, u16::MAX);
        for claim in self.claims.iter_mut().filter(|claim| claim.lock == lock) {
            limit = limit.min(claim.limit);
            if claim.token.is_none() {
                let number = self.grants.saturating_add(1);
                let token = Token::of_grant(number, claim.limit > 1);
                if holders >= limit || token.is_none() {
                    return;
                }
                self.grants = number;
                claim.token = token;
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
