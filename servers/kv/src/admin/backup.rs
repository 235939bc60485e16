//! `kv backup`: copies the map of a running group into one file.
//!
//! The leader first serves a read, which ensures that it has every acknowledged write. It then
//! takes an ordinary snapshot and sends it in chunks. Writes continue meanwhile.

use core::time::Duration;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Instant as Clock;

use anyhow::{Context, anyhow, bail};
use tokio::time::sleep;

use super::cluster::shard::{Shard, call};
use super::cluster::status::Status;
use crate::base::endpoint::Endpoint;
use crate::io::access::Access;
use crate::io::client::Connection;
use crate::state::archive::{MAGIC, Origin};
use resp::reply::Reply;

/// How long to look for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the leader may take to save its map.
const SAVING_TIME_MAX: Duration = Duration::from_secs(600);
const RETRY_DELAY: Duration = Duration::from_millis(100);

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
            return save_from(leader, path).await;
        }
    }
    // A read of a key could be redirected to another shard.
    let (leader, _) = Shard::of(member, access).await?.leader().await?;
    let saved = save_from(leader, path).await?;
    Ok(format!(
        "{saved}; that is only one shard, and `kv cluster backup` saves all"
    ))
}

/// Earlier releases answer with an error.
async fn is_shard(node: &mut Connection) -> anyhow::Result<bool> {
    let status = call(node, &["SHARD", "STATUS"]).await?.parse();
    Ok(status.is_ok_and(|status: Status| status.identity.is_some()))
}

/// As [`save`], from a leader that has just answered a linearizable read.
pub(super) async fn save_from(mut leader: Connection, path: &Path) -> anyhow::Result<String> {
    let shown = path.display();
    let origin = begin(&mut leader).await?;
    let mut name = path.as_os_str().to_owned();
    name.push(".part");
    let part = Path::new(&name);
    let copied = copy(&mut leader, &origin, part).await;
    let copied = copied.and_then(|()| Ok(fs::rename(part, path)?));
    copied
        .inspect_err(|_| drop(fs::remove_file(part)))
        .with_context(|| format!("there is no backup in {shown}"))?;
    let (group, last, size) = (origin.group, origin.snapshot.last, origin.snapshot.size);
    Ok(format!(
        "{shown} holds a snapshot of group {group:016x} as of entry {}, {size} bytes",
        last.index
    ))
}

/// What a node answers, or the text of its error.
type Answer = Result<Vec<u8>, String>;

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

/// The leader, after it has proved that it is one.
async fn find_leader(mut member: Endpoint, access: &Access) -> anyhow::Result<Connection> {
    let end = Clock::now() + LEADER_TIMEOUT;
    loop {
        let mut connection = access.open(&member).await?;
        let text = match ask(&mut connection, &["EXISTS", "kv"]).await? {
            Ok(_) => return Ok(connection),
            Err(text) => text,
        };
        let words: Vec<&str> = text.split(' ').collect();
        match words.as_slice() {
            ["MOVED", _, address] => {
                member = address.parse().map_err(|error: String| anyhow!(error))?
            }
            ["CLUSTERDOWN" | "TRYAGAIN" | "LOADING", ..] => {}
            _ => bail!("{member} refuses: {text}"),
        }
        if Clock::now() > end {
            bail!("the group has no leader: {text}");
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Lets a node save its map, with everything that it has now.
async fn begin(node: &mut Connection) -> anyhow::Result<Origin> {
    let end = Clock::now() + SAVING_TIME_MAX;
    let refused = |text: String| anyhow!("the leader refuses to send a snapshot: {text}");
    let place = ask(node, &["RAFT.BACKUP"]).await?.map_err(refused)?;
    let place = String::from_utf8(place)?;
    loop {
        match ask(node, &["RAFT.BACKUP", &place]).await? {
            Ok(origin) => return String::from_utf8(origin)?.parse(),
            Err(text) if text.starts_with("TRYAGAIN") && Clock::now() < end => {
                sleep(RETRY_DELAY).await;
            }
            Err(text) => return Err(refused(text)),
        }
    }
}

async fn copy(node: &mut Connection, origin: &Origin, path: &Path) -> anyhow::Result<()> {
    // One that an earlier attempt has left is of no use.
    let mut file = File::create(path)?;
    file.write_all(format!("{MAGIC}{origin}\n").as_bytes())?;
    let snapshot = origin.snapshot;
    let (place, checksum) = (
        snapshot.last.index.to_string(),
        snapshot.checksum.to_string(),
    );
    let (mut len, mut sum) = (0, Sum::default());
    while len < snapshot.size {
        let words = ["RAFT.BACKUP", &place, &checksum, &len.to_string()];
        let piece = ask(node, &words).await?.map_err(|text| anyhow!(text))?;
        if piece.is_empty() {
            bail!("it ends after {len} bytes");
        }
        len += piece.len() as u64;
        sum.update(&piece);
        file.write_all(&piece)?;
    }
    if !sum.check() {
        bail!("the snapshot was corrupted in transit or at the leader");
    }
    Ok(file.sync_all()?)
}

/// Checks a map while it passes: it ends with the checksum of everything before.
#[derive(Default)]
struct Sum {
    hasher: crc32fast::Hasher,
    /// The last bytes, which may be the checksum.
    end: Vec<u8>,
}

impl Sum {
    fn update(&mut self, piece: &[u8]) {
        self.end.extend_from_slice(piece);
        let body = self.end.len().saturating_sub(size_of::<u32>());
        self.hasher.update(self.end.get(..body).unwrap_or_default());
        self.end.drain(..body);
    }

    fn check(self) -> bool {
        self.hasher.finalize().to_le_bytes().as_slice() == self.end
    }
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
            let mut sum = Sum::default();
            map.chunks(len).for_each(|piece| sum.update(piece));
            sum.check()
        };
        for len in 1..=map.len() {
            assert!(is_right(&map, len));
            assert!(!is_right(&map[1..], len) && !is_right(&map[..13], len));
        }
    }
}
