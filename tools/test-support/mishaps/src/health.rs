//! Compares the health that nodes report with what their writes do, in every cell.
//!
//! Each node is judged by itself. While it claims to be ready, or that its group commits, writes
//! through it must not keep failing. And once the cluster is whole, it must be ready.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::cluster::Cluster;
use crate::node::Node;

/// For how long a node may claim health, while every write through it fails.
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

/// A request has failed at the node to which it was redirected.
#[derive(Debug)]
pub(crate) struct Redirected(pub(crate) anyhow::Error);

impl fmt::Display for Redirected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

impl std::error::Error for Redirected {}

/// The claim of a node that its failed write contradicts, if it makes one.
fn refuted_claim(scrape: &str, is_ready: bool, error: &anyhow::Error) -> Option<&'static str> {
    let is_unready = ["raft_ready", "raft_host_ready"]
        .iter()
        .any(|name| sample(scrape, name) == Some(0));
    if sample(scrape, "raft_can_commit") == Some(1) && !is_unready {
        return Some("can commit");
    }
    // A redirection counts as serving.
    (is_ready && !error.is::<Redirected>() && !may_lack_a_group(scrape)).then_some("is ready")
}

/// Whether this is a host with a few groups that do not serve, or do not exist yet. It is rightly
/// ready, and the write may have been for one of those.
fn may_lack_a_group(scrape: &str) -> bool {
    let count = |name| sample(scrape, &format!("raft_host_{name}"));
    let (Some(all), Some(ready)) = (count("replicas"), count("replicas_ready")) else {
        return false;
    };
    all == 0 || count("groups_unsettled") > Some(0) || (ready < all && 2 * ready + 1 >= all)
}

/// For each process, when its writes began to fail while it claimed health, and when one last did.
#[derive(Default)]
pub(crate) struct Claims(BTreeMap<String, (Instant, Instant)>);

impl Claims {
    /// Follows a write that began at `began`. If it has failed, `claim` is what that contradicts.
    pub(crate) fn note(&mut self, node: &str, began: Instant, claim: Option<&str>) -> Result<()> {
        let spell = self.0.remove(node);
        let Some(claim) = claim else {
            return Ok(());
        };
        let spell = spell.filter(|(_, last)| began.saturating_duration_since(*last) < PAUSE_MAX);
        let (since, now) = (spell.map_or(began, |(since, _)| since), Instant::now());
        self.0.insert(node.to_owned(), (since, now));
        ensure!(
            spell.is_none() || now - since < WRONG_TIME_MAX,
            "writes through {node} have failed for {WRONG_TIME_MAX:?}, and it reports that it {claim}"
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

    /// What a node claims although a write through it has just failed with `error`.
    pub(crate) fn claim_despite(&self, node: &Node, error: &anyhow::Error) -> Option<&'static str> {
        let scrape = self.scrape(node).ok()?;
        let is_ready = self.program.check_ready(node, &scrape).is_ok();
        refuted_claim(&scrape, is_ready, error)
    }

    fn check_ready(&self, node: &Node) -> Result<()> {
        let scrape = self.program.metrics(node);
        scrape.map_or(Ok(()), |scrape| self.program.check_ready(node, &scrape?))
    }

    /// Waits until a node that serves also says so, if its program has readiness.
    pub(crate) fn await_ready(&self, node: &Node) -> Result<()> {
        let what = format!("{} is ready", node.name());
        self.cell.until(&what, || Ok(self.check_ready(node).into()))
    }

    /// Waits until a node that a mishap has hit either serves a write or is not ready.
    pub(crate) fn await_honesty(&self, node: &Node) -> Result<()> {
        let what = format!("{} serves or is not ready", node.name());
        self.cell.until_true(&what, || {
            let is_running = node.is_started() && node.exit_status().is_none();
            if !is_running || self.scrape(node).is_err() || self.check_ready(node).is_err() {
                return Ok(true);
            }
            let error = self.try_write(node).err();
            Ok(error.is_none_or(|error| self.claim_despite(node, &error).is_none()))
        })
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
    let mut holds = |scrape, is_ready, error| {
        claims.0.insert("a".into(), (now - WRONG_TIME_MAX, now));
        claims
            .note("a", now, refuted_claim(scrape, is_ready, error))
            .is_ok()
    };
    let failed = anyhow::anyhow!("timed out");
    let redirected = Redirected(anyhow::anyhow!("timed out")).into();
    assert!(holds("raft_can_commit 0", false, &failed));
    assert!(!holds("raft_can_commit 0", true, &failed));
    assert!(holds("raft_can_commit 0", true, &redirected));
    assert!(!holds("raft_can_commit 1", true, &redirected));
    assert!(holds(
        "raft_host_replicas 8\nraft_host_replicas_ready 7",
        true,
        &failed
    ));
    assert!(!holds(
        "raft_host_replicas 8\nraft_host_replicas_ready 0",
        true,
        &failed
    ));
}
