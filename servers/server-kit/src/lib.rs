//! Internal helpers that the programs kv, mesh, cache and bank share.
//!
//! [`client`] is a pipelining RESP client, and [`process`] has the runtime and the signals. With
//! the feature `kv`, the module of that name runs a local kv cluster and injects faults into it.
//! [`glob`] matches the patterns of `SCAN`, and [`parse`] reads sizes, times and addresses. The
//! feature `port` adds a bounded port, a password for it, and a guard against HTTP requests. The
//! feature `completions` adds shell completions, and `health` the option of `ok-to-stop`.
//! [`admission`] limits the requests in flight under overload. The feature `memory` tells how much
//! memory the process may use.

#![forbid(unsafe_code)]

pub mod admission;
pub mod client;
#[cfg(feature = "completions")]
pub mod completions;
pub mod glob;
#[cfg(feature = "health")]
pub mod health;
#[cfg(feature = "port")]
pub mod http;
#[cfg(feature = "kv")]
pub mod kv;
#[cfg(feature = "memory")]
pub mod memory;
pub mod parse;
#[cfg(feature = "port")]
pub mod password;
#[cfg(feature = "port")]
pub mod port;
pub mod process;

use std::sync::LazyLock;

pub use node_io::RELEASE;

/// What a server's `--version` prints after its name.
pub static VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{} (release {RELEASE})", env!("CARGO_PKG_VERSION")));
