//! A Dynamo-style register with sloppy quorums, hinted handoff and read repair. It is **not
//! linearizable**.
//!
//! The *owners* of the register are the [`Replica`](super::Replica)s that normally hold it, and a
//! *stand-in* is a fallback node. Three mechanisms keep the register available `[DeCandia07 §4.6]`:
//!
//! - *Sloppy quorums.* The [`Client`] asks a [`StandIn`] instead of each silent owner.
//! - *Hinted handoff.* A stand-in stores the value together with the owners that it is meant for,
//!   and offers it to them until they have it.
//! - *Read repair.* A read answers first, and then sends the latest value to the owners that showed
//!   an older one.
//!
//! # Guarantees
//!
//! Let `W` be the size of a write quorum. A completed write is durable on `W` members. When the
//! faults end, `W` owners get that value or a later one. A read returns only values that were
//! written.
//!
//! # Limits
//!
//! A read can miss a completed write even if `R + W > N`, because the two may have asked different
//! members. A write takes one round and is ordered by the caller's stamp, so the last writer wins
//! and the other value is lost. Take the stamps from a hybrid clock. Never let a linearizable
//! [`Client`](super::Client) and a sloppy one share a register.

mod client;
mod stand_in;

use quorum::MemberSet;
use quorum::systems::{Sizes, Sloppy, ThresholdError};

pub use client::Client;
pub use stand_in::{Hint, StandIn};

/// The members of a sloppy register, and how many of them have to answer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Quorums {
    read: Sloppy,
    write: Sloppy,
    owners: MemberSet,
    stand_ins: MemberSet,
}

impl Quorums {
    /// Creates quorums of the given `sizes` among the owners and stand-ins. An owner is never a
    /// stand-in.
    ///
    /// # Errors
    ///
    /// [`ThresholdError`]: a size is 0, or more than there are owners.
    pub fn new(
        owners: MemberSet,
        stand_ins: MemberSet,
        sizes: Sizes,
    ) -> Result<Self, ThresholdError> {
        Ok(Self {
            read: Sloppy::new(owners, stand_ins, sizes.read)?,
            write: Sloppy::new(owners, stand_ins, sizes.write)?,
            owners,
            stand_ins: stand_ins - owners,
        })
    }
}

/// [`Quorums`] are serialised as the arguments of [`Quorums::new`], which checks them. An owner
/// among the stand-ins counts once, so it is written only as an owner.
#[cfg(feature = "serde")]
mod stored {
    use quorum::MemberSet;
    use quorum::systems::Sizes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Quorums;

    #[derive(Serialize, Deserialize)]
    #[serde(rename = "Quorums")]
    struct Arguments {
        owners: MemberSet,
        stand_ins: MemberSet,
        sizes: Sizes,
    }

    impl Serialize for Quorums {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let arguments = Arguments {
                owners: self.owners,
                stand_ins: self.stand_ins,
                sizes: Sizes {
                    read: self.read.strict().size(),
                    write: self.write.strict().size(),
                },
            };
            arguments.serialize(serializer)
        }
    }

    impl<'de> Deserialize<'de> for Quorums {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let args = Arguments::deserialize(deserializer)?;
            Self::new(args.owners, args.stand_ins, args.sizes).map_err(D::Error::custom)
        }
    }
}
