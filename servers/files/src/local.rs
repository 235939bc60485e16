//! A cluster of `files serve` child processes on loopback, for `files demo` and the tests.
//!
//! It is set up with the ordinary commands `init` and `join`, in a temporary folder that is deleted
//! when the [`Cluster`] is dropped.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use loopback::{Node, Wait, free_address};
use tempfile::TempDir;
use tokio::process::Command;

use crate::chunk::ServerId;
use crate::client::{Client, Key};
use crate::{AdminRequest, Status};

/// How long `Cluster::until` retries. Only a wait that would never end takes this long.
const WAIT: Wait = Wait::new(Duration::from_secs(180), Duration::from_millis(200));

/// One server of a local cluster.
pub struct Server {
    pub directory: PathBuf,
    /// The address of its S3 port.
    pub listen: SocketAddr,
    /// The address of its monitoring port.
    pub metrics: SocketAddr,
    pub client: Client,
    pub process: Node,
}

impl Server {
    /// Returns the paths of all files in the server's chunk folders.
    pub fn chunk_files(&self) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for folder in fs::read_dir(self.directory.join("chunks"))? {
            files.extend(
                fs::read_dir(folder?.path())?
                    .flatten()
                    .map(|entry| entry.path()),
            );
        }
        Ok(files)
    }

    /// The server's standard error from all its runs.
    pub fn log(&self) -> String {
        self.process.whole_log()
    }
}

/// Servers whose directories and logs are in one temporary folder.
pub struct Cluster {
    pub servers: BTreeMap<ServerId, Server>,
    /// The admin key that `init` has printed.
    pub key: Key,
    pub root: TempDir,
    /// The executable for the next command, and for the next server that starts.
    pub program: PathBuf,
    /// Extra flags for every `files serve`.
    flags: String,
}

impl Cluster {
    /// Starts servers in three zones, and waits until they have settled. The first three hold the
    /// metadata, and the rest only chunks.
    pub async fn start(program: &Path, servers: u64, flags: &str) -> Result<Self> {
        let mut cluster = Self {
            servers: BTreeMap::new(),
            key: Key::default(),
            root: tempfile::Builder::new().prefix("files-").tempdir()?,
            program: program.to_owned(),
            flags: flags.to_owned(),
        };
        for id in 1..=servers {
            let role = if id <= 3 {
                Role::Metadata
            } else {
                Role::ChunksOnly
            };
            cluster.add(id, id % 3, role).await?;
        }
        cluster.settle().await?;
        Ok(cluster)
    }

    pub fn running(&self) -> impl Iterator<Item = &Server> {
        self.servers
            .values()
            .filter(|server| server.process.is_started())
    }

    /// The running server with the lowest id.
    pub fn first_running(&self) -> Result<&Server> {
        self.running().next().context("no server runs")
    }

    /// Runs `files` with the arguments in `line`, and returns its standard output. The command runs
    /// in the cluster's folder, with the first running server as its endpoint.
    pub async fn run(&self, line: &str) -> Result<String> {
        let mut command = Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .current_dir(&self.root)
            .kill_on_drop(true);
        command
            .env("AWS_ACCESS_KEY_ID", &self.key.id)
            .env("AWS_SECRET_ACCESS_KEY", &self.key.secret);
        command.env(
            "AWS_ENDPOINT_URL",
            self.running()
                .next()
                .map_or(String::new(), |server| format!("http://{}", server.listen)),
        );

        let output = command.output().await?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "files {line}: {stdout}{stderr}");
        Ok(stdout.into_owned())
    }

    /// Prepares a server's directory and starts it. The first server bootstraps the cluster.
    pub async fn add(&mut self, id: ServerId, zone: u64, role: Role) -> Result<()> {
        let role = match role {
            Role::Metadata => format!("--raft {}", free_address()?),
            Role::ChunksOnly => "--chunks-only".into(),
        };
        let flags = format!(
            "--dir {id} --id {id} --zone zone-{zone} --peer {} {role}",
            free_address()?
        );

        if self.servers.is_empty() {
            // `init` prints the key's id and secret as two lines of the form `export NAME=value`.
            let exports = self.run(&format!("init {flags}")).await?;
            let mut values = exports
                .lines()
                .filter_map(|line| Some(line.split_once('=')?.1.to_owned()));
            (self.key.id, self.key.secret) = values
                .next()
                .zip(values.next())
                .context("no key was printed")?;
        } else {
            self.until(async || self.run(&format!("join {flags}")).await)
                .await?;
        }

        self.register(id)?;
        self.serve(id)
    }

    /// Chooses the addresses of a server whose directory is prepared, and named after `id`.
    pub fn register(&mut self, id: ServerId) -> Result<()> {
        let directory = self.root.path().join(id.to_string());
        let listen = free_address()?;
        let server = Server {
            process: Node::beside(&directory),
            directory,
            listen,
            metrics: free_address()?,
            client: Client::new(&format!("http://{listen}"), self.key.clone(), None)?,
        };
        self.servers.insert(id, server);
        Ok(())
    }

    /// Starts the process of a prepared server. It does not wait for the server.
    pub fn serve(&mut self, id: ServerId) -> Result<()> {
        self.serve_with(id, "")
    }

    /// Starts the process of a prepared server with extra flags. It does not wait for the server.
    pub fn serve_with(&mut self, id: ServerId, flags: &str) -> Result<()> {
        let server = self.servers.get(&id).context("no such server")?;
        let line = format!(
            "serve --exit-with-stdin --dir {id} --listen {} --metrics {} {} {flags}",
            server.listen, server.metrics, self.flags
        );
        let mut command = std::process::Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .current_dir(&self.root);
        Ok(server.process.start_detached(&mut command)?)
    }

    pub async fn kill(&mut self, id: ServerId) -> Result<()> {
        let server = self.servers.get(&id).context("no such server")?;
        Ok(server.process.kill_async().await?)
    }

    /// Repeats an attempt until it succeeds. After a timeout, returns its error with all servers'
    /// logs.
    pub async fn until<T>(&self, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        let log = |(id, server): (_, &Server)| format!("server {id}:\n{}", server.log());
        let logs = || String::from_iter(self.servers.iter().map(log));
        WAIT.retry(attempt).await.with_context(logs)
    }

    /// Asks the first running server for the status, and retries until it answers.
    pub async fn status(&self) -> Result<Status> {
        let server = self.first_running()?;
        let order = async || server.client.order(&AdminRequest::Status).await;
        let mut status: serde_json::Value = self.until(order).await?;
        // The test of the full stop also runs release 4, whose reports today's code cannot read.
        if let Some(reports) = status.get_mut("reports").and_then(|it| it.as_object_mut()) {
            reports.retain(|_, report| report.get("release").is_some());
        }
        Ok(serde_json::from_value(status)?)
    }

    /// Waits until the cluster is stable, and returns its status. Stable means that exactly the
    /// running servers count as answering, exactly the servers with a Raft address are voters, and
    /// no drain, repair or scrub is pending.
    pub async fn settle(&self) -> Result<Status> {
        self.until(async || {
            let status = self.status().await?;
            for (id, server) in &status.servers {
                let runs = self
                    .servers
                    .get(id)
                    .is_some_and(|local| local.process.is_started());
                let has_role = server.profile.raft.is_some() == status.voters.contains(id);
                ensure!(
                    server.answers() == runs && has_role && !server.is_draining,
                    "{status:?}"
                );
            }
            ensure!(
                status.chunks.lacking() + status.chunks.pending == 0 && status.scrubbing.is_empty(),
                "{status:?}"
            );
            for server in self.running() {
                // This request also refreshes the server's cached view.
                server
                    .client
                    .order::<serde_json::Value>(&AdminRequest::Keys)
                    .await?;
            }
            Ok(status)
        })
        .await
    }
}

/// Whether a server holds the metadata as well as chunks.
#[derive(Clone, Copy)]
pub enum Role {
    Metadata,
    ChunksOnly,
}

/// Corrupts a file by inverting one byte. With `from_end` 0, that is the last byte.
pub fn damage(path: &Path, from_end: usize) -> Result<()> {
    let mut bytes = fs::read(path)?;
    *bytes
        .iter_mut()
        .nth_back(from_end)
        .context("the file is too short")? ^= 0xff;
    // Overwrite the file without truncating it, because a server may be reading it.
    Ok(fs::File::options()
        .write(true)
        .open(path)?
        .write_all(&bytes)?)
}
