//! The rows in which a data directory is wiped or replaced.

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;

use crate::cause::Cause;
use crate::cell::{Cell, Outcome};
use crate::cluster::{Cluster, PRODUCTION, STAGING};
use crate::columns::Bootstrap;
use crate::files::{self, Files};
use crate::node::Node;
use crate::observe::{CarryOn, Watch};

pub(super) fn wiped_member(cell: &Cell) -> Result<Outcome> {
    wiped(Cluster::start(cell)?, cell.column.nodes - 1, |_, _| {
        Ok(true)
    })
}

pub(super) fn wiped_first(cell: &Cell) -> Result<Outcome> {
    wiped(Cluster::start(cell)?, 0, |_, _| Ok(true))
}

/// The node also repeats its first setup, as the entry point of a container would.
pub(super) fn wiped_founder(cell: &Cell) -> Result<Outcome> {
    if cell.column.bootstrap == Bootstrap::Together {
        return Ok(Outcome::Impossible);
    }
    let cluster = Cluster::plan(cell, PRODUCTION)?.grown_from_one();
    wiped(cluster.bootstrap()?, 0, Cluster::prepare)
}

fn wiped<'a>(
    cluster: Cluster<'a>,
    index: usize,
    prepare: fn(&Cluster<'a>, &Node) -> Result<bool>,
) -> Result<Outcome> {
    let node = &cluster.nodes[index];
    let members = cluster.members(node)?;
    node.kill();
    ensure!(
        Files::read(&node.directory)?.blocks() > 0,
        "the node has stored nothing"
    );
    files::wipe(&node.directory)?;
    if prepare(&cluster, node)? {
        cluster.program.start(node)?;
    }
    let causes = [Cause::LOST_STATE, Cause::EMPTY_DIRECTORY];
    recover(cluster, index, &causes, &members, CarryOn::IfNoticed)
}

/// Watches a node that has lost state, and replaces it unless it comes back by itself.
pub(super) fn recover(
    mut cluster: Cluster<'_>,
    index: usize,
    causes: &[Cause],
    members: &[String],
    carry_on: CarryOn,
) -> Result<Outcome> {
    let watch = Watch {
        node: &cluster.nodes[index],
        healthy: &cluster.nodes[(index + 1) % cluster.nodes.len()],
        causes,
        carry_on,
        members,
    };
    let outcome = watch.outcome(&cluster)?;
    if outcome >= Outcome::Waits {
        cluster.verify_without(index)?;
        cluster.replace(index).context("during the cure")?;
    }
    cluster.verify_whole().context("after the cure")?;
    Ok(outcome)
}

pub(super) fn older_copy(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let node = cluster.last_node();
    cluster.shut_down(node)?;
    let copy = Files::read(&node.directory)?;
    cluster.program.start(node)?;
    roll_back(cluster, &copy, CarryOn::IfNoticed)
}

/// The image is from the node's latest start, so only its contents can give it away.
pub(super) fn older_image(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let copy = image(cell, cluster.last_node())?;
    let term = cell.until("a node tells its term", || {
        Ok(cluster.program.term(&cluster.nodes[0]).into())
    })?;
    roll_back(cluster, &copy, CarryOn::IfNoticedInTerm(term))
}

/// The directory of a running node at one instant, as a snapshot of its volume would have it.
pub(super) fn image(cell: &Cell, node: &Node) -> Result<Files> {
    node.signal(Signal::STOP)?;
    cell.until_true("the node is suspended", || node.is_suspended())?;
    let image = Files::read(&node.directory);
    node.signal(Signal::CONT)?;
    image
}

fn roll_back(cluster: Cluster<'_>, copy: &Files, carry_on: CarryOn) -> Result<Outcome> {
    let node = cluster.last_node();
    cluster.write_many(node, 20)?;
    cluster.verify_whole()?;
    let members = cluster.members(node)?;
    node.kill();
    ensure!(
        Files::read(&node.directory)? != *copy,
        "the copy is not older"
    );
    copy.write(&node.directory)?;
    cluster.program.start(node)?;
    let index = cluster.nodes.len() - 1;
    recover(cluster, index, &[Cause::LOST_STATE], &members, carry_on)
}

/// A program that reads its id from the directory becomes a second process with that id.
pub(super) fn other_node(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let copy = image(cell, &cluster.nodes[1])?;
    swap(&cluster, &copy, &[Cause::OTHER_NODE, Cause::SAME_ID])
}

pub(super) fn other_cluster(cell: &Cell) -> Result<Outcome> {
    let staging = Cluster::plan(cell, STAGING)?.bootstrap()?;
    let copy = image(cell, staging.last_node())?;
    drop(staging);
    swap(&Cluster::start(cell)?, &copy, &[Cause::OTHER_CLUSTER])
}

/// Starts the last node on the wrong directory. The cure is to give it its own one back.
fn swap(cluster: &Cluster<'_>, wrong: &Files, causes: &[Cause]) -> Result<Outcome> {
    let node = cluster.last_node();
    cluster.shut_down(node)?;
    let own = Files::read(&node.directory)?;
    ensure!(own != *wrong, "the two directories are the same");
    wrong.write(&node.directory)?;
    cluster.program.start(node)?;
    let watch = Watch {
        node,
        healthy: &cluster.nodes[0],
        causes,
        carry_on: CarryOn::Never,
        members: &[],
    };
    let outcome = watch.outcome(cluster)?;
    cluster.verify_without(cluster.nodes.len() - 1)?;
    node.kill();
    own.write(&node.directory)?;
    cluster.program.start(node)?;
    cluster.verify_whole().context("after the cure")?;
    Ok(outcome)
}
