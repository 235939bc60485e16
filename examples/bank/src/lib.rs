//! Transfers between two banks whose books are in replicated key-value stores, by two-phase commit and by saga.
//!
//! ```text
//! clients ── orders ──▶ coordinator ── messages of `commit`, tasks of `saga` ──▶ bank 1, bank 2
//!                           │ journal                                               │ books
//!                           ▼                                                       ▼
//!                     one kv group                                           a kv group for each
//! ```
//!
//! Each of the three is a process that can be killed at any moment. What it knows is one value in its group. It stores that value before
//! it says anything that rests on it, and begins with it when it is started again. Messages are datagrams: they may be lost, come twice or
//! late.
//!
//! [`bank`] and [`coordinator`] are pure: no clock, no socket, no storage. [`process`] gives them all three; the tests give them worse ones.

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
