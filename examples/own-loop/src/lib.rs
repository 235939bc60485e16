//! A loop around a driver's `Node` without a heap, for Raft and for Multi-Paxos.
//!
//! Each module is complete, so copy one. They differ only in the crate that they use.

#![no_std]
#![expect(missing_docs, reason = "the front page shows this code")]

pub mod paxos;
pub mod raft;
