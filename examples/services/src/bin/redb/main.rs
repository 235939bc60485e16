//! A replicated key-value service whose state lives in redb, and so may be larger than memory.

mod file;
mod store;
#[cfg(test)]
mod tests;

use std::ops::Bound;
use std::process::ExitCode;

use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use clap::Parser;
use raft_driver::server::Handle;
use redb::ReadableTable as _;
use serde::Deserialize;
use services::{Consistency, Failure, Options, Reply, Routes};

use store::{Command, Store};

const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 1 << 20;
const KEYS_PER_PAGE: usize = 1000;

type Node = State<Handle<Store>>;

async fn put(node: Node, Path(key): Path<String>, headers: HeaderMap, value: Bytes) -> Reply {
    if key.len() > KEY_BYTES_MAX {
        let why = format!("a key has at most {KEY_BYTES_MAX} bytes");
        return Err(Failure(StatusCode::URI_TOO_LONG, why));
    }
    match services::execute(&node, &headers, &Command::Put { key, value }).await? {
        true => Ok(StatusCode::NO_CONTENT),
        false => Ok(StatusCode::CREATED),
    }
}

async fn delete(node: Node, Path(key): Path<String>, headers: HeaderMap) -> Reply {
    let existed = services::execute(&node, &headers, &Command::Delete { key }).await?;
    existed
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(missing)
}

async fn read(node: Node, Path(key): Path<String>, how: Query<Consistency>) -> Reply<Vec<u8>> {
    let value = how.query(&node, Store::view, move |view| -> file::Result<_> {
        Ok(view?.get(key.as_str())?.map(|value| value.value().to_vec()))
    });
    value.await?.ok_or_else(missing)
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    after: String,
}

async fn list(node: Node, page: Query<Page>, how: Query<Consistency>) -> Reply<Json<Vec<String>>> {
    let keys = how.query(&node, Store::view, move |view| -> file::Result<_> {
        let view = view?;
        let after = Bound::Excluded(page.after.as_str());
        let entries = view.range((after, Bound::Unbounded))?;
        let keys = entries.map(|entry| Ok(entry?.0.value().to_owned()));
        keys.take(KEYS_PER_PAGE).collect()
    });
    Ok(Json(keys.await?))
}

fn missing() -> Failure {
    Failure::new(StatusCode::NOT_FOUND, "there is no such key")
}

fn routes(node: Handle<Store>) -> Routes {
    let clients = Router::new()
        .route("/keys", get(list))
        .route("/keys/{key}", get(read).put(put).delete(delete))
        .layer(DefaultBodyLimit::max(VALUE_BYTES_MAX))
        .with_state(node);
    let admin = Router::new();
    Routes { clients, admin }
}

/// A replicated key-value service whose state lives in redb.
#[derive(Parser)]
#[command(name = "service-redb")]
struct Arguments {
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    let Arguments { options } = Arguments::parse();
    services::run(&options, || Ok(Store::open(&options.dir)?), routes)
}
