//! The tasks that run only on the Raft leader. They monitor the servers, direct the repair of
//! chunks (see [`crate::plan`]), expire old state, and keep the membership of the Raft group up to
//! date.
//!
//! None of this needs mutual exclusion. The state machine checks each step, so a deposed leader
//! does no harm.
//!
//! The repair consists of two loops. One makes plans, and the other executes the steps of the
//! latest plan. So neither a slow step nor a server whose health keeps changing holds up the rest.
//! The leader moves no data and deletes no file. It tells a server to fetch a copy, or removes a
//! copy from the metadata.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{join, join_all, join4};
use futures::stream::{FuturesUnordered, StreamExt as _};
use membership_core::phi::{Config, Monitor, Phi};
use raft_driver::server::{Handle, Status};
use tokio::sync::Notify;
use tokio::time::{sleep, sleep_until};

use super::metrics::PlanSummary;
use super::{Node, TICK, blocking};
use crate::agent::Host as _;
use crate::chunk::{ChunkId, ServerId};
use crate::metadata::{Ages, Answer, Change, Health, Metadata, View};
use crate::plan::{Queue, Step, plan};
use crate::wire::{Reply, Request};
use crate::{Error, Result, lock};

/// The threshold of the phi accrual failure detector. A silent server becomes a suspect when its
/// phi reaches this value.
const SUSPICION: Phi = Phi::new(8);
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// The age at which an unfinished multipart upload is aborted.
const UPLOAD_AGE_MAX: Duration = Duration::from_secs(7 * 86_400);
/// A write session is closed if it has not been renewed for this long.
const SESSION_TIMEOUT: Duration = Duration::from_secs(600);
/// The time between two plans, for each chunk in the cluster. Planning visits every chunk, so a
/// large cluster plans less often, unless something changes.
const PLAN_PAUSE_PER_CHUNK: Duration = Duration::from_micros(30);
/// How far the repair may be ahead of its rate, since timers are too coarse for small chunks.
const BURST_TIME: Duration = Duration::from_millis(10);

/// Does the leader's work whenever this server is the leader. Never returns.
pub(super) async fn run(node: &Node) {
    let is_leader = |status: &Status| status.leader == Some(status.id);
    loop {
        // Fetch the handle each time, because `rescue` may start a Raft node later.
        while let Some(raft) = &node.io.raft()
            && until(raft, is_leader).await
        {
            let work = join4(
                keep_monitoring(node),
                keep_repairing(node),
                keep_expiring(node),
                keep_members(node, raft),
            );
            tokio::select! {
                _ = work => {}
                _ = until(raft, |status| !is_leader(status)) => {
                    lock(&node.counters).plan_summary = None;
                }
            }
        }
        sleep(TICK).await;
    }
}

/// Waits until the node's status satisfies `condition`. Returns `false` if the node stops first.
async fn until(raft: &Handle<Metadata>, condition: impl Fn(&Status) -> bool) -> bool {
    let mut status = raft.status();
    while status.stop.is_none() && !condition(&status) {
        status = raft
            .changed(&status)
            .await
            .unwrap_or_else(|_| raft.status());
    }
    status.stop.is_none()
}

/// Pings all servers, and records each change of their health in the metadata.
async fn keep_monitoring(node: &Node) {
    let began = Instant::now();
    let mut monitors = BTreeMap::new();
    // Expect a reply every tick, and tolerate the silence of one ping that times out.
    let config = Config {
        pause: PING_TIMEOUT.into(),
        ..Config::new(TICK.into())
    };
    loop {
        if let Ok(view) = node.refresh().await {
            let ping = |id: &ServerId| node.io.ping(*id, PING_TIMEOUT);

            // All replies count as of the round's start, so that a pause of this process makes no
            // server a suspect.
            let now = membership_core::Instant::from_micros(began.elapsed().as_micros() as u64);
            let pings: Vec<_> = view.servers.keys().map(ping).collect();
            let pongs = join_all(pings).await;

            monitors.retain(|id, _| view.servers.contains_key(id));
            for ((&id, server), pong) in view.servers.iter().zip(pongs) {
                let monitor = monitors.entry(id).or_insert(Monitor::new(now, config));
                let health = match pong {
                    Ok((Reply::Pong(is_writable), _)) => {
                        monitor.handle_heartbeat(now);
                        if is_writable {
                            Health::Up
                        } else {
                            Health::ReadOnly
                        }
                    }
                    _ if server.answers() && monitor.phi(now) >= SUSPICION => Health::Suspect,
                    // Not silent for long enough, or already suspected or down.
                    _ => continue,
                };
                if health != server.health {
                    tracing::info!("server {id} is {health}");
                    node.ok_or_log(
                        "record a server's health",
                        node.agent.change(Change::Health(id, health)).await,
                    );
                }
            }
        }
        sleep(TICK).await;
    }
}

/// Periodically expires old trash, uploads and write sessions, and marks long-suspected servers as
/// down.
async fn keep_expiring(node: &Node) {
    let options = &node.options;
    let ages = Ages {
        trash: options.trash_time,
        upload: UPLOAD_AGE_MAX,
        session: SESSION_TIMEOUT,
        suspicion: options.repair_after,
    };
    loop {
        sleep(4 * TICK).await;
        while node.agent.change(Change::Expire(ages)).await == Ok(Answer::HasMore(true)) {}
    }
}

/// Changes the Raft group until it consists of the servers that have a Raft address and are not
/// being drained.
async fn keep_members(node: &Node, raft: &Handle<Metadata>) {
    loop {
        if let Ok(view) = node.refresh().await {
            let wanted = view
                .staying()
                .filter_map(|server| Some((server.profile.id, server.profile.raft.as_ref()?)));
            let mut wanted: BTreeMap<_, _> = wanted.collect();

            // Afterwards `wanted` has only the servers that are missing, or have a new address.
            for member in raft.status().members {
                let id = member.id.value();
                match wanted.get(&id) {
                    None => {
                        _ = node.ok_or_log(
                            "remove a member",
                            raft.remove(id).await.map_err(Error::from),
                        )
                    }
                    Some(address) if member.address.as_ref() == Some(address) => {
                        wanted.remove(&id);
                    }
                    Some(_) => {}
                }
            }

            for (id, address) in wanted {
                // Add a server only once it can be reached, and has announced its address since the
                // last recovery.
                let is_reachable = id == node.agent.id || node.io.network.reachable().contains(&id);
                if is_reachable && !view.servers[&id].profile.peer.is_empty() {
                    node.ok_or_log(
                        "add a member",
                        raft.add(id, address).await.map_err(Error::from),
                    );
                }
            }
        }
        sleep(TICK).await;
    }
}

/// Returns each server's id, health and whether it is draining. When these change, the plan is out
/// of date.
fn server_states(view: &View) -> Vec<(ServerId, Health, bool)> {
    view.servers
        .iter()
        .map(|(id, server)| (*id, server.health, server.is_draining))
        .collect()
}

/// The state that the planning loop shares with the loop that executes the steps.
#[derive(Default)]
struct Repairs {
    queue: Mutex<Queue>,
    /// Signals that the queue has a new plan.
    planned: Notify,
    /// Whether a step has succeeded since the last plan was begun.
    has_advanced: Mutex<bool>,
}

/// Runs the planning loop and the loop that executes the steps.
async fn keep_repairing(node: &Node) {
    let repairs = Repairs::default();
    let mut waiting = BTreeMap::new();
    let planning = async {
        loop {
            node.ok_or_log("plan repairs", replan(node, &repairs, &mut waiting).await);
            sleep(TICK).await;
        }
    };
    join(planning, execute_steps(node, &repairs)).await;
}

/// Makes a plan, and waits until the next one is due. `waiting` maps each chunk of the previous
/// plan to the time at which it first appeared in a plan, for the metric of the longest wait.
async fn replan(
    node: &Node,
    repairs: &Repairs,
    waiting: &mut BTreeMap<ChunkId, Instant>,
) -> Result<()> {
    lock(&repairs.queue).begin_plan();
    *lock(&repairs.has_advanced) = false;

    let metadata = node.io.metadata().await?;
    let began = Instant::now();
    let index = metadata.view.index;
    let planned_states = server_states(&metadata.view);
    let pause = PLAN_PAUSE_PER_CHUNK.mul_f64(metadata.chunks.size() as f64);

    let before = std::mem::take(waiting);
    let make_plan = move || {
        let (steps, census) = plan(&metadata);
        let since = |chunk| (chunk, *before.get(&chunk).unwrap_or(&began));
        let waiting: BTreeMap<_, _> = steps.iter().map(|step| since(step.chunk())).collect();
        let plan_summary = PlanSummary {
            census,
            trash_bytes: metadata.trash_bytes(),
            oldest_step: waiting.values().min().copied(),
        };
        (steps, waiting, plan_summary)
    };
    let (steps, after, plan_summary) = blocking(make_plan).await;
    *waiting = after;
    lock(&node.counters).plan_summary = Some(plan_summary);
    lock(&repairs.queue).replace(steps);
    repairs.planned.notify_one();

    // Plan again early if a server's state has changed, or if the repair makes progress and some
    // server has run out of steps. A cached view that is older than the plan proves no change.
    loop {
        let view = node.agent.view();
        let is_stale = view.index >= index && server_states(&view) != planned_states;
        let wants_more = *lock(&repairs.has_advanced) && lock(&repairs.queue).has_drained_queue();
        if is_stale || wants_more || began.elapsed() >= pause {
            return Ok(());
        }
        sleep(TICK).await;
    }
}

/// Executes the queued steps concurrently, at no more than `--repair-rate`.
async fn execute_steps(node: &Node, repairs: &Repairs) {
    let rate = node.options.repair_rate as f64;
    let mut due = Instant::now();
    let mut running = FuturesUnordered::new();
    loop {
        // `due` is the time by which all copies started so far would be done at `--repair-rate`.
        let is_early = due > Instant::now() + BURST_TIME;
        let next = (!is_early).then(|| lock(&repairs.queue).start());
        if let Some(step) = next.flatten() {
            if let Step::Copy { len, .. } = step {
                due = due.max(Instant::now()) + Duration::from_secs_f64(f64::from(len) / rate);
            }
            running.push(async move { (step, execute_step(node, step).await) });
            continue;
        }

        // Nothing can start now. Wait for a free slot, for the rate limit, or for a new plan.
        tokio::select! {
            Some((step, result)) = running.next() => {
                lock(&repairs.queue).finish(step);
                *lock(&repairs.has_advanced) |= node.ok_or_log("repair a chunk", result).is_some();
            }
            () = sleep_until(due.into()), if is_early => {}
            () = repairs.planned.notified() => {}
        }
    }
}

async fn execute_step(node: &Node, step: Step) -> Result<(), Error> {
    match step {
        Step::Copy { chunk, to, len } => {
            let request = Request::Repair(chunk, len);
            if to == node.agent.id {
                // A local `Io::call` refuses repairs, so this goes to the handler for peers.
                node.answer(request, Bytes::new()).await.map(drop)
            } else {
                node.io.call(to, request, Bytes::new()).await.map(drop)
            }
        }
        Step::Unlist(chunk, server) => node
            .agent
            .change(Change::Unlist(chunk, server))
            .await
            .map(drop),
    }
}
