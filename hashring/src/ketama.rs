//! Ketama hash rings that are compatible with nginx, twemproxy and memcached clients.
//!
//! Use these when another proxy or client distributes keys over servers, and your program must
//! reach the same server, for example to read, warm or purge the cache behind an nginx. That
//! requires the other program's exact hash function, server names and rounding.
//!
//! Each ring puts many points for each server on a circle `[Karger97]`, and a key belongs to the
//! server of the next point.
//!
//! - [`Ring::nginx`] matches `hash .. consistent` in nginx, and so also `Cache::Memcached::Fast`
//!   and pingora-ketama.
//! - [`Ring::memcached`] matches libmemcached and pylibmc with the option `ketama_weighted`, and
//!   twemproxy with MD5. It does **not** match their option `ketama`, which has 100 points per
//!   server and sends most keys elsewhere.
//! - [`Ring::twemproxy`], [`Ring::spymemcached`] and [`Ring::uhashring`] match those programs.
//!
//! The tests compare the first two with the results of nginx 1.22 and libmemcached 1.1.
//!
//! # Bounds
//!
//! nginx has 160 points per unit of weight, and memcached about 160 per server regardless of the
//! weights. [`slots`] gives the memory to provide. Apart from hashing, a lookup takes as many steps
//! for a thousand servers as for ten.
//!
//! # Collisions
//!
//! Two servers can have a point at the same position. With 100 equal servers that has a probability
//! of 3 %, and then affects one key in 16,000. Here the smaller identifier wins, regardless of the
//! order of the servers. In libmemcached the first server in the list wins, so number the servers
//! in that order. In spymemcached and uhashring the last one wins, so number them in descending
//! order. nginx leaves it to the system's `qsort`, whose order is unspecified.
//!
//! # Limits
//!
//! These rings cannot be changed, only rebuilt. If you do not need compatibility, use
//! [`ring`](crate::ring) or another placement of this crate.

mod clients;
mod md5;
mod memcached;
mod nginx;
mod twemproxy;

use core::fmt;
use core::marker::PhantomData;

use crate::plan::Holders;
use crate::ring::Point;
use crate::ring::table::Table;
use crate::{Identifier, Key, Placement, Ranged, Refused, basis};

pub use memcached::Memcached;
pub use nginx::Nginx;
pub use twemproxy::Twemproxy;

/// The program that a [`Ring`] is compatible with: [`Nginx`], [`Memcached`] or [`Twemproxy`].
pub trait Program {
    /// The position of a key on the ring.
    fn position(key: &[u8]) -> u32;
}

/// A server, with your identifier for it and its name in the other program.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Server<'a, I> {
    /// Your identifier, which lookups return.
    pub node: I,
    /// Its name, exactly as in the other program's configuration; see [`Ring::nginx`] and
    /// [`Ring::memcached`].
    pub name: &'a [u8],
    /// Its weight, at least 1, which is also the default in the other programs.
    pub weight: u32,
}

impl<'a, I> Server<'a, I> {
    /// A server with your identifier `node` and the other program's `name`.
    #[inline]
    #[must_use]
    pub const fn new(node: I, name: &'a [u8], weight: u32) -> Self {
        Self { node, name, weight }
    }
}

/// A ring that is compatible with another program, stored in the memory `M`.
///
/// [`owner_of`](Self::owner_of) takes a key's bytes, as the other program does. As a [`Placement`],
/// the ring takes a [`Key`] and uses only its position. Create that with [`key`](Self::key).
///
/// ```
/// use hashring::ketama::{Ring, Server, slots};
/// use hashring::ring::Point;
///
/// // upstream backend {
/// //     hash $request_uri consistent;
/// //     server 10.0.0.1:8080;
/// //     server 10.0.0.2:8080 weight=2;
/// // }
/// let servers = [
///     Server::new(1_u8, b"10.0.0.1:8080", 1),
///     Server::new(2, b"10.0.0.2:8080", 2),
/// ];
/// let ring = Ring::nginx([Point::default(); slots(3)], &servers)?;
/// assert_eq!(ring.owner_of(b"/index.html"), 1);
/// assert_eq!(ring.owner_of(b"/about"), 2);
/// # Ok::<(), hashring::Refused<u8>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ring<I, M, P>
where
    I: Identifier,
    M: AsRef<[Point<I>]>,
{
    table: Table<I, M>,
    program: PhantomData<P>,
}

/// The length of the memory to provide, in [`Point`]s. For nginx, `shares` is the total weight. For
/// the other rings, it is the number of servers.
///
/// The result is about twice the number of points on the ring, at 160 points per share. The minimum
/// is one more than the number of points, which gives slower lookups.
#[must_use]
pub const fn slots(shares: usize) -> usize {
    crate::ring::slots(shares.saturating_mul(160))
}

impl<I: Identifier, M: AsRef<[Point<I>]>, P: Program> Ring<I, M, P> {
    /// The server that owns this key.
    #[inline]
    #[must_use]
    pub fn owner_of(&self, key: &[u8]) -> I {
        self.table.node(P::position(key))
    }

    /// The [`Key`] for using this ring as a [`Placement`]. It is poorly distributed in any other
    /// placement.
    #[inline]
    #[must_use]
    pub fn key(&self, key: &[u8]) -> Key {
        Key::at(P::position(key))
    }

    /// The number of points.
    #[must_use]
    pub fn point_count(&self) -> usize {
        self.table.len()
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]> + AsMut<[Point<I>]>, P: Program> Ring<I, M, P> {
    /// Builds a ring. For each server, `normalise` gives the part of its name that is hashed,
    /// `positions` the sequence of positions for that name, and `count` how many of them to use.
    fn build<'a, Positions: Iterator<Item = u32>>(
        memory: M,
        servers: &[Server<'a, I>],
        count: impl Fn(&Server<'a, I>) -> u64,
        normalise: impl Fn(&'a [u8]) -> &'a [u8],
        positions: impl Fn(&'a [u8]) -> Positions,
    ) -> Result<Self, Refused<I>> {
        // Validate the servers, and count their points.
        let mut point_count = 0_u64;
        for (index, server) in servers.iter().enumerate() {
            let count = count(server);
            if count == 0 {
                return Err(Refused::ZeroWeight(server.node));
            }
            let name = normalise(server.name);
            let mut earlier = servers.iter().take(index);
            if earlier.any(|other| other.node == server.node || normalise(other.name) == name) {
                return Err(Refused::Duplicate(server.node));
            }
            point_count = point_count.checked_add(count).ok_or(Refused::Overweight)?;
        }
        if point_count == 0 {
            return Err(Refused::NoNodes);
        }

        // Check before writing anything, and before computing the points of a huge weight, which
        // would take hours. The table needs one slot more than it has points.
        let needed = usize::try_from(point_count)
            .ok()
            .and_then(|point_count| point_count.checked_add(1));
        let needed = needed.ok_or(Refused::Overweight)?;
        if memory.as_ref().len() < needed {
            return Err(Refused::NoRoom { needed });
        }

        let points = servers.iter().flat_map(|server| {
            let count = usize::try_from(count(server)).unwrap_or(usize::MAX);
            let positions = positions(normalise(server.name)).take(count);
            positions.map(|position| Point::new(position, server.node))
        });
        // Coinciding points of one server count as one, as in the other programs.
        let (table, _) = Table::new(memory, points)?;
        Ok(Self {
            table,
            program: PhantomData,
        })
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]>, P> Placement for Ring<I, M, P> {
    type Node = I;
    type Basis = basis::Members;

    #[inline]
    fn owner(&self, key: Key) -> I {
        self.table.node(key.position())
    }

    /// Yields the servers in the order of their first points. This takes time quadratic in the
    /// number of servers.
    fn nodes(&self) -> impl Iterator<Item = I> {
        let points = || self.table.points().map(|point| point.node);
        let is_first_point =
            move |(index, node): &(usize, I)| !points().take(*index).any(|before| before == *node);
        let nodes = points().enumerate().filter(is_first_point);
        nodes
            .map(|(_, node)| node)
            .take(self.table.census.node_count)
    }

    /// The servers of all points, clockwise from the key. nginx also tries them in this order if a
    /// server does not respond.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        let points = self.table.points_from(key.position());
        points.map(|point| point.node)
    }

    fn nodes_with_repeats(&self) -> impl Iterator<Item = I> {
        self.table.roster()
    }

    fn find_offer(&self, key: Key, qualifies: impl FnMut(I) -> bool) -> Option<I> {
        self.table.find_node(key.position(), qualifies)
    }

    fn holders<const K: usize>(&self, key: Key) -> Holders<I, K> {
        self.table.holders(key.position(), None)
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]>, P> Ranged for Ring<I, M, P> {
    /// The position of the next point. The range after the last point has the same owner as the
    /// first range.
    fn piece_end(&self, position: u32) -> u32 {
        self.table.next_position(position).unwrap_or(u32::MAX)
    }

    fn holders_after<const K: usize>(
        &self,
        previous: Holders<I, K>,
        position: u32,
    ) -> Holders<I, K> {
        self.table.holders(position, Some(previous))
    }

    fn pieces<const K: usize>(&self, position: u32) -> impl Iterator<Item = (u32, Holders<I, K>)> {
        self.table.pieces(position)
    }

    fn ring_points(&self, position: u32) -> &[Point<I>] {
        self.table.slots_from(position)
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]>, P> fmt::Debug for Ring<I, M, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.nodes()).finish()
    }
}
