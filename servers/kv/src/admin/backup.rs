//! `kv backup`: copies the key-value map of a running group into one file, in the format of
//! [`archive`](crate::state::archive). `kv restore` reads that file.
//!
//! The leader first serves a read, which ensures that it has every acknowledged write. It then
//! takes an ordinary snapshot and sends it in chunks. Writes continue meanwhile.
//!
//! A backup has all keys, so the command refuses a shard that lacks some hash slots.
//!
//! The transfer uses three forms of `RAFT.BACKUP`. Without arguments, it requests a snapshot and
//! returns the applied index. With that index, it returns the snapshot's [`Origin`] once the
//! snapshot is saved. With the snapshot's index, its checksum and an offset, it returns a chunk.

use core::time::Duration;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use anyhow::{Context, anyhow, bail, ensure};
use crc32fast::Hasher;
use hashring::interop::redis::SLOTS;
use tokio::time::sleep;

use super::cluster::shard::Shard;
use super::cluster::status::Status;
use crate::base::endpoint::Endpoint;
use crate::base::watch::Instant;
use crate::io::access::Access;
use crate::io::client::Connection;
use crate::state::archive::{MAGIC, Origin};
use resp::reply::Reply;

/// How long to look for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the leader may take to save its snapshot.
const SAVING_TIME_MAX: Duration = Duration::from_secs(600);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The keys that a file has to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// Those of all slots.
    AllSlots,
    /// Those of one shard, as a part of a cluster's backup.
    OneShard,
}

/// Copies the map of the group that `member` belongs to into a new file, and returns a summary
/// line.
///
/// # Errors
/// The reason, in one line. No file is left behind.
pub async fn save(member: &Endpoint, access: &Access, path: &Path) -> anyhow::Result<String> {
    let shown = path.display();
    if path.exists() {
        bail!("{shown} already exists");
    }

    if !is_shard(&mut access.open(member).await?).await? {
        let mut leader = find_leader(member.clone(), access).await?;
        // A member that is catching up may not have known that it belongs to a shard.
        if !is_shard(&mut leader).await? {
            return save_from(leader, access, path, Extent::AllSlots).await;
        }
    }

    // The group is a shard. `find_leader` reads a key, which could be redirected to another shard,
    // so the leader is found through the member list.
    let (mut leader, _) = Shard::of(member, access).await?.leader().await?;
    check_all_slots(&mut leader).await?;
    save_from(leader, access, path, Extent::AllSlots).await
}

/// Fails if the group of `leader` is a shard that lacks some slots.
async fn check_all_slots(leader: &mut Connection) -> anyhow::Result<()> {
    let status: Status = leader.ask(&["SHARD", "STATUS"]).await?.parse()?;
    let owned = status.slots.len();
    ensure!(
        status.identity.is_none() || owned == usize::from(SLOTS),
        "this group is a shard with {owned} of the {SLOTS} slots, so its backup would lack keys: \
         use `kv cluster backup`"
    );
    Ok(())
}

/// Whether the node's group is one shard of a cluster. A node that is catching up answers with an
/// error, which counts as no.
async fn is_shard(node: &mut Connection) -> anyhow::Result<bool> {
    let status = node.ask(&["SHARD", "STATUS"]).await?.parse();
    Ok(status.is_ok_and(|status: Status| status.identity.is_some()))
}

/// Downloads a snapshot from `leader` into the file `path`, and returns a summary line. The leader
/// must just have answered a linearizable read, so that it has every acknowledged write.
pub(super) async fn save_from(
    mut leader: Connection,
    access: &Access,
    path: &Path,
    extent: Extent,
) -> anyhow::Result<String> {
    let shown = path.display();
    let mut origin = request_snapshot(&mut leader).await?;
    // A slot may have left before the snapshot was taken.
    if extent == Extent::AllSlots {
        check_all_slots(&mut leader).await?;
    }
    let status = leader
        .call(&[b"RAFT.STATUS"], crate::io::status::Status::parse)
        .await??;
    origin.offset = status.field("clock-offset-ms").map_or(Ok(0), str::parse)?;
    // A node accepts a password only if it has one.
    origin.has_password = access.password.is_some();

    // Download under a temporary name, so that `path` never holds an incomplete backup.
    let mut name = path.as_os_str().to_owned();
    name.push(".part");
    let part = Path::new(&name);
    let downloaded = download(&mut leader, &origin, part).await;
    let downloaded = downloaded.and_then(|()| Ok(fs::rename(part, path)?));
    downloaded
        .inspect_err(|_| drop(fs::remove_file(part)))
        .with_context(|| format!("cannot save a backup to {shown}"))?;

    // Sync the directory, or a power cut could undo the rename after success was reported.
    File::open(path.with_file_name("."))
        .and_then(|folder| folder.sync_all())
        .with_context(|| format!("{shown} is written, but its folder cannot be synced"))?;

    let Origin {
        group, snapshot, ..
    } = origin;
    Ok(format!(
        "{shown} holds a snapshot of group {group:016x} as of entry {}, {} bytes",
        snapshot.last.index, snapshot.size
    ))
}

/// A node's reply, or the text of its error reply.
type Answer = Result<Vec<u8>, String>;

/// Sends a request. The outer error means that the connection failed.
async fn ask(node: &mut Connection, words: &[&str]) -> anyhow::Result<Answer> {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let answer = |reply: &Reply<'_>| match reply {
        Reply::Bulk(bytes) => Ok(bytes.to_vec()),
        Reply::Integer(number) => Ok(number.to_string().into_bytes()),
        Reply::Error(text) => Err(String::from_utf8_lossy(text).into_owned()),
        other => Err(format!("ERR {other:?} was not expected")),
    };
    Ok(node.call(&words, answer).await?)
}

/// Follows redirections until a node serves a read, which proves that it is the leader.
async fn find_leader(mut member: Endpoint, access: &Access) -> anyhow::Result<Connection> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    loop {
        let mut connection = access.open(&member).await?;
        // Any key will do: only the success of the read matters.
        let text = match ask(&mut connection, &["EXISTS", "kv"]).await? {
            Ok(_) => return Ok(connection),
            Err(text) => text,
        };

        match Vec::from_iter(text.split(' '))[..] {
            ["MOVED", _, address] => member = address.parse().map_err(anyhow::Error::msg)?,
            ["CLUSTERDOWN" | "TRYAGAIN" | "LOADING", ..] => {}
            _ => bail!("{member} refuses: {text}"),
        }

        if Instant::now() > deadline {
            bail!("the group has no leader: {text}");
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Asks a node for a snapshot with all entries that it has applied, and waits until it is saved.
/// Returns the snapshot's group, log position, size and checksum.
async fn request_snapshot(node: &mut Connection) -> anyhow::Result<Origin> {
    let deadline = Instant::now() + SAVING_TIME_MAX;
    let refused = |text: String| anyhow!("the leader refuses to send a snapshot: {text}");
    let index = ask(node, &["RAFT.BACKUP"]).await?.map_err(refused)?;
    let index = String::from_utf8(index)?;

    loop {
        match ask(node, &["RAFT.BACKUP", &index]).await? {
            Ok(origin) => return String::from_utf8(origin)?.parse(),
            Err(text) if text.starts_with("TRYAGAIN") && Instant::now() < deadline => {
                sleep(RETRY_DELAY).await;
            }
            Err(text) => return Err(refused(text)),
        }
    }
}

/// Writes the header line and the snapshot to `path`, verifies the checksum, and syncs the file.
async fn download(node: &mut Connection, origin: &Origin, path: &Path) -> anyhow::Result<()> {
    // This overwrites any partial file that an earlier attempt has left.
    let mut file = node_io::private::create_file(path)?;
    file.write_all(format!("{MAGIC}{origin}\n").as_bytes())?;

    let snapshot = origin.snapshot;
    let index = snapshot.last.index.to_string();
    let checksum = snapshot.checksum.to_string();
    let mut len = 0;
    let mut hasher = Hasher::new();
    while len < snapshot.size {
        let words = ["RAFT.BACKUP", &index, &checksum, &len.to_string()];
        let chunk = ask(node, &words).await?.map_err(|text| anyhow!(text))?;
        if chunk.is_empty() {
            bail!("it ends after {len} bytes");
        }
        len += chunk.len() as u64;
        hasher.update(&chunk);
        file.write_all(&chunk)?;
    }

    if !is_intact(hasher) {
        bail!("the snapshot was corrupted in transit or at the leader");
    }
    Ok(file.sync_all()?)
}

/// Whether the last four of the hashed bytes are the CRC-32 of all bytes before them, as in a
/// snapshot. Exactly then the CRC-32 of the whole is a constant, the *residue*.
fn is_intact(hasher: Hasher) -> bool {
    hasher.finalize() == 0x2144_df1c
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_noticed_however_a_map_is_cut() {
        let map = [
            &b"0123456789"[..],
            &crc32fast::hash(b"0123456789").to_le_bytes(),
        ]
        .concat();
        let is_right = |map: &[u8], len| {
            let mut hasher = Hasher::new();
            map.chunks(len).for_each(|chunk| hasher.update(chunk));
            is_intact(hasher)
        };
        for len in 1..=map.len() {
            assert!(is_right(&map, len));
            assert!(!is_right(&map[1..], len) && !is_right(&map[..13], len));
        }
    }
}
