//! `kv cluster`: administers a cluster of shards through the `SHARD` commands of its nodes.
//!
//! A shard is a replicated group that owns some of the hash slots. To move slots, a command commits
//! a *plan* to the log of the source shard, whose leader then sends the slots to the target in
//! *batches*, one at a time.
//!
//! No node has an authoritative table of the slots' owners. So each command asks the leaders of all
//! shards (a [`Survey`]), decides from their answers, and commits its decision to their logs. A
//! command keeps no state of its own, so it may be killed at any point and repeated.

pub mod backup;
mod leaders;
mod membership;
pub mod moves;
mod plan;
pub mod shard;
pub mod slots;
pub mod status;
mod table;

use core::time::Duration;
use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::base::endpoint::Endpoint;
use crate::io::access::Access;
pub use membership::create;
use shard::Shard;
use status::{Number, State, Status};

/// How long a command waits for a leader, or for a change to reach all shards.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a command waits silently before it reports progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// A callback that shows a line of progress to the operator.
pub type Report<'a> = &'a dyn Fn(&str);

/// An administrative client of all shards. The submodules add one method for each subcommand.
pub struct Cluster<'a> {
    access: Access,
    /// The cluster's id.
    id: u64,
    shards: BTreeMap<Number, Shard>,
    report: Report<'a>,
}

/// The statuses of all shards' leaders. Each is linearizable, but they are taken at different
/// times.
#[derive(Debug, Default)]
pub struct Survey {
    /// The shards whose leader answered.
    pub up: BTreeMap<Number, Status>,
    /// The other shards, each with the reason why it has no status.
    pub down: BTreeMap<Number, String>,
}

impl<'a> Cluster<'a> {
    /// Discovers the shards by asking `member`, which may belong to any of them.
    ///
    /// # Errors
    /// The member does not answer, or its group is not a shard.
    pub async fn connect(
        member: &Endpoint,
        access: &Access,
        report: Report<'a>,
    ) -> anyhow::Result<Self> {
        let mut status = Status::of(member, access).await?;
        if status.identity.is_none() {
            // A follower may not have applied `create` yet.
            status = Shard::of(member, access).await?.leader().await?.1;
        }
        let (id, number) = status.identity.with_context(|| {
            format!("{member} is not in a cluster: `kv cluster create --member {member}` makes its group the first shard")
        })?;

        let mut cluster = Self {
            access: access.clone(),
            id,
            shards: BTreeMap::new(),
            report,
        };
        cluster.learn(&status);
        // A node that has just started may not list its own address yet.
        if let Some(own) = cluster.shards.get_mut(&number) {
            own.learn(core::slice::from_ref(member));
        }
        Ok(cluster)
    }

    /// Adds the shards and member addresses that `status` lists.
    fn learn(&mut self, status: &Status) {
        for (number, hint) in &status.shards {
            let new_shard = || Shard::new((self.id, *number), &self.access);
            self.shards
                .entry(*number)
                .or_insert_with(new_shard)
                .learn(&hint.members);
        }
    }

    /// The shard with this number.
    ///
    /// # Errors
    /// The cluster has no such shard.
    pub fn shard(&self, number: Number) -> anyhow::Result<&Shard> {
        self.shards.get(&number).with_context(|| {
            format!(
                "there is no shard {number}; the cluster has {}",
                list(self.shards.keys())
            )
        })
    }

    /// Asks the leader of each shard once, including the shards that their answers reveal. Forgets
    /// the shards that have left the cluster.
    pub async fn survey(&mut self) -> Survey {
        let mut survey = Survey::default();
        // An answer may name shards that were unknown, so repeat until all have been asked.
        loop {
            let mut queries = JoinSet::new();
            for (number, shard) in self.shards.clone() {
                if !survey.up.contains_key(&number) && !survey.down.contains_key(&number) {
                    queries.spawn(async move { (number, shard.find_leader().await) });
                }
            }
            if queries.is_empty() {
                break;
            }

            for (number, answer) in queries.join_all().await {
                match answer {
                    Ok((_, status)) => {
                        self.learn(&status);
                        survey.up.insert(number, status);
                    }
                    Err(error) => {
                        survey.down.insert(number, format!("{error:#}"));
                    }
                }
            }
        }

        // A removed shard answers until its nodes are stopped. After that it looks unavailable, so
        // keep an unavailable shard only if some leader still lists it, or if no leader answered.
        let Survey { up, down } = &mut survey;
        up.retain(|_, status| status.state != State::Removed);
        down.retain(|number, _| {
            up.is_empty() || up.values().any(|status| status.shards.contains_key(number))
        });
        self.shards
            .retain(|number, _| up.contains_key(number) || down.contains_key(number));
        survey
    }

    /// Repeats the survey until `check` passes, and returns the survey that passed. After
    /// [`TIMEOUT`], fails with the last error of `check`.
    async fn wait(
        &mut self,
        check: impl Fn(&Survey) -> anyhow::Result<()>,
    ) -> anyhow::Result<Survey> {
        let start = Instant::now();
        let mut reported = String::new();
        loop {
            let survey = self.survey().await;
            let Err(error) = check(&survey) else {
                return Ok(survey);
            };
            if start.elapsed() > TIMEOUT {
                return Err(error);
            }

            let line = format!("waiting up to {} s: {error:#}", TIMEOUT.as_secs());
            if start.elapsed() > REPORT_INTERVAL && line != reported {
                (self.report)(&line);
                reported = line;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Submits a command to one shard after the other, and stops at the first failure.
    async fn submit_to_all(&self, words: &[&str]) -> anyhow::Result<()> {
        for shard in self.shards.values() {
            shard.submit(words).await?;
        }
        Ok(())
    }

    /// Waits until no batch is in flight, and returns a survey with the resulting owners. The
    /// caller must have stopped or paused all plans.
    async fn settle(&mut self) -> anyhow::Result<Survey> {
        self.wait(Survey::check_settled).await?;
        // A survey is not atomic: a target may have answered before it took the last batch, and its
        // source afterwards. The second survey shows the final owners.
        self.wait(Survey::check_settled).await
    }
}

impl Survey {
    /// The status of a shard, or an error that says why the shard does not serve.
    fn serving(&self, number: Number) -> anyhow::Result<&Status> {
        if let Some(reason) = self.down.get(&number) {
            bail!("shard {number} is unavailable: {reason}");
        }
        let status = self
            .up
            .get(&number)
            .with_context(|| format!("shard {number} was removed"))?;
        ensure!(
            status.state == State::Serving,
            "shard {number} was restored or recovered, and has not heard from all other shards yet"
        );
        Ok(status)
    }

    /// Checks that every shard has a leader and serves its slots.
    fn check_serving(&self) -> anyhow::Result<()> {
        let mut numbers = self.down.keys().chain(self.up.keys());
        numbers.try_for_each(|number| self.serving(*number).map(drop))
    }

    /// Checks that all shards serve, and that no batch is in flight.
    ///
    /// # Errors
    /// Names the first shard that does not serve, or that has a batch in flight.
    pub fn check_settled(&self) -> anyhow::Result<()> {
        self.check_serving()?;
        for (number, status) in &self.up {
            ensure!(
                status.batch.is_none(),
                "shard {number} is still {}",
                status.activity()
            );
        }
        Ok(())
    }
}

/// Joins the items with commas.
fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", ")
}
