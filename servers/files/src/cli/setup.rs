//! `files init` and `files join`, which prepare a server's data directory for `files serve`.
//!
//! `init` bootstraps a cluster: it runs a temporary Raft node with a single member, and commits the
//! first server and an admin key. `join` registers a further server with a running cluster.
//! Messages call the metadata that Raft replicates "the names".

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use raft_driver::server::{Builder, Settings};

use crate::AdminRequest;
use crate::client::{Client, Key};
use crate::metadata::{AccessKey, Answer, Change, Command, Metadata, Profile, Rights};
use crate::server::directory::{self, Contacts, Directory, METADATA_FOLDER};
use crate::server::options::address;
use crate::server::space::size_gib;
use crate::wire::take;

/// The timeout of calls to the temporary Raft node that `init` and a recovery run.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// The answer to a join, which is a JSON array.
#[derive(serde::Deserialize)]
struct Joined {
    cluster: u64,
    all: Vec<Profile>,
    /// The id on the port for chunks, if the cluster is a copy.
    #[serde(default)]
    copy: Option<u64>,
}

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
    /// What fails together, such as a rack. The copies of a chunk go to different zones, and within
    /// a zone to different machines, which the hosts of --peer tell apart.
    #[arg(long, value_name = "NAME", default_value = "default", value_parser = zone)]
    zone: String,
}

#[derive(Args)]
pub(super) struct FirstServer {
    #[command(flatten)]
    server: NewServer,
    /// Take the admin key from $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY, and do not print it.
    #[arg(long)]
    key_from_env: bool,
}

impl FirstServer {
    pub(super) async fn init(self) -> Result<()> {
        if self.key_from_env {
            self.server.init(&chosen_key()?).await?;
        } else {
            let key = Key::random()?;
            self.server.init(&key).await?;
            say!("{}", key.exports());
        }
        eprintln!("Keep this key. Now run `files serve`, and let two more servers join.");
        Ok(())
    }
}

/// Reads the admin key from the environment. Its id must be alphanumeric, because it appears
/// between delimiters in each `Authorization` header. Its secret must be long, or it could be
/// guessed from a signature.
fn chosen_key() -> Result<Key> {
    let key = super::key_from_environment()
        .context("--key-from-env needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?;
    ensure!(
        key.id.len() <= 128 && key.id.bytes().all(|byte| byte.is_ascii_alphanumeric()),
        "AWS_ACCESS_KEY_ID has to be at most 128 ASCII letters and digits"
    );
    ensure!(
        (20..=128).contains(&key.secret.len()),
        "AWS_SECRET_ACCESS_KEY has to have 20 to 128 bytes; try `openssl rand -hex 20`"
    );
    Ok(key)
}

/// Parses the name of a zone.
fn zone(text: &str) -> Result<String, &'static str> {
    let is_plain =
        (1..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    if is_plain {
        Ok(text.to_owned())
    } else {
        Err("a zone has 1 to 64 ASCII characters, without blanks")
    }
}

/// Returns a builder for a temporary Raft node that is the only member, and the server's Raft
/// address. The node announces that address, but listens on a random loopback port, so that no
/// other server can reach it.
pub(super) fn single_member_raft(own: &Profile, path: &Path) -> Result<(Builder, String)> {
    let address = own
        .raft
        .clone()
        .context("this needs a server that holds the names, with --raft")?;
    let builder = directory::raft(own.id, path, &address, Settings::new()).listen("127.0.0.1:0");
    Ok((builder.postpone_intent(), address))
}

impl NewServer {
    /// Builds the description that this server gives to the cluster.
    fn profile(&self, incarnation: u64) -> Result<Profile> {
        ensure!(
            self.raft.as_ref() != Some(&self.peer),
            "--peer and --raft need different ports"
        );
        Ok(Profile {
            id: self.id,
            incarnation,
            zone: self.zone.clone(),
            peer: self.peer.clone(),
            raft: self.raft.clone(),
            disk_gib: size_gib(&self.dir)?,
        })
    }

    /// Bootstraps a cluster whose metadata has this server and one admin key.
    async fn init(self, key: &Key) -> Result<()> {
        let (folder, incarnation) = Directory::claim(&self.dir)?;
        let own = self.profile(incarnation)?;
        let (builder, address) = single_member_raft(&own, &self.dir.join(METADATA_FOLDER))?;
        let raft = builder
            .bootstrap(&[(own.id, address)], Metadata::default())?
            .with_timeout(TIMEOUT);
        raft.execute(&Command::Join(own.clone())).await??;

        // Adding a key is a `Change`, and every change is sent in a write session, which numbers
        // it.
        let session = take!(Answer::Id, raft.execute(&Command::Open(own.id)).await??);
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
            session,
            number: 1,
            settled: 1,
            change,
        })
        .await??;
        raft.shutdown().await?;

        let cluster = node_io::random()?;
        Directory::create(
            folder,
            cluster,
            &Contacts::new(own.clone(), vec![own]),
            None,
        )
    }

    /// Registers this server with a running cluster, and prepares its directory.
    pub(super) async fn join(self, client: &Client) -> Result<()> {
        let (folder, incarnation) = Directory::claim(&self.dir)?;
        let own = self.profile(incarnation)?;
        let Joined { cluster, all, copy } = client.order(&AdminRequest::Join(own.clone())).await?;
        Directory::create(
            folder,
            cluster,
            &Contacts::new(own, all),
            copy.map(node_io::ClusterId::new),
        )?;
        say!(
            "Server {} has joined cluster {cluster:016x}. Now run `files serve`.",
            self.id
        );
        Ok(())
    }
}
