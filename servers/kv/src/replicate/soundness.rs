//! Judges which voters are sound, in the meaning of [`node_io::health`].
//!
//! The leader counts a member that [reports](super::health) itself online and keeps up with the
//! log. It sends that list with its own report, so all nodes of a group show the same health.

use std::collections::BTreeMap;

use node_io::health::Health as GroupHealth;
use quorum::NodeId;

use super::info::RaftFacts;
use crate::io::slots::Health;

/// The leader's commit index is sampled this often. A member must have reached the sample before last.
const SAMPLE_TICKS: u32 = 15;
/// A leader whose commit index stands still for longer, although entries wait, is not ready.
const STALL_TICKS_MAX: u32 = 30;
/// The guards ignore shorter spells, as after an election.
const DOUBT_TICKS_MAX: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct Soundness {
    pub(super) health: GroupHealth,
    /// The members that the leader has last called sound. One of commit 639d299d names none.
    pub(super) from_leader: Option<Vec<u64>>,
    commit_samples: [u64; 2],
    ticks: u32,
    /// At the leader: its commit index, and for how many ticks entries have waited behind it.
    waiting: (u64, u32),
    /// At the leader: for how many ticks each other member has been unsound.
    doubts: BTreeMap<u64, u32>,
}

impl Soundness {
    /// Called ten times a second. `has_verdicts` says that the leader's report is recent.
    pub(super) fn tick(&mut self, facts: &RaftFacts, is_ready: bool, has_verdicts: bool) {
        self.ticks = (self.ticks + 1) % SAMPLE_TICKS;
        if self.ticks == 0 {
            self.commit_samples = [self.commit_samples[1], facts.commit];
        }
        let is_waiting =
            facts.is_leader() && facts.last > facts.commit && self.waiting.0 == facts.commit;
        let waited = if is_waiting {
            self.waiting.1.saturating_add(1)
        } else {
            0
        };
        self.waiting = (facts.commit, waited);

        let is_sound = |id: u64| {
            let peer = facts.peers.iter().find(|peer| peer.id == id);
            match (peer, &self.from_leader) {
                (None, _) => is_ready && id == facts.id,
                (Some(peer), _) if facts.is_leader() => {
                    let keeps_up = peer.matched() >= Some(self.commit_samples[0]);
                    peer.is_connected && peer.health == Health::Online && keeps_up
                }
                (Some(_), Some(sound)) => has_verdicts && sound.contains(&id),
                (Some(peer), None) => peer.is_connected && peer.health == Health::Online,
            }
        };
        let has_leader = facts.leader.is_some_and(is_sound);
        let others = facts
            .peers
            .iter()
            .filter(|peer| peer.is_voter)
            .map(|peer| peer.id);
        let voters = others.chain(facts.is_voter.then_some(facts.id));
        self.health =
            GroupHealth::new(voters.map(|id| (NodeId::new(id), has_leader && is_sound(id))));

        let unsound = facts
            .peers
            .iter()
            .filter(|peer| facts.is_leader() && !is_sound(peer.id));
        let age = |id| {
            self.doubts
                .get(&id)
                .map_or(1, |ticks| ticks.saturating_add(1))
        };
        self.doubts = unsound.map(|peer| (peer.id, age(peer.id))).collect();
    }

    /// What a leader reports.
    pub(super) fn sound_voters(&self) -> Vec<u64> {
        let sound = self
            .health
            .voters()
            .iter()
            .filter(|(_, is_sound)| *is_sound);
        sound.map(|(voter, _)| voter.value()).collect()
    }

    pub(super) fn is_commit_stalled(&self) -> bool {
        self.waiting.1 > STALL_TICKS_MAX
    }

    /// At the leader: why a voter must not lose its vote now, if so.
    pub(super) fn objection_to_removal(&self, id: u64) -> Option<String> {
        let voters = || self.health.voters().iter().map(|(voter, _)| voter.value());
        let is_unsound = |voter: &u64| self.doubts.get(voter) > Some(&DOUBT_TICKS_MAX);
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
