//! The recovery phase. Faults stop, and the liveness condition must then hold within a bound.
//!
//! This is the recovery of a replayed trace, which has no scheduler. It proceeds in rounds. Each
//! round submits a request, delivers all packets, completes all writes and lets some time pass.
//!
//! [`World`] is the simulated cluster, and each event is performed on it as a [`Decision`], in
//! which `me` is a node's id. A *timeout* is the protocol's retry timeout ([`Process::patience`]).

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
const ROUNDS_PER_TIMEOUT: u64 = 8;

impl<P: Process, J: Judge<P>> World<P, J> {
    /// Runs without faults until the liveness condition ([`Judge::is_well`]) holds. If that takes
    /// too long, it records a violation of the liveness invariant, `ends`.
    pub fn settle(&mut self) {
        // Start all nodes, resume their drivers, and heal all links.
        for me in 0..self.hosts.len() {
            self.perform(Decision::Start(me));
            self.perform(Decision::Serve(me));
        }
        self.perform(Decision::Calm);

        let mut rng = Random::new(self.seed, Stream::Workload);
        let round_micros = P::patience(&self.plan)
            .as_micros()
            .div_ceil(ROUNDS_PER_TIMEOUT)
            .max(1);
        // A slowdown outlasts the other faults, so the rounds stay longer.
        let round_micros = match self.group().struck() {
            Some((Hazard::Slowdown, _)) => SLOWDOWN * round_micros,
            _ => round_micros,
        };

        for _ in 0..RECOVERY_TIMEOUTS * ROUNDS_PER_TIMEOUT {
            if self.court.breach.is_some() || self.is_well() {
                return;
            }

            // Submit the workload's next client request.
            if let Some((me, request)) = self.judge.wish(&self.group(), &mut rng) {
                self.perform(Decision::Ask(me, request));
            }
            self.complete_all(&mut rng);

            // A node that has stopped by itself is restarted, and loses no write.
            for me in 0..self.hosts.len() {
                if self.has_stopped(me) {
                    self.perform(Decision::Crash(me, usize::MAX));
                    self.perform(Decision::Start(me));
                }
            }
            self.run_for(round_micros);
        }

        let describe =
            || format!("no recovery within {RECOVERY_TIMEOUTS} timeouts after the last fault");
        self.court.must(ENDS.name, false, describe);
    }

    /// Delivers all packets and completes all writes. The first packet is chosen at random, because
    /// a node that always comes last could starve.
    fn complete_all(&mut self, rng: &mut Random) {
        let mut packets = self.packets.in_order();
        let first = rng.index(packets.len());
        packets.rotate_left(first);
        for slot in packets {
            self.perform(Decision::Deliver(Which::Place(slot), false));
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
        // The loop is bounded, in case a deadline never advances.
        for _ in 0..WAKES_MAX {
            let members = 0..self.hosts.len();
            let due = members
                .filter_map(|me| Some((self.deadline(me)?, me)))
                .min();
            let Some((at, me)) = due.filter(|(at, _)| *at <= until) else {
                break;
            };
            self.advance_to(at);
            self.perform(Decision::Wake(me));
        }

        for me in 0..self.hosts.len() {
            // A trace from the model checker may have no clock readings (a *timeless* run). Its
            // nodes have no deadlines, so fire their timers once per round.
            if self.deadline(me).is_none() {
                self.perform(Decision::Wake(me));
            }
        }
        self.advance_to(until);
    }
}
