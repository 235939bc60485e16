//! Exchanges views with each other shard: at intervals, and at once after an election or a `SHARD`
//! command. A *view* is one shard's knowledge of the cluster's members and of the owners of all
//! hash slots.
//!
//! The leader exchanges views and commits what is new, so its followers learn through the log. A
//! node without a leader fetches views for itself, so that it still sends clients to the right
//! nodes of the other shards. The other shards' [health](crate::replicate::health) is requested at
//! the same times, and reaches the followers with the leader's health reports.
//!
//! `shard::start` spawns `run`, which also starts the `mover` and the `relay` tasks. A node is *in
//! charge* if it leads, hears a majority, and has applied the entries of earlier leaders.

use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use node_io::ClusterId;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

use super::caller::{Caller, Failure, contacts};
use super::request::Request;
use super::{Answer, TICK, is_in_charge, mover, propose, relay, view, with_shard};
use crate::base::watch::Instant;
use crate::io::clients::Client;
use crate::io::slots::Health;
use crate::run::node::Node;
use crate::state::operation::{Layout, ShardChange};
use crate::state::store::{Shard, View};

/// The shortest pause between two exchanges with one shard, unless the view changes.
const INTERVAL: Duration = Duration::from_secs(1);
/// While nothing changes, a leader begins at most this many exchanges in an interval.
const EXCHANGES_MAX: usize = 8;
/// All nodes of another shard count as failed when none has answered for this long.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Exchanges may fail for this long without a warning, as they do while a shard starts or elects.
pub(super) const QUIET_TIME: Duration = Duration::from_secs(10);

/// The pause between two exchanges with one shard if nothing has changed. `others` is the number of
/// other shards.
fn idle_interval(others: usize) -> Duration {
    INTERVAL * others.div_ceil(EXCHANGES_MAX) as u32
}

/// The ids of the other shards. `None` if this group is no shard.
pub(super) fn others(node: &Node) -> Option<Vec<u16>> {
    with_shard(node, |own| own.peers().map(|peer| peer.id).collect())
}

/// Once the group is a shard, starts the mover and keeps a task for each other shard.
pub(super) async fn run(node: Rc<Node>) {
    let mut tasks = BTreeMap::<u16, JoinHandle<()>>::new();
    let mut was_in_charge = false;
    let mut mover = None;
    loop {
        if let Some(others) = others(&node) {
            with_shard(&node, |own| publish_federation(&node, own));
            mover.get_or_insert_with(|| spawn_local(mover::run(Rc::clone(&node))));
            if with_shard(&node, Shard::is_removed) == Some(true) {
                // Other shards no longer relay their messages to a removed shard.
                node.clients.dismiss(Client::is_subscriber);
            }

            tasks.retain(|_, task| !task.is_finished());
            for id in others {
                tasks
                    .entry(id)
                    .or_insert_with(|| spawn_local(run_for_shard(Rc::clone(&node), id)));
            }

            // After a change of leadership, make the tasks exchange views at once.
            let is_now_in_charge = node.look(is_in_charge);
            if is_now_in_charge != was_in_charge {
                was_in_charge = is_now_in_charge;
                node.sharding.view_changed.send_replace(());
            }
        }
        sleep(TICK).await;
    }
}

/// Names the cluster in this node's handshakes, and has the addresses of missing shards probed. A
/// restore does not know the shards that were added after its backup, so those have to find it.
fn publish_federation(node: &Node, own: &Shard) {
    let missing = node.sharding.missing.borrow();
    let members = missing
        .iter()
        .filter_map(|id| own.peer(*id))
        .flat_map(contacts);
    let addresses = members.map(|(_, address)| address).collect();
    node.network
        .peers
        .set_federation(ClusterId::new(own.cluster()), addresses);
}

/// Runs the gossip and the relay for the shard `id`, until it is removed.
async fn run_for_shard(node: Rc<Node>, id: u16) {
    tokio::join!(exchange_views(&node, id), relay::send(&node, id));
}

/// Exchanges views and health with the shard `id`, until it is removed.
async fn exchange_views(node: &Node, id: u16) {
    let mut caller = Caller::of(node, id);
    let mut view_changed = node.sharding.view_changed.subscribe();
    // Stores or clears the view that this node has fetched for itself, outside the log.
    let set_unlogged_view = |view: Option<View>| {
        node.look(
            |engine| match (view, &mut *engine.common().gate.unlogged_views.borrow_mut()) {
                (Some(view), views) => views.insert(id, view),
                (None, views) => views.remove(&id),
            },
        )
    };

    let mut answered_at = Instant::now();
    let mut failing_since = None;
    while let Some(others) = others(node).filter(|others| others.contains(&id)) {
        // Without a leader, this node's log brings no news of the other shard.
        if node.look(|engine| engine.common().gate.is_cut_off.get()) {
            set_unlogged_view(caller.view(Request::Exchange { view: None }).await.ok());
        } else {
            set_unlogged_view(None);
        }

        let mut pause = INTERVAL;
        let since = failing_since.take();
        if node.look(is_in_charge) {
            // Retry the decision of any move that was set aside while this shard was unreachable.
            mover::deliver_parked(node, &mut caller).await;
            match exchange(node, &mut caller).await {
                // A recovering shard waits to hear from this one, so keep the short interval.
                Ok(theirs) if theirs.is_recovering => {}
                Ok(_) => pause = idle_interval(others.len()),
                Err(why) => {
                    let since = failing_since.insert(since.unwrap_or_else(Instant::now));
                    if since.elapsed() > QUIET_TIME {
                        let text = format!("no view of shard {id}: {why}; see `kv cluster status`");
                        node.sharding
                            .complaints
                            .report(Instant::now().into_std(), &text);
                    }
                }
            }
        }

        ask_health(node, &mut caller, id, &mut answered_at).await;
        let _ = timeout(pause, view_changed.changed()).await;
    }

    // The shard has been removed, so forget its view and its health.
    set_unlogged_view(None);
    node.look(|engine| engine.common().health.monitor.note(id, None));
}

/// Asks the shard `id` for the health of its nodes, unless this node's leader reports that already.
/// `answered_at` is the time of the latest answer.
async fn ask_health(node: &Node, caller: &mut Caller<'_>, id: u16, answered_at: &mut Instant) {
    if node.look(|engine| engine.common().health.monitor.has_leader_verdicts()) {
        node.sharding.missing.borrow_mut().remove(&id);
        *answered_at = Instant::now();
        return;
    }

    let answer = caller.call(Request::Health).await;
    let is_refused = matches!(answer, Err(Failure::Refused(_)));
    let members = match answer {
        // No answer: keep the last known health for a while, and then count all members as failed.
        Err(Failure::Unreachable(_) | Failure::Refused(_) | Failure::Other(_)) => {
            if is_refused || answered_at.elapsed() > SILENCE_MAX {
                node.sharding.missing.borrow_mut().insert(id);
            }
            let failed = node.look(|engine| {
                let members = engine.store().shard()?.peer(id)?.members.iter();
                Some(
                    members
                        .map(|(member, _)| (*member, Health::Failed))
                        .collect(),
                )
            });
            if failed.is_none() || answered_at.elapsed() <= SILENCE_MAX {
                return;
            }
            failed
        }
        // The shard is alive. If its answer cannot be read, its health is unknown.
        answer => {
            node.sharding.missing.borrow_mut().remove(&id);
            *answered_at = Instant::now();
            answer
                .ok()
                .and_then(|body| Layout::take(&mut &body[..]).ok())
        }
    };
    node.look(|engine| engine.common().health.monitor.note(id, members));
}

/// Sends this shard's view to another shard, learns from the view in the reply, and returns it.
pub(super) async fn exchange(node: &Node, caller: &mut Caller<'_>) -> Answer<View> {
    recover(node).await?;
    let view = Some(&view(node)?.to_bytes()[..]);
    let theirs = caller.view(Request::Exchange { view }).await?;
    learn(node, &theirs).await.map(|()| theirs)
}

/// Commits another shard's view, if it has anything that this shard does not know.
pub(super) async fn learn(node: &Node, theirs: &View) -> Answer {
    if !node.look(|engine| engine.store().would_learn_from(theirs)) {
        return Ok(());
    }
    let view = &theirs.to_bytes();
    propose(node, ShardChange::Learn { view }).await
}

/// Begins the shard's recovery if `kv recover` or a restore has given its group a new id. The shard
/// may then have forgotten moves, and has to hear from the other shards.
pub(super) async fn recover(node: &Node) -> Answer {
    let group = node.group.value();
    if with_shard(node, Shard::group).is_some_and(|recorded| recorded != group) {
        propose(node, ShardChange::Recover { group }).await?;
    }
    Ok(())
}

#[test]
fn idle_exchange_rate_is_bounded() {
    assert_eq!(idle_interval(1), INTERVAL);
    for others in 1..64 {
        assert!(others as f64 / idle_interval(others).as_secs_f64() <= 8.0);
    }
}
