//! The faults of [`crate::restarts`]: immediate restarts, pauses, crashes of all nodes, and
//! partitions.
//!
//! [`Storm::step`] may restart a node after any event, and the other three, the *wide* faults,
//! replace some of the ordinary random faults. Their rates are zero in the other schedules. `me` is
//! a node's id, and probabilities are in thousandths.

use super::limits::EVENTS_MAX;
use super::{HEAL, KIND_SHIFT, Storm};
use crate::clock::Moment;
use crate::decision::{Decision, Members};
use crate::injection::Injection;
use crate::law::Judge;
use crate::process::Process;

/// Immediate restarts stop while more events than this are queued. If each start sends packets, and
/// each packet may cause a restart, the events would otherwise multiply without end.
const PENDING_MAX: usize = 1_000;
/// Immediate restarts stop for good after this many events. On a fast network, even a few packets
/// and the restarts that they cause can use up a run's events before the faults end.
const RESTART_EVENTS_MAX: u64 = EVENTS_MAX / 10;

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Sometimes restarts a node at once, most often the one that has just taken a step.
    pub(super) fn maybe_restart_now(&mut self) {
        if self.world.is_calm || !self.rng.chance(self.profile.quick_restarts) {
            return;
        }
        if self.queue.len() > PENDING_MAX || self.events > RESTART_EVENTS_MAX {
            return;
        }

        let members = self.world.hosts.len();
        // `dirty` holds the nodes that the latest event has changed.
        let me = match self.world.dirty.iter().next() {
            Some(me) if self.rng.chance(700) => me,
            _ => self.rng.index(members),
        };
        let kept = self.rng.index(self.world.hosts[me].writing.len() + 1);
        if !self.perform(Decision::Crash(me, kept)) {
            return;
        }

        self.count_case("immediate restarts");
        if self.rng.chance(self.profile.late_starts) {
            // Packets may reach the node before its first timer fires.
            self.timers_from[me] = self.random_moment_within(2);
            self.perform(Injection::StartLate.at(me));
        } else {
            self.perform(Decision::Start(me));
        }
    }

    /// Injects a pause of node `me`, a crash of all nodes, or a partition.
    pub(super) fn inject_wide_fault(&mut self, me: usize) -> bool {
        let members = self.world.hosts.len();
        let longest = self.rng.pick(&[2, 20]);
        let until = self.random_moment_within(longest);

        match self.rng.below(4) {
            0 => {
                self.count_case("crashes of all");
                for node in 0..members {
                    self.crash(node);
                }
            }
            1 => {
                self.count_case("pauses");
                self.paused_until[me] = self.paused_until[me].max(until);
            }
            _ => {
                // One side is a random set that contains `me`. The other side may be empty.
                let all = Members::first(members);
                let side = Members((self.rng.next_u64() | 1 << me) & all.0);
                let other_side = Members(all.0 & !side.0);
                let cut_outgoing = self.perform(Decision::Cut(side, other_side));
                let cut_incoming = self.perform(Decision::Cut(other_side, side));
                if cut_outgoing || cut_incoming {
                    self.count_case("partitions");
                }

                // Healing the nodes of one side heals both directions.
                for node in side.iter() {
                    self.cut_until[node] = self.cut_until[node].max(until);
                    self.queue.push(until, HEAL << KIND_SHIFT | node as u32);
                }
            }
        }
        true
    }

    /// A random moment at most `timeouts` retry timeouts from now, and no later than the start of
    /// the recovery phase.
    fn random_moment_within(&mut self, timeouts: u64) -> Moment {
        let at = self.world.now.as_micros() + self.rng.below(timeouts * self.profile.timeout);
        Moment::from_micros(at.min(self.profile.fault_phase))
    }
}
