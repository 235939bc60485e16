//! What the commands of `files` ask a server: a signed `POST /` with an [`Order`] in JSON.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{join, join_all};
use s3s::Body;
use s3s::dto::StreamingBlob;
use serde::{Deserialize, Serialize};
use server_kit::health::Outage;

use super::io::within;
use super::metrics::Report;
use super::{Node, TICK, blocking, ok_to_stop};
use crate::chunk::ServerId;
use crate::names::{
    AccessKey, Answer, Change, Command, Condition, Found, Name, Names, PAGE_MAX, Profile, Query,
    Servers,
};
use crate::plan::{Census, plan};
use crate::wire::{Request, take};
use crate::{Error, Result};

#[derive(Serialize, Deserialize)]
pub enum Order {
    Status,
    /// Answers with the cluster's id and its servers.
    Join(Profile),
    Keys,
    Key(String, Option<AccessKey>),
    Drain(ServerId),
    Scrub,
    Trash(Name, u64),
    Undelete(Name, Option<u64>, Condition),
    Purge,
    AllowDeletion,
    Backup,
    CancelDrain(ServerId),
    PurgeKey(Name),
    /// Answers with a page of the lost objects after this one.
    Lost(Name),
    OkToStop {
        server: ServerId,
        allows_outage: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Status {
    pub cluster: String,
    pub leader: Option<ServerId>,
    pub voters: Vec<ServerId>,
    pub servers: Servers,
    pub buckets: usize,
    pub objects: usize,
    pub uploads: usize,
    pub trash: usize,
    pub chunks: Census,
    /// How many copies were ever found missing or damaged.
    pub bad_copies: u64,
    /// Up to 1,000 objects with a chunk that has no good copy on a server that answers. None
    /// are listed while a running server still compares its files with restored names.
    pub unreadable: Vec<Name>,
    /// The servers that answer, and have not finished the scrub that was ordered.
    pub scrubbing: Vec<ServerId>,
    pub is_restored: bool,
    /// The servers that may have copies which the restored names do not list yet.
    #[serde(default)]
    pub awaited: Vec<ServerId>,
    /// The size of the objects in the trash. Each takes that much on three servers.
    #[serde(default)]
    pub trash_bytes: u64,
    /// From the servers that have answered in time, and are not of an earlier release.
    #[serde(default)]
    pub reports: BTreeMap<ServerId, Report>,
    /// Whether the names can commit and how many failures they can take, in words.
    #[serde(default)]
    pub health: Option<String>,
}

fn json(value: &impl Serialize) -> Result<Body> {
    Ok(serde_json::to_vec(value)
        .map_err(Error::unavailable)?
        .into())
}

pub(crate) async fn answer(node: &Node, order: Order) -> Result<Body> {
    let agent = &node.agent;
    // The names store their refusals, so the text of a released one cannot change there.
    let advise = |error| match error {
        Error::Refused(why) if agent.view().is_restored => Error::Refused(format!(
            "{why}. If it has names from before the recovery, first run `files restore --follow` there"
        )),
        error => error,
    };
    let change = match order {
        Order::Status => {
            let (names, raft, cluster) = (
                node.io.names().await?,
                node.io.member()?.status(),
                node.cluster,
            );
            let status = blocking(move || status(cluster, &names, &raft));
            let (status, reports) = join(status, reports(node)).await;
            return json(&Status { reports, ..status });
        }
        Order::Join(profile) => {
            agent.execute(Command::Join(profile)).await?;
            let view = node.refresh().await?;
            return json(&(
                node.cluster,
                view.servers
                    .values()
                    .map(|it| &it.profile)
                    .collect::<Vec<_>>(),
            ));
        }
        Order::Keys => {
            let view = node.refresh().await?;
            return json(
                &view
                    .keys
                    .iter()
                    .map(|(id, it)| (id, &it.rights))
                    .collect::<Vec<_>>(),
            );
        }
        Order::Trash(name, entry) => {
            return json(&take!(
                Found::Trash,
                agent.query(Query::Trash(name, entry)).await?
            ));
        }
        Order::Lost(after) => {
            let names = node.io.names().await?;
            names.view.ensure_all_counted().map_err(advise)?;
            let page = move || names.unreadable(&after).take(PAGE_MAX).collect::<Vec<_>>();
            return json(&blocking(page).await);
        }
        Order::OkToStop {
            server,
            allows_outage,
        } => {
            let small_groups = Outage {
                allow_outage: allows_outage,
            }
            .small_groups();
            return json(&ok_to_stop::ask(node, server, small_groups).await?);
        }
        Order::Backup => return backup(node).await.map_err(Error::unavailable),
        Order::Key(id, key) => Change::Key(id, key),
        Order::Drain(server) => Change::Drain(server),
        Order::CancelDrain(server) => Change::CancelDrain(server),
        Order::PurgeKey(name) => Change::PurgeKey(name),
        Order::Scrub => Change::Scrub,
        Order::Undelete(name, entry, condition) => Change::Undelete {
            name,
            entry,
            condition,
        },
        Order::Purge => Change::Purge,
        Order::AllowDeletion => Change::AllowDeletion,
    };
    let explain = |error| match error {
        Error::PreconditionFailed => {
            Error::Refused("the key exists; give --replace to move that object to the trash".into())
        }
        error if matches!(change, Change::AllowDeletion) => advise(error),
        error => error,
    };
    while agent.change(change.clone()).await.map_err(explain)? == Answer::HasMore(true) {}
    // The change is made, so this may fail.
    let _ = node.refresh().await;
    json(&())
}

async fn reports(node: &Node) -> BTreeMap<ServerId, Report> {
    let view = node.agent.view();
    let others = view
        .servers
        .iter()
        .filter(|it| *it.0 != node.agent.id && it.1.answers());
    let asked = others.map(|(&id, _)| async move {
        let ping = node.io.network.call(id, Request::Ping, Bytes::new());
        let (_, data) = within(2 * TICK, ping).await.ok()?;
        Some((id, serde_json::from_slice(&data).ok()?))
    });
    let others = join_all(asked).await.into_iter().flatten();
    others.chain([(node.agent.id, Report::of(node))]).collect()
}

fn status(cluster: u64, names: &Names, raft: &raft_driver::server::Status) -> Status {
    let (view, chunks) = (&names.view, plan(names).1);
    let unreadable = match chunks.by_copies[0] == 0 || view.awaited().any(|it| it.answers()) {
        true => Vec::new(),
        false => names.unreadable(&Name::default()).take(PAGE_MAX).collect(),
    };
    let scrubbing = view.servers.values().filter(|it| {
        it.answers() && (it.scrubbed < view.scrub_ordered || view.unswept.contains(&it.profile.id))
    });
    Status {
        cluster: format!("{cluster:016x}"),
        leader: raft.leader.map(|it| it.value()),
        voters: raft
            .members
            .iter()
            .filter(|it| it.is_voter)
            .map(|it| it.id.value())
            .collect(),
        servers: view.servers.clone(),
        buckets: names.buckets.size(),
        objects: names.buckets.values().map(|it| it.objects.size()).sum(),
        uploads: names.uploads.size(),
        trash: names.trash.size(),
        chunks,
        bad_copies: names.bad_copies,
        unreadable,
        scrubbing: scrubbing.map(|it| it.profile.id).collect(),
        is_restored: view.is_restored,
        awaited: view.awaited().map(|it| it.profile.id).collect(),
        trash_bytes: names.trash_bytes(),
        reports: BTreeMap::new(),
        health: Some(raft.health.to_string()),
    }
}

async fn backup(node: &Node) -> anyhow::Result<Body> {
    if node.io.names().await?.cluster.is_none() {
        // During a rolling update this is refused, and the backup is one of the old kind.
        let _ = node.agent.change(Change::Identify(node.cluster)).await;
    }
    let folder = tempfile::Builder::new()
        .prefix("backup-")
        .tempdir_in(&node.options.dir)?;
    let path = folder.path().join("names");
    node.io.member()?.backup(&path).await?;
    // The open file outlives its name.
    let file = Arc::new(std::fs::File::open(path)?);
    let pieces = futures::stream::try_unfold(file, |file| {
        blocking(move || {
            let mut piece = Vec::new();
            let len = (&*file).take(256 << 10).read_to_end(&mut piece)?;
            std::io::Result::Ok((len > 0).then(|| (piece.into(), file)))
        })
    });
    Ok(StreamingBlob::wrap(pieces).into())
}
