//! The way into the next epoch, which each member goes once.
//!
//! What an epoch ended with reaches a member more than once: from several members, and again after lost answers. The first time it
//! takes the place of what the member had. Later it would take the place of promises and votes of the new epoch, and an
//! acknowledged write could be lost with them. So those who enter show what they have.

use core::fmt;

use crate::{Ballot, Epoch};

/// Why a member does not begin an epoch with what was handed over. What it has stays as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum EnterError {
    /// It has taken part in that epoch or a later one already, and what it has is newer: go on with that.
    Entered,
    /// The state did not end an epoch.
    NotLast,
    /// There is no later epoch.
    NoEpoch,
}

impl fmt::Display for EnterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Entered => "this member has begun the epoch already: what it has is newer",
            Self::NotLast => "the state did not end an epoch",
            Self::NoEpoch => "there is no later epoch",
        })
    }
}

impl core::error::Error for EnterError {}

/// Whether a member that has promised this may begin `epoch`.
pub(crate) fn check(promised: Option<Ballot>, epoch: Epoch) -> Result<(), EnterError> {
    match promised {
        Some(promised) if promised.epoch() >= epoch => Err(EnterError::Entered),
        Some(_) | None => Ok(()),
    }
}
