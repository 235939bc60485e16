//! The ring of twemproxy with its default hash.
//!
//! twemproxy is a proxy for memcached and Redis. It places servers on the ring exactly as
//! libmemcached does, so this module reuses those functions. Only the hash of a key differs.

use super::memcached::{positions, weighted_count, without_default_port};
use super::{Program, Ring, Server};
use crate::ring::Point;
use crate::{Identifier, Refused};

/// The marker type for a [`Ring`] that is built by [`Ring::twemproxy`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Twemproxy {}

impl Program for Twemproxy {
    /// The lower half of the 64-bit FNV-1a, with each byte taken as signed.
    #[inline]
    fn position(key: &[u8]) -> u32 {
        // The constants are the lower halves of FNV's 64-bit offset basis and prime.
        key.iter().fold(0x8422_2325, |hash, byte| {
            (hash ^ i32::from(byte.cast_signed()).cast_unsigned()).wrapping_mul(0x1b3)
        })
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]> + AsMut<[Point<I>]>> Ring<I, M, Twemproxy> {
    /// The ring of twemproxy (nutcracker) with its defaults, `distribution: ketama` and
    /// `hash: fnv1a_64`. Keys, names and weights are as for [`Ring::memcached`].
    ///
    /// twemproxy hashes keys as C `char`s. This ring matches platforms on which `char` is signed,
    /// such as x86-64. Where it is unsigned, as on ARM Linux, ask for the
    /// [`owner`](crate::Placement::owner) of `Key::at(hash::fnv1a64(key) as u32)`. The two agree
    /// for ASCII keys.
    ///
    /// # Aliases
    ///
    /// The name of a server that is configured as `host:port:weight alias` is its alias. twemproxy
    /// drops the port 11211 only from an address, but this function drops it from any name. So
    /// **if an alias ends in `:11211`, append `:11211` once more**, or most keys get other owners.
    ///
    /// ```
    /// use hashring::ketama::{Ring, Server, slots};
    /// use hashring::ring::Point;
    ///
    /// let servers = [
    ///     Server::new(1_u8, b"10.0.0.1:11211", 1),    // 10.0.0.1:11211:1
    ///     Server::new(2, b"cache2", 1),               // 10.0.0.2:11211:1 cache2
    ///     Server::new(3, b"10.0.0.3:11211:11211", 1), // 10.0.7.7:11211:1 10.0.0.3:11211
    /// ];
    /// let ring = Ring::twemproxy([Point::default(); slots(3)], &servers)?;
    /// println!("user:42 is on server {}", ring.owner_of(b"user:42"));
    /// # Ok::<(), hashring::Refused<u8>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`Ring::memcached`].
    #[doc(alias = "nutcracker")]
    pub fn twemproxy(memory: M, servers: &[Server<'_, I>]) -> Result<Self, Refused<I>> {
        Self::build(
            memory,
            servers,
            weighted_count(servers)?,
            without_default_port,
            positions,
        )
    }
}
