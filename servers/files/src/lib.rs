//! A distributed file store after GFS, for S3 clients. The README describes the program; these
//! modules are public only for its tests and its fuzz target.
//!
//! An object is cut into immutable *chunks*, each of which is stored as a file on three servers.
//! One Raft group holds the *metadata*: the objects, and the locations of their chunks. Start with
//! [`metadata`], which defines the terms that the other modules use.
//!
//! | module | job |
//! |---|---|
//! | [`metadata`] | the state in Raft: objects, chunks, write sessions and servers |
//! | [`plan`] | where copies belong, and what to repair first |
//! | [`agent`] | writing, reading and repairing, without I/O |
//! | [`chunk`], [`wire`] | the formats of files and messages |
//! | `server` | disks, sockets and background work |
//! | `s3` | the S3 API |
//! | `cli`, `client`, `local` | the commands, their S3 client, and a cluster of local processes |

#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "a program's modules are no library")]

pub mod agent;
pub mod chunk;
#[cfg(feature = "server")]
pub mod cli;
#[cfg(feature = "server")]
pub mod client;
mod error;
#[cfg(feature = "server")]
pub mod local;
pub mod metadata;
pub mod plan;
#[cfg(feature = "server")]
mod s3;
#[cfg(feature = "server")]
mod server;
#[cfg(feature = "server")]
pub mod stall;
pub mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use error::{Error, Result};
#[cfg(feature = "server")]
pub use server::admin::{AdminRequest, Status};

/// Locks a mutex and ignores poisoning: no mutex here guards an invariant that a panic could break.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
