//! Watches the node that a mishap has hit, until it is clear what the node does.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};

use crate::cause::Cause;
use crate::cell::{Outcome, Poll};
use crate::cluster::{Cluster, ensure_running};
use crate::node::Node;

/// How long a node that has logged an explanation gets to exit or to work, before it counts as
/// waiting. Where the table does not say "waits", the harness goes on watching instead.
const GRACE: Duration = Duration::from_secs(5);

/// Whether the node may carry on as a member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CarryOn {
    Freely,
    /// Only as a new incarnation, or after it has logged the cause.
    IfNoticed,
    /// The same while this term lasts. A later leader does not know what the node had stored.
    IfNoticedInTerm(u64),
    Never,
}

pub(crate) struct Watch<'a> {
    pub(crate) node: &'a Node,
    /// A member that the mishap has not hit.
    pub(crate) healthy: &'a Node,
    /// The causes of which a message has to explain one.
    pub(crate) causes: &'a [Cause],
    pub(crate) carry_on: CarryOn,
    /// The members before the mishap, to recognise a new incarnation.
    pub(crate) members: &'a [String],
}

/// The writes by which a node proves that it exchanges data with its cluster in both directions.
#[derive(Default)]
struct Exchange {
    sent: Option<u32>,
    received: Option<u32>,
}

impl Watch<'_> {
    /// Writes through the node from its first moment, as a client would. The cluster's history
    /// records what the node acknowledges, so a later check finds it if that is lost.
    pub(crate) fn outcome(&self, cluster: &Cluster<'_>) -> Result<Outcome> {
        let (mut exchange, mut explained_at) = (Exchange::default(), None);
        let what = format!(
            "{} works, or explains {}",
            self.node.name(),
            wanted(self.causes)
        );
        cluster.cell.until(&what, || {
            ensure_running(self.healthy)?;
            if let Some(status) = self.node.exit_status() {
                cluster
                    .cell
                    .note(&judge_exit(self.node, status, self.causes)?);
                return Ok(Poll::Ready(Outcome::Stops));
            }
            let why = match self.carries_on(cluster, &mut exchange) {
                Ok(_) if self.carry_on == CarryOn::Never => {
                    bail!("{} works as a member", self.node.name())
                }
                Ok(outcome) => return Ok(Poll::Ready(outcome)),
                Err(why) => why,
            };
            if let Some(line) = explanation(self.causes, &self.node.log())
                && explained_at.get_or_insert_with(Instant::now).elapsed() > GRACE
                && cluster.cell.may_wait
                && self.node.exit_status().is_none()
            {
                cluster.cell.note(line);
                return Ok(Poll::Ready(Outcome::Waits));
            }
            let log = self.node.log_tail();
            Ok(Poll::Pending(anyhow!("{why:#}; its log ends with:\n{log}")))
        })
    }

    fn carries_on(&self, cluster: &Cluster<'_>, exchange: &mut Exchange) -> Result<Outcome> {
        let written = cluster.try_write(self.node);
        let sent = match exchange.sent {
            Some(number) => number,
            None => *exchange.sent.insert(written?),
        };
        let received = match exchange.received {
            Some(number) => number,
            None => *exchange.received.insert(cluster.try_write(self.healthy)?),
        };
        let holds = |node, number| cluster.holds(node, number);
        ensure!(
            holds(self.healthy, sent)?,
            "it acknowledges writes that the cluster does not get"
        );
        ensure!(
            holds(self.node, received)?,
            "it does not get the cluster's writes"
        );
        let members = cluster.program.members(self.node)?;
        ensure!(
            members.len() == cluster.nodes.len(),
            "its members are {members:?}"
        );
        let log = self.node.log();
        ensure!(!is_exiting(&log), "it is about to exit");
        if members.iter().any(|it| !self.members.contains(it)) {
            return Ok(Outcome::Rejoins);
        }
        let must_notice = match self.carry_on {
            CarryOn::IfNoticed => true,
            CarryOn::IfNoticedInTerm(term) => cluster.program.term(self.healthy)? == term,
            CarryOn::Freely | CarryOn::Never => false,
        };
        if must_notice {
            let mention = self.causes.iter().find_map(|cause| cause.mention(&log));
            (cluster.cell).note(mention.context("it carries on and has noticed nothing")?);
        }
        Ok(Outcome::Works)
    }
}

fn wanted(causes: &[Cause]) -> String {
    let names: Vec<_> = causes.iter().map(|cause| cause.name).collect();
    names.join(" or ")
}

fn explanation<'l>(causes: &[Cause], log: &'l str) -> Option<&'l str> {
    causes.iter().find_map(|cause| cause.explanation(log))
}

/// Returns the message of a node that has stopped properly.
pub(crate) fn judge_exit(node: &Node, status: ExitStatus, causes: &[Cause]) -> Result<String> {
    let (name, tail) = (node.name(), node.log_tail());
    let is_error = status.code().is_some_and(|code| code != 0);
    let has_panicked = node.log().contains("panicked at");
    ensure!(
        is_error && !has_panicked,
        "{name} has ended without a proper error ({status}):\n{tail}"
    );
    match explanation(causes, &tail) {
        Some(line) => Ok(line.to_owned()),
        None => bail!(
            "{name} has stopped without naming both cause and cure of {}:\n{tail}",
            wanted(causes)
        ),
    }
}

/// A file server still answers through its peers for a moment after its Raft node has stopped.
fn is_exiting(log: &str) -> bool {
    log.contains("the node has stopped: ")
}

#[test]
fn a_server_that_was_about_to_exit_counted_as_working() {
    assert!(is_exiting(
        "ERROR the node has stopped: this node has lost entries"
    ));
    assert!(!is_exiting("WARN the journal was not closed"));
}
