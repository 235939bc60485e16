//! What the leader does for the cluster: watch the servers, repair, expire, and keep the Raft group.
//!
//! None of it needs to be exclusive. The names check each step, so a deposed leader does no harm.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{join_all, join4};
use futures::stream::{FuturesUnordered, StreamExt as _};
use membership_core::phi::{Config, Monitor, Phi};
use raft_driver::server::{Handle, Status};
use tokio::time::{sleep, sleep_until};

use super::io::within;
use super::{Node, TICK, blocking};
use crate::agent::Host as _;
use crate::chunk::ServerId;
use crate::names::{Ages, Answer, Change, Health, Names, View};
use crate::plan::{Step, plan};
use crate::wire::{Reply, Request};
use crate::{Error, Result, lock};

const SUSPICION: Phi = Phi::new(8);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
const UPLOAD_TIME: Duration = Duration::from_secs(7 * 86_400);
const SHIFT_SILENCE: Duration = Duration::from_secs(600);
const STEPS_IN_FLIGHT: usize = 32;
/// A copy of more than a MiB begins only while fewer are in flight.
const LARGE_STEPS_IN_FLIGHT: usize = 8;
/// After this time a plan is made anew, since more urgent work may have come up.
const PLAN_TIME: Duration = Duration::from_secs(60);

pub(super) async fn run(node: &Node) {
    // A server whose drain is cancelled gets a new Raft node.
    while let Some(raft) = &node.io.raft() {
        let leads = |status: &Status| status.leader == Some(status.id);
        while until(raft, leads).await {
            tokio::select! {
                _ = join4(watch(node), keep_repairing(node), keep_expiring(node), keep_members(node, raft)) => {}
                _ = until(raft, |it| !leads(it)) => lock(&node.counters).census = None,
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

async fn keep_repairing(node: &Node) {
    loop {
        node.attempt("plan repairs", repair(node).await);
        sleep(TICK).await;
    }
}

async fn repair(node: &Node) -> Result<()> {
    let names = node.io.names().await?;
    let (index, planned, chunks) = (
        names.view.index,
        situation(&names.view),
        names.chunks.size(),
    );
    let is_current = || {
        let view = node.agent.view();
        view.index < index || situation(&view) == planned
    };
    let (steps, census) = blocking(move || plan(&names)).await;
    lock(&node.counters).census = Some(census);

    let (began, rate) = (
        Instant::now(),
        f64::from(node.options.repair_rate) * f64::from(1 << 20),
    );
    let (mut due, mut running, mut done) = (began, FuturesUnordered::new(), 0);
    for step in steps {
        if !is_current() || began.elapsed() > PLAN_TIME {
            break;
        }
        if let Step::Copy { len, .. } = step {
            due = due.max(Instant::now()) + Duration::from_secs_f64(f64::from(len) / rate);
        }
        running.push(async move {
            sleep_until(due.into()).await;
            node.attempt("repair a chunk", take_step(node, step).await)
                .map_or(0, |()| 1)
        });
        let is_large = matches!(step, Step::Copy { len, .. } if len > 1 << 20);
        let most = if is_large {
            LARGE_STEPS_IN_FLIGHT
        } else {
            STEPS_IN_FLIGHT
        };
        while running.len() >= most {
            done += running.next().await.unwrap_or(0);
        }
    }
    while let Some(more) = running.next().await {
        done += more;
    }
    // A plan looks at every chunk, so a large cluster with nothing to do makes one less often.
    while done == 0 && is_current() && began.elapsed() < Duration::from_micros(30 * chunks as u64) {
        sleep(TICK).await;
    }
    Ok(())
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
