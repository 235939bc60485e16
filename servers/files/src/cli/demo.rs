//! `files demo`: stores a folder in a local cluster, kills the leader, empties its disk, damages a
//! copy elsewhere, and shows that no byte is lost.
//!
//! The cluster consists of child processes (see [`crate::local`]), and is operated with the same
//! commands that an operator would use.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use indicatif::HumanBytes;
use server_kit::process::unless_interrupted;

use super::operate::{check, show, wait_with_progress};
use super::progress;
use crate::Status;
use crate::client::encode_path;
use crate::local::{Cluster, Role, damage};

/// The most data that the demo stores. It keeps all of it in memory, to compare it later.
const BYTES_MAX: u64 = 256 << 20;
const FILES_MAX: usize = 10_000;

#[derive(clap::Args)]
pub(super) struct Demo {
    /// The folder to store, without hidden files and caches such as `target`. It is only read.
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Keep the cluster running afterwards, for your own S3 client, until Ctrl-C.
    #[arg(long)]
    keep: bool,
}

/// An object's path in a URL, and its contents.
type File = (String, Bytes);

/// Reads all files below `root`, except hidden ones and those in build caches.
fn load(root: &Path) -> Result<Vec<File>> {
    let mut files = Vec::new();
    let mut folders = vec![root.to_owned()];
    let mut size = 0;
    while let Some(folder) = folders.pop() {
        for entry in
            fs::read_dir(&folder).with_context(|| format!("cannot read the folder {folder:?}"))?
        {
            let entry = entry?;
            let path = entry.path();
            let metadata = entry.metadata()?;
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
                continue;
            }

            if metadata.is_dir()
                && !path.join("CACHEDIR.TAG").exists()
                && !path.ends_with("target")
                && !path.ends_with("node_modules")
            {
                folders.push(path);
            } else if metadata.is_file() {
                size += metadata.len();
                ensure!(
                    size <= BYTES_MAX && files.len() < FILES_MAX,
                    "the demo stores at most 256 MiB in 10,000 files; name a smaller folder"
                );
                let key = path
                    .strip_prefix(root)?
                    .to_str()
                    .filter(|key| s3s::path::check_key(key));
                let key = key.with_context(|| {
                    format!("{path:?} is no key, which is up to 1,024 bytes of UTF-8")
                })?;
                let bytes = fs::read(&path).with_context(|| format!("cannot read {path:?}"))?;
                files.push((format!("/demo/{}", encode_path(key)), bytes.into()));
            }
        }
    }

    ensure!(
        size > 0,
        "{root:?} has nothing to store; name another folder"
    );
    Ok(files)
}

/// Runs `work` on all files, 16 at a time, with a progress bar that shows `label`.
async fn for_each(
    label: &'static str,
    files: &[File],
    work: impl AsyncFn(&File) -> Result<()>,
) -> Result<()> {
    let bar = progress(label, files.len() as u64);
    stream::iter(files)
        .map(|file| work(file))
        .buffer_unordered(16)
        .inspect(|_| bar.inc(1))
        .try_collect()
        .await
}

/// Reads every object back, and fails if one differs from its file.
async fn compare(cluster: &Cluster, files: &[File]) -> Result<()> {
    let client = &cluster.first_running()?.client;
    let compare = async |(path, bytes): &File| {
        let found = cluster
            .until(async || client.call(&format!("GET {path}"), &[], "").await)
            .await?;
        ensure!(found == bytes, "{path} has changed");
        Ok(())
    };
    for_each("files compared", files, compare).await?;
    say!("   All {} files are the same, byte for byte.", files.len());
    Ok(())
}

/// Runs steps 3 to 6: kills the leader and empties its disk, damages a copy elsewhere, replaces the
/// lost server, and waits for the repairs.
async fn break_and_repair(cluster: &mut Cluster, files: &[File]) -> Result<()> {
    let leader = cluster
        .until(async || cluster.settle().await?.leader.context("no leader"))
        .await?;
    say!("\n3. Killing the leader, server {leader}, and emptying its disk.");
    cluster.kill(leader).await?;
    fs::remove_dir_all(&cluster.servers[&leader].directory)?;

    let mut chunk_files = cluster
        .running()
        .filter_map(|server| server.chunk_files().ok()?.pop());
    let file = chunk_files.next().context("no server has a chunk")?;
    drop(chunk_files);
    say!(
        "4. Flipping a byte in {}.",
        file.strip_prefix(&cluster.root)?.display()
    );
    damage(&file, 0)?;
    compare(cluster, files).await?;

    say!("5. Server 5 joins, and server {leader} is drained.");
    // Server N is in zone N % 3, so the new server takes the zone of the lost one.
    cluster.add(5, leader % 3, Role::Metadata).await?;
    cluster
        .until(async || cluster.run(&format!("drain {leader}")).await)
        .await?;

    let client = &cluster.first_running()?.client;
    let mut last_printed = u64::MAX;
    let has_bar = !progress("", 0).is_hidden();
    let count_left = |status: &Status| {
        let left = status.chunks.lacking();
        // Without a terminal there is no progress bar, so print a line whenever the count halves.
        if !has_bar && left <= last_printed / 2 && left < last_printed {
            eprintln!("   {left} chunks lack a copy.");
            last_printed = left;
        }
        left
    };
    wait_with_progress(client, "chunks repaired", count_left).await?;
    cluster.settle().await?;

    say!("6. Every server reads all its copies, and bad ones are replaced.\n");
    check(client).await
}

impl Demo {
    pub(super) async fn run(self) -> Result<()> {
        let cluster = unless_interrupted(self.run_steps()).await?;
        if self.keep {
            let server = cluster.first_running()?;
            say!("\nThe bucket is `demo`. Ctrl-C stops the cluster and deletes its data.\n");
            say!(
                "{}\nexport AWS_DEFAULT_REGION=us-east-1",
                cluster.key.exports()
            );
            say!("export AWS_ENDPOINT_URL=http://{}", server.listen);
            // Wait for Ctrl-C, which is the normal way to end here, and so no error.
            let _ = unless_interrupted::<()>(std::future::pending()).await;
        }
        Ok(())
    }

    /// Runs the numbered steps, and returns the cluster, which is still running.
    async fn run_steps(&self) -> Result<Cluster> {
        let files = load(&self.folder)?;
        say!("1. Starting four servers in three zones.");
        let mut cluster = Cluster::start(&std::env::current_exe()?, 4, "").await?;

        let size = HumanBytes(files.iter().map(|(_, bytes)| bytes.len() as u64).sum());
        say!("2. Storing {} files, {size}.\n", files.len());
        let put = async |(path, bytes): &File| {
            let put = async || {
                cluster.servers[&1]
                    .client
                    .call(&format!("PUT {path}"), &[], bytes.clone())
                    .await
            };
            cluster.until(put).await.map(drop)
        };
        // A PUT without a key creates the bucket.
        put(&("/demo".into(), Bytes::new())).await?;
        for_each("files stored", &files, put).await?;
        show(&cluster.settle().await?)?;

        break_and_repair(&mut cluster, &files).await?;
        say!("\n7. Reading everything again.");
        compare(&cluster, &files).await?;
        Ok(cluster)
    }
}
