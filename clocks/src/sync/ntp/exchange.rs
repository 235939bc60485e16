//! One NTP request, and the validation of its response.
//!
//! An [`Exchange`] remembers when the request was sent (T1), and its nonce. The response says when
//! the server received the request (T2) and when it answered (T3), and arrives at T4.
//! [`Exchange::judge`] validates it, and computes a [`Sample`]: the offset of wall time from the
//! local clock, with an error bound. The caller does the I/O. `[Mills10]` is RFC 5905.

use core::fmt;

use crate::bounded::Drift;
use crate::sync::{Path, path};
use crate::{Duration, Estimate, Instant, WallTime};

use super::{Header, Leap, Packet, Timestamp};

/// The client's assumptions about its clock and its network. All error bounds depend on them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Assumptions {
    /// The earliest time that a server may report, even a wrong one. It selects the NTP era; see
    /// [`Timestamp::wall`]. The default is 1 January 1970, which works until February 2106.
    pub pivot: WallTime,
    /// The local oscillator's maximum drift. The default is 100 ppm, which holds for cheap and cold
    /// crystals too. The 15 ppm of [Mills10 §7.2] hold only for a clock whose frequency is
    /// corrected, and this client never steers its clock. An RC oscillator needs far more.
    pub drift: Drift,
    /// The resolution of the local clock. The default is 1 ms, the usual tick of an RTOS. Lower it
    /// for a finer clock, which narrows the error bound, and raise it for a longer tick.
    pub precision: Duration,
    /// What is known about the paths to all servers. The default assumes nothing, so the whole
    /// delay may be in one direction, and the error is half of it.
    pub path: Path,
    /// The maximum error of a usable sample. The default is 1 s.
    pub error_max: Duration,
}

impl Default for Assumptions {
    fn default() -> Self {
        Self {
            pivot: WallTime::EPOCH,
            drift: Drift::from_ppb(100_000),
            precision: Duration::from_millis(1),
            path: Path::default(),
            error_max: Duration::from_secs(1),
        }
    }
}

/// A request in flight.
///
/// ```
/// use clocks::sync::ntp::{Assumptions, Exchange, Header, Leap, Nonces, Packet, Timestamp};
/// use clocks::{Duration, Instant, WallTime};
///
/// let mut nonces = Nonces::new([3, 4]); // two random numbers
/// let exchange = Exchange::new(Instant::from_micros(1_000), nonces.draw());
/// let question = exchange.question().encode(); // send it
///
/// // The server receives it after 2 ms and responds at once. The response takes another 2 ms.
/// let heard = Timestamp::at(WallTime::from_micros(1_800_000_000_000_000));
/// let answer = Packet {
///     header: Header::server(Leap::NoWarning),
///     stratum: 1,
///     precision: -20,
///     origin: exchange.question().transmit,
///     receive: heard,
///     transmit: heard,
///     ..Packet::default()
/// };
/// let sample = exchange.judge(Instant::from_micros(5_000), &answer, &Assumptions::default()).unwrap();
/// assert_eq!(sample.estimate.offset.as_micros(), 1_799_999_999_997_000);
/// assert_eq!(sample.delay, Duration::from_millis(4));
/// // Half the delay, this clock's precision, and 1 µs each for the server's and for drift.
/// assert_eq!(sample.estimate.error, Duration::from_micros(3_002));
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Exchange {
    /// The local time at which the request was sent (T1).
    sent_at: Instant,
    /// The request's transmit timestamp, which the response must echo as its origin.
    nonce: Timestamp,
}

impl Exchange {
    /// Starts an exchange with the nonce `mark`, which must come from [`Nonces`](super::Nonces).
    ///
    /// Read `now` just before sending, because any time in between counts as network delay.
    #[must_use]
    pub const fn new(now: Instant, mark: Timestamp) -> Self {
        Self {
            sent_at: now,
            nonce: mark,
        }
    }

    /// The request packet. It reveals nothing about the client's clock.
    #[must_use]
    pub fn question(&self) -> Packet {
        Packet {
            header: Header::CLIENT,
            transmit: self.nonce,
            ..Packet::default()
        }
    }

    /// Validates the response `answer`, which arrived at `now`, and turns it into a sample. Drop
    /// the exchange once it has produced a sample, or a duplicate of the response would produce
    /// another.
    ///
    /// # Errors
    ///
    /// [`Refusal`]. After [`Refusal::Bogus`], the real response may still arrive.
    #[doc(alias = "validate")]
    pub fn judge(
        &self,
        now: Instant,
        answer: &Packet,
        assumptions: &Assumptions,
    ) -> Result<Sample, Refusal> {
        self.check(answer)?;

        // The time for which the server held the request, T3 - T2.
        let processing = answer
            .transmit
            .since(answer.receive)
            .ok_or(Refusal::Impossible)?;
        let elapsed = now.saturating_since(self.sent_at);
        let imprecision = precision(answer.precision).saturating_add(assumptions.precision);

        // Neither packet can arrive before it was sent, which bounds the offset on both sides. A
        // known minimum delay narrows the bounds, and imprecise clock readings widen them.
        let server_received = i128::from(answer.receive.wall(assumptions.pivot).as_micros());
        let server_sent = server_received.saturating_add(i128::from(processing.as_micros()));
        let delay_min = i128::from(assumptions.path.one_way_min().as_micros())
            .saturating_sub(i128::from(imprecision.as_micros()));
        let offset_max = server_received - i128::from(self.sent_at.as_micros()) - delay_min;
        let offset_min = server_sent - i128::from(now.as_micros()) + delay_min;
        let drift = assumptions.drift;
        let mut estimate = path::estimate((self.sent_at, now), (offset_min, offset_max), drift)
            .map_err(|_| Refusal::Impossible)?;
        // The estimate holds throughout the exchange, so it can be dated at the end.
        estimate.at = now;

        // Add the root distance, which is the server's own error against its reference clock.
        let half_root_delay = answer.root_delay.duration().as_micros().div_ceil(2);
        estimate.error = estimate
            .error
            .saturating_add(Duration::from_micros(half_root_delay))
            .saturating_add(answer.root_dispersion.duration());
        if estimate.error > assumptions.error_max {
            return Err(Refusal::TooInexact);
        }

        Ok(Sample {
            estimate,
            delay: elapsed
                .saturating_sub(processing)
                .max(assumptions.precision),
        })
    }

    /// Checks that the packet is the response to this request, from a synchronised server.
    fn check(&self, response: &Packet) -> Result<(), Refusal> {
        // The nonce is checked first, so that an off-path attacker cannot forge a kiss-o'-death
        // packet either.
        if !response.header.is_server() || response.origin != self.nonce {
            return Err(Refusal::Bogus);
        }
        // Old servers respond with version 3, whose fields have the same meaning.
        if !matches!(response.header.version(), 3 | 4) {
            return Err(Refusal::Version(response.header.version()));
        }
        // Stratum 0 marks a kiss-o'-death packet, whose reference id holds the code. But a server
        // also sends the stratum 16 as 0 [Mills10 §7.3], and may then give no code.
        if response.stratum == 0 {
            return Err(match response.reference_id {
                [0, 0, 0, 0] => Refusal::Unsynchronised,
                code => Refusal::Kiss(Kiss::from(code)),
            });
        }

        // Stratum 16 means that the server is not synchronised, and higher ones are reserved.
        let is_synchronised = response.stratum < 16
            && response.header.leap() != Leap::Unsynchronised
            && response.receive != Timestamp::UNKNOWN
            && response.transmit != Timestamp::UNKNOWN;
        if is_synchronised {
            Ok(())
        } else {
            Err(Refusal::Unsynchronised)
        }
    }
}

/// Converts the precision field of a packet, which means `2^exponent` seconds, to a duration that
/// is rounded up to a microsecond.
fn precision(exponent: i8) -> Duration {
    // The shift rounds down, so a negative exponent adds one microsecond.
    let power = u32::from(exponent.unsigned_abs());
    let micros_per_second = 1_000_000u64;
    Duration::from_micros(if exponent < 0 {
        micros_per_second
            .checked_shr(power)
            .unwrap_or(0)
            .saturating_add(1)
    } else {
        1u64.checked_shl(power)
            .unwrap_or(u64::MAX)
            .saturating_mul(micros_per_second)
    })
}

/// The result of one exchange.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Sample {
    /// The offset when the response arrived. Its error includes the server's own error against its
    /// reference clock (the root distance).
    pub estimate: Estimate,
    /// The round-trip network delay.
    pub delay: Duration,
}

/// Why a response did not yield a [`Sample`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refusal {
    /// The datagram is shorter than an NTP packet, so it is truncated or of another protocol. Drop
    /// it.
    TooShort,
    /// The packet matches no outstanding request: it is stale, duplicated or forged. Drop it.
    Bogus,
    /// The response has an unsupported protocol version. Use another server.
    Version(u8),
    /// The server sent a kiss-o'-death packet. Follow the [`Kiss`] code.
    Kiss(Kiss),
    /// The server is not synchronised. Retry later, or use another server.
    Unsynchronised,
    /// The server claims to have held the request for longer than the round trip, or to have
    /// responded before receiving it. Its clock or the local one was stepped or is faulty.
    Impossible,
    /// The error exceeds [`Assumptions::error_max`]. The server is too far from this client or from
    /// its reference clock.
    TooInexact,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooShort => f.write_str("the datagram is too short for an NTP packet; drop it"),
            Self::Bogus => f.write_str("not the reply to a pending request; drop it"),
            Self::Version(version) => {
                write!(
                    f,
                    "the reply has unsupported NTP version {version}; use another server"
                )
            }
            Self::Kiss(kiss) => kiss.fmt(f),
            Self::Unsynchronised => {
                f.write_str("the server is unsynchronised; retry later, or use another server")
            }
            Self::Impossible => f.write_str("the server's times contradict each other; ask again"),
            Self::TooInexact => {
                f.write_str("the reply's error bound is too large; use a closer server")
            }
        }
    }
}

impl core::error::Error for Refusal {}

/// A kiss-o'-death code, with which a server asks a client to slow down or stop [Mills10 §7.4].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Kiss {
    /// `DENY`: access is denied. Stop polling this server.
    Deny,
    /// `RSTR`: the server's policy restricts access. Stop polling it.
    Restrict,
    /// `RATE`: poll less often.
    Rate,
    /// Any other code, for logging.
    Other([u8; 4]),
}

impl From<[u8; 4]> for Kiss {
    fn from(code: [u8; 4]) -> Self {
        match &code {
            b"DENY" => Self::Deny,
            b"RSTR" => Self::Restrict,
            b"RATE" => Self::Rate,
            _ => Self::Other(code),
        }
    }
}

impl fmt::Display for Kiss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deny | Self::Restrict => {
                f.write_str("the server denies access; use another server")
            }
            Self::Rate => f.write_str("the server is rate limiting; poll less often"),
            Self::Other(code) => write!(
                f,
                "the server sent a kiss-o'-death packet: {}",
                code.escape_ascii()
            ),
        }
    }
}
