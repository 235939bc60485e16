//! Reconfiguration of a register.
//!
//! Every phase 1 quorum must intersect every phase 2 quorum. That can fail while some members use
//! the old configuration and others the new one.
//!
//! So each configuration has its own *epoch*, and [`Turn::stop`](super::Turn::stop) ends the epoch
//! by writing a final state (the *stop*), like any other change. Once that is chosen, every attempt
//! in the old epoch finds it in phase 1, and may not change it. Each member of the next epoch
//! starts with that state as its vote in the epoch's lowest ballot. Every new quorum thus holds it
//! from the start, and ballots of the old epoch no longer count.
//!
//! `[Rystsov18 §2.3]` adds and removes one member at a time: it grows the quorums of one phase,
//! rewrites all registers, and then grows the quorums of the other phase. That needs no pause, but
//! each step is a separate configuration that all members must reach, and a crash leaves the group
//! between two steps. Here reconfiguration takes one change and a pause of one round trip.
//!
//! # Failure cases
//!
//! - *The stop is proposed but not chosen.* As with any change, another proposer either finds and
//!   completes it, or preempts it. In the second case the caller is asked to decide again.
//! - *Two members stop concurrently.* One stop is chosen, and both members learn which.
//! - *A member misses the stop.* While a quorum of the old members is up, its next request returns
//!   the final state. Members that have moved on refuse it with a ballot of the next epoch:
//!   [`Dropped::LaterEpoch`](crate::synod::Dropped::LaterEpoch).

use quorum::Member;

use super::turn::{Kind, State};
use crate::synod::{Memory, Vote};
use crate::{Ballot, EnterError, enter};

impl<V: Clone> Memory<State<V>> {
    /// The state with which this member starts the next epoch. `last` is the state from
    /// [`Outcome::Stopped`](crate::register::Outcome::Stopped).
    ///
    /// Durably replace the current state with the result. From then on the member takes no part in
    /// the old epoch.
    ///
    /// For a member that has never stored the register, call this on the empty state,
    /// [`Memory::BLANK`]. For one that has deleted it from storage, call this on the result of
    /// [`above_in`](Self::above_in).
    ///
    /// # Errors
    ///
    /// [`EnterError`], also if the member receives the same final state twice. Its current state is
    /// then newer.
    pub fn enter(&self, last: &State<V>) -> Result<Self, EnterError> {
        if !last.is_stop() {
            return Err(EnterError::NotLast);
        }
        let epoch = last.origin.epoch().next().ok_or(EnterError::NoEpoch)?;
        enter::check(self.promised(), epoch)?;
        // All members get the same vote, and every ballot that they issue is higher.
        let ballot = Ballot::first(epoch, Member::FIRST);
        let value = State {
            kind: Kind::Value,
            ..last.clone()
        };
        Ok(Self::new(Some(ballot), Some(Vote { ballot, value })))
    }
}
