//! The advice for a member whose data cannot be used.
//!
//! A standalone node is told to start with an empty directory, which on a host would lose the
//! replicas of all groups. So such an error also carries its *lead*, the text before that advice.

use std::io::{self, ErrorKind};

use super::Reason;
use super::prelude::*;
use super::reason::Explained;
use crate::data::REJOIN;

/// What a host's replica is told in place of [`REJOIN`].
pub(super) const MOVE_MEMBER: &str =
    "replace only this member, with `move_member` from this host to itself";

/// An error whose text is `lead`, followed by the advice to join again.
pub(super) fn rejoin(kind: ErrorKind, lead: String) -> io::Error {
    let explained = Explained {
        reason: None,
        text: format!("{lead}{REJOIN}"),
        lead: Some(lead),
    };
    io::Error::new(kind, explained)
}

/// The lead of an error, if it advises an empty directory.
pub(super) fn lead_of(error: &io::Error) -> Option<String> {
    match (
        error.get_ref()?.downcast_ref::<Explained>(),
        Reason::of(error),
    ) {
        (
            Some(Explained {
                lead: Some(lead), ..
            }),
            _,
        ) => Some(lead.clone()),
        (_, Some(Reason::Damaged(cause))) => Some(format!("{cause}; ")),
        _ => None,
    }
}

/// Gives the advice for a host to an error with which a replica has failed to open.
pub(super) fn for_host(error: io::Error) -> io::Error {
    let lead = match lead_of(&error) {
        Some(lead) => lead,
        None if error.kind() == ErrorKind::InvalidData => format!("{error}; "),
        None => return error,
    };
    io::Error::new(error.kind(), lead + MOVE_MEMBER)
}
