//! Hand-written `serde` implementations.

use core::num::NonZeroU8;

use clocks::Duration;
use quorum::NodeId;
use serde::de::Error;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Config, ConfigBuilder, Entries, InFlight};

/// The largest `lease_share`: the whole period in which followers refuse to vote, in units of
/// 2^-32. It corresponds to zero drift in [`ConfigBuilder::lease`]. With a larger share, another
/// leader could be elected during a lease.
const LEASE_SHARE_MAX: u64 = 1 << 32;

/// Deserializes a [`Config`] without validating it. The fields are in the same order as in
/// `Config`, which documents them.
#[derive(Deserialize)]
#[serde(remote = "Config", rename = "Config")]
struct Unchecked {
    id: NodeId,
    election_timeout_min: Duration,
    election_timeout_max: Duration,
    heartbeat_interval: Duration,
    persist_timeout: Duration,
    frame_bytes_max: usize,
    lease_share: Option<u64>,
    in_flight: InFlight,
    uncommitted_bytes_max: u32,
    lends: bool,
    hold_longest: Duration,
    hold_percent: u8,
    quiet_after: Option<NonZeroU8>,
    priority: u8,
    commands_version: u8,
    are_members_alike: bool,
    #[serde(skip)]
    has_fixed_timeouts: bool,
}

/// Refuses what [`ConfigBuilder::build`] refuses.
impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let config = Unchecked::deserialize(deserializer)?;
        if config.lease_share > Some(LEASE_SHARE_MAX) {
            return Err(D::Error::custom("`lease_share` must be at most 2^32"));
        }
        let heartbeats = config.quiet_after.map(|count| u64::from(count.get()));
        let builder = ConfigBuilder {
            quiet_after: heartbeats.map(|count| config.heartbeat_interval.saturating_mul(count)),
            config,
        };
        builder.build().map_err(D::Error::custom)
    }
}

/// One list of bytes, even if the entries wrap around the end of the log window.
impl Serialize for Entries<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = serializer.serialize_seq(Some(self.len()))?;
        for byte in self.slices().into_iter().flatten() {
            bytes.serialize_element(byte)?;
        }
        bytes.end()
    }
}

/// Borrows from the input, as `&[u8]` does. That works in postcard, but not in JSON.
impl<'de: 'a, 'a> Deserialize<'de> for Entries<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Entries::from_bytes)
    }
}
