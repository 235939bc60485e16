//! Clients that do not wait for their answers, at a recovered cluster whose `apply` is slow. Their
//! load is first below its capacity, and then above it.

use std::time::Duration;

use super::super::starts::Limits;
use super::super::{Flaw, Invariant};
use super::Run;

const LIMITS: Limits = Limits {
    queue_bytes_max: 64 << 20,
    window_bytes: 1 << 20,
    ..Limits::DEFAULT
};
/// The time that each command takes. A step of the clients takes twice as long.
const COMMAND_TIME: Duration = Duration::from_millis(50);
const STEPS_PER_TIMEOUT: u64 = 100;

impl Run {
    /// Returns the members, once they have recovered again.
    pub(super) fn flood(&mut self) -> Vec<u64> {
        self.operator.starts.limits = Some(LIMITS);
        self.operator.restart(&mut self.world, |_, _| true);
        let members = self.recover();
        for id in &members {
            self.world.cluster.set_command_time(*id, COMMAND_TIME);
        }
        self.world.watch.is_flooded = true;
        self.offer_steadily(&members);

        let entrances = [(); 3].map(|()| self.random.pick(&members));
        let entrances = &entrances[..=self.random.index(3)];
        // The capacity is two commands for each step.
        let commands = self.random.pick(&[3, 6, 20]);
        self.world.trace(format_args!(
            "{commands} commands for each step at {entrances:?}"
        ));

        let transfer_step = self.random.below(3 * STEPS_PER_TIMEOUT);
        let mut served_before = 0;
        for step in 0..4 * STEPS_PER_TIMEOUT {
            if step == transfer_step {
                drop(self.world.cluster.handle(entrances[0]).transfer(None));
            }
            if step == 2 * STEPS_PER_TIMEOUT {
                served_before = self.clients.served_in_time;
            }
            self.offer(entrances, commands);
            self.step(2 * COMMAND_TIME);
        }

        let served = self.clients.served_in_time - served_before;
        let capacity = 4 * STEPS_PER_TIMEOUT;
        if 10 * served < 9 * capacity {
            let cluster = &self.world.cluster;
            Invariant::Served.broken(format!("{served} of {capacity} commands\n{cluster:?}"));
        }
        self.world.coverage.add("flood", 1);

        for id in &members {
            self.world.cluster.set_command_time(*id, Duration::ZERO);
        }
        let members = self.recover();
        self.world.watch.is_flooded = false;
        members
    }

    /// Offers three quarters of the capacity at one member, while the state of any member pauses.
    fn offer_steadily(&mut self, members: &[u64]) {
        let timeout = Duration::from_secs(self.random.pick(&[1, 3, 10]));
        let latency = Duration::from_millis(self.random.pick(&[1, 10, 40]));
        let pause_max = timeout / 2 - 4 * latency - COMMAND_TIME;
        let pause = pause_max * self.random.pick(&[1, 3, 4]) / 4;
        let [entrance, paused] = [(); 2].map(|()| self.random.pick(members));
        self.world.trace(format_args!(
            "a load at {entrance} with {timeout:?}, {latency:?} away, and {pause:?} at {paused}"
        ));

        self.world.cluster.set_latency(latency, latency);
        let is_hasty = self.world.flaw == Some(Flaw::EarlyDeadline);
        let timeout = Some(if is_hasty { timeout / 8 } else { timeout });
        let busy_before = self.clients.busy;
        let pause_began = self.world.cluster.elapsed() + Duration::from_secs(2);
        let interval = COMMAND_TIME * 4 / 3;
        for _ in 0..3 * STEPS_PER_TIMEOUT {
            let now = self.world.cluster.elapsed();
            let is_paused = pause_began <= now && now + interval <= pause_began + pause;
            let delay = if is_paused {
                Duration::MAX
            } else {
                Duration::ZERO
            };
            self.world.cluster.delay_jobs(paused, "apply", delay);
            self.clients
                .execute(&self.world, entrance, timeout, None, 0);
            self.step(interval);
        }
        let latency = (Duration::from_micros(100), Duration::from_millis(2));
        self.world.cluster.set_latency(latency.0, latency.1);
        self.recover();

        if let busy @ 1.. = self.clients.busy - busy_before {
            let cluster = &self.world.cluster;
            Invariant::NotRefused.broken(format!("{busy} commands got `Busy`\n{cluster:?}"));
        }
    }

    /// Makes the calls of one step.
    fn offer(&mut self, entrances: &[u64], commands: u64) {
        let is_deaf = self.world.flaw == Some(Flaw::NoDeadline);
        let timeout = is_deaf.then_some(Duration::from_secs(3600));
        for _ in 0..commands {
            let node = self.random.pick(entrances);
            self.clients.execute(&self.world, node, timeout, None, 0);
        }
        if self.random.chance(200) {
            let node = self.random.pick(entrances);
            self.clients.read(&self.world, node, None);
        }
    }
}
