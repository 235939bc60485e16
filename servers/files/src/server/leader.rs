//! What the leader does for the cluster: watch the servers, repair, expire, and keep the Raft group.
//!
//! None of it needs to be exclusive. The names check each step, so a deposed leader does no harm.
//!
//! The repair is two loops. One makes plans, and the other takes the steps of the latest, so
//! neither a slow step nor a server whose health keeps changing stops the rest. The leader moves
//! no data and deletes no file: it tells a server to fetch a copy, or unlists one.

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

use super::io::within;
use super::metrics::Survey;
use super::{Node, TICK, blocking};
use crate::agent::Host as _;
use crate::chunk::{ChunkId, ServerId};
use crate::names::{Ages, Answer, Change, Health, Names, View};
use crate::plan::{Queue, Step, plan};
use crate::wire::{Reply, Request};
use crate::{Error, Result, lock};

const SUSPICION: Phi = Phi::new(8);
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(2);
const UPLOAD_TIME: Duration = Duration::from_secs(7 * 86_400);
const SHIFT_SILENCE: Duration = Duration::from_secs(600);
/// A plan looks at every chunk, so a large cluster makes one less often unless something changes.
const PLAN_PAUSE_PER_CHUNK: Duration = Duration::from_micros(30);
/// How far the repair may be ahead of its rate, since timers are too coarse for small chunks.
const BURST_TIME: Duration = Duration::from_millis(10);

pub(super) async fn run(node: &Node) {
    // A server whose drain is cancelled gets a new Raft node.
    while let Some(raft) = &node.io.raft() {
        let leads = |status: &Status| status.leader == Some(status.id);
        while until(raft, leads).await {
            tokio::select! {
                _ = join4(watch(node), keep_repairing(node), keep_expiring(node), keep_members(node, raft)) => {}
                _ = until(raft, |it| !leads(it)) => lock(&node.counters).survey = None,
            }
        }
        sleep(TICK).await;
    }
    std::future::pending().await
}

/// False if the node stops first.
async fn until(raft: &Handle<Names>, holds: impl Fn(&Status) -> bool) -> bool {
    let mut status = raft.status();
    while status.stop.is_none() && !holds(&status) {
        status = raft
            .changed(&status)
            .await
            .unwrap_or_else(|_| raft.status());
    }
    status.stop.is_none()
}

async fn watch(node: &Node) {
    let (began, mut monitors) = (Instant::now(), BTreeMap::new());
    let config = Config {
        pause: PING_TIMEOUT.into(),
        ..Config::new(TICK.into())
    };
    loop {
        if let Ok(view) = node.refresh().await {
            let ping = |id: &ServerId| {
                within(PING_TIMEOUT, node.io.call(*id, Request::Ping, Bytes::new()))
            };
            // The round counts from its start, so a pause of this process is blamed on no server.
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
                    _ => continue,
                };
                if health != server.health {
                    tracing::info!("server {id} is {health}");
                    node.attempt(
                        "record a server's health",
                        node.agent.change(Change::Health(id, health)).await,
                    );
                }
            }
        }
        sleep(TICK).await;
    }
}

async fn keep_expiring(node: &Node) {
    let options = &node.options;
    let ages = Ages {
        trash: options.trash_time,
        upload: UPLOAD_TIME,
        shift: SHIFT_SILENCE,
        suspicion: options.repair_after,
    };
    loop {
        sleep(4 * TICK).await;
        while node.agent.change(Change::Expire(ages)).await == Ok(Answer::HasMore(true)) {}
    }
}

/// Makes the Raft group that of the servers that are to hold the names.
async fn keep_members(node: &Node, raft: &Handle<Names>) {
    loop {
        if let Ok(view) = node.refresh().await {
            let staying = view.servers.iter().filter(|it| !it.1.is_draining);
            let mut wanted: BTreeMap<_, _> = staying
                .filter_map(|(id, it)| Some((*id, it.profile.raft.as_ref()?)))
                .collect();
            for member in raft.status().members {
                let id = member.id.value();
                match wanted.get(&id) {
                    None => _ = node.attempt("remove a member", raft.remove(id).await),
                    Some(address) if member.address.as_ref() == Some(address) => {
                        wanted.remove(&id);
                    }
                    Some(_) => {}
                }
            }
            for (id, address) in wanted {
                if id == node.agent.id || node.io.network.is_reachable(id) {
                    node.attempt("add a member", raft.add(id, address).await);
                }
            }
        }
        sleep(TICK).await;
    }
}

/// When this changes, a plan is out of date.
fn situation(view: &View) -> Vec<(ServerId, Health, bool)> {
    view.servers
        .iter()
        .map(|(id, it)| (*id, it.health, it.is_draining))
        .collect()
}

#[derive(Default)]
struct Repairs {
    queue: Mutex<Queue>,
    planned: Notify,
    /// Whether a step has succeeded since the last plan was begun.
    has_advanced: Mutex<bool>,
}

async fn keep_repairing(node: &Node) {
    let (repairs, mut waiting) = (Repairs::default(), BTreeMap::new());
    let planning = async {
        loop {
            node.attempt("plan repairs", replan(node, &repairs, &mut waiting).await);
            sleep(TICK).await;
        }
    };
    join(planning, keep_stepping(node, &repairs)).await;
}

/// Makes a plan, and waits until the next is due. `waiting` says when each chunk was first planned.
async fn replan(
    node: &Node,
    repairs: &Repairs,
    waiting: &mut BTreeMap<ChunkId, Instant>,
) -> Result<()> {
    lock(&repairs.queue).begin_plan();
    *lock(&repairs.has_advanced) = false;
    let (names, began) = (node.io.names().await?, Instant::now());
    let (index, planned) = (names.view.index, situation(&names.view));
    let pause = PLAN_PAUSE_PER_CHUNK.mul_f64(names.chunks.size() as f64);
    let before = std::mem::take(waiting);
    let survey = move || {
        let (steps, census) = plan(&names);
        let since = |chunk| (chunk, *before.get(&chunk).unwrap_or(&began));
        let waiting: BTreeMap<_, _> = steps.iter().map(|it| since(it.chunk())).collect();
        let survey = Survey {
            census,
            trash_bytes: names.trash_bytes(),
            oldest_step: waiting.values().min().copied(),
        };
        (steps, waiting, survey)
    };
    let (steps, after, survey) = blocking(survey).await;
    (*waiting, lock(&node.counters).survey) = (after, Some(survey));
    lock(&repairs.queue).replace(steps);
    repairs.planned.notify_one();
    loop {
        let view = node.agent.view();
        let is_stale = view.index >= index && situation(&view) != planned;
        let wants_more = *lock(&repairs.has_advanced) && lock(&repairs.queue).has_drained_queue();
        if is_stale || wants_more || began.elapsed() >= pause {
            return Ok(());
        }
        sleep(TICK).await;
    }
}

async fn keep_stepping(node: &Node, repairs: &Repairs) {
    let rate = f64::from(node.options.repair_rate) * f64::from(1 << 20);
    let (mut due, mut running) = (Instant::now(), FuturesUnordered::new());
    loop {
        let is_early = due > Instant::now() + BURST_TIME;
        let next = (!is_early).then(|| lock(&repairs.queue).start());
        if let Some(step) = next.flatten() {
            if let Step::Copy { len, .. } = step {
                due = due.max(Instant::now()) + Duration::from_secs_f64(f64::from(len) / rate);
            }
            running.push(async move { (step, take_step(node, step).await) });
            continue;
        }
        tokio::select! {
            Some((step, result)) = running.next() => {
                lock(&repairs.queue).finish(step);
                *lock(&repairs.has_advanced) |= node.attempt("repair a chunk", result).is_some();
            }
            () = sleep_until(due.into()), if is_early => {}
            () = repairs.planned.notified() => {}
        }
    }
}

async fn take_step(node: &Node, step: Step) -> Result<(), Error> {
    match step {
        Step::Copy { chunk, to, len } if to == node.agent.id => node
            .answer(Request::Repair(chunk, len), Bytes::new())
            .await
            .map(drop),
        Step::Copy { chunk, to, len } => node
            .io
            .call(to, Request::Repair(chunk, len), Bytes::new())
            .await
            .map(drop),
        Step::Unlist(chunk, server) => node
            .agent
            .change(Change::Unlist(chunk, server))
            .await
            .map(drop),
    }
}
