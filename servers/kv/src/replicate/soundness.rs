//! Judges which voters are sound, in the meaning of [`node_io::health`]: their recent progress
//! shows that they store and apply the log.
//!
//! The leader counts a member as sound if it is connected, [reports](super::health) itself online,
//! and keeps up with the log. The leader sends that list with its own report, so all nodes of a
//! group show the same health.
//!
//! `health` owns a `Soundness`, and calls it at each *tick*, ten times a second. The results say
//! whether a node may be stopped, and keep an operator from removing a voter that the quorum needs.
//! Safety does not depend on them.

use std::collections::BTreeMap;

use node_io::health::Health as GroupHealth;
use quorum::NodeId;

use super::info::RaftFacts;
use crate::io::slots::Health;

/// The ticks between two samples of the leader's commit index. A member keeps up if its log has
/// reached the older of the last two samples.
const SAMPLE_TICKS: u32 = 15;
/// A leader is not ready once entries have waited for more than this many ticks without any commit.
const STALL_TICKS_MAX: u32 = 30;
/// A member that is unsound for at most this many ticks, as after an election, does not prevent the
/// removal of a voter.
const DOUBT_TICKS_MAX: u32 = 20;

/// One node's judgement of the voters of its group.
#[derive(Debug, Default)]
pub(super) struct Soundness {
    /// The verdict on each voter, as of the latest tick.
    pub(super) health: GroupHealth,
    /// The ids of the sound voters in the leader's latest report. `None` before the first one.
    pub(super) from_leader: Option<Vec<u64>>,
    /// The last two samples of the commit index, the older one first.
    commit_samples: [u64; 2],
    /// The ticks since the latest sample.
    ticks: u32,
    /// The commit index at the previous tick.
    previous_commit: u64,
    /// At the leader: for how many ticks entries have waited while the commit index stood still.
    stalled_ticks: u32,
    /// At the leader: for how many ticks each other member has been unsound.
    unsound_ticks: BTreeMap<u64, u32>,
}

impl Soundness {
    /// Judges all voters again. Called ten times a second.
    ///
    /// `is_ready` says that this node can serve clients, and `has_verdicts` that the leader's
    /// report is recent.
    pub(super) fn tick(&mut self, facts: &RaftFacts, is_ready: bool, has_verdicts: bool) {
        self.ticks = (self.ticks + 1) % SAMPLE_TICKS;
        if self.ticks == 0 {
            self.commit_samples = [self.commit_samples[1], facts.commit];
        }

        let is_waiting =
            facts.is_leader() && facts.last > facts.commit && self.previous_commit == facts.commit;
        self.stalled_ticks = if is_waiting {
            self.stalled_ticks.saturating_add(1)
        } else {
            0
        };
        self.previous_commit = facts.commit;

        let is_sound = |id: u64| {
            let peer = facts.peers.iter().find(|peer| peer.id == id);
            match (peer, &self.from_leader) {
                // The id is not a peer's, so it is this node's own, or unknown.
                (None, _) => is_ready && id == facts.id,
                // Only the leader knows how far each peer's log reaches.
                (Some(peer), _) if facts.is_leader() => {
                    let keeps_up = peer.matched() >= Some(self.commit_samples[0]);
                    peer.is_connected && peer.health == Health::Online && keeps_up
                }
                // A follower adopts the leader's verdicts while they are recent.
                (Some(_), Some(sound)) => has_verdicts && sound.contains(&id),
                // Without a list from the leader, it goes by the peer's health alone.
                (Some(peer), None) => peer.is_connected && peer.health == Health::Online,
            }
        };

        // Without a sound leader nothing commits, so no voter counts as sound.
        let has_leader = facts.leader.is_some_and(is_sound);
        let others = facts
            .peers
            .iter()
            .filter(|peer| peer.is_voter)
            .map(|peer| peer.id);
        let voters = others.chain(facts.is_voter.then_some(facts.id));
        self.health =
            GroupHealth::new(voters.map(|id| (NodeId::new(id), has_leader && is_sound(id))));

        // Count how long each peer has been unsound. The count is dropped when the peer recovers,
        // or when this node stops leading.
        let unsound = facts
            .peers
            .iter()
            .filter(|peer| facts.is_leader() && !is_sound(peer.id));
        let age = |id| {
            self.unsound_ticks
                .get(&id)
                .map_or(1, |ticks| ticks.saturating_add(1))
        };
        self.unsound_ticks = unsound.map(|peer| (peer.id, age(peer.id))).collect();
    }

    /// The ids of the sound voters, which a leader sends with its report.
    pub(super) fn sound_voters(&self) -> Vec<u64> {
        let sound = self
            .health
            .voters()
            .iter()
            .filter(|(_, is_sound)| *is_sound);
        sound.map(|(voter, _)| voter.value()).collect()
    }

    /// Whether this node leads, and has not been able to commit its entries for too long.
    pub(super) fn is_commit_stalled(&self) -> bool {
        self.stalled_ticks > STALL_TICKS_MAX
    }

    /// At the leader: returns the error text for a command that would remove or demote the voter
    /// `id`, if the sound voters that remain would be no majority. Otherwise returns `None`.
    pub(super) fn objection_to_removal(&self, id: u64) -> Option<String> {
        let voters = || self.health.voters().iter().map(|(voter, _)| voter.value());
        // A sound voter has no count, and `None` is less than any `Some`.
        let is_unsound = |voter: &u64| self.unsound_ticks.get(voter) > Some(&DOUBT_TICKS_MAX);
        let remaining: Vec<u64> = voters().filter(|voter| *voter != id).collect();
        let unsound: Vec<u64> = remaining.iter().copied().filter(is_unsound).collect();

        let is_unsafe = !unsound.is_empty() && 2 * unsound.len() >= remaining.len();
        (is_unsafe && voters().any(|voter| voter == id)).then(|| {
            format!(
                "ERR of the voters after this change the nodes {unsound:?} are not sound, and the \
                 others are no majority; repair or remove those first"
            )
        })
    }
}
