//! Fetches the key ranges that this node has become responsible for.
//!
//! When the view changes, a node works out which ranges it has gained, and which nodes held them.
//! It serves them immediately: until a range has arrived, it asks the former holder for each key
//! that it is unsure of (`perform`), and sends it each write. Meanwhile it fetches the range
//! incrementally in the background.
//!
//! Nodes see a change at different moments, and some still write only to the former holder. So for
//! one second every key is read from the former holder, and only then does the transfer begin.

use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use clocks::WallTime;
use clocks::hybrid::Time;
use resp::encode;
use tokio::time::sleep;
use tracing::info;

use super::{Node, count, wall};
use crate::link;
use crate::now;
use crate::operation::Outcome;
use crate::placement::Nodes;
use crate::ranges::Ranges;
use crate::record::Record;
use crate::wire;

/// How much a node sends of a range at once, and how many records it looks at for that.
const BATCH_BYTES: usize = 64 * 1024;
const BATCH_SLOTS: usize = 16 * 1024;

/// So long after a change all nodes have seen it.
const AGREED_AFTER_MICROS: u64 = 1_000_000;
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Ranges that have to be fetched, and from whom.
#[derive(Clone, Debug)]
pub(super) struct Part {
    /// When all nodes knew that this one is responsible: what was written here later is up to date.
    pub(super) since: Time,
    /// Who held it, the first to be asked first.
    pub(super) sources: Nodes,
    pub(super) ranges: Ranges,
}

impl Node {
    /// Whether a range is still to be fetched, or the membership has changed since this node last
    /// updated its view.
    pub fn is_moving(&self) -> bool {
        !self.parts.borrow().is_empty()
            || !self
                .view()
                .holds(&self.members.borrow(), |id| self.is_up(id))
    }

    /// Fetches all of this node's ranges again, because it may have missed a write.
    pub fn refetch_all(&self) {
        let (view, id) = (self.view(), self.settings.id);
        let gains = view.gains(&view.without(id), id);
        self.parts.borrow_mut().clear();
        let refetch_from = wall().as_micros().saturating_add(AGREED_AFTER_MICROS);
        self.refetch_from.set(WallTime::from_micros(refetch_from));
        self.fetch_later(gains);
    }

    /// The same, unless it is about to do so anyway.
    pub(super) fn catch_up(&self) {
        if wall() >= self.refetch_from.get() {
            self.refetch_all();
        }
    }

    pub(super) fn fetch_later(&self, gains: BTreeMap<Nodes, Ranges>) {
        let Some(version) = self.stamp() else {
            return;
        };
        let agreed_at = version
            .time
            .wall()
            .as_micros()
            .saturating_add(AGREED_AFTER_MICROS);
        let since = Time::first_at(WallTime::from_micros(agreed_at)).unwrap_or(version.time);
        // Where nobody held anything there is nothing to fetch.
        let gains = gains.into_iter();
        let parts = gains.filter(|(sources, _)| sources.first().is_some());
        let parts = parts.map(|(sources, ranges)| Part {
            since,
            sources,
            ranges,
        });
        self.parts.borrow_mut().extend(parts);
        self.parts_came.notify_one();
    }

    /// What another node gets that asks for ranges.
    pub(super) fn batch(&self, cursor: u32, ranges: &Ranges) -> Outcome {
        let now = now();
        let mut moved = Vec::new();
        let mut bytes = 0;
        let next = self
            .store
            .borrow()
            .scan(cursor, BATCH_SLOTS, |name, record, used_at| {
                if ranges.contains(hashring::Key::of(name)) && !record.is_expired(now) {
                    bytes += crate::store::size(name, record);
                    moved.push((Rc::clone(name), record.clone(), now.saturating_sub(used_at)));
                }
                bytes < BATCH_BYTES
            });
        wire::batch(next.unwrap_or(0), &moved)
    }

    /// Fetches all ranges that this node held. Says whether it answered to the end.
    async fn pull(&self, source: u16, since: Time, ranges: &Ranges) -> bool {
        let ranges = ranges.to_bytes();
        let mut cursor = 0;
        loop {
            let mut request = Vec::new();
            let place = cursor.to_string();
            let words = [b"CACHE.PULL", place.as_bytes(), &ranges];
            encode::request(&mut request, words.into_iter());
            let Ok(outcome) = link::answer(self.ask(source, &request)).await else {
                return false;
            };
            let Some((next, moved)) = wire::unpack(outcome) else {
                return false;
            };
            let now = now();
            let mut bytes = 0;
            for (name, record, idle) in moved {
                bytes += crate::store::size(&name, &record);
                self.arrive(&name, record, now.saturating_sub(idle));
            }
            // Stop if the transfer was restarted in the meantime.
            if !self.parts.borrow().iter().any(|part| part.since == since) {
                return true;
            }
            if next == 0 {
                return true;
            }
            cursor = next;
            let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
            let micros = bytes.saturating_mul(1_000_000) / self.settings.transfer_rate.max(1);
            sleep(Duration::from_micros(micros)).await;
        }
    }

    fn arrive(&self, name: &[u8], record: Record, used_at: u64) {
        let has_value = record.value.is_some();
        if self.take(name, record, used_at) && has_value {
            count(&self.counters.moved);
        }
    }
}

/// Fetches what has to be fetched, for ever.
pub(super) async fn run(node: Rc<Node>) {
    loop {
        let first = node.parts.borrow().first().cloned();
        let Some(Part { since, sources, .. }) = first else {
            node.parts_came.notified().await;
            continue;
        };
        let Some(source) = sources.first() else {
            node.parts
                .borrow_mut()
                .retain(|part| part.sources != sources);
            continue;
        };
        if wall() < since.wall() {
            sleep(LOOK_INTERVAL).await;
            continue;
        }
        // All that this source has to give, in one walk through its records.
        let is_meant = |part: &Part| part.since == since && part.sources.first() == Some(source);
        let ranges = {
            let parts = node.parts.borrow();
            let meant = parts.iter().filter(|part| is_meant(part));
            Ranges::union(meant.map(|part| &part.ranges))
        };
        let share = ranges.share() * 100.0;
        info!(
            "node {} fetches {share:.1} % of all keys from {source}",
            node.settings.id
        );
        let is_complete = node.pull(source, since, &ranges).await;
        let mut parts = node.parts.borrow_mut();
        match is_complete {
            true => parts.retain(|part| !is_meant(part)),
            false => {
                let meant = parts.iter_mut().filter(|part| is_meant(part));
                meant.for_each(|part| part.sources.drop_first());
            }
        }
    }
}
