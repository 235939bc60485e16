//! Executes an operation on a key, as its owner.
//!
//! If the local copy may be stale, as during a transfer, the record is first read from the nodes
//! that held the key. A write is then replicated to the other owners, to those former holders, and
//! to the nodes that hold a lease on the key.
//!
//! A *transfer* fetches the ranges that this node has gained after a change of the ring. Its
//! *sources* are the former holders. In this file, `name` is a key's bytes, and `key` is their
//! hash. A task that has to wait is kept as an encoded `request`, because it borrows the
//! connection's buffer.

use std::rc::Rc;

use hashring::Key;

use super::missed::tombstone_below;
use super::{Node, clock_is_wrong, count};
use crate::answer::Answer;
use crate::command::{Task, Work, with_task};
use crate::link;
use crate::now;
use crate::operation::{Change, Operation, Outcome};
use crate::record::{Millis, Record};
use crate::store::Store;
use crate::{sequence, wire};

/// One in this many hits is reported to the key's other owners.
const TOUCH_EVERY: u64 = 16;

impl Node {
    /// Executes a task locally, regardless of which node owns the key.
    pub(super) fn perform(self: &Rc<Self>, task: &Task<'_>, key: Key) -> Answer {
        let sources = self.sources(task.key, key);
        // A blind write does not depend on the current value, so a stale copy does not matter.
        if sources.is_empty() || task.work.is_blind() {
            return self.perform_here(task, key);
        }

        // The task borrows the connection's buffer, so it is encoded here and parsed again after
        // the fetch.
        let node = Rc::clone(self);
        let request = task.request();
        let name = task.key.to_vec();
        Answer::Later(Box::pin(async move {
            node.fetch(&name, &sources).await;
            resume(&request, |task| node.perform_here(task, key)).await
        }))
    }

    /// The nodes that may have a later record of the key than this node. Usually there are none.
    pub(super) fn sources(&self, name: &[u8], key: Key) -> Vec<u16> {
        let id = self.settings.id;
        let owners = self.view().owners(key);
        // This node is no owner. It got the task because the sender has another view, or could not
        // reach the owners.
        if !owners.contains(id) {
            return owners.as_slice().to_vec();
        }

        let transfers = self.transfers.borrow();
        let transfer = transfers
            .iter()
            .find(|transfer| transfer.ranges.contains(key));
        let Some(transfer) = transfer else {
            return Vec::new();
        };

        let written_at = self.store().peek(name).map(|record| record.version.time);
        match written_at {
            // Written after all nodes knew that this node owns the key, so no other copy is later.
            Some(time) if time >= transfer.since => Vec::new(),
            _ => transfer.sources.as_slice().to_vec(),
        }
    }

    /// Reads the key's record from `sources`, up to the first that has a value. A tombstone does
    /// not end the search, because it may only stand for a write that its holder has missed.
    ///
    /// If no source has a record, the local copy may be stale and is dropped: a miss is better than
    /// a wrong value.
    async fn fetch(&self, name: &[u8], sources: &[u16]) {
        let version = |store: &Store| store.peek(name).map(|record| record.version);
        let before = version(&self.store());
        let request = wire::request(&[b"CACHE.READ", name]);
        let mut records = Vec::new();
        for node in sources.iter().filter(|id| !self.has_overflow(**id)) {
            let pending = self.ask(*node, &request);
            let Ok(outcome) = link::answer(pending).await else {
                continue;
            };
            records.extend(wire::decode_record(&outcome));
            if records.last().is_some_and(|record| record.value.is_some()) {
                break;
            }
        }
        if let Some(latest) = records.into_iter().max_by_key(|record| record.version) {
            self.accept_record(name, latest, now());
            return;
        }

        // A record that was written while waiting for the sources is fresh, and stays.
        let mut store = self.store.borrow_mut();
        if version(&store) == before {
            store.forget(name);
        }
    }

    /// Stores a record from another node, unless a later one is here. `used_at` is the time of its
    /// last use. Returns `false` if its version is too far ahead to be trusted.
    pub(super) fn accept_record(&self, name: &[u8], record: Record, used_at: Millis) -> bool {
        let is_trusted = self.observe(record.version);
        if is_trusted {
            self.store.borrow_mut().put(name, record, used_at);
        }
        is_trusted
    }

    /// Executes a task on the local copy, and replicates the change, if there is one.
    fn perform_here(self: &Rc<Self>, task: &Task<'_>, key: Key) -> Answer {
        count(&self.counters.done);
        let now = now();
        let (outcome, change) = {
            let mut store = self.store.borrow_mut();
            let held = store.get(task.key, now);
            let held = held.and_then(|record| Some((record.value.as_ref()?, record.expires_at)));
            match &task.work {
                Work::One(operation) => operation.apply(held, now),
                Work::Sequence(operations) => sequence::apply(operations, held, now),
            }
        };

        let outcomes = match task.work {
            Work::One(_) => core::slice::from_ref(&outcome),
            Work::Sequence(_) => outcome.items(),
        };
        for (operation, outcome) in task.work.operations().iter().zip(outcomes) {
            match (operation, outcome) {
                (Operation::Get, Outcome::Null) => count(&self.counters.misses),
                (Operation::Get, _) => self.count_hit(task.key, key),
                _ => {}
            }
        }

        let Some(change) = change else {
            return Answer::Now(outcome);
        };

        let Some(version) = self.stamp() else {
            return Answer::Now(clock_is_wrong());
        };
        let record = match change {
            Change::Deleted => Record::deleted(version, now),
            Change::Value(value, expires_at) => Record {
                value: Some(value),
                version,
                expires_at,
            },
        };
        self.write(task.key, key, record, outcome, now)
    }

    /// Counts a hit, and reports one in [`TOUCH_EVERY`] to the key's other owners. Their copies are
    /// never read, so they would otherwise be evicted however popular the key is.
    fn count_hit(&self, name: &[u8], key: Key) {
        count(&self.counters.hits);
        if !self.counters.hits.get().is_multiple_of(TOUCH_EVERY) {
            return;
        }

        let request = wire::request(&[b"CACHE.TOUCH", name]);
        let owners = self.view().owners(key);
        let others = owners
            .as_slice()
            .iter()
            .filter(|id| **id != self.settings.id);
        // The answers do not matter.
        others.for_each(|id| drop(self.ask(*id, &request)));
    }

    /// Writes a record here and on every node that may be asked for the key. The answer is
    /// `outcome`, once each of them has acknowledged the write or failed.
    fn write(
        self: &Rc<Self>,
        name: &[u8],
        key: Key,
        record: Record,
        outcome: Outcome,
        now: Millis,
    ) -> Answer {
        let id = self.settings.id;
        let owners = self.view().owners(key);
        let mut holders = owners.as_slice().to_vec();
        // During a transfer the former holders are still asked for the key, so they must not keep
        // an old value.
        for transfer in self.transfers.borrow().iter() {
            if transfer.ranges.contains(key) {
                holders.extend(transfer.sources.as_slice());
            }
        }
        holders.sort_unstable();
        holders.dedup();

        // A node that is cut off stands in for the others, so it may hold any key.
        let version = record.version;
        for absent in self.down.borrow().iter() {
            self.note_missed(*absent, name, version);
        }

        let lease_updates = self.update_lease_holders(name, &record);
        let put = wire::record_request(b"CACHE.PUT", name, &record);
        let others = holders.iter().filter(|holder| **holder != id);
        let mut acknowledgements: Vec<_> = others
            .map(|holder| (*holder, self.ask(*holder, &put)))
            .collect();
        for &stand_in in self.stand_ins.borrow().iter() {
            if !holders.contains(&stand_in) && self.is_up(stand_in) {
                let put = wire::record_request(b"CACHE.PUT", name, &tombstone_below(version));
                acknowledgements.push((stand_in, self.ask(stand_in, &put)));
            }
        }
        if owners.contains(id) {
            self.store.borrow_mut().put(name, record, now);
        }

        if acknowledgements.is_empty() && lease_updates.is_none() {
            return Answer::Now(outcome);
        }
        let node = Rc::clone(self);
        let name = name.to_vec();
        Answer::Later(Box::pin(async move {
            for (holder, pending) in acknowledgements {
                if link::answer(pending).await.is_err() {
                    node.note_missed(holder, &name, version);
                }
            }
            if let Some(lease_updates) = lease_updates {
                lease_updates.wait().await;
            }
            outcome
        }))
    }
}

/// Resumes a task that had to wait: parses the `request` that [`Task::request`] has encoded, and
/// returns the outcome of `run`. It is null for any other request.
pub(crate) async fn resume(request: &[u8], run: impl FnOnce(&Task<'_>) -> Answer) -> Outcome {
    match with_task(request, run) {
        Some(answer) => answer.wait().await,
        None => Outcome::Null,
    }
}
