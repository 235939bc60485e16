#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![deny(missing_docs)]
#![cfg_attr(
    not(test),
    deny(
        clippy::allow_attributes_without_reason,
        clippy::cast_possible_truncation,
        clippy::cast_possible_wrap,
        clippy::cast_sign_loss,
        clippy::expect_used,
        clippy::float_arithmetic,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::string_slice,
        clippy::todo,
        clippy::unimplemented,
        clippy::unreachable,
        clippy::unwrap_used
    )
)]
//! Consistent hashing, sharding and load balancing: a hash ring with virtual nodes, rendezvous,
//! Maglev, jump and ketama hashing, replica placement and rebalancing plans.
//!
//! Part of Quorate. The crate is `no_std`, with no allocator, no I/O and no panics. It uses
//! integers and fixed hash functions, so every platform computes the same owner for a key.
//!
//! ```
//! use hashring::{Key, Placement, Rendezvous};
//!
//! let three = Rendezvous::new([1_u8, 2, 3])?;
//! let four = Rendezvous::new([1_u8, 2, 3, 4])?;
//!
//! // When node 4 joins, a key either stays where it is or moves to node 4.
//! let key = Key::of(b"user:42");
//! assert!([three.owner(key), 4].contains(&four.owner(key)));
//! # Ok::<(), hashring::Refused<u8>>(())
//! ```
//!
//! # Main types
//!
//! A [`Placement`] maps a hashed [`Key`] to the node that owns it.
//!
//! | you need | use |
//! |---|---|
//! | a placement for up to about 30 nodes | [`Rendezvous`], [`WeightedRendezvous`] |
//! | more nodes, or data that is copied by range | [`Ring`] |
//! | a lookup in one table read | [`Maglev`], [`Partitions`] |
//! | numbered shards | [`JumpBack`] |
//! | membership that follows a replicated log | [`Anchor`] |
//! | the ring of nginx, twemproxy or a memcached client | [`ketama::Ring`] |
//! | a Redis slot, a Kafka partition or a Cassandra token | [`interop`] |
//! | range sharding of ordered keys | [`Shards`] |
//! | zone- and rack-aware replicas | [`Candidates`] |
//! | to rebalance data online | [`Plan`], [`Migration`] |
//! | to move whole slots between replicated groups | [`Handoff`] |
//! | hot-key detection | [`HotKeys`] |
//! | load balancing of requests | [`Balancer`] |
//!
//! # Features
//!
//! None is on by default.
//!
//! - `std`: the ring of nginx and librdkafka's partitioner hash keys with `crc32fast`, which uses
//!   the CPU's instructions for that. The results are the same.
//! - `serde`: `Serialize` and `Deserialize`.
//! - `defmt`: `defmt::Format`, for logging on microcontrollers.
//!
//! # Limits
//!
//! The crate does not detect failures, agree on membership or copy data. Some placements depend on
//! the order of membership changes, which makes them unsafe with gossip. Their [`Basis`] is
//! [`basis::History`]. [`ketama`] matches only the programs that it names. Hash keys from untrusted
//! clients with [`hash::sip24`].

/// The examples of the README run as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

// Shared building blocks.
mod bits;
mod error;
pub mod hash;
mod identifier;
mod key;
mod list;
mod placement;
#[cfg(feature = "serde")]
mod serde;

// Placements, which map keys to nodes.
pub mod anchor;
pub mod interop;
pub mod jump;
pub mod ketama;
pub mod maglev;
pub mod partitions;
pub mod rendezvous;
pub mod ring;
pub mod shards;

// Balancing, replication and data movement.
pub mod balance;
pub mod handoff;
pub mod hot;
pub mod migration;
pub mod plan;
pub mod replicas;

pub use error::Refused;
pub use identifier::{Identifier, Weighted};
pub use key::Key;
pub use placement::{Basis, Placement, Ranged, basis};

pub use anchor::Anchor;
pub use balance::Balancer;
pub use handoff::Handoff;
pub use hot::HotKeys;
pub use jump::JumpBack;
pub use maglev::Maglev;
pub use migration::Migration;
pub use partitions::Partitions;
pub use plan::Plan;
pub use rendezvous::{Rendezvous, WeightedRendezvous};
pub use replicas::Candidates;
pub use ring::Ring;
pub use shards::Shards;
