//! The keys that clients watch, and whether they have been modified. This serves `WATCH`, and wakes
//! clients that block on a key. To *touch* a key is to report that it was modified.
//!
//! This state is local to the node: it is neither saved nor replicated.
//! Each watching client holds a `Mark`, which is set when one of its keys is modified. A key's
//! watches end at its first modification, and replacing the map counts as modifying all keys.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;

use crate::base::random::KeyHasher;

/// Keys that no client watches any more are purged once the number of keys has doubled since the
/// last purge, and exceeds this.
const PURGE_LEN_MIN: usize = 64;

/// A flag that is set when any of the keys that one client watches is modified.
#[derive(Clone, Debug, Default)]
pub struct Mark(Arc<Flag>);

#[derive(Debug, Default)]
struct Flag {
    is_touched: AtomicBool,
    /// The task to wake when the flag is set, if the client is blocked.
    waker: Option<Waker>,
}

impl Mark {
    /// A mark that wakes a task when it is set.
    pub fn waking(waker: &Waker) -> Self {
        Self(Arc::new(Flag {
            is_touched: AtomicBool::new(false),
            waker: Some(waker.clone()),
        }))
    }

    /// Whether a watched key has been modified.
    pub fn is_touched(&self) -> bool {
        self.0.is_touched.load(Ordering::Relaxed)
    }
}

/// The watched keys of one store.
#[derive(Debug, Default)]
pub(super) struct Watches {
    /// The marks of each key. They are weak, so a client stops watching by dropping its `Mark`.
    keys: HashMap<Box<[u8]>, Vec<Weak<Flag>>, KeyHasher>,
    /// The number of keys that the last purge left.
    len_after_purge: usize,
}

impl Watches {
    /// Registers `mark`, to be set at the next modification of `key`.
    pub(super) fn add(&mut self, key: &[u8], mark: &Mark) {
        if self.keys.len() > PURGE_LEN_MIN.max(2 * self.len_after_purge) {
            self.keys
                .retain(|_, marks| marks.iter().any(|mark| mark.strong_count() > 0));
            self.len_after_purge = self.keys.len();
        }

        let marks = self.keys.entry(key.into()).or_default();

        // Thousands of clients may wait for one stream, so dropped marks are purged only when the
        // list would have to grow. Reserving as much again keeps the purges rare.
        if marks.len() == marks.capacity() {
            marks.retain(|mark| mark.strong_count() > 0);
            marks.reserve(marks.len());
        }
        marks.push(Arc::downgrade(&mark.0));
    }

    /// Sets the marks that watch `key`, and ends their watches on it.
    #[inline]
    pub(super) fn touch(&mut self, key: &[u8]) {
        if !self.keys.is_empty()
            && let Some(marks) = self.keys.remove(key)
        {
            set_marks(&marks);
        }
    }

    /// Sets the marks of all watched keys that satisfy the predicate, and ends their watches.
    pub(super) fn touch_if(&mut self, should_touch: impl Fn(&[u8]) -> bool) {
        self.keys.retain(|key, marks| {
            let is_touched = should_touch(key);
            if is_touched {
                set_marks(marks);
            }
            !is_touched
        });
    }
}

fn set_marks(marks: &[Weak<Flag>]) {
    for flag in marks.iter().filter_map(Weak::upgrade) {
        flag.is_touched.store(true, Ordering::Relaxed);
        flag.waker.iter().for_each(Waker::wake_by_ref);
    }
}

/// Sets all marks, because modifications can no longer be tracked.
impl Drop for Watches {
    fn drop(&mut self) {
        self.touch_if(|_| true);
    }
}

/// A copy of a store has no watchers.
impl Clone for Watches {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// Watches do not count when stores are compared.
impl PartialEq for Watches {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
