//! The sweep: garbage collection of the records that a node no longer needs.
//!
//! `Node::advance` drives it. A *pass* walks through the store in bounded *steps*. A step that
//! finds records to drop begins a *round*, in which this node asks its peers to confirm that they
//! can go. The [crate documentation](crate#terms) defines owner, roster, sealed, barrier, floor and
//! residue.
//!
//! **A stray** is a record of a key that the node does not own. The node sends it to all owners,
//! and drops it when each has caught up and has confirmed that the record is on its disk.
//!
//! **A tombstone** may go only when no older state of its key exists anywhere, because that would
//! revive the key. The first owner of the key leads a round of three phases. It needs all
//! *admitted* nodes: the members, and the removed nodes that are not expelled.
//!
//! 1. `Prepare`: each node joins the tombstone with its own record, and confirms when the result is
//!    sealed. It declines unless it has caught up with every peer under the same roster, so from
//!    then on no record is in flight to a node that is not an owner.
//! 2. `Collect`: no node has an older state any more, but one may still be in flight. So each node
//!    waits for a barrier that every peer has answered.
//! 3. Each node drops its record unless it has changed, and raises its [floor](crate::slots).
//!
//! A round can be abandoned at any point: the repair spreads the tombstone again. A removed node
//! takes part like any other, because it may hold writes that no other node has. If it stays away
//! for [`EXPULSION_DELAY`] while tombstones wait, it is expelled.

use std::collections::{BTreeMap, VecDeque};

use hashring::Key;
use node_io::Directory;
use replication_core::{Duration, Instant, MemberSet};

use super::{Link, Node};
use crate::frame::{self, Bytes, Damaged, Kind, Message, Note, Presence, Record};
use crate::roster::{Id, NODES_MAX, View};
use crate::store::Entry;
use crate::{slots, state};

/// How long a removed node may stay away before it can no longer hand over its writes.
pub const EXPULSION_DELAY: Duration = Duration::from_secs(600);
/// The pause between two passes through the store.
const PASS_INTERVAL: Duration = Duration::from_secs(2);
/// A round that is not confirmed within this time is abandoned.
const ROUND_TIME_MAX: Duration = Duration::from_secs(10);
/// A step ends when it has examined this many records.
const STEP_RECORDS_MAX: usize = 8192;
/// A step also ends when it has found this many bytes of records to drop.
const STEP_BYTES_MAX: usize = 256 << 10;
/// The pause after a step that has found nothing.
const STEP_PAUSE: Duration = Duration::from_millis(20);

/// The kind of record that a pass through the store looks for. The two alternate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
enum Job {
    #[default]
    Strays,
    Tombstones,
}

/// A round that this node leads.
#[derive(Debug)]
struct Round {
    job: Job,
    /// The frames of the records to drop.
    records: Vec<u8>,
    /// The peers that have not confirmed yet.
    awaited: MemberSet,
    deadline: Instant,
}

/// The progress of a node's sweep.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    job: Job,
    /// For each job, the cursor of [`Store::walk`](crate::store::Store::walk). A pass that has to
    /// wait for a peer resumes there, so a peer that keeps failing does not hide the end of the
    /// store.
    cursors: [u64; 2],
    /// When the next step is due. `None` before the first step.
    next_step: Option<Instant>,
    /// The number of the latest round.
    rounds: u64,
    /// The round that this node leads now.
    round: Option<Round>,
    /// For each peer that leads a round of tombstones, the number of its latest round that this
    /// node has prepared, and the frames of the tombstones.
    prepared: BTreeMap<Id, (u64, Vec<u8>)>,
    /// The rounds that all nodes have prepared, oldest first: the barrier that each waits for, and
    /// the frames of its tombstones.
    collecting: VecDeque<(u64, Vec<u8>)>,
    /// Since when tombstones have waited only for removed nodes that are not connected.
    blocked_since: Option<Instant>,
}

impl Sweep {
    /// Abandons all rounds, for example because a connection has ended or the roster has changed.
    pub(super) fn abandon(&mut self) {
        self.round = None;
        self.blocked_since = None;
        self.prepared.clear();
        self.collecting.clear();
    }
}

impl<D: Directory> Node<D> {
    /// Whether this node has strays that it is about to drop. While a member is away, they may
    /// have to stay, and do not count.
    pub fn is_handing_over(&self) -> bool {
        self.store.strays() > 0 && self.view().members.is_subset(self.connected())
    }

    /// Drops the tombstones that are ready, ends the current round if it is confirmed or overdue,
    /// and takes the next step if that is due.
    pub(super) fn advance_sweep(&mut self, now: Instant) {
        if self.storage.is_full() {
            return self.sweep.abandon();
        }

        self.collect();
        self.sweep.round.take_if(|round| now > round.deadline);
        if let Some(round) = self.sweep.round.take_if(|round| round.awaited.is_empty()) {
            self.finish_round(&round);
        }
        if self.sweep.round.is_none() && self.sweep.next_step.is_none_or(|next| now >= next) {
            self.step(now);
        }
    }

    /// Handles `Confirm`, which follows the strays that `from` hands over. This node declines if
    /// it has no room, because it has then discarded them, or if its roster differs, because it may
    /// then not own them.
    pub(super) fn on_confirm(&mut self, from: Id, round: u64, view: View) {
        self.confirm(from, round, view == self.view() && !self.discards_copies());
    }

    /// Handles `Prepare`, the first phase of a round of tombstones that `from` leads.
    pub(super) fn on_prepare(
        &mut self,
        from: Id,
        round: u64,
        view: View,
        records: &[u8],
    ) -> Result<(), Damaged> {
        let is_ready = view == self.view() && self.can_prepare_tombstones();
        if is_ready {
            for record in frame::records(records) {
                let hash = Key::of(record.key);
                let is_held = self.store.held(hash, record.key)[record.kind as usize - 1].is_some();
                if is_held || self.owners.of(hash).contains(self.id.member()) {
                    self.on_record(from, record)?;
                } else {
                    // This node has no record to replace, and need not store the tombstone. Merging
                    // it with itself only validates it, because it is decoded again when it is
                    // collected.
                    state::merge(record, record, &mut Vec::new())?;
                }
            }
            self.sweep.prepared.insert(from, (round, records.to_vec()));
        }
        self.confirm(from, round, is_ready);
        Ok(())
    }

    /// Counts a peer's answer to the current round. One refusal ends the round. Answers to earlier
    /// rounds are ignored.
    pub(super) fn on_confirmed(&mut self, from: Id, round: u64, is_done: bool) {
        match &mut self.sweep.round {
            Some(current) if round == self.sweep.rounds && is_done => {
                _ = current.awaited.remove(from.member())
            }
            Some(_) if round == self.sweep.rounds => self.sweep.round = None,
            Some(_) | None => {}
        }
    }

    /// Queues the tombstones that this node prepared in `round`, to be dropped after a barrier.
    pub(super) fn on_collect(&mut self, from: Id, round: u64) {
        let prepared = self.sweep.prepared.remove(&from);
        if let Some((_, records)) = prepared.filter(|(number, _)| *number == round) {
            self.sweep
                .collecting
                .push_back((self.barrier.force_request(), records));
        }
    }

    /// Tells the leader of a round whether this node confirms it.
    fn confirm(&mut self, to: Id, round: u64, is_done: bool) {
        // The leader relies on a confirmation, so it counts as a change of this node. Its batch
        // gets a position, by which peers can detect that it was lost.
        self.is_dirty |= is_done;
        if let Some(link) = self.links.get_mut(&to) {
            link.send(&Message::Confirmed(round, is_done));
        }
    }

    /// The peers that have caught up under this node's roster, and have caught this node up.
    fn ready_peers(&self) -> MemberSet {
        let view = self.view();
        let is_ready = |link: &Link| {
            link.caught_up == Some(view)
                && link
                    .status
                    .is_some_and(|status| status.settled == view.members)
                && !link.flush.is_stalled
        };
        let ready = self.links.iter().filter(|(_, link)| is_ready(link));
        ready.map(|(peer, _)| peer.member()).collect()
    }

    /// The admitted nodes that cannot take part in collecting tombstones now.
    fn missing_nodes(&self) -> MemberSet {
        let mut missing = self.view().admitted - self.ready_peers();
        // A node whose memory is full needs the room of the tombstones. It can take part, because
        // the records that it has discarded are not in flight, and so revive no key.
        if self.meta.settled == self.view().members && (self.is_current || self.is_memory_full) {
            missing.remove(self.id.member());
        }
        missing
    }

    /// Whether all admitted nodes are ready for a round of tombstones, and `Sweep::collecting` has
    /// room for one more.
    fn can_prepare_tombstones(&self) -> bool {
        self.missing_nodes().is_empty() && self.sweep.collecting.len() < 2 * NODES_MAX
    }

    /// Examines the next part of the store, and begins a round if it finds records to drop.
    fn step(&mut self, now: Instant) {
        let job = self.sweep.job;
        let me = self.id;
        let ready = self.ready_peers();
        let has_work = match job {
            Job::Strays => self.store.strays() > 0 && !ready.is_empty(),
            Job::Tombstones => {
                self.expel_absent(now);
                self.store.tombstones() > 0 && self.can_prepare_tombstones()
            }
        };

        let is_droppable = |entry: &Entry| match job {
            // A stray can go if all its owners are ready. This node is not in `ready`, so the keys
            // that it owns do not match. A residue has no owners, and stays.
            Job::Strays => !entry.owners.is_empty() && entry.owners.is_subset(ready),
            Job::Tombstones => {
                // Only the first owner of a key leads the round for its tombstone.
                let mut order = self.owners.in_order(entry.key());
                entry.record().presence == Presence::Tombstone
                    && order.find(|node| entry.owners.contains(node.member())) == Some(me)
                    && self.meta.floor.admits(entry.record())
            }
        };

        let mut records = Vec::new();
        let mut examined = 0;
        // Returns `true` to end the step.
        let visit = |entry: &Entry| {
            if is_droppable(entry) {
                records.extend_from_slice(&entry.frame);
            }
            examined += 1;
            examined >= STEP_RECORDS_MAX || records.len() >= STEP_BYTES_MAX
        };
        let mut next = None;
        if has_work {
            next = self.store.walk(self.sweep.cursors[job as usize], visit);
            self.sweep.cursors[job as usize] = next.unwrap_or(0);
        }

        // `next` is `None` if the pass is over, or the job has no work.
        let pause = match (next, job) {
            (Some(_), _) if !records.is_empty() => Duration::ZERO,
            (Some(_), _) | (None, Job::Strays) => STEP_PAUSE,
            (None, Job::Tombstones) => PASS_INTERVAL,
        };
        self.sweep.next_step = Some(now.saturating_add(pause));
        self.sweep.job = match (next, job) {
            (Some(_), _) => job,
            (None, Job::Strays) => Job::Tombstones,
            (None, Job::Tombstones) => Job::Strays,
        };

        if !records.is_empty() {
            self.begin_round(now, job, records);
        }
    }

    /// Sends tombstones to all peers, or strays to their owners, and asks for confirmations.
    fn begin_round(&mut self, now: Instant, job: Job, records: Vec<u8>) {
        self.sweep.rounds += 1;
        let number = self.sweep.rounds;
        let view = self.view();
        let mut awaited = MemberSet::EMPTY;
        for (peer, link) in &mut self.links {
            let is_owner =
                |record: &Record<'_>| self.owners.of(Key::of(record.key)).contains(peer.member());
            let message = match job {
                Job::Tombstones => Message::Prepare(number, view, Bytes(&records)),
                Job::Strays => {
                    let owned = frame::records(&records).filter(is_owner);
                    let sent = owned.map(|record| link.send_record(record.frame)).count();
                    if sent == 0 {
                        continue;
                    }
                    Message::Confirm(number, view)
                }
            };
            link.send(&message);
            awaited.insert(peer.member());
        }

        // The tombstones may have come from a peer, and not be synced yet. Marking the node dirty
        // makes them durable and sealed before `Prepare` is sent.
        self.is_dirty |= job == Job::Tombstones;
        let deadline = now.saturating_add(ROUND_TIME_MAX);
        self.sweep.round = Some(Round {
            job,
            records,
            awaited,
            deadline,
        });
    }

    /// Completes a round that all peers have confirmed: queues its tombstones, or drops its strays.
    fn finish_round(&mut self, round: &Round) {
        if round.job == Job::Tombstones {
            let message = Message::Collect(self.sweep.rounds);
            self.links.values_mut().for_each(|link| link.send(&message));
            let collecting = (self.barrier.force_request(), round.records.clone());
            return self.sweep.collecting.push_back(collecting);
        }

        for record in frame::records(&round.records) {
            let hash = Key::of(record.key);
            let held = self.store.held(hash, record.key)[record.kind as usize - 1];
            // The owners have confirmed only the state that was sent. A later one needs another
            // round.
            if held.is_none_or(|held| held.frame != record.frame) {
                continue;
            }

            // This node must not reuse its dots. The floor ensures that for a string, and a residue
            // for a set or a counter.
            if record.kind == Kind::Text {
                self.meta.floor.cover(self.id.member(), record);
            }
            slots::residue(self.id.member(), record, &mut self.change.records);
            if self.change.records.is_empty() {
                self.drop_record(hash, record);
            } else {
                self.keep_change(hash);
            }
        }
        self.store_meta();
    }

    /// Drops the tombstones whose barrier every peer has answered.
    fn collect(&mut self) {
        while let Some((barrier, _)) = self.sweep.collecting.front() {
            if self
                .links
                .values()
                .any(|link| link.flush.complete < *barrier)
            {
                // The barrier has passed without a stalled peer, so an older state may still be in
                // flight from there. Give these rounds up.
                if self.barrier.has_passed(*barrier) {
                    self.sweep.collecting.clear();
                }
                return;
            }

            let (_, records) = self.sweep.collecting.pop_front().unwrap_or_default();
            for tombstone in frame::records(&records) {
                let hash = Key::of(tombstone.key);
                let held = self.store.held(hash, tombstone.key)[tombstone.kind as usize - 1];
                // A record that has changed since the round began must stay. It is covered by the
                // tombstone if merging it into the tombstone adds nothing.
                let is_covered = |held: Record<'_>| {
                    held.frame == tombstone.frame
                        || state::merge(tombstone, held, &mut Vec::new()) == Ok(false)
                };
                if held.is_some_and(is_covered) && self.meta.floor.can_cover(tombstone) {
                    self.meta.floor.cover(self.id.member(), tombstone);
                    self.drop_record(hash, tombstone);
                }
            }
            self.store_meta();
        }
    }

    /// Removes a record from the store and the journal. The caller stores the floor in the same
    /// batch.
    fn drop_record(&mut self, hash: Key, record: Record<'_>) {
        Note::Drop(record.kind, Bytes(record.key)).write(&mut self.storage.pending);
        self.store.remove(hash, record.kind, record.key);
    }

    /// Expels the removed nodes that have held up tombstones for `EXPULSION_DELAY`.
    fn expel_absent(&mut self, now: Instant) {
        let missing = self.missing_nodes();
        // Members and connected nodes are never expelled. While one of them is not ready, expelling
        // others would not help.
        let never_expelled = self.view().members | self.connected();
        if missing.is_empty()
            || !(missing & never_expelled).is_empty()
            || self.store.tombstones() == 0
        {
            self.sweep.blocked_since = None;
            return;
        }

        let blocked_since = *self.sweep.blocked_since.get_or_insert(now);
        if now.saturating_since(blocked_since) >= EXPULSION_DELAY {
            for (id, entry) in &mut self.meta.roster.0 {
                if missing.contains(id.member()) {
                    tracing::info!("node {id} is removed and away, and is expelled");
                    entry.expel();
                }
            }
            self.on_roster_changed();
        }
    }
}
