//! The ring of `hash .. consistent` in nginx.
//!
//! Each server has 160 points on the ring per unit of weight, and a key belongs to the server of
//! the next point. nginx computes the positions of both keys and points with CRC-32. This module
//! reproduces them exactly, so that a program can reach the same server as nginx.

use core::iter::successors;

use super::{Program, Ring, Server};
use crate::hash::{crc32, crc32_continue, crc32_of_key};
use crate::ring::Point;
use crate::{Identifier, Refused};

/// The number of points per unit of weight.
const POINTS_PER_WEIGHT: u64 = 160;

/// The marker type for a [`Ring`] that is built by [`Ring::nginx`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Nginx {}

impl Program for Nginx {
    /// The CRC-32 of the key.
    #[inline]
    fn position(key: &[u8]) -> u32 {
        crc32_of_key(key)
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]> + AsMut<[Point<I>]>> Ring<I, M, Nginx> {
    /// Builds the ring of an nginx `upstream` with `hash .. consistent` and these servers.
    ///
    /// The key is the value of the variables after `hash`, such as the path and query for
    /// `$request_uri`. On a server, turn on the feature `std`, which hashes long keys much faster.
    ///
    /// # Names
    ///
    /// The name is the first word after `server`: `10.0.0.1:8080`, `10.0.0.1`, `[::1]:8080`,
    /// `cache.example` or `unix:/run/cache.sock`. nginx hashes the name, not the address that it
    /// resolves to, so
    ///
    /// - `10.0.0.1` and `10.0.0.1:80` are different servers,
    /// - a name with several addresses is one server, and nginx uses the addresses in turn.
    ///
    /// For pingora-ketama write IPv6 addresses without brackets: `::1:8080`.
    ///
    /// # Servers that are down
    ///
    /// Pass all servers except those marked `backup`. Include those marked `down`, because they
    /// keep their points. If a key's owner is down or does not respond, nginx tries the servers of
    /// the following points, which [`offers`](crate::Placement::offers) yields. After 20
    /// unsuccessful points it falls back to round robin. For an empty key it always uses round
    /// robin.
    ///
    /// # Errors
    ///
    /// The input is invalid, and the memory is unchanged.
    ///
    /// - [`Refused::NoNodes`]: there are no servers.
    /// - [`Refused::Duplicate`]: this server has the identifier or the name of another one. Pass a
    ///   server that nginx lists twice only once, with the larger weight.
    /// - [`Refused::ZeroWeight`]: this server has the weight 0, which nginx rejects too.
    /// - [`Refused::NoRoom`]: the memory must hold 160 points per unit of weight, plus one.
    /// - [`Refused::Overweight`]: no memory could be large enough.
    pub fn nginx(memory: M, servers: &[Server<'_, I>]) -> Result<Self, Refused<I>> {
        let count = |server: &Server<'_, I>| u64::from(server.weight) * POINTS_PER_WEIGHT;
        Self::build(memory, servers, count, |name| name, positions)
    }
}

/// Yields the positions of a server's points. Each is the CRC-32 of the host, a zero byte, the port
/// and the previous position in little-endian order. The first one uses 0 as the previous position.
fn positions(name: &[u8]) -> impl Iterator<Item = u32> {
    let (host, port) = host_and_port(name);
    let prefix_crc = crc32_continue(crc32_continue(crc32(host), &[0]), port);
    let next_position = move |position: u32| crc32_continue(prefix_crc, &position.to_le_bytes());
    successors(Some(next_position(0)), move |position| {
        Some(next_position(*position))
    })
}

/// Splits a name into its host and port. The port is the trailing digits after a colon, and is
/// empty if there are none or the name is a Unix socket. Nothing is validated.
fn host_and_port(name: &[u8]) -> (&[u8], &[u8]) {
    if let Some((scheme, path)) = name.split_first_chunk::<5>()
        && scheme.eq_ignore_ascii_case(b"unix:")
    {
        return (path, &[]);
    }
    let digits = name.iter().rev().take_while(|byte| byte.is_ascii_digit());
    match name.split_at_checked(name.len().saturating_sub(digits.count())) {
        Some(([host @ .., b':'], port)) => (host, port),
        _ => (name, &[]),
    }
}
