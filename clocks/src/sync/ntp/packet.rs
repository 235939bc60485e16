//! The 48-byte NTP packet, and its wire format. `[Mills10]` is RFC 5905.
//!
//! The fields are encoded in the order of their declaration, big-endian, through the crate's
//! [`Canonical`] trait, whose `put` encodes and whose `take` decodes. Nothing is validated here,
//! because [`Exchange`](super::Exchange) does that.

use crate::{BufferTooSmall, Canonical, DecodeError, Duration};

use super::Timestamp;

/// An NTP packet without extension fields [Mills10 §7.3].
///
/// Any 48 bytes decode to a packet, which encodes to the same bytes. A client builds requests and
/// validates responses with [`Exchange`](super::Exchange). A device that knows the time can act as
/// a server by filling in a response:
///
/// ```
/// use clocks::WallTime;
/// use clocks::sync::ntp::{Header, Leap, Packet, Short, Timestamp};
///
/// fn answer(question: &Packet, heard: WallTime, now: WallTime) -> Packet {
///     Packet {
///         header: Header::server(Leap::NoWarning),
///         stratum: 1,
///         precision: -20, // 2^-20 s, about a microsecond
///         reference_id: *b"GPS\0",
///         reference: Timestamp::at(heard),
///         origin: question.transmit,
///         receive: Timestamp::at(heard),
///         transmit: Timestamp::at(now),
///         ..Packet::default()
///     }
/// }
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Packet {
    /// The leap indicator, the version and the mode.
    pub header: Header,
    /// The server's distance from a reference clock, from 1 to 15. 16 means unsynchronised. 0 marks
    /// a kiss-o'-death packet ([`Kiss`](super::Kiss)), which asks the client to slow down or stop.
    pub stratum: u8,
    /// The poll interval, in log2 seconds. This crate ignores it.
    pub poll: i8,
    /// The precision of the sender's clock, in log2 seconds.
    pub precision: i8,
    /// The round-trip delay between the server and its reference clock.
    pub root_delay: Short,
    /// The server's maximum error against its reference clock, in addition to half the root delay.
    pub root_dispersion: Short,
    /// The id of the reference clock, or the code of a [`Kiss`](super::Kiss).
    pub reference_id: [u8; 4],
    /// When the server's clock was last set.
    pub reference: Timestamp,
    /// The [`transmit`](Packet::transmit) field of the request.
    pub origin: Timestamp,
    /// When the server received the request.
    pub receive: Timestamp,
    /// When the packet was sent. In a request, it holds the nonce.
    pub transmit: Timestamp,
}

impl Packet {
    /// The length of every packet, in bytes.
    pub const LEN: usize = 48;

    /// The packet in its wire format.
    #[must_use]
    pub fn encode(&self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        // The buffer has exactly the right size, so this cannot fail.
        let _ = self.put(&mut bytes);
        bytes
    }
}

impl Canonical for Packet {
    const LEN_MAX: usize = Self::LEN;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let buffer = self.header.0.put(buffer)?;
        let buffer = self.stratum.put(buffer)?;
        let buffer = self.poll.to_be_bytes().put(buffer)?;
        let buffer = self.precision.to_be_bytes().put(buffer)?;
        let buffer = self.root_delay.0.put(buffer)?;
        let buffer = self.root_dispersion.0.put(buffer)?;
        let buffer = self.reference_id.put(buffer)?;
        let buffer = self.reference.put(buffer)?;
        let buffer = self.origin.put(buffer)?;
        let buffer = self.receive.put(buffer)?;
        self.transmit.put(buffer)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (header, bytes) = Canonical::take(bytes)?;
        let (stratum, bytes) = Canonical::take(bytes)?;
        let (poll, bytes) = Canonical::take(bytes)?;
        let (precision, bytes) = Canonical::take(bytes)?;
        let (root_delay, bytes) = Canonical::take(bytes)?;
        let (root_dispersion, bytes) = Canonical::take(bytes)?;
        let (reference_id, bytes) = Canonical::take(bytes)?;
        let (reference, bytes) = Canonical::take(bytes)?;
        let (origin, bytes) = Canonical::take(bytes)?;
        let (receive, bytes) = Canonical::take(bytes)?;
        let (transmit, bytes) = Canonical::take(bytes)?;
        let packet = Self {
            header: Header(header),
            stratum,
            poll: i8::from_be_bytes(poll),
            precision: i8::from_be_bytes(precision),
            root_delay: Short(root_delay),
            root_dispersion: Short(root_dispersion),
            reference_id,
            reference,
            origin,
            receive,
            transmit,
        };
        Ok((packet, bytes))
    }
}

/// The first byte of a packet. From the highest bit down, it has the leap indicator (2 bits), the
/// version (3 bits) and the mode (3 bits).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Header(u8);

const VERSION: u8 = 4;
const MODE_CLIENT: u8 = 3;
const MODE_SERVER: u8 = 4;

impl Header {
    /// The header of a client request.
    pub const CLIENT: Self = Self(VERSION << 3 | MODE_CLIENT);

    /// The header of a server response.
    #[must_use]
    pub const fn server(leap: Leap) -> Self {
        let leap = match leap {
            Leap::NoWarning => 0,
            Leap::LongMinute => 1,
            Leap::ShortMinute => 2,
            Leap::Unsynchronised => 3,
        };
        Self(leap << 6 | VERSION << 3 | MODE_SERVER)
    }

    /// The leap indicator.
    #[must_use]
    pub const fn leap(self) -> Leap {
        match self.0 >> 6 {
            0 => Leap::NoWarning,
            1 => Leap::LongMinute,
            2 => Leap::ShortMinute,
            _ => Leap::Unsynchronised,
        }
    }

    /// The protocol version, from 0 to 7. The current one is 4.
    #[must_use]
    pub const fn version(self) -> u8 {
        self.0 >> 3 & 7
    }

    /// Whether the packet is a server response (mode 4).
    #[must_use]
    pub const fn is_server(self) -> bool {
        self.0 & 7 == MODE_SERVER
    }
}

/// The leap indicator: an upcoming leap second, or an unsynchronised server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Leap {
    /// No leap second is announced.
    NoWarning,
    /// The last minute of the day has 61 seconds.
    LongMinute,
    /// The last minute of the day has 59 seconds.
    ShortMinute,
    /// The server is not synchronised.
    Unsynchronised,
}

/// The NTP short format: a 32-bit duration in units of 2^-16 s (about 15 µs), up to 18 hours.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Short(u32);

impl Short {
    /// Creates a value from its wire representation.
    #[inline]
    #[must_use]
    pub const fn from_bits(bits: u32) -> Self {
        Self(bits)
    }

    /// The duration, rounded up to a microsecond because it is part of an error bound.
    #[must_use]
    pub fn duration(self) -> Duration {
        Duration::from_micros((u64::from(self.0) * 1_000_000).div_ceil(1 << 16))
    }
}
