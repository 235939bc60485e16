//! The subcommands that operate a running cluster: `status`, `check`, `ok-to-stop`, `drain`,
//! `trash`, `undelete`, `purge` and `backup`.
//!
//! Each sends signed `AdminRequest`s to one server with `Client::order`, and `server::admin`
//! answers them. The *trash* keeps deleted and replaced objects for a while. A *scrub* reads all
//! copies to find damage. The output calls the metadata "the names".

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use http_body_util::BodyExt as _;
use indicatif::{HumanBytes, HumanDuration};
use node_io::{Directory as _, Folder};
use server_kit::health::Outage;
use tokio::time::sleep;

use super::progress;
use crate::client::{Client, iso_time};
use crate::metadata::{COPIES, Condition, Name, Summary};
use crate::{AdminRequest, Status};

/// `check` stops waiting for repairs that make no progress for this long.
const STALL_TIME: Duration = Duration::from_secs(120);

// The arguments of `files status`.
#[derive(Args)]
pub(super) struct Show {
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl Show {
    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let status: Status = client.order(&AdminRequest::Status).await?;
        if self.json {
            say!("{}", serde_json::to_string_pretty(&status)?);
        } else {
            show(&status)?;
        }

        // After a restore of the metadata, a server that has not reported its files yet may have
        // the missing copies. Nothing counts as lost until all have reported.
        let has_losses = status.awaited.is_empty() && !status.unreadable.is_empty();
        ensure!(
            !has_losses,
            "some objects cannot be read; `files lost` lists them"
        );
        Ok(())
    }
}

/// Prints a status for a person: totals, a table of the servers, and any warnings.
pub(super) fn show(status: &Status) -> Result<()> {
    let Status {
        cluster,
        buckets,
        objects,
        uploads,
        trash,
        chunks,
        ..
    } = status;
    say!(
        "cluster {cluster}: buckets {buckets}, objects {objects}, uploads {uploads}, in the trash {trash}"
    );

    say!("server  health     names    zone          copies        size  address");
    for (id, server) in &status.servers {
        let role = match server.profile.raft {
            _ if status.leader == Some(*id) => "leader",
            _ if status.voters.contains(id) => "voter",
            Some(_)
                if !server.is_draining && server.answers() && !server.profile.peer.is_empty() =>
            {
                "joining"
            }
            _ => "-",
        };
        let health = server.health.to_string();
        let size = HumanBytes(server.bytes).to_string();
        let zone = &server.profile.zone;
        let peer = &server.profile.peer;
        let copies = server.copies;
        let note = if server.is_draining { "  draining" } else { "" };
        say!("{id:>6}  {health:<9}  {role:<7}  {zone:<10}  {copies:>8}  {size:>10}  {peer}{note}");
    }

    let [none, one, two, three] = chunks.by_copies;
    let pending = chunks.pending;
    say!(
        "chunks: {three} with three copies, {two} with two, {one} with one, {none} with none; {pending} to repair or move"
    );
    if let Some(health) = &status.health {
        say!("names: {health}");
    }
    if let Some(succession) = &status.succession {
        say!("this cluster is a {succession}");
    }
    if let Some(restore) = &status.restore {
        say!("{restore}");
    }
    if let Some(conflict) = status
        .reports
        .values()
        .find_map(|report| report.conflict.as_ref())
    {
        say!("alarm: {conflict}");
    }
    for (id, report) in &status.reports {
        for alarm in &report.alarms {
            say!("alarm at server {id}: {alarm}");
        }
    }
    show_disks(status)?;
    for id in status.servers.keys() {
        match status.reports.get(id) {
            Some(report) => say!("release of {id}: {}", report.release),
            None => say!("release of {id}: not reported"),
        }
    }
    super::losses::show_losses(status)?;

    let holders = status
        .servers
        .values()
        .filter(|server| server.profile.raft.is_some() && !server.is_draining);
    if holders.count() < COPIES {
        say!(
            "Fewer than three servers hold the names, so one failure stops the cluster. Let more join."
        );
    }
    if status.is_restored {
        say!(
            "The names were restored. No file is deleted until you run `files purge --after-restore`."
        );
    }
    Ok(())
}

/// Prints the size of the trash, and each server's free space and the age of its current scrub.
fn show_disks(status: &Status) -> Result<()> {
    let trash = HumanBytes(status.trash_bytes);
    let bad = status.bad_copies;
    say!("size of the trash: {trash}; bad copies ever found: {bad}");
    for (id, report) in &status.reports {
        let space = report.space.map_or(String::new(), |space| {
            let free = HumanBytes(space.bytes.free);
            let total = HumanBytes(space.bytes.total);
            let inodes = space
                .inodes
                .map(|inodes| format!(", {} of {} inodes", inodes.free, inodes.total));
            format!("free {free} of {total}{}; ", inodes.unwrap_or_default())
        });
        let age = HumanDuration(Duration::from_secs(report.scrub_age_seconds));
        let note = if report.is_scrub_overdue {
            ", OVERDUE"
        } else {
            ""
        };
        say!("disk of {id}: {space}scrub running for {age}{note}");
    }
    Ok(())
}

/// Polls the status until `count_left`, which computes the remaining work from it, returns zero.
/// Meanwhile it shows a progress bar with `label`. Returns the last status.
pub(super) async fn wait_with_progress(
    client: &Client,
    label: &'static str,
    mut count_left: impl FnMut(&Status) -> u64,
) -> Result<Status> {
    let bar = progress(label, 0);
    loop {
        let began = Instant::now();
        let status = match client.order(&AdminRequest::Status).await {
            Ok(status) => status,
            // The request may have failed because of an election, so try once more.
            Err(_) => client.order(&AdminRequest::Status).await?,
        };
        let left = count_left(&status);
        if left == 0 {
            return Ok(status);
        }

        let total = bar.length().unwrap_or(0).max(left);
        bar.set_length(total);
        bar.set_position(total - left);
        // A status is expensive in a large cluster, so the pause grows with the time that it took.
        sleep((4 * began.elapsed()).clamp(Duration::from_millis(200), Duration::from_secs(10)))
            .await;
    }
}

/// `files check`: starts a scrub on every server, and waits for the scrubs and for the repairs.
/// Fails if a chunk then has fewer than three good copies.
pub(super) async fn check(client: &Client) -> Result<()> {
    let before: Status = client.order(&AdminRequest::Status).await?;
    client.order::<()>(&AdminRequest::Scrub).await?;
    eprintln!("Waiting for the servers to read all copies, and for the repairs.");
    wait_with_progress(client, "servers that have read all copies", |status| {
        status.scrubbing.len() as u64
    })
    .await?;

    let mut last_left = 0;
    let mut last_change = Instant::now();
    let count_left = |status: &Status| {
        // Wait neither for chunks that are only being moved, nor for those without a good copy.
        let repairable = status.chunks.lacking() - status.chunks.by_copies[0];
        let left = status.chunks.pending.min(repairable);
        if left != last_left {
            last_left = left;
            last_change = Instant::now();
        }
        // Reporting zero ends the wait when the repairs have stalled.
        if last_change.elapsed() < STALL_TIME {
            left
        } else {
            0
        }
    };
    let status = wait_with_progress(client, "chunks repaired", count_left).await?;

    show(&status)?;
    say!(
        "Bad copies found during this check: {}.",
        status.bad_copies.saturating_sub(before.bad_copies)
    );
    ensure!(
        status.chunks.lacking() == 0,
        "some chunks lack copies; start or replace the servers that are not up, and put lost objects again"
    );
    Ok(())
}

#[derive(Args)]
pub(super) struct OkToStop {
    /// The id of the server.
    server: u64,
    #[command(flatten)]
    outage: Outage,
}

impl OkToStop {
    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let server = self.server;
        let request = AdminRequest::OkToStop {
            server,
            allows_outage: self.outage.allow_outage,
        };
        let answer = client.order::<()>(&request).await;
        answer.with_context(|| format!("leave server {server} running"))?;
        say!("Server {server} may be stopped.");
        Ok(())
    }
}

#[derive(Args)]
pub(super) struct Drain {
    /// The id of the server. It exits when it is empty.
    server: u64,
    /// Wait until it is removed, and show the progress. Use the endpoint of another server.
    #[arg(long)]
    wait: bool,
    /// Keep the server after all. If it has held the names, it gets them again.
    #[arg(long, conflicts_with = "wait")]
    cancel: bool,
}

impl Drain {
    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let id = self.server;
        if self.cancel {
            return client.order(&AdminRequest::CancelDrain(id)).await;
        }
        client.order::<()>(&AdminRequest::Drain(id)).await?;
        say!("Server {id} is removed once three other servers have each of its chunks.");
        if self.wait {
            // An empty server counts as one copy, so that the wait lasts until it is removed.
            let count_left = |status: &Status| {
                status
                    .servers
                    .get(&id)
                    .map_or(0, |server| server.copies.max(1))
            };
            show(&wait_with_progress(client, "copies moved", count_left).await?)?;
        }
        Ok(())
    }
}

/// Parses the name of a bucket.
fn bucket(text: &str) -> Result<String, &'static str> {
    s3s::path::check_bucket_name(text)
        .then(|| text.to_owned())
        .ok_or("give only the name of a bucket")
}

#[derive(Args)]
pub(super) struct Trash {
    /// The bucket, which may have been deleted too.
    #[arg(value_parser = bucket)]
    bucket: String,
    /// Only keys that begin so.
    prefix: Option<String>,
}

impl Trash {
    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let prefix = self.prefix.unwrap_or_default();
        let first = Name {
            bucket: self.bucket.clone(),
            key: prefix.clone(),
        };
        // Each request names the entry after which its page begins. Entry numbers start at 1, so
        // the first page includes a key that equals the prefix. An empty page ends the loop.
        let mut next = Some(AdminRequest::Trash(first, 0));

        say!("     entry  written                      bytes  key");
        while let Some(request) = next.take() {
            for (name, entry, object) in client.order::<Vec<(Name, u64, Summary)>>(&request).await?
            {
                // The trash is sorted by name, so the first mismatch ends the listing.
                if name.bucket != self.bucket || !name.key.starts_with(&prefix) {
                    return Ok(());
                }
                let written = iso_time(UNIX_EPOCH + Duration::from_millis(object.modified))?;
                say!(
                    "{entry:>10}  {written}  {:>12}  {:?}",
                    object.size,
                    name.key
                );
                next = Some(AdminRequest::Trash(name, entry));
            }
        }
        Ok(())
    }
}

#[derive(Args)]
pub(super) struct Undelete {
    /// The bucket. If it was deleted, create it again first.
    bucket: String,
    /// The key of the object.
    key: String,
    /// Its number in `files trash` [default: the one that was deleted or replaced last].
    #[arg(long, value_name = "NUMBER")]
    entry: Option<u64>,
    /// If the key exists, move that object to the trash.
    #[arg(long)]
    replace: bool,
}

impl Undelete {
    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let condition = if self.replace {
            Condition::default()
        } else {
            Condition::absent()
        };
        let name = Name {
            bucket: self.bucket,
            key: self.key,
        };
        client
            .order(&AdminRequest::Undelete(name, self.entry, condition))
            .await
    }
}

#[derive(Args)]
pub(super) struct Purge {
    /// The bucket of one object [default: the whole trash].
    #[arg(value_parser = bucket, requires = "key", conflicts_with = "after_restore")]
    bucket: Option<String>,
    /// Its key. All its deleted and replaced versions go; a current one stays.
    key: Option<String>,
    /// Keep the trash, and let servers delete the files that the restored names do not list.
    #[arg(long)]
    after_restore: bool,
}

impl Purge {
    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let request = match self.bucket.zip(self.key) {
            Some((bucket, key)) => AdminRequest::PurgeKey(Name { bucket, key }),
            None if self.after_restore => AdminRequest::AllowDeletion,
            None => AdminRequest::Purge,
        };
        client.order(&request).await
    }
}

#[derive(Args)]
pub(super) struct Backup {
    /// The file on this machine. An older backup is replaced atomically.
    file: PathBuf,
}

impl Backup {
    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let mut folder = Folder::unlocked(self.file.parent().unwrap_or(Path::new("")));
        let unwritable = || format!("cannot write {}", self.file.display());

        // A mistyped name must not destroy a file, so replace only a backup or an empty file.
        let old = File::open(&self.file)
            .ok()
            .filter(|file| file.metadata().is_ok_and(|metadata| metadata.len() > 0));
        let is_backup = |mut file: File| {
            let mut magic = [0; 16];
            file.read_exact(&mut magic).is_ok() && magic == *b"node-io snapshot"
        };
        ensure!(
            old.is_none_or(is_backup),
            "{} exists and is no backup; choose another name",
            self.file.display()
        );

        // The old backup stays in place until the new one is complete and synced.
        let mut file = tempfile::NamedTempFile::new_in(folder.path()).with_context(unwritable)?;
        let mut body = client
            .open(
                "POST /",
                &[],
                serde_json::to_vec(&AdminRequest::Backup)?.into(),
            )
            .await?;
        while let Some(frame) = body.frame().await {
            file.write_all(&frame?.into_data().unwrap_or_default())
                .with_context(unwritable)?;
        }

        file.as_file().sync_all()?;
        let size = file
            .persist(&self.file)
            .with_context(unwritable)?
            .metadata()?
            .len();
        folder.sync_names()?;

        say!(
            "Saved {} of names and keys to {}.",
            HumanBytes(size),
            self.file.display()
        );
        Ok(())
    }
}
