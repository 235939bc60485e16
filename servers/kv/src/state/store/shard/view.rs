//! The views that shards exchange, and how a shard merges them.
//!
//! A view may be stale, or come from a follower: everything in it is committed, and is ordered by a
//! generation or a revision.
//!
//! A recovered shard may have given slots away in moves that it has forgotten, and a `Take` may
//! still be on its way. So it skips many move numbers, and each other shard closes them. Only a view
//! that shows them closed counts as an answer, because after it no forgotten move can take effect.

use hashring::handoff::{Claim, Move, Phase, Run, Slots};

use super::Shard;
use super::plans::ranges;
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout, Plan, layout};
use crate::state::store::{ALL_SLOTS, Address, Store};

/// A shard as the others know it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// Its id, which no other shard of the cluster ever has.
    pub id: u16,
    /// The id of its group.
    pub group: u64,
    /// Rises when its group or its members change. It is 0 until the shard has joined.
    pub revision: u64,
    /// Its nodes.
    pub members: Vec<(u64, Address)>,
    /// The node that was last heard to lead.
    pub leader: Option<u64>,
    /// Whether it has left the cluster, which is final.
    pub is_removed: bool,
}

impl Peer {
    /// Where its leader listens, or else any member.
    pub fn address(&self) -> Option<&Address> {
        let leader = self
            .members
            .iter()
            .find(|(node, _)| Some(*node) == self.leader);
        leader.or(self.members.first()).map(|(_, address)| address)
    }
}

/// What one shard knows of itself and its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The id of the cluster.
    pub cluster: u64,
    /// The shard itself.
    pub own: Peer,
    /// The others, including removed ones.
    pub peers: Vec<Peer>,
    /// The owners of all slots, in ascending order.
    pub runs: Vec<Run>,
    /// See [`Shard::is_recovering`].
    pub is_recovering: bool,
    /// Its moves up to this number are over.
    pub settled: u64,
    /// Up to which number it has closed the moves of each source.
    pub closed: Vec<(u16, u64)>,
    /// The slots that it has yet to move.
    pub plans: Vec<Plan>,
    /// The slots that were too large for their plan.
    pub skipped: Vec<u16>,
    /// No move begins before this time of its clock.
    pub paused_until: Timestamp,
    /// The move of which it is the source.
    pub outgoing: Option<(Move, Phase)>,
    /// The moves whose pieces it holds.
    pub incoming: Vec<Move>,
    /// How many keys it has.
    pub keys: u64,
    /// How much memory they take.
    pub bytes: u64,
}

layout!(struct Address { peer, client, is_learner });
layout!(struct Peer { id, group, revision, members, leader, is_removed });
layout!(struct View {
    cluster, own, peers, runs, is_recovering, settled, closed,
    plans, skipped, paused_until, outgoing, incoming, keys, bytes
});

impl View {
    /// Its encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// Reads a view that takes all of `bytes`.
    ///
    /// # Errors
    /// The bytes are no view, or its runs do not name each slot once.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self, DecodeError> {
        let view = Self::take(&mut bytes)?;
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

    pub(super) fn shards(&self) -> impl Iterator<Item = &Peer> {
        self.peers.iter().chain([&self.own])
    }
}

impl Shard {
    /// The addresses of its members have changed.
    pub(in crate::state::store) fn revise(&mut self) {
        self.own.revision = self.own.revision.saturating_add(1);
        self.changes = self.changes.wrapping_add(1);
    }

    /// Whether a view is from another shard of this cluster, and not from a group that it has replaced.
    pub(super) fn trusts(&self, view: &View) -> bool {
        let is_replaced =
            |known: &Peer| known.group != view.own.group && known.revision >= view.own.revision;
        view.cluster == self.cluster
            && view.own.id != self.id()
            && !self.peers.get(&view.own.id).is_some_and(is_replaced)
    }

    /// Whether a record says that this shard was removed, or that a later group has replaced this one.
    fn is_dismissed_by(&self, told: &Peer) -> bool {
        told.id == self.id()
            && (told.is_removed
                || (told.group != self.group() && told.revision > self.own.revision))
    }

    /// The hints of a view that this shard has yet to learn.
    fn hints(&self, view: &View) -> Vec<(Slots, Claim)> {
        // A dismissed shard serves nothing, and keeps its keys for a backup.
        let is_dismissed =
            self.is_removed() || view.shards().any(|told| self.is_dismissed_by(told));
        // A claim spreads only once it is taken. A source that forgot its `Give` would otherwise
        // make the target drop the pieces, and then delete its own copy. A former owner hears it at once.
        let untaken = view.outgoing.map(|(of, _)| of);
        let mut hints = Vec::new();
        for run in &view.runs {
            let untaken = untaken.filter(|of| of.claim() == run.claim);
            let later = run.slots.iter().filter(|slot| {
                self.claim(*slot) < run.claim
                    && match self.holds(*slot) {
                        true => !is_dismissed,
                        false => untaken.is_none_or(|of| !of.slots.contains(*slot)),
                    }
            });
            hints.extend(ranges(later).into_iter().map(|slots| (slots, run.claim)));
        }
        hints
    }

    /// What becomes of the record of a shard that a view tells of, if it changes.
    fn revised(&self, told: &Peer, view: &View) -> Option<Peer> {
        if told.id == self.id() {
            return (self.is_dismissed_by(told) && !self.is_removed()).then(|| told.clone());
        }
        let Some(known) = self.peers.get(&told.id) else {
            return Some(told.clone());
        };
        let has_new_leader = told.id == view.own.id
            && told.revision == known.revision
            && told
                .leader
                .is_some_and(|leader| Some(leader) != known.leader);
        let is_later = told.is_removed || told.revision > known.revision || has_new_leader;
        (is_later && !known.is_removed).then(|| told.clone())
    }

    /// Whether the sender has settled moves that are still open here. That takes a recovery of either.
    fn must_close(&self, view: &View) -> bool {
        let source = view.own.id;
        let is_open = self
            .handoff
            .transfers()
            .any(|open| open.of.source == source);
        (view.is_recovering || is_open)
            && self.peer(source).is_some()
            && self.handoff.closed(source) < view.settled
    }

    /// Whether a view is an answer that the recovery of this shard waits for.
    fn is_awaited(&self, view: &View) -> bool {
        let fence = self.handoff.next_number().saturating_sub(1);
        self.heard
            .as_ref()
            .is_some_and(|heard| !heard.contains(&view.own.id))
            && view
                .closed
                .iter()
                .any(|(source, closed)| *source == self.id() && *closed >= fence)
    }

    pub(super) fn learn_hints(&mut self, view: &View) {
        for (slots, claim) in self.hints(view) {
            self.handoff.learn(slots, claim);
        }
    }

    /// Takes in all but the hints.
    pub(super) fn learn_shards(&mut self, view: &View) {
        for told in view.shards() {
            match self.revised(told, view) {
                Some(peer) if peer.is_removed => self.remove(peer.id),
                Some(peer) if peer.id == self.id() => {
                    self.is_replaced = true;
                    self.plans.list.clear();
                }
                Some(peer) => drop(self.peers.insert(peer.id, peer)),
                None => {}
            }
        }
        if self.must_close(view) {
            // Without room for the source, the next view tries again.
            let _ = self.handoff.close(view.own.id, view.settled);
        }
        if self.is_awaited(view)
            && let Some(heard) = &mut self.heard
        {
            heard.push(view.own.id);
        }
    }

    pub(super) fn remove(&mut self, id: u16) {
        if id == self.id() {
            self.own.is_removed = true;
            self.plans.list.clear();
            return;
        }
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
    /// What this shard tells the others, if `leader` is the node that leads it.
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
            incoming: shard.handoff.transfers().map(|open| open.of).collect(),
            keys: self.len() as u64,
            bytes: self.entries.bytes() as u64,
        };
        shard.withhold(&mut view);
        Some(view)
    }

    /// Whether to `Learn` a view would change anything.
    pub fn is_news(&self, view: &View) -> bool {
        self.shard()
            .filter(|shard| shard.trusts(view))
            .is_some_and(|shard| {
                shard.must_close(view)
                    || shard.is_awaited(view)
                    || view
                        .shards()
                        .any(|told| shard.revised(told, view).is_some())
                    || !shard.hints(view).is_empty()
            })
    }
}
