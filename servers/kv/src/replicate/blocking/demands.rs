//! The state that all blocked clients of a node share: their number, the queues of blocking pops,
//! and the demands of `XREADGROUP` consumers.
//!
//! A blocked consumer of a stream registers a *demand* for the entries that its retry asks for. The
//! other consumers of its group retry only if the stream has more new entries than that, so one new
//! stream entry does not cost one entry of the replicated log per consumer.

use core::cell::RefCell;
use core::task::Waker;
use std::collections::HashMap;
use std::rc::Rc;

use super::pop::Queues;
use crate::base::timestamp::Timestamp;
use crate::state::store::Store;
use crate::state::types::stream::{BATCH_LEN_MAX, GroupRead, Stream};

/// The key of a stream, and the name of one of its consumer groups.
type Source = (Box<[u8]>, Box<[u8]>);

/// The demands and queues of a node's blocked clients. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Demands {
    /// The retries in flight for each consumer group.
    requested: Rc<RefCell<HashMap<Source, Requested>>>,
    /// Each blocked client holds a weak reference, so the weak count is their number.
    pub(super) waiting: Rc<()>,
    /// The FIFO queues of the blocking pops.
    pub(super) queues: Rc<Queues>,
}

/// The sum of the demands on one consumer group.
#[derive(Debug, Default)]
struct Requested {
    /// The number of entries that the retries in flight ask for.
    count: usize,
    /// The consumers that wait for these retries, and are woken when one ends.
    holding_back: Vec<Waker>,
}

/// One consumer's share of a [`Requested`]. It is dropped when the consumer's retry is answered.
#[derive(Debug)]
pub(super) struct Demand {
    demands: Demands,
    source: Source,
    /// The most stream entries that the retry asks for.
    count: usize,
}

impl Demands {
    /// The number of blocked clients.
    pub(crate) fn blocked(&self) -> usize {
        Rc::weak_count(&self.waiting)
    }

    /// Registers a consumer's demand, if one of its streams has new entries that no other consumer
    /// is requesting. Otherwise returns `None`; the consumer is then woken when a competing retry
    /// ends.
    pub(super) fn add(
        &self,
        read: &GroupRead<'_>,
        store: &Store,
        now: Timestamp,
        waker: &Waker,
    ) -> Option<Demand> {
        let mut by_source = self.requested.borrow_mut();
        let source_of = |key: &[u8]| (key.into(), read.group.into());
        let is_worth_retrying = |key: &&[u8]| {
            let stream = store.get::<Stream>(key, now).ok().flatten();
            let Some((stream, group)) =
                stream.and_then(|stream| Some((stream, stream.group(read.group)?)))
            else {
                // The stream or the group is gone. Retry, so that the consumer gets the error.
                return true;
            };
            let mut new_entries = stream.entries().after(group.last);
            let Some(requested) = by_source.get_mut(&source_of(key)) else {
                return new_entries.next().is_some();
            };
            requested.holding_back.push(waker.clone());
            // Whether any entry is left after those that the retries in flight will take.
            new_entries.nth(requested.count).is_some()
        };

        let source = source_of(read.keys.iter().find(is_worth_retrying)?);
        let count =
            usize::try_from(read.count).map_or(BATCH_LEN_MAX, |count| count.min(BATCH_LEN_MAX));
        by_source.entry(source.clone()).or_default().count += count;
        let demands = self.clone();
        Some(Demand {
            demands,
            source,
            count,
        })
    }
}

impl Drop for Demand {
    /// Withdraws the demand, and wakes the consumers that held back for it.
    fn drop(&mut self) {
        let mut by_source = self.demands.requested.borrow_mut();
        let Some(requested) = by_source.get_mut(&self.source) else {
            return;
        };
        requested.count -= self.count;
        requested.holding_back.drain(..).for_each(Waker::wake);
        if requested.count == 0 {
            by_source.remove(&self.source);
        }
    }
}
