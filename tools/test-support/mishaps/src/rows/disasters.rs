//! The rows in which a cluster is restored or recovered, by the steps of docs/disasters.md.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use rustix::process::Signal;

use super::directories::image;
use crate::cause::Cause;
use crate::cell::{Cell, Outcome, Poll};
use crate::cluster::{Cluster, PRODUCTION, STAGING, ensure_running};
use crate::columns::{Recovery, Restore, Return};
use crate::files::Files;
use crate::node::{Contact, Node};
use crate::observe::{CarryOn, Watch, judge_exit};

/// The stated time for which two clusters may both acknowledge writes.
const OVERLAP_MAX: Duration = Duration::from_secs(10);
/// Several times the interval at which a restored cluster dials, if it does.
const DRILL_TIME: Duration = Duration::from_secs(4);

fn recovery<'a>(cluster: &'a Cluster<'_>) -> Result<&'a dyn Recovery> {
    cluster
        .program
        .recovery()
        .context("the program has no recovery")
}

/// Starts the cluster if its program can be restored and recovered.
fn start(cell: &Cell) -> Result<Option<Cluster<'_>>> {
    let program = (cell.column.open)(cell.program.clone())?;
    let is_possible = program.recovery().is_some();
    is_possible.then(|| Cluster::start(cell)).transpose()
}

/// Prepares every node from the backup. No node runs afterwards.
fn restore_all(cluster: &mut Cluster<'_>, restore: &Restore<'_>) -> Result<()> {
    cluster.nodes.iter().for_each(Node::kill);
    let recovery = cluster.program.recovery().context("no recovery")?;
    cluster
        .nodes
        .iter_mut()
        .try_for_each(|node| recovery.restore(node, restore))
}

/// Restores and starts all nodes with the list of members, and checks the cluster.
fn restore_with_list(cluster: &mut Cluster<'_>, backup: &Path, choice: &str) -> Result<()> {
    let members: Vec<Contact> = cluster.nodes.iter().map(|node| node.contact).collect();
    restore_all(
        cluster,
        &Restore {
            backup,
            members: &members,
            choice,
        },
    )?;
    let (last, majority) = cluster.nodes.split_last().context("no nodes")?;
    cluster.start_all(majority)?;
    let started = Instant::now();
    while started.elapsed() < DRILL_TIME {
        let is_early = majority.iter().any(|node| cluster.acknowledges(node));
        ensure!(
            !is_early,
            "a write is acknowledged before all listed members have joined"
        );
        std::thread::sleep(DRILL_TIME / 20);
    }
    cluster.program.start(last)?;
    recovery(cluster)?.finish_restore(cluster.cell, last)?;
    cluster.verify_whole().context("after the restore")
}

pub(super) fn restore_listed(cell: &Cell) -> Result<Outcome> {
    let Some(mut cluster) = start(cell)? else {
        return Ok(Outcome::Impossible);
    };
    let backup = recovery(&cluster)?.back_up(&cluster.nodes[0])?;
    restore_with_list(&mut cluster, &backup, "--as=successor")?;
    // Each node keeps its command line.
    cluster.start_all(&cluster.nodes)?;
    cluster.verify_whole().context("after a restart")?;
    Ok(Outcome::Works)
}

pub(super) fn restore_everywhere(cell: &Cell) -> Result<Outcome> {
    let Some(mut cluster) = start(cell)? else {
        return Ok(Outcome::Impossible);
    };
    let backup = recovery(&cluster)?.back_up(&cluster.nodes[0])?;
    restore_all(
        &mut cluster,
        &Restore {
            backup: &backup,
            members: &[],
            choice: "--as=successor",
        },
    )?;
    cluster.start_all(&cluster.nodes)?;
    let survivor = await_one_cluster(&cluster)?;
    recovery(&cluster)?.finish_restore(cell, &cluster.nodes[survivor])?;
    gather_at(cluster, survivor)
}

/// A copy must stop nothing. A replacement stops production, until production is resumed.
pub(super) fn restore_elsewhere(cell: &Cell) -> Result<Outcome> {
    let Some(production) = start(cell)? else {
        return Ok(Outcome::Impossible);
    };
    let recovery = recovery(&production)?;
    let id = recovery.cluster_id(&production.nodes[0])?;
    let backup = recovery.back_up(&production.nodes[0])?;
    let mut staging = plan_copy(&production, STAGING)?;
    let mut replacement = plan_copy(&production, "replacement")?;

    restore_with_list(&mut staging, &backup, "--as=copy")?;
    std::thread::sleep(DRILL_TIME);
    production
        .verify(&production.nodes)
        .context("beside a copy")?;
    staging
        .verify(&staging.nodes)
        .context("beside production")?;
    drop(staging);

    restore_with_list(&mut replacement, &backup, &format!("--replace={id}"))?;
    let replaced = Instant::now();
    cell.until("production has stopped", || {
        let is_late = replaced.elapsed() > OVERLAP_MAX;
        let is_split = is_late
            && production
                .nodes
                .iter()
                .any(|it| production.acknowledges(it));
        ensure!(
            !is_split,
            "production acknowledges writes beside its replacement"
        );
        let running = production
            .nodes
            .iter()
            .find(|it| it.exit_status().is_none());
        Ok(running
            .map_or(Ok(()), |it| Err(anyhow!("{} runs", it.name())))
            .into())
    })?;
    drop(replacement);

    for node in &production.nodes {
        expect_replaced(&production, node)?;
        recovery.resume(node)?;
    }
    production.start_all(&production.nodes)?;
    production
        .verify_whole()
        .context("after the stop was undone")?;
    Ok(Outcome::Stops)
}

/// Plans a cluster at other addresses, with copies of the directories if a backup is not enough.
fn plan_copy<'a>(original: &Cluster<'a>, place: &'static str) -> Result<Cluster<'a>> {
    let copy = original.plan_copy(place)?;
    if !recovery(original)?.is_backup_complete() {
        for (from, to) in original.nodes.iter().zip(&copy.nodes) {
            image(original.cell, from)?.write(&to.directory)?;
        }
    }
    Ok(copy)
}

/// The operator takes a recovery for the way to repair a member that was down.
pub(super) fn needless_recovery(cell: &Cell) -> Result<Outcome> {
    let Some(mut cluster) = start(cell)? else {
        return Ok(Outcome::Impossible);
    };
    let last = cluster.nodes.len() - 1;
    cluster.shut_down(cluster.last_node())?;
    cluster.write_many(&cluster.nodes[0], 5)?;

    // Some programs have a command for it, and the others recover when they start.
    let recovery = cluster.program.recovery().context("no recovery")?;
    let recovered = recovery.recover(&mut cluster.nodes[last]);
    let node = cluster.last_node();
    if let Err(error) = recovered {
        let said = format!("{error:#}");
        cell.note(Cause::STILL_RUNNING.explanation(&said).ok_or(error)?);
    } else {
        cluster.program.start(node)?;
        let causes = [Cause::STILL_RUNNING, Cause::LOST_STATE];
        cell.note(&judge_exit(node, cluster.await_exit(node)?, &causes)?);
    }
    cluster.verify_without(last)?;

    cluster.program.start(cluster.last_node())?;
    cluster.verify_whole().context("after the refusal")?;
    Ok(Outcome::Stops)
}

/// A member of production is down, and the copy's node with the same id restarts at its address.
pub(super) fn reused_address(cell: &Cell) -> Result<Outcome> {
    let Some(production) = start(cell)? else {
        return Ok(Outcome::Impossible);
    };
    let backup = recovery(&production)?.back_up(&production.nodes[0])?;
    let mut staging = plan_copy(&production, STAGING)?;
    restore_with_list(&mut staging, &backup, "--as=copy")?;
    production.shut_down(production.last_node())?;

    let last = staging.nodes.len() - 1;
    let moved = &mut staging.nodes[last];
    moved.kill();
    moved.contact.peer = production.last_node().contact.peer;
    // Production's program also knows the further ports that go with this address.
    production.program.start(moved)?;
    cell.until_true("production has dialled the copy", || {
        ensure_running(moved)?;
        Ok(Cause::OTHER_CLUSTER.mention(&moved.log()).is_some())
    })?;
    std::thread::sleep(DRILL_TIME);
    production.verify_without(last).context("beside the copy")?;

    moved.kill();
    production.program.start(production.last_node())?;
    production.verify_whole()?;
    Ok(Outcome::Works)
}

pub(super) fn old_majority(cell: &Cell) -> Result<Outcome> {
    let Some(mut cluster) = start(cell)? else {
        return Ok(Outcome::Impossible);
    };
    cluster.nodes.iter().for_each(Node::kill);
    let survivor = recover_last(&mut cluster)?;
    cluster.start_all(&cluster.nodes[..survivor])?;
    ensure!(
        await_one_cluster(&cluster)? == survivor,
        "the recovered node has stopped"
    );

    // The stop holds without the successor.
    cluster.shut_down(&cluster.nodes[survivor])?;
    cluster.program.start(&cluster.nodes[0])?;
    expect_replaced(&cluster, &cluster.nodes[0])?;
    cluster.program.start(&cluster.nodes[survivor])?;
    gather_at(cluster, survivor)
}

/// The survivor has the last write, but does not know that it was committed.
pub(super) fn restarted_survivor(cell: &Cell) -> Result<Outcome> {
    let Some(mut cluster) = start(cell)? else {
        return Ok(Outcome::Impossible);
    };
    cluster.nodes[0].kill();
    cluster.write_many(&cluster.nodes[1], 20)?;
    cluster.nodes.iter().for_each(Node::kill);
    cluster.program.start(cluster.last_node())?;
    std::thread::sleep(DRILL_TIME / 2);
    ensure_running(cluster.last_node())?;
    cluster.last_node().kill();
    let survivor = recover_last(&mut cluster)?;
    gather_at(cluster, survivor).map(|_| Outcome::Works)
}

/// The first node holds writes that the second has forgotten and the third has never had.
pub(super) fn rolled_back_disk(cell: &Cell) -> Result<Outcome> {
    if !(cell.column.open)(cell.program.clone())?.checks_commits() {
        return Ok(Outcome::Impossible);
    }
    let mut cluster = Cluster::start(cell)?;
    let (sound, rolled_back, absent) = (&cluster.nodes[0], &cluster.nodes[1], &cluster.nodes[2]);
    let members = cluster.members(sound)?;
    // An orderly stop hands over each leadership before the copy is made. After a later election,
    // the sound node could have the higher term, and the other two would rightly stop instead.
    cluster.shut_down(absent)?;
    cluster.write(sound)?;
    let (copy, kept) = (
        image(cell, rolled_back)?,
        cluster.history().acknowledged.clone(),
    );
    cluster.write_many(sound, 60)?;
    cluster.verify([sound, rolled_back])?;
    let written = std::mem::replace(&mut cluster.history().acknowledged, kept);

    sound.signal(Signal::STOP)?;
    rolled_back.kill();
    copy.write(&rolled_back.directory)?;
    cluster.program.start(rolled_back)?;
    cluster.program.start(absent)?;
    // The new log becomes the longer one, so that the sound node is offered entries or a snapshot.
    cluster.write_many(absent, 70)?;
    sound.signal(Signal::CONT)?;
    let watch = Watch {
        node: sound,
        healthy: absent,
        causes: &[Cause::CONTRADICTED],
        carry_on: CarryOn::Never,
        members: &members,
    };
    let outcome = watch.outcome(&cluster)?;
    if cluster.program.recovery().is_some() {
        get_writes_out(&cluster, sound, &Vec::from_iter(written.into_keys()))?;
    }
    cluster.verify_without(0)?;
    cluster.replace(0).context("during the cure")?;
    cluster.verify_whole().context("after the cure")?;
    Ok(outcome)
}

/// Serves a copy of the node's directory at other addresses, and finds these writes there.
fn get_writes_out(cluster: &Cluster<'_>, node: &Node, written: &[u32]) -> Result<()> {
    // A host runs on without its contradicted members.
    let files = match node.exit_status() {
        Some(_) => Files::read(&node.directory)?,
        None => image(cluster.cell, node)?,
    };
    let directory = cluster.cell.scratch.join("salvage");
    files.write(&directory)?;
    let mut copy = cluster.second_process(node.contact.id, &directory)?;
    recovery(cluster)?.salvage(&mut copy)?;
    cluster.program.start(&copy)?;

    let last = written.last().copied().context("nothing was written")?;
    cluster
        .cell
        .until("the copy has the writes that the others have lost", || {
            ensure_running(&copy)?;
            let found = cluster
                .program
                .read(&copy, PRODUCTION, 1..=last)
                .and_then(|contents| {
                    let missing = written
                        .iter()
                        .find(|number| !contents.writes.contains_key(number));
                    missing.map_or(Ok(()), |number| Err(anyhow!("it lacks write {number}")))
                });
            Ok(found.into())
        })
}

/// Recovers the last node, starts it, and returns its index.
fn recover_last(cluster: &mut Cluster<'_>) -> Result<usize> {
    let survivor = cluster.nodes.len() - 1;
    let recovery = cluster.program.recovery().context("no recovery")?;
    recovery.recover(&mut cluster.nodes[survivor])?;
    let node = &cluster.nodes[survivor];
    cluster.program.start(node)?;
    if cluster.program.nodes_min() == 1 {
        cluster.verify([node]).context("after the recovery")?;
    } else {
        cluster.members(node)?;
    }
    Ok(survivor)
}

/// Waits until all nodes but one have stopped as replaced ones, and returns that one's index.
fn await_one_cluster(cluster: &Cluster<'_>) -> Result<usize> {
    let mut split_since = None;
    let survivor = cluster.cell.until("only one node runs", || {
        let is_running = |index: &usize| cluster.nodes[*index].exit_status().is_none();
        let running: Vec<usize> = (0..cluster.nodes.len()).filter(is_running).collect();
        ensure!(!running.is_empty(), "all nodes have stopped");
        if let [only] = running[..] {
            return Ok(Poll::Ready(only));
        }
        let asked = Instant::now();
        let writers = running
            .iter()
            .filter(|it| cluster.acknowledges(&cluster.nodes[**it]));
        if writers.count() > 1 {
            let overlap =
                asked.saturating_duration_since(*split_since.get_or_insert_with(Instant::now));
            ensure!(
                overlap <= OVERLAP_MAX,
                "two clusters have acknowledged writes for {overlap:?}"
            );
        }
        Ok(Poll::Pending(anyhow!("the nodes at {running:?} run")))
    })?;
    let others = cluster
        .nodes
        .iter()
        .enumerate()
        .filter(|it| it.0 != survivor);
    // A node that starts after another is refused, also if that one is too slow to answer.
    let causes = [Cause::REPLACED, Cause::STILL_RUNNING];
    for (_, node) in others {
        cluster
            .cell
            .note(&judge_exit(node, cluster.await_exit(node)?, &causes)?);
    }
    Ok(survivor)
}

fn expect_replaced(cluster: &Cluster<'_>, node: &Node) -> Result<()> {
    let message = judge_exit(node, cluster.await_exit(node)?, &[Cause::REPLACED])?;
    cluster.cell.note(&message);
    Ok(())
}

/// Lets the other nodes enter the cluster of the only one that runs, and checks the result.
fn gather_at(mut cluster: Cluster<'_>, survivor: usize) -> Result<Outcome> {
    let count = cluster.nodes.len();
    // Each joins through the node behind it.
    for index in (1..count).map(|step| (survivor + count - step) % count) {
        match recovery(&cluster)?.prepare_return(&cluster.nodes[index])? {
            Return::Joins => cluster.replace(index)?,
            Return::Follows => cluster.program.start(&cluster.nodes[index])?,
            Return::StaysOff => {
                return cluster
                    .verify([&cluster.nodes[survivor]])
                    .map(|()| Outcome::Stops);
            }
        }
    }
    cluster.verify_whole().context("after the cure")?;
    Ok(Outcome::Stops)
}
