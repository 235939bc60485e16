//! The two hazards that test speed: [`Hazard::SlowMember`] and [`Hazard::Slowdown`].
//!
//! The first finds a protocol that waits for all nodes when a quorum would do. The second finds a
//! timeout that never backs off. `inject_hazard` calls the methods here, which return whether the
//! hazard's step applied. A *timeout* is the protocol's retry timeout, and an *answer* is a
//! response to a client, as counted by [`Judge::answered`].

use super::Storm;
use crate::fault_profile::Slowness;
use crate::hazard::{Hazard, STRUCK};
use crate::injection::Injection;
use crate::law::{Judge, THROUGHPUT};
use crate::process::Process;

/// The number of timeouts in which the cluster forms and settles under its load, before a member
/// becomes slow.
pub(super) const WARM_UP: u64 = 30;
/// The number of timeouts for which each throughput is measured.
pub(super) const MEASURED: u64 = 30;
/// Fewer answers than this are too few to compare.
const ANSWERS_MIN: u64 = 20;

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Makes all links and disks slow, for the rest of the run and its recovery phase.
    pub(super) fn slow_down(&mut self) -> bool {
        self.slowness = Slowness::everything();
        self.perform(Injection::Slowdown.at(0))
    }

    /// Continues the run three times from the same state: unchanged, with slow links to one member,
    /// and with a slow disk on it. Compares their throughput. The last continuation goes on to the
    /// recovery phase.
    pub(super) fn compare_with_slow_member(&mut self) -> bool {
        // The slow member is a running node that does not lead.
        let is_candidate = |me: &usize| {
            let is_follower = |node: &P| !node.is_leader();
            P::is_exposed(&self.world.plan, Hazard::SlowMember, *me)
                && self.world.hosts[*me]
                    .process
                    .as_ref()
                    .is_some_and(is_follower)
        };
        let candidates: Vec<usize> = (0..self.world.hosts.len()).filter(is_candidate).collect();
        let victim = candidates.get(self.rng.index(candidates.len())).copied();
        self.perform(Injection::SlowMember.at(victim.unwrap_or(0)));
        let Some(me) = victim else {
            return false;
        };
        self.victim = victim;

        // Both factors matter. With 5, a packet or a write still takes less than a timeout, so the
        // other nodes may never suspect the slow one. With 20, it takes longer than a timeout.
        let factor = if self.seed.is_multiple_of(2) { 5 } else { 20 };

        let saved = self.clone();
        let (healthy, has_led) = self.count_answers(me);
        // A member that leads even at its usual speed was a candidate, and no follower.
        let is_comparable = healthy >= ANSWERS_MIN && !has_led;
        for (part, slowness) in [
            ("links", Slowness::links_of(me, factor)),
            ("disk", Slowness::disk_of(me, factor)),
        ] {
            if !is_comparable || self.world.court.breach.is_some() {
                break;
            }
            // Rewind to the saved state.
            *self = Storm {
                slowness,
                ..saved.clone()
            };
            let (slow, _) = self.count_answers(me);

            // Record that the hazard took effect, and require a third of the healthy throughput.
            self.count_case(STRUCK);
            self.world.court.must(THROUGHPUT.name, 3 * slow >= healthy, || {
                format!(
                    "{slow} answers in place of {healthy}, with the {part} of node {me} {factor} \
                     times slower"
                )
            });
        }

        self.slowness = Slowness::default();
        true
    }

    /// Runs until the recovery phase. Returns how many answers the clients got meanwhile, and
    /// whether `member` has led.
    fn count_answers(&mut self, member: usize) -> (u64, bool) {
        let total =
            |run: &Self| -> u64 { run.world.judge.answered(&run.world.group()).iter().sum() };
        let before = total(self);
        let mut has_led = false;
        while !self.is_over() && !self.world.is_calm {
            self.step();
            let process = self.world.hosts[member].process.as_ref();
            has_led |= process.is_some_and(P::is_leader);
        }
        (total(self).saturating_sub(before), has_led)
    }
}
