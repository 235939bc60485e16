//! The faults of [`crate::restarts`]: immediate restarts, pauses, a crash of all, and partitions.

use super::limits::EVENTS_MAX;
use super::{KIND, MEND, Storm};
use crate::clock::Moment;
use crate::decision::{Decision, Members};
use crate::injection::Injection;
use crate::law::Judge;
use crate::process::Process;

/// Pending events above which no node restarts at once. Where each start sends packets, and each
/// packet may cause a restart, they would otherwise multiply without end.
const PENDING_MAX: usize = 1_000;
/// Events after which no node restarts at once. On a fast network, even few pending packets and
/// their restarts can use up the events of a run before the faults end.
const RESTART_EVENTS_MAX: u64 = EVENTS_MAX / 10;

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Sometimes restarts a node at once, most often the one that has just done something.
    pub(super) fn maybe_restart_now(&mut self) {
        if self.world.is_calm || !self.chance.chance(self.profile.quick_restarts) {
            return;
        }
        if self.queue.len() > PENDING_MAX || self.events > RESTART_EVENTS_MAX {
            return;
        }
        let members = self.world.hosts.len();
        let me = match self.world.dirty.iter().next() {
            Some(me) if self.chance.chance(700) => me,
            _ => self.chance.index(members),
        };
        let kept = self.chance.index(self.world.hosts[me].writing.len() + 1);
        if !self.perform(Decision::Crash(me, kept)) {
            return;
        }
        self.meet("immediate restarts");
        if self.chance.chance(self.profile.late_starts) {
            self.timers_from[me] = self.within(2);
            self.perform(Injection::StartLate.at(me));
        } else {
            self.perform(Decision::Start(me));
        }
    }

    /// Injects a pause, a crash of all or a partition.
    pub(super) fn inject_wide_fault(&mut self, me: usize) -> bool {
        let members = self.world.hosts.len();
        let longest = self.chance.pick(&[2, 20]);
        let until = self.within(longest);
        match self.chance.below(4) {
            0 => {
                self.meet("crashes of all");
                (0..members).for_each(|me| _ = self.crash(me));
            }
            1 => {
                self.meet("pauses");
                self.paused_until[me] = self.paused_until[me].max(until);
            }
            _ => {
                let all = Members::first(members);
                let one = Members((self.chance.next_u64() | 1 << me) & all.0);
                let other = Members(all.0 & !one.0);
                if self.perform(Decision::Cut(one, other)) | self.perform(Decision::Cut(other, one))
                {
                    self.meet("partitions");
                }
                for node in one.iter() {
                    self.cut_until[node] = self.cut_until[node].max(until);
                    self.queue.push(until, MEND << KIND | node as u32);
                }
            }
        }
        true
    }

    /// A random moment at most `timeouts` timeouts from now, and not long after the faults end.
    fn within(&mut self, timeouts: u64) -> Moment {
        let at = self.world.now.as_micros() + self.chance.below(timeouts * self.profile.patience);
        Moment::from_micros(at.min(self.profile.storm))
    }
}
