//! The server's side of the administration API. The subcommands of `files` send a signed `POST /`
//! with an [`AdminRequest`] in JSON to the S3 port, and `s3::access` passes it to `answer`. The
//! response is JSON too, except for a backup.
//!
//! [`crate::metadata`] explains the terms: trash, purge, scrub and drain. Messages call the
//! metadata "the names".

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::Arc;

use futures::future::{join, join_all};
use raft_driver::server::RestoreOutcome;
use s3s::Body;
use s3s::dto::StreamingBlob;
use serde::{Deserialize, Serialize};
use server_kit::health::Outage;

use super::metrics::Report;
use super::{Node, TICK, blocking, ok_to_stop};
use crate::chunk::ServerId;
use crate::metadata::{
    AccessKey, Answer, Change, Command, Condition, Metadata, Name, PAGE_MAX, Profile, Query,
    QueryResult, Servers,
};
use crate::plan::{Census, plan};
use crate::wire::take;
use crate::{Error, Result};

/// A request of an administrator.
#[derive(Serialize, Deserialize)]
pub enum AdminRequest {
    /// Answers with a [`Status`].
    Status,
    /// Registers a new server. Answers with the cluster's id and its servers.
    Join(Profile),
    /// Answers with the id and the rights of each access key.
    Keys,
    /// Adds or replaces the access key with this id, or removes it if `None` is given.
    Key(String, Option<AccessKey>),
    /// Moves all copies away from a server, and then removes it.
    Drain(ServerId),
    /// Makes every server verify all its copies now.
    Scrub,
    /// Answers with a page of the trash, after this name and entry.
    Trash(Name, u64),
    /// Restores an entry of the trash, by default the newest one of that name.
    Undelete(Name, Option<u64>, Condition),
    /// Empties the trash.
    Purge,
    /// Lets servers delete files again after a recovery.
    AllowDeletion,
    /// Answers with a backup file of the metadata.
    Backup,
    CancelDrain(ServerId),
    /// Drops all entries of one name from the trash.
    PurgeKey(Name),
    /// Answers with a page of the lost objects after this one.
    Lost(Name),
    /// Succeeds only if `server` may be stopped now. `allows_outage` accepts an outage in a cluster
    /// that is too small ever to spare a server.
    OkToStop {
        server: ServerId,
        allows_outage: bool,
    },
}

/// The state of the cluster, as `files status` shows it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Status {
    /// The cluster's id, in hex.
    pub cluster: String,
    pub leader: Option<ServerId>,
    pub voters: Vec<ServerId>,
    pub servers: Servers,
    pub buckets: usize,
    pub objects: usize,
    pub uploads: usize,
    /// The number of objects in the trash.
    pub trash: usize,
    pub chunks: Census,
    /// How many copies were ever found missing or damaged.
    pub bad_copies: u64,
    /// Up to 1,000 objects with a chunk that has no good copy on a server that answers. Empty while
    /// a running server is still comparing its files with restored metadata.
    pub unreadable: Vec<Name>,
    /// The servers that answer, and have not finished the scrub that was ordered.
    pub scrubbing: Vec<ServerId>,
    /// Whether the metadata was restored, and deletion has not been allowed since.
    pub is_restored: bool,
    /// The servers that may have copies which the restored metadata does not list yet.
    #[serde(default)]
    pub awaited: Vec<ServerId>,
    /// The size of the objects in the trash. Each takes that much on three servers.
    #[serde(default)]
    pub trash_bytes: u64,
    /// The servers' own reports. A server that is too slow has none.
    #[serde(default)]
    pub reports: BTreeMap<ServerId, Report>,
    /// Whether the Raft group can commit, and how many failures it can tolerate, in words.
    #[serde(default)]
    pub health: Option<String>,
    /// After a restore or a recovery: whether the Raft group is a successor or a copy, in words.
    #[serde(default)]
    pub succession: Option<String>,
    /// If this start of the answering server was for `files restore --members`: whether it has
    /// restored the backup or rejoined running servers, in words.
    #[serde(default)]
    pub restore: Option<String>,
}

fn json(value: &impl Serialize) -> Result<Body> {
    Ok(serde_json::to_vec(value)
        .map_err(Error::unavailable)?
        .into())
}

/// Executes a request, and returns the body of its response. The caller has checked that the access
/// key may administer.
pub(crate) async fn answer(node: &Node, request: AdminRequest) -> Result<Body> {
    let agent = &node.agent;

    // Adds advice to a refusal after a restore. This is not done in the state machine, which stores
    // its refusals as state, so that their text must be the same in all releases.
    let advise = |error| match error {
        Error::Refused(why) if agent.view().is_restored => Error::Refused(format!(
            "{why}. If it has names from before the recovery, first run `files restore --follow` there"
        )),
        error => error,
    };

    // Requests that map to a single `Change` are executed below. All others return from their arm.
    let change = match request {
        AdminRequest::Status => {
            let metadata = node.io.metadata_for_operator().await?;
            let raft = node.io.member()?.status();
            let cluster = node.cluster;
            let status = blocking(move || status(cluster, &metadata, &raft));
            let (status, reports) = join(status, reports(node)).await;
            return json(&Status { reports, ..status });
        }
        AdminRequest::Join(profile) => {
            agent.execute(Command::Join(profile)).await?;
            let servers = node.refresh().await?.profiles();
            // Only a copy adds a field.
            if let Some(lineage) = node.io.network.peers.lineage() {
                return json(&(node.cluster, servers, lineage.cluster().value()));
            }
            return json(&(node.cluster, servers));
        }
        AdminRequest::Keys => {
            let view = node.refresh().await?;
            let rights: Vec<_> = view
                .keys
                .iter()
                .map(|(id, key)| (id, &key.rights))
                .collect();
            return json(&rights);
        }
        AdminRequest::Trash(name, entry) => {
            return json(&take!(
                QueryResult::Trash,
                agent.query(Query::Trash(name, entry)).await?
            ));
        }
        AdminRequest::Lost(after) => {
            let metadata = node.io.metadata().await?;
            metadata.view.ensure_all_counted().map_err(advise)?;
            let page = move || {
                metadata
                    .unreadable(&after)
                    .take(PAGE_MAX)
                    .collect::<Vec<_>>()
            };
            return json(&blocking(page).await);
        }
        AdminRequest::OkToStop {
            server,
            allows_outage,
        } => {
            let small_groups = Outage {
                allow_outage: allows_outage,
            }
            .small_groups();
            return json(&ok_to_stop::ask(node, server, small_groups).await?);
        }
        AdminRequest::Backup => return backup(node).await.map_err(Error::unavailable),
        AdminRequest::Key(id, key) => Change::Key(id, key),
        AdminRequest::Drain(server) => Change::Drain(server),
        AdminRequest::CancelDrain(server) => Change::CancelDrain(server),
        AdminRequest::PurgeKey(name) => Change::PurgeKey(name),
        AdminRequest::Scrub => Change::Scrub,
        AdminRequest::Undelete(name, entry, condition) => Change::Undelete {
            name,
            entry,
            condition,
        },
        AdminRequest::Purge => Change::Purge,
        AdminRequest::AllowDeletion => Change::AllowDeletion,
    };

    // Only `Undelete` has a precondition.
    let explain = |error| match error {
        Error::PreconditionFailed => {
            Error::Refused("the key exists; give --replace to move that object to the trash".into())
        }
        error if matches!(change, Change::AllowDeletion) => advise(error),
        error => error,
    };
    // One command purges only a part of a large trash, so repeat it until nothing is left.
    while agent.change(change.clone()).await.map_err(explain)? == Answer::HasMore(true) {}

    // The change has taken effect, so a failure to refresh the view is no error.
    let _ = node.refresh().await;
    json(&())
}

/// Collects the reports of all servers that answer a ping in time, and this server's own.
async fn reports(node: &Node) -> BTreeMap<ServerId, Report> {
    let view = node.agent.view();
    let others = view
        .servers
        .iter()
        .filter(|(id, server)| **id != node.agent.id && server.answers());
    let asked =
        others.map(|(&id, _)| async move { Some((id, Report::ask(node, id, 2 * TICK).await?)) });
    let others = join_all(asked).await.into_iter().flatten();
    others.chain([(node.agent.id, Report::of(node))]).collect()
}

/// Computes the status without `reports`. It visits every chunk, so run it on a blocking thread.
fn status(cluster: u64, metadata: &Metadata, raft: &raft_driver::server::Status) -> Status {
    let view = &metadata.view;
    let chunks = plan(metadata).1;

    // Search the objects only if some chunk has no live copy, and no running server may still find
    // one after a restore.
    let unreadable = if chunks.by_copies[0] == 0 || view.awaited().any(|server| server.answers()) {
        Vec::new()
    } else {
        metadata
            .unreadable(&Name::default())
            .take(PAGE_MAX)
            .collect()
    };
    // The comparison of all files after a restore counts as a scrub here.
    let scrubbing = view.servers.values().filter(|server| {
        server.answers()
            && (server.scrubbed < view.scrub_ordered || view.unswept.contains(&server.profile.id))
    });

    Status {
        cluster: format!("{cluster:016x}"),
        leader: raft.leader.map(|id| id.value()),
        voters: raft
            .members
            .iter()
            .filter(|member| member.is_voter)
            .map(|member| member.id.value())
            .collect(),
        servers: view.servers.clone(),
        buckets: metadata.buckets.size(),
        objects: metadata
            .buckets
            .values()
            .map(|bucket| bucket.objects.size())
            .sum(),
        uploads: metadata.uploads.size(),
        trash: metadata.trash.size(),
        chunks,
        bad_copies: metadata.bad_copies,
        unreadable,
        scrubbing: scrubbing.map(|server| server.profile.id).collect(),
        is_restored: view.is_restored,
        awaited: view.awaited().map(|server| server.profile.id).collect(),
        trash_bytes: metadata.trash_bytes(),
        reports: BTreeMap::new(),
        succession: raft.succession.map(|mut succession| {
            // Operators know the id of the cluster, and not those of its Raft groups.
            succession.predecessor = Some(node_io::ClusterId::new(cluster));
            succession.to_string()
        }),
        restore: raft.restore.map(|outcome| match outcome {
            RestoreOutcome::Restored => format!("server {} has restored the backup", raft.id),
            _ => format!(
                "server {} has rejoined servers that were still running, and has restored nothing",
                raft.id
            ),
        }),
        health: Some(raft.health.to_string()),
    }
}

/// Streams a backup of the metadata, by way of a temporary file.
async fn backup(node: &Node) -> anyhow::Result<Body> {
    let is_disputed = node.io.disputed_metadata().await.is_some();
    if !is_disputed && node.io.metadata().await?.cluster.is_none() {
        // Store the cluster's id, so that the backup says which cluster it belongs to. During a
        // rolling upgrade this is refused, and the backup has no id.
        let _ = node.agent.change(Change::Identify(node.cluster)).await;
    }

    let folder = tempfile::Builder::new()
        .prefix("backup-")
        .tempdir_in(&node.options.dir)?;
    let path = folder.path().join("names");
    node.io.member()?.backup(&path).await?;

    // The folder is deleted when this function returns, but the open file stays readable.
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
