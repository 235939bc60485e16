//! The life cycle and the admin routes of a service on a host of many groups.

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use raft_driver::server::host::{Builder, Group, Host, Peer};
use serde_json::{Value, json};

use crate::{Failure, Options, Ports, Routes};

/// Like [`run`](crate::run). `kinds` adds the service's kinds of groups to the builder.
pub fn run_host(
    options: &Options,
    kinds: impl FnOnce(Builder) -> Builder,
    routes: impl FnOnce(Host) -> Routes,
) -> ExitCode {
    crate::main(options, || serve(options, kinds, routes))
}

#[tokio::main]
async fn serve(
    options: &Options,
    kinds: impl FnOnce(Builder) -> Builder,
    routes: impl FnOnce(Host) -> Routes,
) -> Result<()> {
    let terminated = crate::termination()?;
    let ports = Ports::open(options).await?;
    let host = options.start_host(kinds)?;
    let mut routes = routes(host.clone());
    routes.admin = routes.admin.merge(admin_routes(host.clone()));
    match ports.serve(routes, terminated, host.stopped()).await? {
        Some(stop) => Err(stop).context("the host has stopped"),
        None => Ok(host.shutdown().await?),
    }
}

fn admin_routes(host: Host) -> Router {
    let format = [(header::CONTENT_TYPE, "text/plain; version=0.0.4")];
    let metrics = |State(host): State<Host>| async move { (format, host.status().to_prometheus()) };
    Router::new()
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .route("/groups", get(groups))
        .route("/hosts", get(hosts))
        .route("/hosts/{id}", put(add).delete(remove))
        .route("/rebalance", post(rebalance))
        .with_state(host)
}

type Reply = Result<StatusCode, Failure>;

async fn ready(host: State<Host>) -> Result<&'static str, Failure> {
    let why = "the host has not joined its cluster; start the initial hosts, or add this one";
    let ready = host.status().is_ready().then_some("ready\n");
    ready.ok_or_else(|| Failure::new(StatusCode::SERVICE_UNAVAILABLE, why))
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
