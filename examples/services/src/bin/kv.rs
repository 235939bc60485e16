//! A replicated key-value service whose state lives in memory.

use std::ops::Bound;
use std::process::ExitCode;

use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use clap::Parser;
use raft_driver::server::{Context, Digest, Frozen, Handle, InMemory};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use services::{Consistency, Failure, Options, Reply, Routes};

const KEY_BYTES_MAX: usize = 256;
/// `apply` depends on it, so all members must have the same.
const VALUE_BYTES_MAX: usize = 1 << 20;
const KEYS_PER_PAGE: usize = 1000;

/// A snapshot begins with a clone, and commands wait for that. This map and its values share their
/// memory with their clones, so it takes constant time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Store(RedBlackTreeMapSync<String, Bytes>);

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Put { key: String, value: Bytes },
    Append { key: String, tail: Bytes },
    Delete { key: String },
}

#[derive(Debug, Serialize, Deserialize)]
enum Answer {
    Created,
    Changed,
    Missing,
    TooLarge,
}

impl InMemory for Store {
    type Command = Command;
    type Answer = Answer;
    /// The map is sorted, so equal states have equal snapshots.
    const DIGEST: Option<Digest<Self>> = Some(Frozen::write);

    fn frees_space(command: &Command) -> bool {
        matches!(command, Command::Delete { .. })
    }

    fn apply(&mut self, command: Command, _: &Context) -> Answer {
        match command {
            Command::Put { key, value } => self.put(key, value),
            Command::Append { key, tail } => {
                let head = self.0.get(&key).map_or(&[][..], |value| value);
                self.put(key, [head, &tail].concat().into())
            }
            Command::Delete { key } if self.0.remove_mut(&key) => Answer::Changed,
            Command::Delete { .. } => Answer::Missing,
        }
    }
}

impl Store {
    fn put(&mut self, key: String, value: Bytes) -> Answer {
        if value.len() > VALUE_BYTES_MAX {
            return Answer::TooLarge;
        }
        let answer = match self.0.contains_key(&key) {
            true => Answer::Changed,
            false => Answer::Created,
        };
        self.0.insert_mut(key, value);
        answer
    }
}

type Node = State<Handle<Store>>;

async fn put(node: Node, Path(key): Path<String>, headers: HeaderMap, value: Bytes) -> Reply {
    change(&node, &headers, Command::Put { key, value }).await
}

async fn append(node: Node, Path(key): Path<String>, headers: HeaderMap, tail: Bytes) -> Reply {
    change(&node, &headers, Command::Append { key, tail }).await
}

async fn delete(node: Node, Path(key): Path<String>, headers: HeaderMap) -> Reply {
    change(&node, &headers, Command::Delete { key }).await
}

async fn change(node: &Handle<Store>, headers: &HeaderMap, command: Command) -> Reply {
    let (Command::Put { key, .. } | Command::Append { key, .. } | Command::Delete { key }) =
        &command;
    if key.len() > KEY_BYTES_MAX {
        let why = format!("a key has at most {KEY_BYTES_MAX} bytes");
        return Err(Failure(StatusCode::URI_TOO_LONG, why));
    }
    match services::execute(node, headers, &command).await? {
        Answer::Created => Ok(StatusCode::CREATED),
        Answer::Changed => Ok(StatusCode::NO_CONTENT),
        Answer::Missing => Err(missing()),
        Answer::TooLarge => {
            let why = format!("a value has at most {VALUE_BYTES_MAX} bytes");
            Err(Failure(StatusCode::PAYLOAD_TOO_LARGE, why))
        }
    }
}

async fn read(node: Node, Path(key): Path<String>, how: Query<Consistency>) -> Reply<Bytes> {
    let value = how.read(&node, move |store| store.0.get(&key).cloned());
    value.await?.ok_or_else(missing)
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    after: String,
}

async fn list(node: Node, page: Query<Page>, how: Query<Consistency>) -> Reply<Json<Vec<String>>> {
    let keys = how.read(&node, move |store| {
        let entries = (store.0).range((Bound::Excluded(page.0.after), Bound::Unbounded));
        let keys = entries.map(|(key, _)| key.clone());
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
        .route(
            "/keys/{key}",
            get(read).put(put).post(append).delete(delete),
        )
        .layer(DefaultBodyLimit::max(VALUE_BYTES_MAX))
        .with_state(node);
    let admin = Router::new();
    Routes { clients, admin }
}

/// A replicated key-value service whose state lives in memory.
#[derive(Parser)]
#[command(name = "service-kv")]
struct Arguments {
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    let Arguments { options } = Arguments::parse();
    services::run(&options, || Ok(Store::default()), routes)
}
