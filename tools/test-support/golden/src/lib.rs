//! Golden vectors: encodings and runs whose results must be the same on every CPU.
//!
//! The crate is `no_std`, so that the same code runs in the tests on the host, on microcontrollers
//! (`examples/firmware/suite`) and on a 32-bit big-endian CPU (`cargo xtask big-endian`).
//!
//! Each module has a function `check`. `check(false)` must succeed. `check(true)` corrupts one
//! vector and must fail, which shows that the comparison is not vacuous.
#![no_std]

#[cfg(feature = "clocks")]
pub mod clocks;
#[cfg(feature = "coordination")]
pub mod coordination;
#[cfg(feature = "replication")]
pub mod copies;
#[cfg(feature = "hashring")]
pub mod hashring;
#[cfg(feature = "pbft")]
pub mod pbft;
#[cfg(feature = "replication")]
pub mod replication;
#[cfg(feature = "resilience")]
pub mod resilience;
