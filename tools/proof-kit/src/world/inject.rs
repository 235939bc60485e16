//! Carries out an [`Injection`] on the simulated cluster, and checks the invariants that come with
//! hazards.
//!
//! A [`Hazard`] is a fault outside the usual crash-recovery model, and an injection is one step of
//! it, such as wiping a disk. `me` is the id of the affected node. `court.meet` adds to a coverage
//! counter, and `court.must` asserts an invariant. The counter `STRUCK` shows that the hazard took
//! effect.

use core::mem::{replace, swap};

use super::World;
use crate::hazard::{HALTED, Hazard, Response, STRUCK};
use crate::host::{Clock, Host};
use crate::injection::Injection;
use crate::law::{ENDS, FAIR, Judge};
use crate::process::{Input, Process};

impl<P: Process, J: Judge<P>> World<P, J> {
    /// Applies an injection to a node. Returns false if it does not apply, and then nothing has
    /// changed.
    pub(super) fn inject(&mut self, me: usize, injection: Injection) -> bool {
        let Some(host) = self.hosts.get_mut(me) else {
            return false;
        };
        let is_down = host.process.is_none();

        // Injections that are not hazards themselves return early.
        let hazard = match injection {
            Injection::StartLate => return self.start(me, StartMode::Late),
            Injection::BackUp => {
                host.backup = Some(host.disk.clone());
                return true;
            }
            Injection::ResumeDisk => {
                // The scheduler must now complete the writes that hung.
                self.dirty.0 |= 1 << me;
                return replace(&mut host.is_hung, false);
            }
            Injection::Swap => {
                self.dirty.0 |= 1 << me;
                return host.swap();
            }
            Injection::Wipe if is_down && !host.disk.is_blank() => {
                host.disk.wipe();
                Hazard::WipedDisk
            }
            Injection::Restore if is_down => match &host.backup {
                Some(backup) if *backup != host.disk => {
                    host.disk = backup.clone();
                    Hazard::RolledBackDisk
                }
                _ => return false,
            },
            Injection::HangDisk if !host.is_hung => {
                host.is_hung = true;
                Hazard::HungDisk
            }
            Injection::Damage(record) if is_down && host.disk.damage(record) => {
                Hazard::DamagedRecord
            }
            Injection::Duplicate if host.twin.is_none() => {
                let mut twin = Host::new(host.clock.clone());
                twin.disk = host.disk.clone();
                host.twin = Some(Box::new(twin));
                // The original is set aside, and the duplicate takes its place. It is down until a
                // later event starts it.
                host.swap();
                Hazard::DuplicateId
            }
            Injection::Foreign(..) if !is_down => Hazard::ForeignCluster,
            Injection::ClockJump(_) if !is_down => Hazard::ClockJump,
            Injection::Overload if !self.is_calm => Hazard::Overload,
            Injection::SlowMember => return !replace(&mut self.has_slow_member, true),
            Injection::Slowdown if host.hazard.is_none() => Hazard::Slowdown,
            _ => return false,
        };

        // The first hazard is kept: a duplicate whose disk is wiped is still a duplicate.
        self.hosts[me].hazard.get_or_insert(hazard);
        // A hung disk counts as injected only once a write hangs (`check_hazard`), and an overload
        // only if there are clients (`check_fairness`).
        if !matches!(hazard, Hazard::HungDisk | Hazard::Overload) {
            self.court.meet(STRUCK, 1);
        }

        // Two hazards also give the node an input.
        match injection {
            Injection::Foreign(from, bytes) => {
                _ = self.drive(me, Some(Input::Packet(from, &bytes)))
            }
            Injection::ClockJump(seconds) => {
                // The clock jumps ahead and back, and the node sees both readings, because a driver
                // reads its clock again to know how long it may sleep.
                let micros = i64::from(seconds) * 1_000_000;
                for step in [micros, -micros] {
                    if let Clock::Running(clock) = &mut self.hosts[me].clock {
                        clock.step(step);
                    }
                    self.drive(me, Some(Input::Time));
                }
            }
            _ => {}
        }
        true
    }

    /// Checks a node after its step. It may halt only under a hazard for which the protocol
    /// declares [`Response::Stops`].
    #[inline]
    pub(super) fn check_hazard(&mut self, me: usize) {
        let host = &self.hosts[me];
        if host.is_hung && !host.writing.is_empty() {
            self.court.meet(STRUCK, 1);
        }

        if host.has_halted() {
            self.court.meet(HALTED, 1);
            let may_halt = host.hazard.and_then(P::response) == Some(Response::Stops);
            self.court.must(ENDS.name, may_halt, || {
                format!("node {me} halted, but no hazard that is declared as `Stops` struck it")
            });
        }
    }

    /// If the run has an overload, checks that every client got an answer, and none more than twice
    /// as many as another. It is called when the recovery phase begins.
    pub(super) fn check_fairness(&mut self) {
        if !matches!(self.group().struck(), Some((Hazard::Overload, _))) {
            return;
        }

        let answered = self.judge.answered(&self.group());
        // Pair each count of answers with its client, so that `last` is the client with the fewest
        // answers and `first` the one with the most. Without clients there is nothing to check.
        let clients = || answered.iter().copied().zip(0_usize..);
        let (Some((least, last)), Some((most, first))) = (clients().min(), clients().max()) else {
            return;
        };

        self.court.meet(STRUCK, 1);
        self.court
            .must(FAIR.name, least > 0 && most <= 2 * least, || {
                format!("client {last} got {least} answers, and client {first} got {most}")
            });
    }
}

/// When a starting node gets its first [`Input::Time`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StartMode {
    /// Before any other input.
    Prompt,
    /// If a timer is due at once, only when that timer fires, so that packets can arrive first.
    Late,
}

impl<P> Host<P> {
    /// Exchanges the node with its duplicate, and returns false if it has none. The two share the
    /// id, the clock and the links.
    fn swap(&mut self) -> bool {
        let Some(twin) = &mut self.twin else {
            return false;
        };
        swap(&mut self.process, &mut twin.process);
        swap(&mut self.disk, &mut twin.disk);
        swap(&mut self.writing, &mut twin.writing);
        true
    }
}
