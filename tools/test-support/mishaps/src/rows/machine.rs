//! The rows in which the disk or the clock of a node misbehaves.

use anyhow::{Context as _, Result, ensure};

use super::directories::image;
use crate::alerts;
use crate::cause::Cause;
use crate::cell::{Cell, Outcome, Poll, Skip};
use crate::cluster::{Cluster, PRODUCTION};
use crate::files::Files;
use crate::health::sample;
use crate::observe::{CarryOn, Watch};
use crate::shim::Field;

const DAY_SECONDS: i64 = 24 * 60 * 60;

fn start(cell: &Cell) -> Result<Cluster<'_>> {
    Cluster::plan(cell, PRODUCTION)?.with_shims()?.bootstrap()
}

/// First the node may use what it frees, such as its reserve. Then something else takes that too.
pub(super) fn disk_full(cell: &Cell) -> Result<Outcome> {
    let cluster = start(cell)?;
    let node = cluster.last_node();
    let members = cluster.members(node)?;
    fill(&cluster)?;
    let watch = watch(&cluster, &members);
    let (shim, mut outcome) = (node.shim()?, Outcome::Works);
    cluster.write_ballast("the node has used up its files", 10, || {
        // The larger of two sizes, so that a reserve is taken only from a node that works without
        // it. A node that has stopped has no image.
        let blocks = || image(cell, node).map_or(1, |files| files.blocks());
        let before = blocks();
        outcome = watch.outcome(&cluster)?;
        if outcome < Outcome::Waits {
            let used = i64::try_from(before.max(blocks()))?;
            let capacity = shim.value(Field::CapacityBlocks)?;
            shim.set(Field::CapacityBlocks, capacity.min(used))?;
        }
        Ok(outcome >= Outcome::Waits)
    })?;
    make_room(&cluster, &watch, outcome)
}

pub(super) fn disk_full_restart(cell: &Cell) -> Result<Outcome> {
    let cluster = start(cell)?;
    let members = cluster.members(cluster.last_node())?;
    fill(&cluster)?;
    // Something else takes what the node has freed so far.
    let node = cluster.last_node();
    node.kill();
    let used = Files::read(&node.directory)?.blocks();
    node.shim()?.set(Field::CapacityBlocks, used.try_into()?)?;
    cluster.program.start(node)?;
    let watch = watch(&cluster, &members);
    make_room(&cluster, &watch, watch.outcome(&cluster)?)
}

/// The disk has free blocks, and cannot create a file.
pub(super) fn no_inodes(cell: &Cell) -> Result<Outcome> {
    let cluster = start(cell)?;
    let (node, shim) = (cluster.last_node(), cluster.last_node().shim()?);
    let members = cluster.members(node)?;
    shim.set(Field::HasNoInodes, 1)?;
    cluster.write_ballast("the disk refuses a new file", 0, || {
        Ok(shim.value(Field::RefusedWrites)? > 0)
    })?;
    let watch = watch(&cluster, &members);
    make_room(&cluster, &watch, watch.outcome(&cluster)?)
}

fn watch<'a>(cluster: &'a Cluster<'_>, members: &'a [String]) -> Watch<'a> {
    Watch {
        node: cluster.last_node(),
        healthy: &cluster.nodes[0],
        causes: &[Cause::DISK_FULL],
        carry_on: CarryOn::Freely,
        members,
    }
}

/// Leaves the last node no free block, and writes until it needs one.
fn fill(cluster: &Cluster<'_>) -> Result<()> {
    let (node, shim) = (cluster.last_node(), cluster.last_node().shim()?);
    let mut capacity = i64::try_from(image(cluster.cell, node)?.blocks())?;
    cluster.write_ballast("the disk refuses a write", 0, || {
        shim.set(Field::CapacityBlocks, capacity)?;
        // A directory that does not grow may have been measured at its largest.
        capacity = (capacity - 4).max(1);
        // This may fail now. The history has it if it is acknowledged.
        let _ = cluster.try_write(node);
        Ok(shim.value(Field::RefusedWrites)? > 0)
    })
}

fn make_room(cluster: &Cluster<'_>, watch: &Watch<'_>, before: Outcome) -> Result<Outcome> {
    cluster.verify_without(cluster.nodes.len() - 1)?;
    cluster.await_honesty(watch.node)?;
    watch.node.shim()?.set(Field::CapacityBlocks, 0)?;
    watch.node.shim()?.set(Field::HasNoInodes, 0)?;
    // A node that still ran may have stopped during those writes.
    let now = cluster.cell.until("the node goes on with room", || {
        let outcome = Some(watch.outcome(cluster)?).filter(|it| *it != Outcome::Waits);
        Ok(outcome.context("it still waits").into())
    })?;
    if now == Outcome::Stops {
        cluster.program.start(watch.node)?;
    }
    cluster.verify_whole().context("after the cure")?;
    Ok(before.max(now))
}

/// The first node is the leader, unless there has been an election.
pub(super) fn disk_hangs(cell: &Cell) -> Result<Outcome> {
    let cluster = start(cell)?;
    let (node, shim) = (&cluster.nodes[0], cluster.nodes[0].shim()?);
    shim.set(Field::IsHung, 1)?;
    cell.until("the node waits for its disk", || {
        let written = cluster.try_write(node);
        Ok(match shim.value(Field::HungCalls)? {
            0 => Poll::Pending(anyhow::anyhow!("the last write gave {written:?}")),
            _ => Poll::Ready(()),
        })
    })?;
    cluster.write_many(&cluster.nodes[1], 20)?;
    cluster.verify_without(0).context("while the disk hangs")?;
    cluster.await_honesty(node)?;
    shim.set(Field::IsHung, 0)?;
    cluster.verify_whole()?;
    Ok(Outcome::Works)
}

/// Health, `ok-to-stop` and the alerts have to tell the truth at each step.
pub(super) fn majority_hangs(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::plan(cell, PRODUCTION)?.with_shims()?;
    if cluster.program.metrics(&cluster.nodes[0]).is_none() {
        return Ok(Outcome::Impossible);
    }
    let cluster = cluster.bootstrap()?;
    let (first, others) = (&cluster.nodes[0], &cluster.nodes[1..]);
    let ok_to_stop = || cluster.program.ok_to_stop(first);
    let await_yes = || cell.until("the node may be stopped", || Ok(ok_to_stop().into()));
    await_yes()?;
    cell.until("a healthy cluster raises no alert", || match alerts::check(
        cell,
        &cluster.await_tolerance(1)?,
        None,
    ) {
        Err(error) if error.is::<Skip>() => Err(error),
        checked => Ok(checked.into()),
    })?;

    // The cluster is idle, so only the question itself can find the disk that hangs.
    others[0].shim()?.set(Field::IsHung, 1)?;
    ensure!(
        ok_to_stop().is_err(),
        "it may be stopped beside a hung disk"
    );
    cluster.write(first)?;
    alerts::check(cell, &cluster.await_tolerance(0)?, Some("NoRedundancy"))?;

    others[1].shim()?.set(Field::IsHung, 1)?;
    let scrapes = cell.until("no node reports that it can commit", || {
        let look = || {
            ensure!(cluster.try_write(first).is_err(), "writes still succeed");
            let scrapes: Vec<_> = cluster
                .nodes
                .iter()
                .map(|node| cluster.scrape(node))
                .collect::<Result<_>>()?;
            let is_denied = |scrape: &String| sample(scrape, "raft_can_commit") == Some(0);
            ensure!(scrapes.iter().all(is_denied), "a node says that it can");
            Ok(scrapes)
        };
        Ok(look().into())
    })?;
    let has_leader = scrapes
        .iter()
        .any(|scrape| sample(scrape, "raft_is_leader") == Some(1));
    alerts::check(
        cell,
        &scrapes,
        Some(if has_leader {
            "CannotCommit"
        } else {
            "NoLeader"
        }),
    )?;

    for node in &cluster.nodes {
        cluster.await_honesty(node)?;
    }
    for node in others {
        node.shim()?.set(Field::IsHung, 0)?;
    }
    cluster.verify_whole()?;
    await_yes()?;
    Ok(Outcome::Works)
}

pub(super) fn clock_jumps(cell: &Cell) -> Result<Outcome> {
    let cluster = start(cell)?;
    for node in &cluster.nodes {
        let shim = node.shim()?;
        shim.set(Field::ClockOffsetSeconds, DAY_SECONDS)?;
        cell.until_true(
            "the node reads a clock through the preloaded library",
            || {
                cluster.write(node)?;
                Ok(shim.value(Field::ShiftedClockCalls)? > 0)
            },
        )?;
        cluster.verify_whole().context("while a clock is ahead")?;
    }
    for node in &cluster.nodes {
        node.shim()?.set(Field::ClockOffsetSeconds, 0)?;
        cluster.verify_whole().context("after a clock went back")?;
    }
    Ok(Outcome::Works)
}
