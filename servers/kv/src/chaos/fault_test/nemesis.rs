//! The fault injection test's schedule of faults. Each round injects one fault, a second soon after
//! it, and then heals both. [`Faults`] carries them out.
//!
//! The second fault arrives while the nodes deal with the first, because that is where bugs are.

use core::time::Duration;
use std::time::Instant;

use proof_kit::Random;
use proof_kit::random::Stream;
use tokio::time::sleep;

use super::clients::Clients;
use super::faults::Faults;
use super::shards::Shards;
use crate::chaos::demo::screen::Screen;

/// The range of the delay before the second fault, in milliseconds.
const SECOND_FAULT_DELAY: (u64, u64) = (20, 900);
/// The range of the time for which both faults then last, in milliseconds. It can exceed both an
/// election and the clients' timeout.
const FAULT_DURATION: (u64, u64) = (200, 2200);
/// The range of the time without faults before each round, in milliseconds.
const QUIET_TIME: (u64, u64) = (100, 500);

/// Injects faults into one group, or into all shards. The name is Jepsen's.
pub(super) struct Nemesis<'a> {
    pub(super) groups: Vec<Faults<'a>>,
    pub(super) clients: &'a Clients,
    pub(super) screen: &'a Screen,
    pub(super) rng: Random,
}

impl Nemesis<'_> {
    /// Injects two faults, heals them, and waits for recovery. With shards, slots move during the
    /// faults.
    ///
    /// Fails if a group does not recover, a process exits, or an invariant of shards is violated.
    pub(super) async fn round(&mut self, shards: Option<&mut Shards>) -> anyhow::Result<()> {
        // The number of moves depends on timing. With an RNG of their own, they do not shift the
        // sequence of faults.
        let mut rng = Random::new(self.rng.below(u64::MAX), Stream::Workload);
        match shards.as_deref() {
            None => self.inject(None).await?,
            Some(shards) => tokio::select! {
                injected = self.inject(Some(shards)) => injected?,
                // `keep_moving` never returns. It is dropped when `inject` ends.
                never = shards.keep_moving(&mut rng) => match never {},
            },
        }

        let start = Instant::now();
        for group in &mut self.groups {
            group.heal().await?;
        }
        if let Some(shards) = shards {
            shards.check_at_rest(self.clients).await?;
        }

        // Every group has now committed a write, so no earlier `FLUSHALL` can still take effect.
        self.clients.histories().settle(self.clients.now());
        self.screen.say(&format!(
            "recovered after {:.1} s",
            start.elapsed().as_secs_f64()
        ));
        Ok(())
    }

    /// Injects two faults, each into a random group, and leaves them active.
    async fn inject(&mut self, shards: Option<&Shards>) -> anyhow::Result<()> {
        self.wait(QUIET_TIME).await;
        for time in [SECOND_FAULT_DELAY, FAULT_DURATION] {
            let index = self.rng.index(self.groups.len());
            self.groups[index].inject(&mut self.rng).await?;
            self.wait(time).await;
        }

        // While the faults are still active, the shards without one must accept writes.
        for (index, group) in self.groups.iter().enumerate() {
            if let Some(shards) = shards.filter(|_| group.is_healthy()) {
                shards.check_serves(index).await?;
            }
        }
        Ok(())
    }

    /// Sleeps for a random number of milliseconds in this range.
    async fn wait(&mut self, (min, max): (u64, u64)) {
        sleep(Duration::from_millis(self.rng.between(min, max))).await;
    }
}
