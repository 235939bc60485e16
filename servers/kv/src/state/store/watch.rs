//! The keys that clients watch, and whether they have been modified.
//!
//! This state is local to the node: it is not saved or replicated, and depends on nothing that is.
//! A key is dropped at its first modification, and replacing the map counts as modifying all keys.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;

/// Keys are looked through for those that nobody watches any more when there are twice as many as after the last time,
/// and more than this.
const KEPT_MIN: usize = 64;

/// Whether any of the keys that one client watches was touched.
#[derive(Clone, Debug, Default)]
pub struct Mark(Arc<Flag>);

#[derive(Debug, Default)]
struct Flag {
    is_touched: AtomicBool,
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

    /// Whether one was.
    pub fn is_touched(&self) -> bool {
        self.0.is_touched.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub(super) struct Watches {
    keys: HashMap<Box<[u8]>, Vec<Weak<Flag>>>,
    kept: usize,
}

impl Watches {
    pub(super) fn add(&mut self, key: &[u8], mark: &Mark) {
        if self.keys.len() > KEPT_MIN.max(2 * self.kept) {
            self.keys
                .retain(|_, marks| marks.iter().any(|mark| mark.strong_count() > 0));
            self.kept = self.keys.len();
        }
        let marks = self.keys.entry(key.into()).or_default();
        // Thousands may wait for one stream, so the list is looked through only when it would have to grow.
        if marks.len() == marks.capacity() {
            marks.retain(|mark| mark.strong_count() > 0);
            marks.reserve(marks.len());
        }
        marks.push(Arc::downgrade(&mark.0));
    }

    #[inline]
    pub(super) fn touch(&mut self, key: &[u8]) {
        if !self.keys.is_empty()
            && let Some(marks) = self.keys.remove(key)
        {
            set(&marks);
        }
    }

    /// Touches all keys that are there.
    pub(super) fn touch_if(&mut self, is_there: impl Fn(&[u8]) -> bool) {
        self.keys.retain(|key, marks| {
            let is_there = is_there(key);
            if is_there {
                set(marks);
            }
            !is_there
        });
    }
}

fn set(marks: &[Weak<Flag>]) {
    for flag in marks.iter().filter_map(Weak::upgrade) {
        flag.is_touched.store(true, Ordering::Relaxed);
        flag.waker.iter().for_each(Waker::wake_by_ref);
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        self.touch_if(|_| true);
    }
}

/// Nobody watches a copy.
impl Clone for Watches {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// Maps are equal whether or not their keys are watched.
impl PartialEq for Watches {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Watches {}
