//! `kv cluster balance --leaders`: spreads the leaders over the hosts.
//!
//! A leader does more work than a follower, so a host with the leaders of many shards becomes the
//! bottleneck. The command finds the reachable voters of each shard, computes a better placement
//! (`spread`), and sends `RAFT.TRANSFER_LEADER` to each leader that should move. No slot moves.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};

use super::{Cluster, Survey, list};
use crate::admin::overview;

impl Cluster<'_> {
    /// Evens out the number of leaders on each host, and returns a line with these numbers.
    ///
    /// A shard's leadership moves to a reachable voter whose host has at least two leaders fewer
    /// than the current leader's host.
    ///
    /// # Errors
    /// A shard is unavailable, or a transfer fails.
    pub async fn balance_leaders(&mut self) -> anyhow::Result<String> {
        let survey = self.wait(Survey::check_serving).await?;

        // Find each shard's leader, and the reachable voters that could succeed it. `shards` and
        // `placements` are parallel: both have one element for each shard.
        let mut shards = Vec::new();
        let mut placements = Vec::new();
        for (number, status) in &survey.up {
            let leader = status
                .shards
                .get(number)
                .and_then(|hint| hint.leader.clone());
            let leader = leader.with_context(|| format!("shard {number} has no leader"))?;

            let mut voters = Vec::new();
            for (id, address) in overview::Status::of(&leader, &self.access).await?.voters() {
                if self.access.open(&address).await.is_ok() {
                    voters.push((id.to_owned(), address));
                }
            }

            let hosts = voters
                .iter()
                .map(|(_, address)| address.host().to_owned())
                .collect();
            placements.push(Placement {
                host: leader.host().into(),
                hosts,
            });
            shards.push((*number, leader, voters));
        }

        // Choose the hosts first, so that each shard needs at most one transfer.
        let counts = spread(&mut placements);
        for ((number, leader, voters), placement) in shards.iter().zip(&placements) {
            let successor = voters
                .iter()
                .find(|(_, address)| address.host() == placement.host);
            // A leader that is already on the chosen host stays.
            let Some((id, address)) = successor.filter(|_| leader.host() != placement.host) else {
                continue;
            };

            (self.report)(&format!(
                "shard {number}: transferring leadership from {leader} to {address}"
            ));
            let (mut connection, _) = self.shard(*number)?.leader().await?;
            let reply = connection.ask(&["RAFT.TRANSFER_LEADER", id]).await?;
            ensure!(
                reply == "+OK",
                "shard {number} answers {reply}: repeat the command"
            );
        }

        let counts = counts
            .iter()
            .map(|(host, count)| format!("{count} on {host}"));
        Ok(format!("leaders: {}", list(counts)))
    }
}

/// Where the leader of a shard is, and where it could be.
#[derive(Clone)]
struct Placement {
    /// The leader's host. `spread` changes it to the host that should have the leader.
    host: String,
    /// The hosts of the reachable voters.
    hosts: Vec<String>,
}

/// Moves leaders to less loaded hosts, and returns the resulting number of leaders on each host.
///
/// Each step lowers the sum of the squares of these numbers, so the loop ends.
fn spread(placements: &mut [Placement]) -> BTreeMap<String, usize> {
    loop {
        let mut counts = BTreeMap::new();
        for placement in &*placements {
            *counts.entry(placement.host.clone()).or_default() += 1;
        }

        let count = |host: &String| counts.get(host).copied().unwrap_or(0);
        // Find a leader whose move narrows the gap between two hosts. A gap of one would only be
        // reversed.
        let step = placements.iter_mut().find_map(|placement| {
            let best = placement
                .hosts
                .iter()
                .min_by_key(|host| count(host))?
                .clone();
            (count(&best) + 1 < count(&placement.host)).then_some((placement, best))
        });
        match step {
            Some((placement, best)) => placement.host = best,
            None => return counts,
        }
    }
}

#[test]
fn twelve_leaders_on_one_of_three_hosts_become_four_on_each() {
    let placement = Placement {
        host: "a".into(),
        hosts: ["a", "b", "c"].map(String::from).into(),
    };
    assert_eq!(
        Vec::from_iter(spread(&mut vec![placement; 12]).into_values()),
        [4; 3]
    );
}
