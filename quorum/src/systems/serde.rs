//! Deserialization of the quorum systems that have a safety condition.
//!
//! Each such type names one of the structs here in `#[serde(try_from)]`. `serde` reads the fields
//! into that struct, and the conversion calls the public constructor. So deserialization cannot
//! create an invalid threshold, or quorums that do not intersect.

use serde::Deserialize;

use super::{ElectCommit, Fast, ReadWrite, Threshold, ThresholdError, fast};
use crate::intersection::IntersectionError;
use crate::{MemberSet, System};

#[derive(Deserialize)]
#[serde(rename = "Threshold")]
pub(super) struct UncheckedThreshold {
    members: MemberSet,
    size: usize,
}

impl TryFrom<UncheckedThreshold> for Threshold {
    type Error = ThresholdError;

    fn try_from(unchecked: UncheckedThreshold) -> Result<Self, ThresholdError> {
        Self::new(unchecked.members, unchecked.size)
    }
}

#[derive(Deserialize)]
#[serde(rename = "ReadWrite")]
pub(super) struct UncheckedReadWrite<R, W> {
    read: R,
    write: W,
}

impl<R: System, W: System> TryFrom<UncheckedReadWrite<R, W>> for ReadWrite<R, W> {
    type Error = IntersectionError;

    fn try_from(unchecked: UncheckedReadWrite<R, W>) -> Result<Self, IntersectionError> {
        Self::new(unchecked.read, unchecked.write)
    }
}

#[derive(Deserialize)]
#[serde(rename = "ElectCommit")]
pub(super) struct UncheckedElectCommit<E, C> {
    elect: E,
    commit: C,
}

impl<E: System, C: System> TryFrom<UncheckedElectCommit<E, C>> for ElectCommit<E, C> {
    type Error = IntersectionError;

    fn try_from(unchecked: UncheckedElectCommit<E, C>) -> Result<Self, IntersectionError> {
        Self::new(unchecked.elect, unchecked.commit)
    }
}

/// Only the classic quorums are stored, because the fast ones are computed from them.
#[derive(Deserialize)]
#[serde(rename = "Fast")]
pub(super) struct UncheckedFast {
    classic: Threshold,
}

impl TryFrom<UncheckedFast> for Fast {
    type Error = IntersectionError;

    fn try_from(unchecked: UncheckedFast) -> Result<Self, IntersectionError> {
        fast(unchecked.classic.members(), unchecked.classic.size())
    }
}
