//! The views that shards exchange, and how a shard merges them.
//!
//! A cluster has no central slot map. Instead the leaders gossip (`run::shard::gossip`): each sends
//! its [`View`], and logs a `Learn` entry if another shard's view has news. A view may be stale, or
//! come from a follower. That is safe, because everything in it is committed and versioned: the
//! owner of a slot (its *claim*) by a generation, and a shard's record by a revision.
//!
//! A move that has ended is *settled* at its source, and *closed* at its target.
//!
//! After a disaster recovery, a shard may have given slots away in moves that it has forgotten, and
//! a `Take` may still be in flight. So it skips many move numbers, and every other shard closes
//! them. It serves again once all others have *answered* with a view that shows those numbers
//! closed, because no forgotten move can take effect after that.

use hashring::handoff::{Claim, Move, Phase, Run, Slots};

use super::Shard;
use super::plans::ranges;
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout, Plan, layout};
use crate::state::store::{ALL_SLOTS, Address, Store};

/// A shard as the others know it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The shard's id, which no other shard of the cluster ever has.
    pub id: u16,
    /// The id of its group.
    pub group: u64,
    /// Rises when its group or its members change. It is 0 until the shard has joined.
    pub revision: u64,
    /// The ids and addresses of its nodes.
    pub members: Vec<(u64, Address)>,
    /// The node id of its last known leader.
    pub leader: Option<u64>,
    /// Whether it has left the cluster, which is final.
    pub is_removed: bool,
}

impl Peer {
    /// The address of its leader, or else of any member.
    pub fn address(&self) -> Option<&Address> {
        let leader = self
            .members
            .iter()
            .find(|(node, _)| Some(*node) == self.leader);
        leader.or(self.members.first()).map(|(_, address)| address)
    }
}

/// One shard's knowledge of itself and its cluster, as it sends it to the other shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The id of the cluster.
    pub cluster: u64,
    /// The sender's own record.
    pub own: Peer,
    /// The records of the other shards, including removed ones.
    pub peers: Vec<Peer>,
    /// The owners of all slots, as ascending ranges of slots with the same claim.
    pub runs: Vec<Run>,
    /// See [`Shard::is_recovering`].
    pub is_recovering: bool,
    /// The sender's outgoing moves up to this number have ended.
    pub settled: u64,
    /// For each source shard, its id and the number up to which the sender has closed its moves.
    pub closed: Vec<(u16, u64)>,
    /// The slots that the sender has yet to move.
    pub plans: Vec<Plan>,
    /// The slots that were too large for their plan.
    pub skipped: Vec<u16>,
    /// No move begins before this time, by the sender's clock.
    pub paused_until: Timestamp,
    /// The move of which the sender is the source.
    pub outgoing: Option<(Move, Phase)>,
    /// The moves whose data the sender is receiving.
    pub incoming: Vec<Move>,
    /// The sender's number of keys.
    pub keys: u64,
    /// The bytes of memory that the sender's keys take.
    pub bytes: u64,
}

layout!(struct Address { peer, client, is_learner });
layout!(struct Peer { id, group, revision, members, leader, is_removed });
layout!(struct View {
    cluster, own, peers, runs, is_recovering, settled, closed,
    plans, skipped, paused_until, outgoing, incoming, keys, bytes
});

impl View {
    /// Encodes the view, for another shard or for a log entry.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// Reads a view that takes all of `bytes`.
    ///
    /// # Errors
    /// The bytes are not a view, or its runs do not cover each slot exactly once.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self, DecodeError> {
        let view = Self::take(&mut bytes)?;

        // Each run must be non-empty, and start where the previous one ended.
        let end = view.runs.iter().try_fold(0, |next, run| {
            (usize::from(run.slots.first) == next && run.slots.count() > 0)
                .then(|| next + run.slots.count())
        });
        if end != Some(ALL_SLOTS.count()) {
            return Err(DecodeError::Length);
        }
        bytes
            .is_empty()
            .then_some(view)
            .ok_or(DecodeError::Trailing)
    }

    /// The id for a new shard.
    pub fn next_id(&self) -> u16 {
        self.shards()
            .map(|peer| peer.id)
            .fold(0, u16::max)
            .saturating_add(1)
    }

    /// The records of all shards, including the sender's.
    pub(super) fn shards(&self) -> impl Iterator<Item = &Peer> {
        self.peers.iter().chain([&self.own])
    }
}

impl Shard {
    /// Records that the addresses of this shard's members have changed.
    pub(in crate::state::store) fn revise(&mut self) {
        self.own.revision = self.own.revision.saturating_add(1);
        self.changes = self.changes.wrapping_add(1);
    }

    /// Whether a view comes from another shard of this cluster, and not from a group that a
    /// recovery has replaced.
    pub(super) fn trusts(&self, view: &View) -> bool {
        let is_replaced =
            |known: &Peer| known.group != view.own.group && known.revision >= view.own.revision;
        view.cluster == self.cluster
            && view.own.id != self.id()
            && !self.peers.get(&view.own.id).is_some_and(is_replaced)
    }

    /// Whether a record says that this shard was removed, or that a later group has replaced this
    /// group.
    fn is_dismissed_by(&self, reported: &Peer) -> bool {
        reported.id == self.id()
            && (reported.is_removed
                || (reported.group != self.group() && reported.revision > self.own.revision))
    }

    /// The claims in a view that are newer than this shard's, and that it may learn now.
    fn hints(&self, view: &View) -> Vec<(Slots, Claim)> {
        // A dismissed shard serves nothing, and keeps its keys for a backup.
        let is_dismissed =
            self.is_removed() || view.shards().any(|reported| self.is_dismissed_by(reported));

        // The claim of the sender's outgoing move must not spread before the target has taken the
        // slots. Otherwise a source that forgot its `Give` in a recovery would make the target drop
        // the data, and then learn the claim and delete its own copy. Only a former owner that
        // still holds a slot learns the claim at once.
        let untaken = view.outgoing.map(|(of, _)| of);
        let mut hints = Vec::new();
        for run in &view.runs {
            let untaken = untaken.filter(|of| of.claim() == run.claim);
            let newer = run.slots.iter().filter(|slot| {
                let may_learn = if self.holds(*slot) {
                    !is_dismissed
                } else {
                    untaken.is_none_or(|of| !of.slots.contains(*slot))
                };
                may_learn && self.claim(*slot) < run.claim
            });
            hints.extend(ranges(newer).into_iter().map(|slots| (slots, run.claim)));
        }
        hints
    }

    /// The new record of a shard that `view` reports, or `None` if the known record stays.
    fn revised(&self, reported: &Peer, view: &View) -> Option<Peer> {
        if reported.id == self.id() {
            return (self.is_dismissed_by(reported) && !self.is_removed())
                .then(|| reported.clone());
        }
        let Some(known) = self.peers.get(&reported.id) else {
            return Some(reported.clone());
        };

        // A change of leader does not raise the revision, so only the shard's own view can report
        // it.
        let has_new_leader = reported.id == view.own.id
            && reported.revision == known.revision
            && reported
                .leader
                .is_some_and(|leader| Some(leader) != known.leader);
        let is_newer = reported.is_removed || reported.revision > known.revision || has_new_leader;
        (is_newer && !known.is_removed).then(|| reported.clone())
    }

    /// Whether the sender has settled moves that are not closed here. That happens only after one
    /// of the two shards was recovered.
    fn must_close(&self, view: &View) -> bool {
        let source = view.own.id;
        let is_open = self
            .handoff
            .transfers()
            .any(|transfer| transfer.of.source == source);
        (view.is_recovering || is_open)
            && self.peer(source).is_some()
            && self.handoff.closed(source) < view.settled
    }

    /// Whether a view is an answer that the recovery of this shard waits for.
    fn is_awaited(&self, view: &View) -> bool {
        // The highest move number that this shard may have used before its recovery.
        let fence = self.handoff.next_number().saturating_sub(1);
        self.answered_by
            .as_ref()
            .is_some_and(|answered_by| !answered_by.contains(&view.own.id))
            && view
                .closed
                .iter()
                .any(|(source, closed)| *source == self.id() && *closed >= fence)
    }

    /// Learns the slot owners from a view.
    pub(super) fn learn_hints(&mut self, view: &View) {
        for (slots, claim) in self.hints(view) {
            self.handoff.learn(slots, claim);
        }
    }

    /// Learns the rest of a view: the shards' records, the settled moves, and its answer to a
    /// recovery.
    pub(super) fn learn_shards(&mut self, view: &View) {
        for reported in view.shards() {
            match self.revised(reported, view) {
                Some(peer) if peer.is_removed => self.remove(peer.id),
                // `revised` returns this shard's own record only if it was removed or replaced.
                Some(peer) if peer.id == self.id() => {
                    self.is_replaced = true;
                    self.plans.list.clear();
                }
                Some(peer) => drop(self.peers.insert(peer.id, peer)),
                None => {}
            }
        }

        if self.must_close(view) {
            // This fails if there is no room for another source. The next view then tries again.
            let _ = self.handoff.close(view.own.id, view.settled);
        }

        if self.is_awaited(view)
            && let Some(answered_by) = &mut self.answered_by
        {
            answered_by.push(view.own.id);
        }
    }

    /// Marks a shard as removed. For another shard, this also ends all moves and plans that involve
    /// it.
    pub(super) fn remove(&mut self, id: u16) {
        if id == self.id() {
            self.own.is_removed = true;
            self.plans.list.clear();
            return;
        }

        // The record stays as a tombstone, so that the id is never reused.
        let known = self.peers.entry(id).or_default();
        *known = Peer {
            id,
            is_removed: true,
            ..Peer::default()
        };
        self.handoff.forget(id);
        self.parked.retain(|parked| parked.of.target != id);
        self.plans.list.retain(|plan| plan.target != id);
    }
}

impl Store {
    /// Builds this shard's view for the other shards, with the node `leader` as its leader. `None`
    /// if this group is not a shard.
    pub fn view(&self, leader: Option<u64>) -> Option<View> {
        let shard = self.shard()?;
        let members = self.addresses.clone().into_iter().collect();
        let mut view = View {
            cluster: shard.cluster,
            own: Peer {
                members,
                leader,
                ..shard.own
            },
            peers: shard.peers.values().cloned().collect(),
            runs: shard.runs(),
            is_recovering: shard.is_recovering(),
            settled: shard.handoff.settled(),
            closed: shard
                .handoff
                .inbound()
                .map(|from| (from.source, from.closed))
                .collect(),
            plans: shard.plans.list.clone(),
            skipped: shard.plans.skipped.clone(),
            paused_until: shard.plans.paused_until,
            outgoing: shard.outgoing(),
            incoming: shard
                .handoff
                .transfers()
                .map(|transfer| transfer.of)
                .collect(),
            keys: self.len() as u64,
            bytes: self.entries.bytes() as u64,
        };
        shard.withhold(&mut view);
        Some(view)
    }

    /// Whether applying `Learn` with this view would change anything.
    pub fn would_learn_from(&self, view: &View) -> bool {
        self.shard()
            .filter(|shard| shard.trusts(view))
            .is_some_and(|shard| {
                shard.must_close(view)
                    || shard.is_awaited(view)
                    || view
                        .shards()
                        .any(|reported| shard.revised(reported, view).is_some())
                    || !shard.hints(view).is_empty()
            })
    }
}
