//! The stable id of a node.
//!
//! A [`NodeId`] outlives configurations. Messages carry it, and operators type it. Within one
//! configuration a node also has a dense index, its [`Member`](crate::Member), for arrays and bit
//! sets. The 64 bits fit an EUI-64 hardware address, so a device can use that as its id.

use core::fmt;
use core::num::ParseIntError;
use core::str::FromStr;

/// The stable id of a node: any 64-bit number that is unique among all nodes that may ever
/// communicate.
///
/// ```
/// use quorum::NodeId;
///
/// const GATEWAY: NodeId = NodeId::new(0x00_12_4b_00_1c_a1_9f_02);
/// assert_eq!(GATEWAY.value(), 0x00_12_4b_00_1c_a1_9f_02);
///
/// // An id is printed and parsed in decimal.
/// assert_eq!(NodeId::from(7).to_string(), "7");
/// assert_eq!("7".parse(), Ok(NodeId::new(7)));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct NodeId(u64);

impl NodeId {
    /// The id with this value. Every value is valid, including zero.
    #[inline]
    #[must_use]
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// The number given to [`NodeId::new`].
    #[inline]
    #[must_use]
    pub const fn value(self) -> u64 {
        self.0
    }
}

impl From<u64> for NodeId {
    #[inline]
    fn from(value: u64) -> Self {
        Self(value)
    }
}

impl From<NodeId> for u64 {
    #[inline]
    fn from(id: NodeId) -> Self {
        id.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl FromStr for NodeId {
    type Err = ParseIntError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

/// The encoding is that of the `u64`. A timestamp or a vector clock of these ids then has one too.
///
/// ```
/// use quorum::NodeId;
/// use quorum::clocks::{Canonical, hybrid::{Stamp, Time}};
///
/// let stamp = Stamp { time: <Time>::from_bits(258), id: NodeId::new(7) };
/// let mut buffer = [0; Stamp::<NodeId>::LEN_MAX];
/// let bytes = stamp.to_bytes(&mut buffer)?;
/// assert_eq!(bytes[8..], [0, 0, 0, 0, 0, 0, 0, 7]);
/// assert_eq!(Stamp::from_bytes(bytes), Ok(stamp));
/// # Ok::<(), quorum::clocks::BufferTooSmall>(())
/// ```
#[cfg(feature = "clocks")]
impl clocks::Canonical for NodeId {
    const LEN_MAX: usize = u64::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], clocks::BufferTooSmall> {
        self.0.put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), clocks::DecodeError> {
        let (value, rest) = u64::take(bytes)?;
        Ok((Self(value), rest))
    }
}
