//! The configuration of a device: its group, its id, its peers and its timeouts.
//!
//! A *device* is one replica of the settings map. `VALUE` and `PEERS` are the const parameters of
//! [`Replica`](crate::Replica): the length of the longest value, and the most peers.

use clocks::Duration;
use quorum::NodeId;

use crate::MESSAGE_BYTES_MAX;

/// The configuration of one device. Every field except `group` can change at a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Config<'a> {
    /// The id of the group of devices that share the settings. Messages and stored records of
    /// another group are refused.
    pub group: u32,
    /// This device's id, at most 255. A replacement may take the id of the device that it replaces.
    pub node: NodeId,
    /// The devices to sync with. The list may include this device, so all can use the same list.
    ///
    /// Changes are relayed, so a device need not list all others. It is enough that neighbours list
    /// each other, and that these pairs connect the whole group. If `PEERS` is larger than the
    /// list, the spare slots go to other devices of the group that make contact.
    pub peers: &'a [NodeId],
    /// The timeout of a request, which doubles with each retry. It should exceed the time that
    /// all peers need to answer and to write to flash: on LoRa at SF9, about 2 seconds for each
    /// peer. A [`Runner`](crate::Runner) adds the time of its own sends. The default is 1 second.
    pub retry_interval: Duration,
    /// The time between requests to a peer that is in sync, and the longest timeout for a peer that
    /// is silent. Up to a quarter is added at random to both intervals. The default is 10 minutes.
    pub idle_interval: Duration,
    /// The longest message to send, at least `VALUE + 28`. The default and the upper limit is
    /// [`MESSAGE_BYTES_MAX`]. A [`Runner`](crate::Runner) lowers it to what its link carries.
    pub message_bytes_max: usize,
}

impl<'a> Config<'a> {
    /// A configuration with the default intervals and message size.
    #[must_use]
    pub const fn new(group: u32, node: NodeId, peers: &'a [NodeId]) -> Self {
        Self {
            group,
            node,
            peers,
            retry_interval: Duration::from_secs(1),
            idle_interval: Duration::from_secs(600),
            message_bytes_max: MESSAGE_BYTES_MAX,
        }
    }
}
