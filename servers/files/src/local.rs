//! A cluster of processes on loopback, set up by the ordinary commands, for the demo and the tests.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use loopback::free_address;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::chunk::ServerId;
use crate::client::{Client, Key};
use crate::{Order, Status};

/// Only a wait that would never end takes this long.
const WAIT_MAX: Duration = Duration::from_secs(180);

pub struct Server {
    pub directory: PathBuf,
    pub listen: SocketAddr,
    pub metrics: SocketAddr,
    pub client: Client,
    pub process: Option<Child>,
}

impl Server {
    pub fn chunk_files(&self) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for folder in fs::read_dir(self.directory.join("chunks"))? {
            files.extend(fs::read_dir(folder?.path())?.flatten().map(|it| it.path()));
        }
        Ok(files)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.with_extension("log")).unwrap_or_default()
    }
}

pub struct Cluster {
    pub servers: BTreeMap<ServerId, Server>,
    pub key: Key,
    pub root: TempDir,
    /// Runs the next command, or the next server that starts.
    pub program: PathBuf,
    /// For `serve`.
    flags: String,
}

impl Cluster {
    /// Three servers hold the names, and the rest only chunks. There are three zones.
    pub async fn start(program: &Path, servers: u64, flags: &str) -> Result<Self> {
        let mut cluster = Self {
            servers: BTreeMap::new(),
            key: Key {
                id: String::new(),
                secret: String::new(),
            },
            root: tempfile::Builder::new().prefix("files-").tempdir()?,
            program: program.to_owned(),
            flags: flags.to_owned(),
        };
        for id in 1..=servers {
            cluster
                .add(
                    id,
                    id % 3,
                    if id <= 3 {
                        Role::Names
                    } else {
                        Role::ChunksOnly
                    },
                )
                .await?;
        }
        cluster.settle().await?;
        Ok(cluster)
    }

    pub fn running(&self) -> impl Iterator<Item = &Server> {
        self.servers.values().filter(|it| it.process.is_some())
    }

    /// Runs a command in the cluster's folder, at the first running server, and returns its output.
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
                .map_or(String::new(), |it| format!("http://{}", it.listen)),
        );
        let output = command.output().await?;
        let [said, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        ensure!(output.status.success(), "files {line}: {said}{errors}");
        Ok(said.into_owned())
    }

    pub async fn add(&mut self, id: ServerId, zone: u64, role: Role) -> Result<()> {
        let role = match role {
            Role::Names => format!("--raft {}", free_address()?),
            Role::ChunksOnly => "--chunks-only".into(),
        };
        let flags = format!(
            "--dir {id} --id {id} --zone zone-{zone} --peer {} {role}",
            free_address()?
        );
        if self.servers.is_empty() {
            let exports = self.run(&format!("init {flags}")).await?;
            let mut values = exports
                .lines()
                .filter_map(|it| Some(it.split_once('=')?.1.to_owned()));
            (self.key.id, self.key.secret) = values
                .next()
                .zip(values.next())
                .context("no key was printed")?;
        } else {
            self.until(async || self.run(&format!("join {flags}")).await)
                .await?;
        }
        let (directory, listen) = (self.root.path().join(id.to_string()), free_address()?);
        let client = Client::new(&format!("http://{listen}"), self.key.clone(), None)?;
        self.servers.insert(
            id,
            Server {
                directory,
                listen,
                metrics: free_address()?,
                client,
                process: None,
            },
        );
        self.serve(id)
    }

    pub fn serve(&mut self, id: ServerId) -> Result<()> {
        self.serve_with(id, "")
    }

    pub fn serve_with(&mut self, id: ServerId, flags: &str) -> Result<()> {
        let server = self.servers.get_mut(&id).context("no such server")?;
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(server.directory.with_extension("log"))?;
        let line = format!(
            "serve --exit-with-stdin --dir {id} --listen {} --metrics {} {} {flags}",
            server.listen, server.metrics, self.flags
        );
        let mut command = Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .current_dir(&self.root)
            .stderr(log);
        server.process = Some(server_kit::process::spawn(&mut command)?);
        Ok(())
    }

    pub async fn kill(&mut self, id: ServerId) -> Result<()> {
        let process = self.servers.get_mut(&id).and_then(|it| it.process.take());
        Ok(process.context("the server does not run")?.kill().await?)
    }

    /// Repeats an attempt until it succeeds.
    pub async fn until<T>(&self, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        let began = Instant::now();
        loop {
            match attempt().await {
                Ok(done) => return Ok(done),
                Err(error) if began.elapsed() > WAIT_MAX => {
                    let logs = self
                        .servers
                        .iter()
                        .map(|(id, it)| format!("server {id}:\n{}", it.log()));
                    return Err(error.context(logs.collect::<String>()));
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    }

    pub async fn status(&self) -> Result<Status> {
        let server = self.running().next().context("no server runs")?;
        self.until(async || server.client.order(&Order::Status).await)
            .await
    }

    /// Waits until the running servers are the ones that answer, and no chunk needs a repair.
    pub async fn settle(&self) -> Result<Status> {
        self.until(async || {
            let status = self.status().await?;
            for (id, server) in &status.servers {
                let runs = self.servers.get(id).is_some_and(|it| it.process.is_some());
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
                // This also brings its view up to date.
                server
                    .client
                    .order::<serde_json::Value>(&Order::Keys)
                    .await?;
            }
            Ok(status)
        })
        .await
    }
}

#[derive(Clone, Copy)]
pub enum Role {
    Names,
    ChunksOnly,
}

/// Inverts one byte, counted from the end of a file.
pub fn damage(path: &Path, from_end: usize) -> Result<()> {
    let mut bytes = fs::read(path)?;
    *bytes
        .iter_mut()
        .nth_back(from_end)
        .context("the file is too short")? ^= 0xff;
    // In place, because a server may be reading it.
    Ok(fs::File::options()
        .write(true)
        .open(path)?
        .write_all(&bytes)?)
}
