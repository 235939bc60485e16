//! Counters that are sharded over many Raft groups, in one process on each machine.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::process::ExitCode;

use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use clap::Parser;
use hashring::{JumpBack, Key, Placement as _};
use raft_driver::server::host::{Builder, GroupError, Host, Placement};
use raft_driver::server::{Context, Handle, InMemory};
use serde::{Deserialize, Serialize};
use services::{Consistency, Failure, Options, Routes};

/// Shards move between hosts, and counters never move between shards. So this must not change.
const SHARDS: JumpBack = JumpBack::new(NonZeroU32::new(16).unwrap());
const NAME_BYTES_MAX: usize = 256;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Shard(BTreeMap<String, u64>);

impl InMemory for Shard {
    /// Adds one to this counter.
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, name: String, _: &Context) -> u64 {
        let count = self.0.entry(name).or_default();
        *count = count.saturating_add(1);
        *count
    }
}

fn shard_of(host: &Host, counter: &str) -> Result<Handle<Shard>, Failure> {
    if counter.len() > NAME_BYTES_MAX {
        let why = format!("a counter's name has at most {NAME_BYTES_MAX} bytes");
        return Err(Failure(StatusCode::URI_TOO_LONG, why));
    }
    let shard = SHARDS.owner(Key::of(counter.as_bytes()));
    (host.group(&format!("shard-{shard}"))).map_err(|error| match error {
        GroupError::NotHere { .. } => Failure::new(StatusCode::MISDIRECTED_REQUEST, error),
        _ => Failure::new(StatusCode::SERVICE_UNAVAILABLE, error),
    })
}

type Reply = Result<String, Failure>;

async fn add(host: State<Host>, Path(name): Path<String>, headers: HeaderMap) -> Reply {
    let count = services::execute(&shard_of(&host, &name)?, &headers, &name);
    Ok(format!("{}\n", count.await?))
}

async fn read(host: State<Host>, Path(name): Path<String>, how: Query<Consistency>) -> Reply {
    let shard = shard_of(&host, &name)?;
    let count = how.read(&shard, move |shard| shard.0.get(&name).copied());
    Ok(format!("{}\n", count.await?.unwrap_or(0)))
}

/// The names of the counters in this host's shards, one on each line.
async fn list(host: State<Host>, how: Query<Consistency>) -> Reply {
    let (mut text, groups) = (String::new(), host.groups());
    for shard in groups.iter().filter_map(|it| host.group(&it.name).ok()) {
        let names = |shard: &Shard| {
            shard
                .0
                .keys()
                .map(|it| format!("{}\n", it.escape_debug()))
                .collect::<String>()
        };
        text += &how.read(&shard, names).await?;
    }
    Ok(text)
}

/// Creates the shards that do not exist, all at the same time.
async fn create(host: State<Host>) -> Result<StatusCode, Failure> {
    let create = |shard| host.create::<Shard>(&format!("shard-{shard}"), Placement::any(3));
    for call in (0..SHARDS.count().get()).map(create).collect::<Vec<_>>() {
        call.await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

fn routes(host: Host) -> Routes {
    let clients = Router::new()
        .route("/counters", get(list))
        .route("/counters/{name}", get(read).post(add));
    let admin = Router::new().route("/shards", post(create));
    Routes {
        clients: clients.with_state(host.clone()),
        admin: admin.with_state(host),
    }
}

/// Counters that are sharded over many Raft groups.
#[derive(Parser)]
#[command(name = "service-counters")]
struct Arguments {
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    let Arguments { options } = Arguments::parse();
    let kinds = |host: Builder| host.kind("shard", |_| Ok(Shard::default()));
    services::run_host(&options, kinds, routes)
}
