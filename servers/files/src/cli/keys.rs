//! `files key`: adds, lists and removes S3 access keys, which are stored in the metadata.
//!
//! The command normally sends a request that is signed with an admin key. An operator who has lost
//! all keys uses `key add --dir` instead. That writes the new key to a file in a server's
//! directory, and the server adds it to the metadata (see `server::rescue`).

use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::{ArgGroup, Args, Subcommand};
use node_io::Folder;

use super::Endpoint;
use crate::AdminRequest;
use crate::client::Key;
use crate::metadata::{AccessKey, Rights};
use crate::server::directory::{self, KEY_PREFIX, SERVERS};

/// How long `key add --dir` waits for a running server.
const WAIT_MAX: Duration = Duration::from_secs(30);

#[derive(Args)]
pub(super) struct Keys {
    #[command(subcommand)]
    action: KeyAction,
}

#[derive(Subcommand)]
enum KeyAction {
    /// Make a key, and print it. Its secret is not shown again.
    #[command(group = ArgGroup::new("rights").required(true).multiple(true))]
    Add {
        /// It may read these buckets. `logs-*` names all that begin so.
        #[arg(long, group = "rights", value_name = "BUCKET,...", value_delimiter = ',', value_parser = pattern)]
        read: Vec<String>,
        /// It may create, read, write and delete these buckets.
        #[arg(long, group = "rights", value_name = "BUCKET,...", value_delimiter = ',', value_parser = pattern)]
        write: Vec<String>,
        /// It may do everything, and run the commands of `files`.
        #[arg(long, group = "rights")]
        admin: bool,
        /// Without a key: let the server with this directory add it. It may be running.
        #[arg(long, value_name = "DIRECTORY")]
        dir: Option<PathBuf>,
    },
    /// List the keys and their rights.
    List,
    /// Remove a key. All servers refuse it within two seconds.
    Remove {
        /// Its AWS_ACCESS_KEY_ID.
        id: String,
    },
}

/// Parses a bucket name, or a prefix followed by `*`.
fn pattern(text: &str) -> Result<String, &'static str> {
    // A prefix is valid if it can be completed to a valid name, which has at least 3 characters.
    let example = text
        .strip_suffix('*')
        .map_or(text.to_owned(), |prefix| format!("{prefix}aaa"));
    s3s::path::check_bucket_name(&example)
        .then(|| text.to_owned())
        .ok_or("give the name of a bucket, or its beginning and *")
}

impl Keys {
    pub(super) async fn run(self, endpoint: Endpoint) -> Result<()> {
        match self.action {
            KeyAction::Add {
                read,
                write,
                admin,
                dir,
            } => {
                let rights = Rights {
                    is_admin: admin,
                    reads: read,
                    writes: write,
                };
                if let Some(dir) = dir {
                    return add_via_directory(&dir, rights).await;
                }
                let key = Key::random()?;
                let secret = key.secret.clone();
                let request = AdminRequest::Key(key.id.clone(), Some(AccessKey { secret, rights }));
                endpoint.client()?.order::<()>(&request).await?;
                say!("{}", key.exports());
            }
            KeyAction::List => {
                let keys: Vec<(String, Rights)> =
                    endpoint.client()?.order(&AdminRequest::Keys).await?;
                for (id, rights) in keys {
                    if rights.is_admin {
                        say!("{id}  administers");
                    } else {
                        say!("{id}  reads {:?}  writes {:?}", rights.reads, rights.writes);
                    }
                }
            }
            KeyAction::Remove { id } => {
                endpoint
                    .client()?
                    .order(&AdminRequest::Key(id, None))
                    .await?
            }
        }
        Ok(())
    }
}

/// Writes a new key into a server's directory, and returns the key and its file. This takes no
/// lock, so the server may be running.
pub(super) fn leave_key(dir: &Path, rights: Rights) -> Result<(Key, PathBuf)> {
    let unusable = || format!("cannot leave a key in {}", dir.display());
    ensure!(
        dir.join(SERVERS).try_exists().with_context(unusable)?,
        "{} is not the directory of a server",
        dir.display()
    );

    let key = Key::random()?;
    let name = format!("{KEY_PREFIX}{}", key.id);
    let secret = key.secret.clone();
    let mut folder = Folder::unlocked(dir).private();
    directory::store(&mut folder, &name, &AccessKey { secret, rights }).with_context(unusable)?;

    let file = dir.join(name);
    let owner = dir.join(SERVERS).metadata()?.uid();
    // Under `sudo` the file would belong to root, and the server could not read it. For any other
    // user this call may fail, which is ignored.
    let _ = chown(&file, Some(owner), None);
    Ok((key, file))
}

/// `key add --dir`: leaves a key in the directory, and waits for a running server to add it.
async fn add_via_directory(dir: &Path, rights: Rights) -> Result<()> {
    let (key, file) = leave_key(dir, rights)?;
    say!("{}", key.exports());

    // A running server holds the directory's lock, and removes the file once it has added the key.
    let is_running = Folder::open(dir).is_err_and(|error| error.kind() == ErrorKind::ResourceBusy);
    let began = Instant::now();
    while is_running && file.exists() && began.elapsed() < WAIT_MAX {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    if file.exists() {
        eprintln!(
            "The key is not valid yet. The server adds it once it runs and reaches a majority, and \
             then removes {}. Its log says why if it cannot.",
            file.display()
        );
    }
    Ok(())
}
