//! Where Redis Cluster, Kafka and Cassandra put a key.
//!
//! A program that batches requests by destination, or reads one partition, has to compute exactly
//! what the other system computes. A textbook version of the same hash is often not enough, so each
//! function here documents where its system deviates. [`ketama`](crate::ketama) has the rings of
//! nginx, twemproxy and memcached clients. The README says how each was checked against the real
//! system.
//!
//! Every function takes time in proportion to the key's length, and needs no memory of its own.

pub mod cassandra;
mod crc16;
pub mod kafka;
pub mod redis;
