//! The check that a member enters each *epoch* (period of fixed membership) only once.
//!
//! A member can receive the final state of an epoch several times: from several members, or as a
//! retransmission. The first copy replaces the member's acceptor state. A later copy would
//! overwrite promises and votes of the new epoch, and could lose an acknowledged write. So every
//! `enter` method takes the current state and checks it.

use core::fmt;

use crate::{Ballot, Epoch};

/// Why a member cannot enter an epoch. Its state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum EnterError {
    /// The member has already taken part in that epoch or a later one. Keep its current state,
    /// which is newer.
    Entered,
    /// The state passed in is not the final state of an epoch.
    #[doc(alias = "NotFinalState")]
    NotLast,
    /// The state passed in ended the last possible epoch, so there is no next one.
    NoEpoch,
}

impl fmt::Display for EnterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Entered => "this member has already entered the epoch; keep its current state",
            Self::NotLast => "the state is not the final state of an epoch",
            Self::NoEpoch => "there is no later epoch",
        })
    }
}

impl core::error::Error for EnterError {}

/// Checks that a member whose promise is `promised` has not entered `epoch` yet.
pub(crate) fn check(promised: Option<Ballot>, epoch: Epoch) -> Result<(), EnterError> {
    match promised {
        Some(promised) if promised.epoch() >= epoch => Err(EnterError::Entered),
        Some(_) | None => Ok(()),
    }
}
