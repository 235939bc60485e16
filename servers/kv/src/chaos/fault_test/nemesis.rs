//! The schedule of faults: one fault, a second soon after it, and then both are healed.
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

/// The delay of the second fault, in milliseconds.
const SECOND: (u64, u64) = (20, 900);
/// How long both then last: longer than an election, and sometimes than the clients' timeout.
const BOTH: (u64, u64) = (200, 2200);
/// The time without faults.
const QUIET: (u64, u64) = (100, 500);

/// Injects faults into one group, or into all shards.
pub(super) struct Nemesis<'a> {
    pub(super) groups: Vec<Faults<'a>>,
    pub(super) clients: &'a Clients,
    pub(super) screen: &'a Screen,
    pub(super) chance: Random,
}

impl Nemesis<'_> {
    /// Fails if a group does not recover, a process exits, or an invariant of shards is violated.
    pub(super) async fn round(&mut self, shards: Option<&mut Shards>) -> anyhow::Result<()> {
        let mut chance = Random::new(self.chance.below(u64::MAX), Stream::Workload);
        match shards.as_deref() {
            None => self.inject(None).await?,
            Some(shards) => tokio::select! {
                injected = self.inject(Some(shards)) => injected?,
                never = shards.keep_moving(&mut chance) => match never {},
            },
        }
        let start = Instant::now();
        for group in &mut self.groups {
            group.mend().await?;
        }
        if let Some(shards) = shards {
            shards.check_at_rest(self.clients).await?;
        }
        self.clients.histories().settle(self.clients.now());
        self.screen.say(&format!(
            "recovered after {:.1} s",
            start.elapsed().as_secs_f64()
        ));
        Ok(())
    }

    async fn inject(&mut self, shards: Option<&Shards>) -> anyhow::Result<()> {
        self.wait(QUIET).await;
        for time in [SECOND, BOTH] {
            let index = self.chance.index(self.groups.len());
            self.groups[index].strike(&mut self.chance).await?;
            self.wait(time).await;
        }
        for (index, group) in self.groups.iter().enumerate() {
            if let Some(shards) = shards.filter(|_| group.is_healthy()) {
                shards.check_serves(index).await?;
            }
        }
        Ok(())
    }

    async fn wait(&mut self, (min, max): (u64, u64)) {
        sleep(Duration::from_millis(self.chance.between(min, max))).await;
    }
}
