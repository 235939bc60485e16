//! The rings of the Java client spymemcached and the Python library uhashring.
//!
//! Each server has many points on a ring, and a key belongs to the server of the next point. These
//! two clients hash like libmemcached, with four points from each MD5 digest. But they keep the
//! default port 11211 in a server's name, and compute its number of points differently.

use core::convert::identity;

use super::memcached::{DIGESTS_PER_SERVER, positions, total_weight, weighted_count};
use super::{Memcached, Ring, Server};
use crate::ring::Point;
use crate::{Identifier, Refused};

impl<I: Identifier, M: AsRef<[Point<I>]> + AsMut<[Point<I>]>> Ring<I, M, Memcached> {
    /// The ring of spymemcached's `KetamaConnectionFactory` without weights. Each server has 160
    /// points, and [`Server::weight`] is ignored.
    ///
    /// A name is Java's text of the socket address without a leading slash: `10.0.0.1:11211`, or
    /// `cache.example/10.0.0.1:11211` if the client was given a host name.
    ///
    /// # Errors
    ///
    /// As for [`memcached`](Self::memcached).
    pub fn spymemcached(memory: M, servers: &[Server<'_, I>]) -> Result<Self, Refused<I>> {
        Self::build(
            memory,
            servers,
            |_| 4 * DIGESTS_PER_SERVER,
            identity,
            positions,
        )
    }

    /// The ring of spymemcached with a map of weights. It can differ from that of
    /// [`spymemcached`](Self::spymemcached) even if all weights are equal. Servers are named in the
    /// same way.
    ///
    /// # Errors
    ///
    /// As for [`memcached`](Self::memcached).
    pub fn spymemcached_weighted(memory: M, servers: &[Server<'_, I>]) -> Result<Self, Refused<I>> {
        Self::build(
            memory,
            servers,
            weighted_count(servers)?,
            identity,
            positions,
        )
    }

    /// The ring of uhashring's `HashRing(nodes, hash_fn="ketama")`. Name each server as in `nodes`.
    ///
    /// # Errors
    ///
    /// As for [`memcached`](Self::memcached).
    pub fn uhashring(memory: M, servers: &[Server<'_, I>]) -> Result<Self, Refused<I>> {
        // Unlike the other clients, uhashring divides the digests among the servers with integers.
        let total = total_weight(servers);
        let digests = DIGESTS_PER_SERVER.saturating_mul(servers.len() as u64);
        // No weight exceeds the total, so after this check the product in `count` cannot overflow.
        digests.checked_mul(total).ok_or(Refused::Overweight)?;
        let count = |server: &Server<'_, I>| {
            let share = (digests * u64::from(server.weight)).checked_div(total);
            share.unwrap_or(0).saturating_mul(4)
        };

        // In uhashring, a key that lies exactly on a point belongs to the next point. Moving every
        // point back by one has the same effect.
        let positions = |name| positions(name).map(|position| position.wrapping_sub(1));
        Self::build(memory, servers, count, identity, positions)
    }
}
