//! Versions of operations, which gate what may enter the log during a rolling upgrade.
//!
//! A node that cannot decode a log entry stops, and stops again at every restart. So each operation
//! has a [`Version`], and each node reports the latest that it supports when a peer
//! [connects](crate::io::transport::handshake). The leader
//! [refuses](crate::replicate::replica::Replica::objection) a version that the previous release
//! lacks until all members are connected and support it. Once the log has that version, an older
//! node is [cut off](crate::io::transport::Links::require), so that it receives nothing that would
//! stop it.
//!
//! No member is asked about a version up to [`Version::READ_BY_ALL`]. A member that is away may
//! still run a release that lacks it, but such a member is refused until it is upgraded.
//!
//! The *kinds* below are the first byte of an encoded operation. The module
//! [`operation`](crate::state::operation) has their table.

use core::fmt;

/// A version of operations. A program decodes all versions up to its [latest](Version::LATEST).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u8);

impl Version {
    /// The operations that every release decodes.
    pub const FIRST: Self = Self(1);
    /// Transactions, comparisons, and the other operations of kinds 11 to 16.
    pub const SECOND: Self = Self(2);
    /// Hashes, streams, published messages, and the other operations of kinds 17 to 21.
    pub const THIRD: Self = Self(3);
    /// `RENAME`, `COPY`, `SETRANGE` and `INCRBYFLOAT`. From its first operation on, every entry of
    /// the log has a [budget](crate::base::budget).
    pub const FOURTH: Self = Self(4);
    /// Lists, sets and sorted sets.
    pub const FIFTH: Self = Self(5);
    /// Sharding.
    pub const SIXTH: Self = Self(6);
    /// Kinds 32 to 63. From its first operation on, strings may have 16 MiB, and deleting a range
    /// costs the same at any size.
    pub const SEVENTH: Self = Self(7);
    /// Kind 66. From its first operation on, `INCRBYFLOAT` and `HINCRBYFLOAT` add in decimal.
    pub const EIGHTH: Self = Self(8);
    /// The latest version that the previous release decodes. Every peer decodes it, because
    /// `node-io` refuses older releases.
    pub const READ_BY_ALL: Self = Self::EIGHTH;
    /// The version of an operation that exists only to test upgrades.
    #[cfg(feature = "trial")]
    pub const TRIAL: Self = Self(200);
    /// The latest version that this program decodes.
    #[cfg(not(feature = "trial"))]
    pub const LATEST: Self = Self::EIGHTH;
    /// The latest version that this program decodes.
    #[cfg(feature = "trial")]
    pub const LATEST: Self = Self::TRIAL;

    /// The version with this number, whether or not this program knows it.
    pub const fn new(number: u8) -> Self {
        Self(number)
    }

    /// The plain number.
    pub const fn number(self) -> u8 {
        self.0
    }
}

impl Default for Version {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}
