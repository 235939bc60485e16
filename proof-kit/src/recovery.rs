//! The recovery phase. Faults stop, and the liveness condition must then hold within a bound.

use crate::clock::Moment;
use crate::decision::{Decision, Which};
use crate::disk::Fate;
use crate::fault_profile::SLOWDOWN;
use crate::hazard::Hazard;
use crate::law::{ENDS, Judge};
use crate::process::Process;
use crate::random::{Random, Stream};
use crate::world::{WAKES_MAX, World};

/// The number of timeouts within which the cluster must recover.
const RECOVERY_TIMEOUTS: u64 = 200;
/// Rounds per timeout. Each round delivers all packets and completes all writes.
const PARTS: u64 = 8;

impl<P: Process, J: Judge<P>> World<P, J> {
    /// Runs without faults until the liveness condition holds, or reports a violation of `ends`.
    pub fn settle(&mut self) {
        for me in 0..self.hosts.len() {
            self.perform(Decision::Start(me));
            self.perform(Decision::Serve(me));
        }
        self.perform(Decision::Calm);
        let mut chance = Random::new(self.seed, Stream::Workload);
        let part = P::patience(&self.plan).as_micros().div_ceil(PARTS).max(1);
        let part = match self.group().struck() {
            Some((Hazard::Slowdown, _)) => SLOWDOWN * part,
            _ => part,
        };
        for _ in 0..RECOVERY_TIMEOUTS * PARTS {
            if self.court.breach.is_some() || self.is_well() {
                return;
            }
            if let Some((me, wish)) = self.judge.wish(&self.group(), &mut chance) {
                self.perform(Decision::Ask(me, wish));
            }
            self.complete_all(&mut chance);
            for me in 0..self.hosts.len() {
                if self.has_stopped(me) {
                    self.perform(Decision::Crash(me, usize::MAX));
                    self.perform(Decision::Start(me));
                }
            }
            self.run_for(part);
        }
        let words =
            || format!("no recovery within {RECOVERY_TIMEOUTS} timeouts after the last fault");
        self.court.must(ENDS.name, false, words);
    }

    /// Delivers all packets and completes all writes. The first packet is chosen at random, because
    /// a node that always comes last could starve.
    fn complete_all(&mut self, chance: &mut Random) {
        let mut packets = self.packets.in_order();
        let first = chance.index(packets.len());
        packets.rotate_left(first);
        for place in packets {
            self.perform(Decision::Deliver(Which::Place(place), false));
        }
        for me in 0..self.hosts.len() {
            for _ in 0..self.hosts[me].writing.len() {
                let oldest = self.hosts[me].writing.first();
                if let Some(file) = oldest.map(|write| write.file) {
                    self.perform(Decision::Written(me, file, Fate::Stored));
                }
            }
        }
    }

    /// Advances time and fires the timers that become due.
    fn run_for(&mut self, micros: u64) {
        let until = Moment::from_micros(self.now.as_micros() + micros);
        for _ in 0..WAKES_MAX {
            let members = 0..self.hosts.len();
            let due = members
                .filter_map(|me| Some((self.deadline(me)?, me)))
                .min();
            let Some((at, me)) = due.filter(|(at, _)| *at <= until) else {
                break;
            };
            self.pass(at);
            self.perform(Decision::Wake(me));
        }
        for me in 0..self.hosts.len() {
            // In a timeless run, any timer may fire now.
            if self.deadline(me).is_none() {
                self.perform(Decision::Wake(me));
            }
        }
        self.pass(until);
    }
}
