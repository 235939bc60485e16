//! The end of a scenario: the recovery phase and its liveness checks.

use clocks::Duration;

use super::Teller;
use crate::oracle::Violation;
use crate::world::Progress;
use crate::world::clock::Moment;
use crate::world::queue::Due;

impl Teller {
    /// Looks whether the group is well whenever the world of a seed would, up to a moment.
    pub(super) fn look_until(&mut self, end: Moment) -> Result<(), Violation> {
        while let Some(at) = self.look_at.filter(|at| *at <= end) {
            let world = &mut self.world;
            world.queue.reset();
            world.queue.push(at, Due::Look);
            let again = at.plus(world.swarm.part(10));
            self.look_at = (world.step()? == Progress::Goes).then_some(again);
        }
        Ok(())
    }

    /// Runs after the last line. If the recovery phase was scripted, the oracles check once more;
    /// if that is inconclusive, the simulation continues on its own.
    pub(super) fn finish(&mut self) -> Result<(), Violation> {
        if let Some(at) = self.look_at {
            self.look_until(at)?;
        }
        match self.look_at {
            Some(_) => self.go_on(),
            None => Ok(()),
        }
    }

    /// Ends the fault phase.
    pub(super) fn calm(&mut self, place: usize) -> Result<(), Violation> {
        for host in 0..self.world.hosts.len() {
            self.concern(place, host);
        }
        self.go_on()
    }

    /// Continues as a seeded run does in its recovery phase.
    fn go_on(&mut self) -> Result<(), Violation> {
        let world = &mut self.world;
        world.pool = None;
        world.queue.reset();
        world.has_grown = true;
        let now = world.now.plus(Duration::from_micros(1));
        for host in 0..world.hosts.len() {
            // When it would wake was in the queue, which nobody read.
            world.hosts[host].forget_wake();
            world.network.free_links(host);
            world.arm(host);
            let start = world.hosts[host].start;
            for _ in 0..world.hosts[host].disk.operations() {
                world.queue.push(now, Due::DiskDone(host, start));
            }
        }
        world.queue.push(now, Due::Propose);
        match self.look_at.take() {
            Some(at) => world.queue.push(at, Due::Look),
            None => world.calm(),
        }
        for (host, illness) in std::mem::take(&mut self.frozen) {
            world.freeze_host(host, illness);
        }
        world.run_to_end()
    }
}
