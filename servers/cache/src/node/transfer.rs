//! Fetches the key ranges that this node has become responsible for.
//!
//! When the *view*, the set of live members, changes, a node works out which ranges of the hash
//! ring it has gained, and which nodes held them. It serves them immediately: until a range has
//! arrived, it asks the former holder for each key that it is unsure of (see `perform`), and sends
//! it each write. Meanwhile `run` fetches the range in the background, in batches of `CACHE.PULL`.
//!
//! Nodes see a change at different moments, and some still write only to the former holder. So for
//! one second every key is read from the former holder, and only then does the transfer begin.

use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use clocks::WallTime;
use clocks::hybrid::Time;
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

/// A reply to `CACHE.PULL` ends once its records take this many bytes.
const BATCH_BYTES: usize = 64 * 1024;
/// The most slots of the store that are scanned for one such reply.
const BATCH_SLOTS: usize = 16 * 1024;

/// The time after which all nodes are assumed to have seen a membership change.
const AGREED_AFTER_MICROS: u64 = 1_000_000;
/// How often a transfer that may not start yet is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Ranges that have to be fetched, and the nodes to fetch them from.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    /// The time by which all nodes know that this node owns the ranges. The fetch starts then, and
    /// a local record from then on is up to date.
    pub(super) since: Time,
    /// The former holders, in the order in which they are asked.
    pub(super) sources: Nodes,
    pub(super) ranges: Ranges,
}

impl Node {
    /// Whether a range is still to be fetched or a copy to be invalidated, or the membership has
    /// changed since this node last updated its view.
    pub fn is_moving(&self) -> bool {
        !self.transfers.borrow().is_empty()
            || self.is_invalidating()
            || !self.view().is_current(&self.members(), |id| self.is_up(id))
    }

    /// Fetches all of this node's ranges again, because it may have missed a write.
    pub fn refetch_all(&self) {
        let view = self.view();
        let id = self.settings.id;
        // Compared with a ring without this node, every range that it owns is a gain.
        let gains = view.gains(&view.without(id), id);
        self.transfers.borrow_mut().clear();
        let refetch_from = wall().as_micros().saturating_add(AGREED_AFTER_MICROS);
        self.refetch_from.set(WallTime::from_micros(refetch_from));
        self.fetch_later(gains);
    }

    /// Calls `refetch_all`, unless a refetch is scheduled and has not started yet.
    pub(super) fn catch_up(&self) {
        if wall() >= self.refetch_from.get() {
            self.refetch_all();
        }
    }

    /// Schedules the transfer of `gains`, for when all nodes have seen the change. `gains` holds
    /// the new ranges, grouped by their former holders.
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

        // A range without a former holder has nothing to fetch.
        let gains = gains.into_iter();
        let transfers = gains.filter(|(sources, _)| sources.first().is_some());
        let transfers = transfers.map(|(sources, ranges)| Transfer {
            since,
            sources,
            ranges,
        });
        self.transfers.borrow_mut().extend(transfers);
        self.transfers_added.notify_one();
    }

    /// Answers `CACHE.PULL` with the next batch of unexpired records in `ranges`, from `cursor` on.
    pub(super) fn serve_pull(&self, cursor: u32, ranges: &Ranges) -> Outcome {
        let now = now();
        let mut moved = Vec::new();
        let mut bytes = 0;
        let next = self
            .store()
            .scan(cursor, BATCH_SLOTS, |name, record, used_at| {
                if ranges.contains(hashring::Key::of(name)) && !record.is_expired(now) {
                    bytes += crate::store::size(name, record);
                    moved.push((Rc::clone(name), record.clone(), now.saturating_sub(used_at)));
                }
                // Returning `false` ends the scan.
                bytes < BATCH_BYTES
            });
        wire::encode_batch(next.unwrap_or(0), &moved)
    }

    /// Fetches the records in `ranges` from `source`, batch by batch. `since` identifies the
    /// transfer. Returns `false` if the source failed before the end, and `true` if the transfer is
    /// complete or has been superseded.
    async fn pull(&self, source: u16, since: Time, ranges: &Ranges) -> bool {
        if self.has_overflow(source) {
            return false;
        }
        let ranges = ranges.to_bytes();
        let mut cursor = 0;
        loop {
            let request = wire::request(&[b"CACHE.PULL", cursor.to_string().as_bytes(), &ranges]);
            let Ok(outcome) = link::answer(self.ask(source, &request)).await else {
                return false;
            };
            let Some((next, moved)) = wire::decode_batch(outcome) else {
                return false;
            };

            let now = now();
            let mut bytes = 0;
            for (name, record, idle) in moved {
                bytes += crate::store::size(&name, &record);
                self.store_transferred(&name, record, now.saturating_sub(idle));
            }

            // Stop if the transfer was restarted in the meantime, or if this was the last batch,
            // which has the cursor 0.
            let is_pending = self
                .transfers
                .borrow()
                .iter()
                .any(|transfer| transfer.since == since);
            if !is_pending || next == 0 {
                return true;
            }
            cursor = next;

            // Pause for as long as this batch takes at the configured transfer rate.
            let rate = self.settings.transfer_rate.max(1) as u64;
            let micros = (bytes as u64).saturating_mul(1_000_000) / rate;
            sleep(Duration::from_micros(micros)).await;
        }
    }

    /// Stores a transferred record, and counts it unless it is a tombstone or is refused as too far
    /// ahead.
    fn store_transferred(&self, name: &[u8], record: Record, used_at: u64) {
        let has_value = record.value.is_some();
        if self.accept_record(name, record, used_at) && has_value {
            count(&self.counters.moved);
        }
    }
}

/// Works through the pending transfers, and waits for new ones. It never returns.
pub(super) async fn run(node: Rc<Node>) {
    loop {
        let first = node.transfers.borrow().first().cloned();
        let Some(Transfer { since, sources, .. }) = first else {
            node.transfers_added.notified().await;
            continue;
        };

        // Give up on ranges whose sources have all failed.
        let Some(source) = sources.first() else {
            node.transfers
                .borrow_mut()
                .retain(|transfer| transfer.sources != sources);
            continue;
        };

        // Until `since`, some nodes may still write only to the former holder.
        if wall() < since.wall() {
            sleep(CHECK_INTERVAL).await;
            continue;
        }

        // Combine all ranges of this change that come from this source, so that it scans its store
        // only once.
        let is_selected = |transfer: &Transfer| {
            transfer.since == since && transfer.sources.first() == Some(source)
        };
        let ranges = {
            let transfers = node.transfers.borrow();
            let selected = transfers.iter().filter(|transfer| is_selected(transfer));
            Ranges::union(selected.map(|transfer| &transfer.ranges))
        };

        let share = ranges.share() * 100.0;
        info!(
            "node {} fetches {share:.1} % of all keys from {source}",
            node.settings.id
        );

        let is_complete = node.pull(source, since, &ranges).await;
        let mut transfers = node.transfers.borrow_mut();
        if is_complete {
            transfers.retain(|transfer| !is_selected(transfer));
        } else {
            // Try the next source of each range.
            let selected = transfers
                .iter_mut()
                .filter(|transfer| is_selected(transfer));
            selected.for_each(|transfer| transfer.sources.drop_first());
        }
    }
}
