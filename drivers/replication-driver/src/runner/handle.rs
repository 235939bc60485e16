//! The application's interface to a runner: reading, writing and watching the settings.
//!
//! Reads go straight to the shared replica. Writes reach the runner one at a time, through the
//! `Slot` in `Resources`: a mailbox that holds one write, and later its result.

use flashlog::Wear;

use super::resources::{Resources, Slot, yield_now};
use crate::map::to_value;
use crate::{Status, Value, WriteError};

/// Reads and writes the settings. Copy it into any task of the runner's executor.
///
/// All of its futures can be dropped at any point. Up to eight tasks can wait at a time; more are
/// possible, but then they keep waking each other.
#[derive(Clone, Copy)]
pub struct Handle<'a, const KEYS: usize, const VALUE: usize, const PEERS: usize> {
    shared: &'a Resources<KEYS, VALUE, PEERS>,
}

opaque!(
    [const KEYS: usize, const VALUE: usize, const PEERS: usize] Handle<'_, KEYS, VALUE, PEERS>,
    "Handle"
);

impl<'a, const KEYS: usize, const VALUE: usize, const PEERS: usize> Handle<'a, KEYS, VALUE, PEERS> {
    pub(super) fn new(shared: &'a Resources<KEYS, VALUE, PEERS>) -> Self {
        Self { shared }
    }

    /// Returns the value on this device's flash, or `None` if the key was never set or was removed.
    pub fn get(self, key: u8) -> Option<Value<VALUE>> {
        self.shared.replica.borrow().get(key).cloned()
    }

    /// Writes a value, and returns once it is on this device's flash. It waits for no peer.
    ///
    /// The write replaces every value that this device has seen. If the future is dropped, the
    /// write takes effect wholly or not at all, and before any later one.
    ///
    /// # Errors
    ///
    /// [`WriteError`].
    pub async fn set(self, key: u8, value: &[u8]) -> Result<(), WriteError> {
        self.write(key, Some(value)).await
    }

    /// Removes a value. This is a write like [`set`](Self::set).
    ///
    /// # Errors
    ///
    /// [`WriteError`].
    pub async fn remove(self, key: u8) -> Result<(), WriteError> {
        self.write(key, None).await
    }

    /// Passes a write to the runner, and waits for its result. A `value` of `None` is a removal.
    async fn write(self, key: u8, value: Option<&[u8]>) -> Result<(), WriteError> {
        let shared = self.shared;
        let value = value.map(to_value).transpose();
        let value = value.map_err(|_| WriteError::TooLong)?;

        // The slot holds one write at a time, so wait until it is free.
        let stopped = || shared.is_stopped.get().then_some(Err(WriteError::Stopped));
        let free = || matches!(*shared.slot.borrow(), Slot::Free).then_some(Ok(()));
        shared.until(|| stopped().or_else(free)).await?;

        shared.slot.replace(Slot::Requested(key, value));
        let guard = SlotGuard(shared);
        shared.wake_runner();
        let done = || match *shared.slot.borrow() {
            Slot::Done(result) => Some(result),
            Slot::Free | Slot::Requested(..) | Slot::Writing | Slot::Abandoned => None,
        };
        // A write that has completed reports its result, even if the runner has stopped since.
        let result = shared.until(|| done().or_else(stopped)).await;
        drop(guard);

        // Yield, or a task that writes in a loop would take the slot again before any other.
        yield_now().await;
        result
    }

    /// Returns a watcher of all keys. It also reports the keys that were written before this call.
    pub fn changes(self) -> Changes<'a, KEYS, VALUE, PEERS> {
        Changes {
            shared: self.shared,
            revision: 0,
        }
    }

    /// Waits until this device has fetched the changes of one peer since it started. That peer
    /// may itself be behind, and without a peer this never returns, so add a timeout.
    ///
    /// If a new, erased or long absent device writes before that, older values can win against its
    /// write.
    pub async fn caught_up(self) {
        let is_caught_up = || self.status().is_caught_up.then_some(());
        self.shared.until(is_caught_up).await;
    }

    /// The current sync state and error counters.
    pub fn status(self) -> Status {
        self.shared.replica.borrow().status()
    }

    /// The erases and the bad pages of the flash, as of the runner's last write. Returns `None`
    /// before the first one. Plan to replace a device that has bad pages.
    pub fn wear(self) -> Option<Wear> {
        self.shared.wear.get()
    }
}

/// Gives up the slot when a write ends or its future is dropped.
struct SlotGuard<'a, const KEYS: usize, const VALUE: usize, const PEERS: usize>(
    &'a Resources<KEYS, VALUE, PEERS>,
);

impl<const KEYS: usize, const VALUE: usize, const PEERS: usize> Drop
    for SlotGuard<'_, KEYS, VALUE, PEERS>
{
    fn drop(&mut self) {
        // If the record is still being stored, the slot stays occupied. Otherwise the completion of
        // that record could be taken for that of the next write.
        if matches!(self.0.slot.replace(Slot::Free), Slot::Writing) {
            self.0.slot.replace(Slot::Abandoned);
        }
        self.0.wake_handles();
    }
}

/// Reports the keys that are written, here or on a peer. A slow reader misses no key, but sees
/// only the latest of several values.
#[derive(Clone)]
pub struct Changes<'a, const KEYS: usize, const VALUE: usize, const PEERS: usize> {
    shared: &'a Resources<KEYS, VALUE, PEERS>,
    /// The revision of the last change that was reported.
    revision: u32,
}

opaque!(
    [const KEYS: usize, const VALUE: usize, const PEERS: usize] Changes<'_, KEYS, VALUE, PEERS>,
    "Changes"
);

impl<const KEYS: usize, const VALUE: usize, const PEERS: usize> Changes<'_, KEYS, VALUE, PEERS> {
    /// Waits for the next key, and returns it with its value, which is `None` after a removal.
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> (u8, Option<Value<VALUE>>) {
        let shared = self.shared;
        let changed = || shared.replica.borrow().changed_after(self.revision);
        let (key, revision) = shared.until(changed).await;
        self.revision = revision;
        (key, Handle::new(shared).get(key))
    }
}
