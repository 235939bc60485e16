//! Test code that several crates share: tests, fuzz targets, benchmarks, the lab and the firmware.
//!
//! Each module but [`bytes`], `monitoring`, `secrets`, `soak` and `work` has a feature of its name.
//! `async-flash` and `raft-group` are `no_std`; the other features need the standard library.
#![cfg_attr(not(feature = "std"), no_std)]

#[cfg(feature = "allocator")]
pub mod allocator;
#[cfg(feature = "async-flash")]
pub mod async_flash;
pub mod bytes;
#[cfg(feature = "certificates")]
pub mod certificates;
#[cfg(feature = "corpus")]
pub mod corpus;
#[cfg(feature = "driver-letters")]
pub mod driver_messages;
#[cfg(feature = "fault-table")]
pub mod fault_table;
#[cfg(feature = "flash-chips")]
pub mod flash_chips;
#[cfg(feature = "flash-histories")]
pub mod flash_histories;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "journal-histories")]
pub mod journal_histories;
#[cfg(feature = "link-devices")]
pub mod link_devices;
#[cfg(feature = "link-histories")]
pub mod link_histories;
#[cfg(feature = "std")]
pub mod monitoring;
#[cfg(feature = "network")]
pub mod network;
#[cfg(feature = "pbft-keys")]
pub mod pbft_keys;
#[cfg(feature = "peer-histories")]
pub mod peer_histories;
#[cfg(feature = "ports")]
pub mod ports;
#[cfg(feature = "raft-group")]
pub mod raft_group;
#[cfg(feature = "replication-machines")]
pub mod replication_machines;
#[cfg(feature = "runner-histories")]
pub mod runner_histories;
#[cfg(feature = "std")]
pub mod secrets;
#[cfg(feature = "settings-histories")]
pub mod settings_histories;
#[cfg(feature = "std")]
pub mod soak;
#[cfg(feature = "technician")]
pub mod technician;
#[cfg(feature = "std")]
pub mod work;
