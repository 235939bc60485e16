//! The rows in which a non-member acts like a member.

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;

use super::directories::image;
use super::relay::Relay;
use crate::cause::Cause;
use crate::cell::{Cell, Outcome};
use crate::cluster::{Cluster, STAGING};
use crate::files;
use crate::node::Node;
use crate::observe::{CarryOn, Watch};

pub(super) fn same_id(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let id = cluster.last_node().contact.id;
    let second = cluster.second_process(id, &cell.scratch.join("second"))?;
    files::wipe(&second.directory)?;
    refuse(&cluster, &second, Cause::SAME_ID, Cluster::prepare)
}

pub(super) fn same_id_copy(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let id = cluster.last_node().contact.id;
    let second = cluster.second_process(id, &cell.scratch.join("second"))?;
    image(cell, cluster.last_node())?.write(&second.directory)?;
    refuse(&cluster, &second, Cause::SAME_ID, |_, _| Ok(true))
}

/// The second process has other ports, so that only the directory can stop it.
pub(super) fn same_directory(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let first = cluster.last_node();
    let second = cluster.second_process(first.contact.id, &first.directory)?;
    refuse(&cluster, &second, Cause::LOCKED, |_, _| Ok(true))
}

/// The second process has to give way, and the first has to stay the member that it was.
fn refuse<'a>(
    cluster: &Cluster<'a>,
    second: &Node,
    cause: Cause,
    prepare: fn(&Cluster<'a>, &Node) -> Result<bool>,
) -> Result<Outcome> {
    let first = cluster.last_node();
    let members = cluster.members(first)?;
    if prepare(cluster, second)? {
        cluster.program.start(second)?;
    }
    let watch = Watch {
        node: second,
        healthy: first,
        causes: &[cause],
        carry_on: CarryOn::Never,
        members: &members,
    };
    let outcome = watch.outcome(cluster)?;
    cluster.verify_whole()?;
    second.kill();
    // The peers must not remember the second process as the later start of the member.
    cluster.shut_down(first)?;
    cluster.program.start(first)?;
    cluster.verify_whole().context("after the cure")?;
    ensure!(
        cluster.members(first)? == members,
        "the members have changed"
    );
    Ok(outcome)
}

/// The address of the other cluster's first node suddenly leads to ours. Both clusters have the same
/// ids and, as a rule, the same leader and term.
pub(super) fn foreign_peer(cell: &Cell) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let staging = Cluster::plan(cell, STAGING)?.bootstrap()?;
    let (ours, theirs, strangers) = (&cluster.nodes[0], &staging.nodes[0], &staging.nodes[1..]);
    let members = cluster.members(ours)?;
    let (from, to) = (
        staging.program.ports(theirs)?[0],
        cluster.program.ports(ours)?[0],
    );
    // Suspended nodes neither dial the port while it is free, nor start an election.
    strangers
        .iter()
        .try_for_each(|it| it.signal(Signal::STOP))?;
    theirs.kill();
    let relay = Relay::start(from, to)?;
    strangers
        .iter()
        .try_for_each(|it| it.signal(Signal::CONT))?;
    cell.until_true("the other cluster sends to our node", || {
        for stranger in strangers {
            // These must not reach our cluster, whether they are acknowledged or not.
            let _ = staging.try_write(stranger);
        }
        Ok(relay.has_forwarded())
    })?;
    staging.verify_without(0).context("in the other cluster")?;
    cluster.verify_whole()?;
    ensure!(
        cluster.members(ours)? == members,
        "the members have changed"
    );
    cell.until("our node reports the other cluster", || {
        let line = Cause::OTHER_CLUSTER
            .mention(&ours.log())
            .map(|it| cell.note(it));
        Ok(line.with_context(|| ours.log_tail()).into())
    })?;
    Ok(Outcome::Works)
}
