//! A loop around a driver's `Node` without a heap, for Raft and for Multi-Paxos.
//!
//! Each module is complete, so copy one. They differ only in the crate that they use.

#![no_std]

pub mod paxos;
pub mod raft;
