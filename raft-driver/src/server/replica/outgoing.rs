//! How a leader serves members that need what has left its window: with entries from the journal
//! where it has them, and else with a snapshot followed by those entries.
//!
//! A transfer keeps its snapshot and the log after it while newer snapshots are made, up to the
//! limit of [`Store::review`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::LendError;
use raft_core::{CatchingUp, Entries, Fetch, LogIndex, Snapshot, Term};

use super::env::Env;
use super::store::Store;
use super::transfer::Transfer;
use crate::network::Link;
use crate::server::Event;
use crate::server::Machine;
use crate::server::job::Work;
use crate::server::prelude::*;
use crate::server::storage::fetcher::{Fetcher, Task};

const CHUNK_BYTES_MAX: usize = 256 << 10;
/// How many chunks one job reads.
const CHUNKS_PER_READ: u64 = 8;
const LOAN_BYTES_MAX: usize = 4 << 20;
/// The log is kept for a member that has been silent for less than this.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);

pub(super) struct Outgoing {
    /// With its task while the result waits to be sent.
    fetcher: Option<Box<Fetcher>>,
    /// At most one for each member.
    fetches: VecDeque<Fetch>,
    transfers: BTreeMap<NodeId, Transfer>,
    /// Members for which a transfer is to begin.
    wanting: BTreeSet<NodeId>,
    /// The term in which the transfers began.
    term: Term,
    /// Entries up to here could not be read or sent.
    unreadable: LogIndex,
    /// Whose chunks were read last, if the last job has read chunks.
    turn: Option<NodeId>,
    /// The link is shared with other groups, so each job reads only one chunk's worth.
    pub(super) takes_turns: bool,
}

impl Outgoing {
    pub(super) fn new(fetcher: Fetcher) -> Self {
        Outgoing {
            fetcher: Some(Box::new(fetcher)),
            fetches: VecDeque::new(),
            transfers: BTreeMap::new(),
            wanting: BTreeSet::new(),
            term: Term::ZERO,
            unreadable: LogIndex::ZERO,
            turn: None,
            takes_turns: false,
        }
    }

    /// Frees the buffers if no job runs or waits, and says whether that is so.
    pub(super) fn trim(&mut self) -> bool {
        let idle = self.fetcher.as_mut().filter(|_| self.transfers.is_empty());
        idle.map(|fetcher| fetcher.shrink()).is_some()
    }

    pub(super) fn snapshots(&self) -> impl Iterator<Item = Snapshot> {
        self.transfers.values().map(|transfer| transfer.name)
    }

    pub(super) fn progress(&self, node: NodeId) -> Option<(u64, u64)> {
        (self.transfers.get(&node)).map(|it| (it.acknowledged, it.name.size))
    }

    pub(super) fn acknowledged_bytes(&self) -> u64 {
        self.transfers.values().map(|it| it.acknowledged).sum()
    }

    pub(super) fn want_snapshot(&mut self, to: NodeId) {
        self.wanting.insert(to);
    }

    pub(super) fn handle_done(&mut self, fetcher: Box<Fetcher>) {
        self.fetcher = Some(fetcher);
    }

    /// Sees each frame before Raft does.
    pub(super) fn note_frame(&mut self, env: &Env, raft: &Machine, from: NodeId, frame: &[u8]) {
        if let Some(transfer) = self.transfers.get_mut(&from)
            && let Some(stored) = raft.stored_bytes(frame, &transfer.name)
        {
            transfer.handle_ack(env.now, stored);
        }
    }

    /// At that time the link still carried data for this member.
    pub(super) fn handle_backlog(&mut self, to: NodeId, at: Instant) {
        if let Some(transfer) = self.transfers.get_mut(&to) {
            transfer.handle_backlog(at);
        }
    }

    /// Ends transfers that are done or obsolete. Returns the index after which the log is needed.
    pub(super) fn review(&mut self, env: &mut Env, raft: &Machine, store: &Store) -> LogIndex {
        let start = store.index.start().index;
        if mem::replace(&mut self.term, raft.term()) != raft.term() {
            self.transfers.clear();
        }
        self.transfers.retain(|to, transfer| {
            let (index, Some(progress)) = (transfer.name.last.index, raft.progress(*to)) else {
                return false;
            };
            if progress.matched >= index {
                env.counters.snapshots_sent += 1;
                let (to, index) = (*to, index.value());
                env.report(Event::SnapshotSent { to, index });
                return false;
            }
            transfer.handle_timeout(env.now, env.election_min);
            let is_outdated = transfer.acknowledged == 0 && store.sendable(index.next()).is_some();
            let is_lent = progress.catching_up != CatchingUp::Replicating;
            is_lent && !is_outdated && index >= start && env.since(progress.contact) < SILENCE_MAX
        });
        let present = Env::followers(raft).filter(|(_, it)| env.since(it.contact) < SILENCE_MAX);
        let matched = present.map(|(_, it)| it.matched).filter(|it| *it >= start);
        let sent = self.snapshots().map(|name| name.last.index);
        matched.chain(sent).min().unwrap_or(LogIndex::new(u64::MAX))
    }

    pub(super) fn serve(
        &mut self,
        env: &mut Env,
        raft: &mut Machine,
        link: &mut dyn Link,
        store: &mut Store,
    ) {
        if let Some(mut fetcher) = self.fetcher.take_if(|it| it.task.is_some()) {
            self.send(env, raft, link, store, &mut fetcher);
            self.fetcher = Some(fetcher);
        }
        while let Some(fetch) = raft.poll_fetch() {
            let transfer = self.transfers.get(&fetch.to());
            if transfer.is_some_and(|it| fetch.after() < it.name.last.index) {
                continue;
            }
            self.fetches.retain(|it| it.to() != fetch.to());
            self.fetches.push_back(fetch);
        }
        if self.fetches.is_empty() && self.transfers.is_empty() && self.wanting.is_empty() {
            return;
        }
        let first = store.index.start().index.max(self.unreadable);
        let too_old = self.fetches.iter().filter(|it| it.after() < first);
        self.wanting.extend(too_old.map(Fetch::to));
        self.fetches.retain(|fetch| fetch.after() >= first);
        for to in mem::take(&mut self.wanting) {
            self.begin(env, raft, store, to, first);
        }
        if self.fetcher.is_some()
            && let Some(task) = self.next_task(link, store)
            && let Some(mut fetcher) = self.fetcher.take()
        {
            fetcher.task = Some(task);
            env.start(Work::Fetch(fetcher));
        }
    }

    /// Raft asks again with each heartbeat, so nothing is remembered if there is no snapshot yet.
    fn begin(&mut self, env: &Env, raft: &Machine, store: &mut Store, to: NodeId, first: LogIndex) {
        let Some(matched) = raft
            .matched(to)
            .filter(|_| !self.transfers.contains_key(&to))
        else {
            return;
        };
        let name = store.sendable(first.max(matched.next()));
        let Some((name, cut)) = name.and_then(|it| Some((it, store.index.cut(it.last.index)?)))
        else {
            store.is_wanted = true;
            return;
        };
        let room = raft.chunk_bytes_max(to, env.frame.len());
        let room = room.saturating_sub(cut.configuration.len());
        let transfer = Transfer::new(
            name,
            cut.configuration.clone(),
            room.clamp(1, CHUNK_BYTES_MAX),
        );
        self.transfers.insert(to, transfer);
    }

    /// Reads of old entries alternate with snapshot transfers, and the members take turns.
    fn next_task(&mut self, link: &dyn Link, store: &Store) -> Option<Task> {
        let (chunks, loan_bytes) = match self.takes_turns {
            true => (1, CHUNK_BYTES_MAX),
            false => (CHUNKS_PER_READ, LOAN_BYTES_MAX),
        };
        let ready = self.transfers.iter().filter(|(to, _)| !link.is_busy(**to));
        let ranges = ready.filter_map(|(to, it)| Some((*to, it.name, it.poll_range(chunks)?)));
        let range = ranges.min_by_key(|(to, ..)| Some(*to) <= self.turn);
        let loan = self.fetches.iter().position(|it| !link.is_busy(it.to()));
        if let Some(position) = loan.filter(|_| range.is_none() || self.turn.is_some()) {
            let fetch = self.fetches.remove(position)?;
            let bytes_max = loan_bytes.min(fetch.bytes_max() as usize);
            self.turn = None;
            let plan = store.index.plan(fetch.after(), fetch.last(), bytes_max);
            return Some(Task::Loan(fetch, plan));
        }
        let (to, name, (offset, len)) = range?;
        self.turn = Some(to);
        Some(Task::Chunks {
            to,
            name,
            offset,
            len,
        })
    }

    /// Sends what a job has read, if it is still needed.
    fn send(
        &mut self,
        env: &mut Env,
        raft: &mut Machine,
        link: &mut dyn Link,
        store: &mut Store,
        fetcher: &mut Fetcher,
    ) {
        match (fetcher.task.take(), &fetcher.result) {
            (Some(Task::Loan(fetch, _)), Ok(prev)) => {
                self.fetches
                    .retain(|it| (it.to(), it.after()) != (fetch.to(), fetch.after()));
                let (next, entries) = (fetch.after().next(), Entries::from_bytes(&fetcher.bytes));
                let first = entries.iter(next).next();
                if first.is_some_and(|entry| env.is_too_long_for(fetch.to(), entry.payload)) {
                    self.unreadable = self.unreadable.max(next);
                    return;
                }
                match raft.lend_entries(env.now, &fetch, *prev, &fetcher.bytes, &mut env.frame) {
                    Ok(frame) => {
                        env.counters.sent_bytes += frame.len() as u64;
                        link.send(fetch.to(), frame);
                    }
                    Err(LendError::NotWanted | LendError::Faulted(_)) => {}
                    Err(error) => self.give_up_log(env, &fetch, error.to_string()),
                }
            }
            // It may have been dropped meanwhile, or the record of its cut was not written yet.
            (Some(Task::Loan(fetch, plan)), Err(error)) => {
                if fetch.after() >= store.index.start().index && plan.is_covered() {
                    self.give_up_log(env, &fetch, error.to_string());
                }
            }
            (
                Some(Task::Chunks {
                    to, name, offset, ..
                }),
                result,
            ) => {
                let is_meant = |it: &&mut Transfer| it.name == name && it.next == Some(offset);
                let Some(transfer) = self.transfers.get_mut(&to).filter(is_meant) else {
                    return;
                };
                if let Err(error) = result {
                    env.counters.snapshots_failed += 1;
                    env.report(Event::StorageDamaged(error.to_string()));
                    if let Some(kept) = store.snapshot.as_mut().filter(|it| it.name == name) {
                        kept.is_sendable = false;
                    }
                } else if send_chunks(env, raft, link, (to, transfer), offset, &fetcher.bytes) {
                    return;
                }
                self.transfers.remove(&to);
            }
            (None, _) => {}
        }
    }

    fn give_up_log(&mut self, env: &Env, fetch: &Fetch, why: String) {
        self.unreadable = self.unreadable.max(fetch.last());
        env.report(Event::StorageDamaged(why));
    }
}

/// Says whether the member still needs this snapshot.
fn send_chunks(
    env: &mut Env,
    raft: &mut Machine,
    link: &mut dyn Link,
    (to, transfer): (NodeId, &mut Transfer),
    mut offset: u64,
    mut bytes: &[u8],
) -> bool {
    // A snapshot without bytes takes one chunk too.
    loop {
        let len = bytes.len().min(transfer.chunk_bytes);
        let (data, configuration) = (
            bytes.split_off(..len).unwrap_or_default(),
            &transfer.configuration,
        );
        let Some(frame) = raft.lend_chunk(
            to,
            transfer.name,
            configuration,
            offset,
            data,
            &mut env.frame,
        ) else {
            // Nothing more is read. If the member has the snapshot, the next review reports that.
            transfer.next = None;
            return raft.matched(to) >= Some(transfer.name.last.index);
        };
        env.counters.sent_bytes += frame.len() as u64;
        link.send(to, frame);
        offset += len as u64;
        transfer.handle_sent(env.now, offset);
        if bytes.is_empty() {
            return true;
        }
    }
}
