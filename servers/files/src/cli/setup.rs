//! The commands that prepare a directory: `init`, `join` and `restore`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use node_io::peer::tokio::dial;
use node_io::peer::{self, Closed, Dialer, History, Peers, Refusal};
use node_io::{ClusterId, Directory as _, Identity};
use raft_driver::server::{Builder, Settings};
use tracing::instrument::WithSubscriber as _;
use tracing::subscriber::NoSubscriber;

use crate::Order;
use crate::client::{Client, Key};
use crate::names::{AccessKey, Answer, Change, Command, Names, Profile, Rights};
use crate::server::directory::{self, Contacts, Directory, NAMES};
use crate::server::disk::{Disk, FOLDERS, space};
use crate::server::options::address;
use crate::wire::take;

const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Args)]
pub(super) struct NewServer {
    /// An empty directory, on the disk that is to hold the chunks.
    #[arg(long, value_name = "DIRECTORY")]
    dir: PathBuf,
    /// A number that no server of the cluster has ever had.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    id: u64,
    /// Where other servers send and fetch chunks.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    peer: String,
    /// Where the other servers that hold the names reach this one. Three or five should hold them.
    #[arg(long, value_name = "HOST:PORT", value_parser = address, required_unless_present = "chunks_only")]
    raft: Option<String>,
    /// Hold no names, and ask other servers for them.
    #[arg(long, conflicts_with = "raft")]
    chunks_only: bool,
    /// What fails together, such as a rack. The copies of a chunk go to different zones.
    #[arg(long, value_name = "NAME", default_value = "default", value_parser = zone)]
    zone: String,
}

fn zone(text: &str) -> Result<String, &'static str> {
    let is_plain = (1..=64).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_graphic());
    is_plain
        .then(|| text.to_owned())
        .ok_or("a zone has 1 to 64 ASCII characters, without blanks")
}

/// A Raft node that is the only member, and that no other server can reach.
fn alone(own: &Profile, path: &Path) -> Result<(Builder, String)> {
    let address = own
        .raft
        .clone()
        .context("this needs a server that holds the names, with --raft")?;
    Ok((
        directory::raft(own.id, path, &address, Settings::new()).listen("127.0.0.1:0"),
        address,
    ))
}

impl NewServer {
    fn profile(&self) -> Result<Profile> {
        ensure!(
            self.raft.as_ref() != Some(&self.peer),
            "--peer and --raft need different ports"
        );
        Ok(Profile {
            id: self.id,
            incarnation: node_io::random()?,
            zone: self.zone.clone(),
            peer: self.peer.clone(),
            raft: self.raft.clone(),
            disk_gib: space(&self.dir)?.0,
        })
    }

    pub(super) async fn init(self) -> Result<()> {
        let (folder, own, key) = (
            Directory::claim(&self.dir)?,
            self.profile()?,
            Key::random()?,
        );
        let (builder, address) = alone(&own, &self.dir.join(NAMES))?;
        let raft = builder
            .bootstrap(&[(own.id, address)], Names::default())?
            .with_timeout(TIMEOUT);
        raft.execute(&Command::Join(own.clone())).await??;
        let shift = take!(Answer::Id, raft.execute(&Command::Open(own.id)).await??);
        let rights = Rights {
            is_admin: true,
            ..Rights::default()
        };
        let change = Change::Key(
            key.id.clone(),
            Some(AccessKey {
                secret: key.secret.clone(),
                rights,
            }),
        );
        raft.execute(&Command::Change {
            shift,
            number: 1,
            settled: 1,
            change,
        })
        .await??;
        raft.shutdown().await?;
        Directory::create(
            folder,
            node_io::random()?,
            &Contacts {
                all: vec![own.clone()],
                own,
            },
        )?;
        say!("{}", key.exports());
        eprintln!("Keep this key. Now run `files serve`, and let two more servers join.");
        Ok(())
    }

    pub(super) async fn join(self, client: &Client) -> Result<()> {
        let (folder, own) = (Directory::claim(&self.dir)?, self.profile()?);
        let (cluster, all) = client.order(&Order::Join(own.clone())).await?;
        Directory::create(folder, cluster, &Contacts { own, all })?;
        say!(
            "Server {} has joined cluster {cluster:016x}. Now run `files serve`.",
            self.id
        );
        Ok(())
    }
}

#[derive(Args)]
#[command(group = clap::ArgGroup::new("source").required(true))]
pub(super) struct Restore {
    /// The directory of a stopped server that holds the names.
    #[arg(long, value_name = "DIRECTORY")]
    dir: PathBuf,
    /// The backup. Stop all servers first, and give it to one only.
    #[arg(long, value_name = "FILE", group = "source")]
    from: Option<PathBuf>,
    /// Set this server's names aside, so that it gets those of the others when it starts.
    #[arg(long, group = "source")]
    follow: bool,
}

/// Fails if one of these servers holds the names and is running: restored names would be a second
/// Raft group beside its own.
///
/// It dials as a node of another cluster. That changes nothing at a server, whose refusal names its
/// cluster. One that speaks TLS or hangs does not say whose it is, and counts as running.
async fn ensure_stopped(directory: &Directory, servers: &[Profile]) -> Result<()> {
    let stranger = Identity {
        cluster: Some(ClusterId::new(!directory.cluster)),
        ..directory.identity.clone()
    };
    let settings = peer::Settings::new(&directory.contacts.own.peer);
    let peers = Peers::new(stranger, settings, History::default(), node_io::random()?)?;
    let cluster = ClusterId::new(directory.cluster).to_string();
    for server in servers.iter().filter(|it| it.raft.is_some()) {
        let mut dialer = Dialer::new(&peers, None);
        // The refusal is expected, so it is not logged.
        let dialled = dial(&mut dialer, &server.peer, &[]).with_subscriber(NoSubscriber::new());
        let state = match dialled.await {
            Err(Closed::RefusedByPeer(why)) if why.contains(&cluster) => "is still running",
            Err(Closed::Refused(Refusal::UnexpectedTls) | Closed::Silent) => "seems to be running",
            _ => continue,
        };
        bail!(
            "server {} {state} at {}, and a restore beside it would split the cluster; nothing was \
             changed. To go back to the backup, stop all servers first. To replace only this \
             server's names while a majority runs, use `files restore --follow`",
            server.id,
            server.peer
        );
    }
    Ok(())
}

impl Restore {
    pub(super) async fn run(self) -> Result<()> {
        let mut directory = Directory::open(&self.dir)?;
        if self.from.is_some() {
            ensure_stopped(&directory, &directory.contacts.all).await?;
        }
        let (names, new) = (
            self.dir.join(NAMES),
            tempfile::Builder::new()
                .prefix("restore-")
                .tempdir_in(&self.dir)?,
        );
        if let Some(backup) = &self.from {
            self.load(&directory, backup, new.path()).await?;
        }
        if names.exists() {
            let aside = (1..u32::MAX)
                .map(|it| names.with_extension(format!("old-{it}")))
                .find(|it| !it.exists());
            let aside = aside.context("there are too many folders of old names")?;
            fs::rename(&names, &aside)?;
            say!(
                "The old names are in {}; delete them when all is well.",
                aside.display()
            );
        }
        fs::rename(new.keep(), names)?;
        directory.folder.sync_names()?;
        if !self.follow {
            say!(
                "Run `files restore --follow` at every other server that holds the names, then start all."
            );
            say!("No file is deleted until you run `files purge --after-restore`.");
        }
        Ok(())
    }

    async fn load(&self, directory: &Directory, backup: &Path, into: &Path) -> Result<()> {
        let (own, disk) = (
            &directory.contacts.own,
            Disk::open(&self.dir, directory.cluster)?,
        );
        ensure!(backup.is_file(), "{} is no file", backup.display());
        // The driver's cure is for a damaged directory, and would lose the chunks here.
        let explain = |error: std::io::Error| {
            let why = error.to_string();
            let cause = why.split(';').next().unwrap_or_default();
            anyhow::anyhow!(
                "{cause}; nothing was changed. A backup is binary: copy it again, or take another"
            )
        };
        let raft = alone(own, into)?
            .0
            .restore(backup, Names::default())
            .map_err(explain)?
            .with_timeout(TIMEOUT);
        let servers = raft.read(|names| names.view.servers.clone()).await?;
        let mut saved: Vec<_> = servers.into_values().map(|it| it.profile).collect();
        ensure!(
            saved.iter().any(|it| directory.contacts.knows(it)),
            "the backup knows none of this cluster's servers; is it of another cluster?"
        );
        // This server may have been off while others joined or moved.
        saved.retain(|it| !directory.contacts.all.contains(it));
        if let Err(refusal) = ensure_stopped(directory, &saved).await {
            raft.shutdown().await?;
            return Err(refusal);
        }
        let mut seen = 0;
        for folder in 0..FOLDERS {
            seen = disk
                .list(folder)
                .await?
                .iter()
                .fold(seen, |seen, it| it.1.max(seen));
        }
        // No cluster opens 2^32 shifts, so this is above those on the other disks too. The random
        // part keeps two restores of one backup apart.
        let gap = (1 << 32) + (node_io::random()? >> 16);
        raft.execute(&Command::Restored { seen, gap }).await??;
        raft.execute(&Command::Join(own.clone())).await??;
        Ok(raft.shutdown().await?)
    }
}
