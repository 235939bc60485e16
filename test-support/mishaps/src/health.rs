//! Compares the health that nodes report with what their writes do, in every cell.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::cluster::Cluster;
use crate::node::Node;

/// For how long a node may claim that its group commits, while every write through it fails.
const WRONG_TIME_MAX: Duration = Duration::from_secs(20);
/// Failures that are further apart belong to different spells.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The value of a sample without labels.
pub(crate) fn sample(scrape: &str, name: &str) -> Option<u64> {
    let mut values = scrape
        .lines()
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    values.next()?.parse().ok()
}

/// Whether a node tells its clients and its monitoring that all is well.
fn claims_health(scrape: &str) -> bool {
    let is_unready = ["raft_ready", "raft_host_ready"]
        .iter()
        .any(|name| sample(scrape, name) == Some(0));
    sample(scrape, "raft_can_commit") == Some(1) && !is_unready
}

/// For each node, when its writes began to fail while it claimed health, and when one last did.
#[derive(Default)]
pub(crate) struct Claims(BTreeMap<String, (Instant, Instant)>);

impl Claims {
    /// Follows a write that began at `began`. `scrape` is from after its failure, if it has failed.
    pub(crate) fn note(&mut self, node: &str, began: Instant, scrape: Option<&str>) -> Result<()> {
        let spell = self.0.remove(node);
        if !scrape.is_some_and(claims_health) {
            return Ok(());
        }
        let spell = spell.filter(|(_, last)| began.saturating_duration_since(*last) < PAUSE_MAX);
        let (since, now) = (spell.map_or(began, |(since, _)| since), Instant::now());
        self.0.insert(node.to_owned(), (since, now));
        ensure!(
            spell.is_none() || now - since < WRONG_TIME_MAX,
            "writes through {node} have failed for {WRONG_TIME_MAX:?}, and it reports that it can commit"
        );
        Ok(())
    }
}

impl Cluster<'_> {
    /// The metrics of a node, if its program reports the health of a group.
    pub(crate) fn scrape(&self, node: &Node) -> Result<String> {
        self.program
            .metrics(node)
            .context("the program has no health")?
    }

    /// Waits until the leaders report this health, and returns the scrapes of all nodes then.
    pub(crate) fn await_tolerance(&self, failures: u64) -> Result<Vec<String>> {
        let what = format!("the group reports that it can take {failures} failures");
        self.cell.until(&what, || {
            let look = || {
                let scrapes: Vec<_> = self
                    .nodes
                    .iter()
                    .map(|node| self.scrape(node))
                    .collect::<Result<_>>()?;
                let leaders = scrapes
                    .iter()
                    .filter(|it| sample(it, "raft_is_leader") == Some(1));
                let committing = leaders.filter(|it| sample(it, "raft_can_commit") == Some(1));
                let reported = committing
                    .filter_map(|it| sample(it, "raft_failure_tolerance"))
                    .min();
                ensure!(reported == Some(failures), "it reports {reported:?}");
                Ok(scrapes)
            };
            Ok(look().into())
        })
    }
}

#[test]
fn a_node_that_claims_health_while_its_writes_fail_is_caught() {
    let (now, mut claims) = (Instant::now(), Claims::default());
    let mut note = |scrape| {
        claims.0.insert("a".into(), (now - WRONG_TIME_MAX, now));
        claims.note("a", now, scrape).is_ok()
    };
    assert!(note(None) && note(Some("raft_can_commit 0\n")));
    assert!(!note(Some("raft_can_commit 1\n")));
}
