//! The life cycle and the admin routes of a service on a host of many groups.

use std::path::PathBuf;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, header};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use node_io::{Directory as _, Folder};
use raft_driver::server::host::{Builder, Group, Host, Peer, Placement};
use raft_driver::server::{Alarm, Error, NetworkAlarm};
use serde_json::{Value, json};

use crate::admin::backup_path;
use crate::http::Stopping;
use crate::{Failure, Options, Ports, Reply, Routes};

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Like [`run`](crate::run). `kinds` adds the service's kinds of groups to the builder.
pub fn run_host(
    options: &Options,
    kinds: impl FnOnce(Builder) -> Builder,
    routes: impl FnOnce(Host) -> Routes,
) -> ExitCode {
    crate::main(options, || {
        let builder = options.host(kinds)?;
        if let (Some(backups), true) = (&options.restore, options.dry_run) {
            crate::print_dry_run(builder.check_restore(backups, &options.members)?);
            return Ok(());
        }
        match &options.salvage {
            Some(directory) => salvage(builder, directory),
            None => serve(options, builder, routes),
        }
    })
}

/// Prints where each group's log ends, by which the operator compares survivors.
fn salvage(builder: Builder, directory: &std::path::Path) -> Result<()> {
    for group in builder.salvage(directory)? {
        if let Some(status) = group.status {
            let (name, term, index) = (group.name, status.last_term, status.last_index);
            println!("group {name} last term {term} index {index}");
        }
    }
    Ok(())
}

/// Creates the groups of a backup, once all hosts run. Every host makes the same call.
async fn restore(host: Host, directory: PathBuf, hosts: usize) -> Result<()> {
    let placement = Placement::any(hosts.min(3));
    loop {
        match host.restore(&directory, &placement).await {
            Ok(_) => return Ok(()),
            Err(error @ (Error::Invalid(_) | Error::Stopped(_))) => return Err(error.into()),
            Err(error) => tracing::info!("the restore waits: {error}"),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Starts the host, and restores its groups if it is to. Returns `None` after a signal meanwhile.
async fn start(
    options: &Options,
    builder: Builder,
    terminated: impl Future<Output = ()>,
) -> Result<Option<Host>> {
    // A host keeps its command line, and a later start must not need the backup or the others.
    let host = options.start_host(builder)?;
    let (Some(backup), true) = (options.restore.clone(), host.awaits_restore()?) else {
        return Ok(Some(host));
    };
    tokio::select! {
        ended = restore(host.clone(), backup, options.members.len()) => ended?,
        () = terminated => return Ok(host.shutdown().await.map(|()| None)?),
    }
    Ok(Some(host))
}

#[tokio::main]
async fn serve(
    options: &Options,
    builder: Builder,
    routes: impl FnOnce(Host) -> Routes,
) -> Result<()> {
    let mut terminated = pin!(crate::termination()?);
    let ports = Ports::open(options).await?;
    let Some(host) = start(options, builder, &mut terminated).await? else {
        return Ok(());
    };
    let mut routes = routes(host.clone());
    routes.admin = routes
        .admin
        .merge(admin_routes(host.clone(), options.backup_dir.clone()));
    match ports.serve(routes, terminated, host.stopped()).await? {
        Some(stop) => Err(stop).context("the host has stopped"),
        None => Ok(host.shutdown().await?),
    }
}

fn admin_routes(host: Host, backups: Option<PathBuf>) -> Router {
    let format = [(header::CONTENT_TYPE, "text/plain; version=0.0.4")];
    let metrics = |State(host): State<Host>| async move { (format, host.status().to_prometheus()) };
    Router::new()
        .route("/status", get(status))
        .route("/ready", get(ready))
        .route("/ok-to-stop", get(ok_to_stop))
        .route("/metrics", get(metrics))
        .route("/groups", get(groups))
        .route("/groups/{name}/replace/{id}", post(replace))
        .route("/hosts", get(hosts))
        .route("/hosts/{id}", put(add).delete(remove))
        .route("/rebalance", post(rebalance))
        .route("/backup", post(|State(host)| backup(host, backups)))
        .with_state(host)
}

async fn status(host: State<Host>) -> Json<Value> {
    let status = host.status();
    Json(json!({
        "id": status.id,
        "cluster": status.cluster.map(|id| id.to_string()),
        "alarms": Vec::from_iter(status.alarms.iter().map(|it| it.to_string())),
        "succession": status.succession.map(|it| it.to_string()),
        "conflict": status.succession.and_then(|it| it.conflict).map(|it| it.to_string()),
        "restore": status.restore.map(|it| it.to_string()),
        "missing_groups": status.missing_groups,
    }))
}

async fn ready(host: State<Host>) -> Reply<&'static str> {
    let status = host.status();
    // An alarm about certificates does not make a host unready.
    let loopback = status
        .alarms
        .iter()
        .find(|it| matches!(it, Alarm::Network(NetworkAlarm::Loopback(_))));
    let alarm = loopback.map(|it| it.to_string());
    let why = if status.is_expired {
        "the host's thread is blocked; check that its log can be written"
    } else if let Some(alarm) = &alarm {
        alarm
    } else if status.is_cut_off {
        "most groups of this host cannot serve; see /groups, and check the other hosts"
    } else {
        "the host has not joined its cluster or cannot store; see its log, start the initial hosts, \
         or add this one"
    };
    let ready = status.is_ready().then_some("ready\n");
    ready.ok_or_else(|| Failure::new(StatusCode::SERVICE_UNAVAILABLE, why))
}

async fn ok_to_stop(host: State<Host>, query: Query<Stopping>) -> Reply<&'static str> {
    let id = query.id.unwrap_or_else(|| host.status().id);
    host.ok_to_stop(id, query.small_groups()).await?;
    Ok("ok\n")
}

/// Deletes a group's member on a host, and copies it from the others.
async fn replace(host: State<Host>, Path((name, id)): Path<(String, u64)>) -> Reply {
    host.move_member(&name, id, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn groups(host: State<Host>) -> Json<Value> {
    let describe = |group: Group| {
        let status = group.status.as_ref();
        json!({
            "name": group.name,
            "hosts": group.hosts,
            "is_settled": group.is_settled,
            "leader": status.and_then(|it| it.leader).map(|id| id.value()),
            "term": status.map(|it| it.term),
            "waiting": status.and_then(|it| it.waiting.as_ref()).map(ToString::to_string),
            "stop": status.and_then(|it| it.stop.as_ref()).map(ToString::to_string),
        })
    };
    Json(host.groups().into_iter().map(describe).collect())
}

async fn hosts(host: State<Host>) -> Json<Value> {
    let describe = |host: Peer| {
        json!({
            "id": host.id,
            "address": host.address,
            "incarnation": host.incarnation,
            "is_up": host.is_up,
            "replicas": host.replicas,
        })
    };
    Json(host.status().hosts.into_iter().map(describe).collect())
}

/// The body is the address at which other hosts reach the new one.
async fn add(host: State<Host>, Path(id): Path<u64>, address: String) -> Reply {
    host.add_host(id, address.trim()).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(host: State<Host>, Path(id): Path<u64>) -> Reply {
    host.remove_host(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn rebalance(host: State<Host>) -> Reply {
    host.rebalance().await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Writes the groups that have a member here into a new directory, and answers with its path.
async fn backup(host: Host, backups: Option<PathBuf>) -> Reply<String> {
    let path = backup_path(backups, &format!("host-{}", host.status().id))?;
    // The backup syncs its files, and this syncs the name of their directory.
    let created = node_io::private::create_dir(&path)
        .and_then(|()| Folder::unlocked(path.join("..")).sync_names());
    created.map_err(|error| Failure::new(StatusCode::INSUFFICIENT_STORAGE, error))?;
    host.backup(&path).await?;
    Ok(format!("{}\n", path.display()))
}
