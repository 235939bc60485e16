//! Queries for the holders of locks in the replicated lock [`Table`], and the call that withdraws a
//! waiting request.
//!
//! A *claim* is one client's request for one lock, either granted or waiting. The table knows only
//! the time of its latest command, so it cannot tell a caller how long a grant still lasts. These
//! answers therefore have no duration, and cannot be turned into a [`Lease`](super::Lease).

use super::{Owner, Table};
use crate::fence::Token;

/// An owner that has been granted a lock. It calls [`Table::renew`] to get a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Holder<K> {
    /// The lock.
    pub lock: K,
    /// Its holder.
    pub owner: Owner,
    /// The fencing token of the grant.
    pub token: Token,
}

/// The status of a claim, as of the latest command.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Status {
    /// The lock was granted with this token. [`Table::renew`] gives a lease.
    Holding(Token),
    /// Other claims come first.
    Waiting,
}

impl<K: Copy + Eq, const CLAIMS: usize> Table<K, CLAIMS> {
    /// The status of a claim, if there is one.
    #[must_use]
    pub fn status(&self, lock: K, owner: Owner) -> Option<Status> {
        let token = self.claim(lock, owner)?.token;
        Some(token.map_or(Status::Waiting, Status::Holding))
    }

    /// The holder with the smallest token above `after`, which is the next one to notify.
    #[must_use]
    pub fn next_holder(&self, after: Option<Token>) -> Option<Holder<K>> {
        // `None` sorts before every token, so this also skips the waiting claims.
        let later = self.claims.iter().filter(|claim| claim.token > after);
        let claim = later.min_by_key(|claim| claim.token)?;
        Some(Holder {
            lock: claim.lock,
            owner: claim.owner,
            token: claim.token?,
        })
    }

    /// Removes a waiting claim. If the lock has already been granted, nothing changes, and this
    /// returns the token to [`release`](Self::release).
    pub fn stop_waiting(&mut self, lock: K, owner: Owner) -> Option<Token> {
        let token = self.claim(lock, owner)?.token;
        if token.is_none() {
            self.remove(lock, owner);
        }
        token
    }
}
