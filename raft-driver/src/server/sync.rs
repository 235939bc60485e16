//! Threads and locks, in one place so that the loom models can replace them.

use std::io;
pub(super) use std::sync::atomic::AtomicU64;
pub(super) use std::sync::{Condvar, Mutex, MutexGuard};
use std::thread;
pub(super) use std::thread::JoinHandle;

use super::prelude::*;
pub(super) use crate::network::lock;

/// The stack size of a node's threads. Serde recurses, and so may a state machine. The codec's
/// wrappers take up to 3.3 times the stack of rmp-serde alone, so this holds every stored value
/// that rmp-serde reads with 8 MiB. Only the part that is used takes memory.
const STACK_BYTES: usize = 32 << 20;

std::thread_local! {
    /// Set on the threads of all nodes. Such a thread must not wait for a node to stop, because
    /// that node may be its own.
    pub(super) static IS_NODE_THREAD: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Starts a thread of a node.
pub(super) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let (builder, body) = node_thread(name, run);
    builder.spawn(body)
}

/// Returns the builder and the body of a node's thread that calls `run`.
pub(super) fn node_thread<T, F: FnOnce() -> T + Send>(
    name: &str,
    run: F,
) -> (thread::Builder, impl FnOnce() -> T + Send + use<T, F>) {
    // The node logs to the subscriber of the thread that has started it.
    let dispatch = tracing::dispatcher::get_default(Clone::clone);
    // If that thread has no subscriber, set none, so that a later global one takes effect.
    let is_global = dispatch.is::<tracing::subscriber::NoSubscriber>();
    let builder = thread::Builder::new().name(format!("raft-{name}"));
    let body = move || {
        IS_NODE_THREAD.set(true);
        let _guard = (!is_global).then(|| tracing::dispatcher::set_default(&dispatch));
        run()
    };
    (builder.stack_size(STACK_BYTES), body)
}
