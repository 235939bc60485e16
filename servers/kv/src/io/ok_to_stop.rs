//! Whether a node may be stopped or emptied now: `kv ok-to-stop`, and the route `/ok-to-stop`.
//!
//! A node may stop if the other *sound* voters form a majority. To find them, the check has the
//! leader commit an empty entry. A voter is sound once it reports, itself, that it has stored and
//! applied that entry.

use core::time::Duration;
use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use node_io::health::{Health, Objection, SmallGroups};
use quorum::NodeId;
use resp::reply::Reply;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::access::Access;
use super::status::{Member, Status};
use crate::base::endpoint::Endpoint;

/// How long the voters have to confirm the entry.
const CONFIRMATION_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Succeeds if the group of `member` has a sound majority without the node `id`, or by default
/// without that member itself. Returns the node's id.
///
/// `small_groups` says whether a voter may be stopped in a group of one or two, whose majority
/// needs them all.
///
/// # Errors
/// The node must not be stopped, or the check failed. Treat both as a refusal.
pub async fn ask(
    member: &Endpoint,
    access: &Access,
    id: Option<u64>,
    small_groups: SmallGroups,
) -> anyhow::Result<u64> {
    let first = Status::of(member, access).await?;
    let id = id.or(first.number("id")).context("the node has no id")?;
    check_certificates(&first)?;
    let address = leader_address(&first).ok_or(Objection::Unknown)?;
    commit_empty_entry(&address, access).await?;

    // Read after the commit, so that the leader's last index covers the empty entry.
    let leader = Status::of(&address, access).await?;
    ensure!(
        leader.field("role") == Some("leader"),
        "the leader has just changed; ask again"
    );
    let is_member = leader.member(&id.to_string()).is_some();
    ensure!(is_member, "node {id} is not a member; check the id");

    let mut confirmations = JoinSet::new();
    let mut confirmed = BTreeMap::new();
    for (voter, address) in leader.voters() {
        let confirmation = confirm(address, access.clone(), leader.clone(), voter.to_owned());
        confirmations.spawn(confirmation);
    }

    // Succeed as soon as enough voters have confirmed, without waiting for the others.
    let deadline = Instant::now() + CONFIRMATION_TIME;
    loop {
        let verdict =
            group_health(&leader, &confirmed, id).ok_to_stop(NodeId::new(id), small_groups);
        if verdict.is_ok() {
            return Ok(id);
        }
        match timeout_at(deadline, confirmations.join_next()).await {
            Ok(Some(confirmation)) => {
                let (voter, status) = confirmation?;
                check_certificates(&status)?;
                confirmed.insert(voter, status);
            }
            // No further confirmation will arrive in time, so the objection stands.
            Ok(None) | Err(_) => return Ok(verdict.map(|()| id)?),
        }
    }
}

/// Fails if a node has an alarm about certificates. Its connections work, but would not be opened
/// again.
fn check_certificates(status: &Status) -> anyhow::Result<()> {
    let names = node_io::peer::Alarm::NAMES.iter();
    let mut of_certificates = names.filter(|name| name.starts_with("certificate_"));
    match of_certificates.find_map(|name| status.field(name)) {
        Some(alarm) => bail!("at node {}: {alarm}", status.field("id").unwrap_or("?")),
        None => Ok(()),
    }
}

/// The client address of the leader that `status` names.
fn leader_address(status: &Status) -> Option<Endpoint> {
    let member = status.member(status.field("leader")?)?;
    member.field("client")?.parse().ok()
}

/// Has the leader commit an empty entry.
async fn commit_empty_entry(leader: &Endpoint, access: &Access) -> anyhow::Result<()> {
    let refusal = |reply: &Reply<'_>| match reply {
        Reply::Error(text) => Some(String::from_utf8_lossy(text).into_owned()),
        _ => None,
    };
    let answer = access.ask(leader, &[b"RAFT.NOOP"], refusal).await;
    match answer.context("the group does not commit; see `kv status`")? {
        Some(text) => bail!("the group does not commit: {text}"),
        None => Ok(()),
    }
}

/// Polls a voter until it has stored and applied all of the leader's log. Returns its id and its
/// status at that time.
async fn confirm(
    address: Endpoint,
    access: Access,
    leader: Status,
    voter: String,
) -> (String, Status) {
    // If the leader reports no last index, no voter can confirm.
    let last = leader.number("last").unwrap_or(u64::MAX);
    // Another group's node, or another incarnation of the voter, may answer at the same address.
    let identity = |status: &Status| {
        let member = status.member(&voter)?;
        Some([status.field("group")?, member.field("incarnation")?].map(str::to_owned))
    };
    loop {
        // A missing number is `None`, which is less than any `Some`, and so fails the comparison.
        if let Ok(status) = Status::of(&address, &access).await
            && status.field("id") == Some(&voter)
            && identity(&status) == identity(&leader)
            && status.number("applied").min(status.number("durable")) >= Some(last)
            && status.field("ready") != Some("0")
        {
            return (voter, status);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The health of the leader's group, in which only voters that have confirmed the entry are sound.
/// `confirmed` has their statuses by id, and `stopping` is the node that is to be stopped.
fn group_health(leader: &Status, confirmed: &BTreeMap<String, Status>, stopping: u64) -> Health {
    // The voters that remain must also reach each other, which a stale address in a DNS cache can
    // prevent.
    let is_unreachable = |peer: &Member| {
        peer.id != stopping.to_string()
            && confirmed.contains_key(&peer.id)
            && peer.field("connected") == Some("0")
    };
    let is_sound = |member: &Member| {
        let status = confirmed
            .get(&member.id)
            .filter(|_| member.standing == "Voter");
        status.is_some_and(|status| !status.members.iter().any(is_unreachable))
    };

    // `standing` is the role in the configuration. Every member but a learner counts towards the
    // size of the majority.
    let voters = leader
        .members
        .iter()
        .filter(|member| member.standing != "Learner");
    Health::new(
        voters.filter_map(|member| Some((NodeId::new(member.id.parse().ok()?), is_sound(member)))),
    )
}

#[test]
fn voters_that_do_not_reach_each_other_are_no_majority() {
    let status = |members: &[&str]| Status {
        members: members
            .iter()
            .map(|line| Member::parse(line).unwrap())
            .collect(),
        ..Status::default()
    };
    let leader = status(&["1 Voter", "2 Voter", "3 Voter", "4 Learner"]);
    let may_stop = |view_of_2: &[&str]| {
        let confirmed = [
            ("1", leader.clone()),
            ("2", status(view_of_2)),
            ("3", leader.clone()),
        ];
        let confirmed = confirmed.map(|(id, status)| (id.to_owned(), status)).into();
        let health = group_health(&leader, &confirmed, 1);
        health
            .ok_to_stop(NodeId::new(1), SmallGroups::Protect)
            .is_ok()
    };
    assert!(may_stop(&["1 Voter connected 0", "3 Voter connected 1"]));
    assert!(!may_stop(&["1 Voter connected 1", "3 Voter connected 0"]));
}
