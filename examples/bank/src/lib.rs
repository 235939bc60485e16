//! Transfers between two banks whose books are in replicated key-value stores, by two-phase commit and by saga.
//!
//! ```text
//! clients ── orders ──▶ coordinator ── messages of `commit`, tasks of `saga` ──▶ bank 1, bank 2
//!                           │ journal                                               │ books
//!                           ▼                                                       ▼
//!                     one kv group                                           a kv group for each
//! ```
//!
//! Each of the three is a process that can be killed at any moment. Its state is one value in its
//! kv group. It persists that value before sending any message that depends on it, and recovers
//! from it after a restart. Messages are datagrams, which may be lost, duplicated or delayed.
//!
//! [`bank`] and [`coordinator`] are sans-IO: they have no clock, socket or storage. [`process`]
//! supplies real ones, and the tests supply faulty ones.

#![forbid(unsafe_code)]

pub mod audit;
pub mod bank;
pub mod book;
pub mod coordinator;
pub mod demo;
pub mod link;
pub mod packet;
pub mod process;
pub mod store;
