//! The records that the metadata consists of: objects, buckets, chunks, servers and access keys.
//! [`super`] explains the terms: listed copies, write sessions, trash, sweep and scrub.
//!
//! Wall times are `u64` milliseconds since 1970. A `Duration` is a point in time on the cluster's
//! monotonic clock, which Raft replicates and which never jumps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Answer, COPIES_MIN, Map};
use crate::Result;
use crate::chunk::{ChunkId, File, FileId, ServerId, SessionId};

/// Content headers, `x-amz-meta-*` and [`TAGS`], with names in lower case.
pub type Headers = Vec<(String, String)>;

/// The header that holds an object's tags. Responses leave it out.
pub const TAGS: &str = "x-amz-tagging";

/// An algorithm of S3's `x-amz-checksum-*` headers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

/// An algorithm and a checksum in base64. A checksum of the checksums of N parts ends with `-N`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Checksum(pub Algorithm, pub String);

/// Describes the bytes of an object, or of a part of a multipart upload.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Content {
    pub size: u64,
    pub etag: String,
    pub checksum: Option<Checksum>,
    /// The chunks in order, each with its length.
    pub chunks: Vec<(ChunkId, u32)>,
    /// The wall time of the last modification.
    pub modified: u64,
    /// The log index of the command that wrote it, or last changed its tags.
    pub index: u64,
}

/// An S3 object. Its bucket maps its key to it.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Object {
    pub content: Content,
    pub headers: Headers,
    /// The sizes and checksums of its parts or appends; empty after a plain put.
    pub parts: Vec<(u64, Option<Checksum>)>,
    /// The multipart upload that made it, so that a repeated completion succeeds.
    pub upload: Option<u64>,
}

/// The full name of an object.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Name {
    pub bucket: String,
    pub key: String,
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Bucket {
    /// The wall time of its creation.
    pub created: u64,
    pub objects: Map<String, Arc<Object>>,
    /// An index for listing multipart uploads. For each key, it maps the id of each unfinished
    /// upload to the wall time at which the upload began.
    pub uploads: Map<String, Map<u64, u64>>,
    #[serde(default)]
    pub settings: BTreeMap<Setting, String>,
}

/// A setting of a bucket. Its value is a text in the syntax of S3.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Setting {
    /// The name of a region. It has no effect on where data is.
    Location,
    /// The bucket's tags, as a URL query string.
    Tags,
    /// The XML of a `CORSConfiguration`.
    Cors,
}

/// How the checksum of an object follows from those of its parts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Scope {
    /// A checksum of the parts' checksums.
    Composite,
    /// A CRC of all bytes, combined from the CRCs of the parts.
    FullObject,
}

/// An unfinished multipart upload.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Upload {
    pub name: Name,
    pub headers: Headers,
    /// The kind of checksum that the client asked for when it began the upload.
    pub checksum: Option<(Algorithm, Scope)>,
    pub began: Duration,
    /// The uploaded parts, by part number.
    pub parts: Map<u16, Content>,
}

/// An entry of the trash: a deleted or replaced object that can still be brought back.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Trashed {
    pub name: Name,
    pub object: Arc<Object>,
    /// When it was moved to the trash.
    pub since: Duration,
}

/// One listed copy of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Replica {
    pub server: ServerId,
    /// The write session in which this copy was stored.
    #[serde(rename = "shift")]
    pub session: SessionId,
    /// False once the copy has been reported as missing or damaged.
    pub is_good: bool,
}

/// A chunk's length and checksum, and the locations of its copies.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Chunk {
    pub len: u32,
    /// The CRC of its blocks' CRCs; see [`crate::chunk`].
    pub crc: u32,
    /// At most one on each server.
    pub copies: Vec<Replica>,
}

impl Chunk {
    pub fn copy_on(&self, server: ServerId) -> Option<&Replica> {
        self.copies.iter().find(|copy| copy.server == server)
    }

    /// The file that holds this chunk's copy from the write session `session`.
    pub fn file(&self, id: ChunkId, session: SessionId) -> File {
        File {
            id: FileId(id, session),
            len: self.len,
            crc: self.crc,
        }
    }
}

/// The description that a server gives of itself when it joins.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Profile {
    pub id: ServerId,
    /// A random number, chosen when its data directory was created. It tells that directory from
    /// another one with the same server id.
    pub incarnation: u64,
    /// Its failure domain, such as a rack.
    pub zone: String,
    /// The address at which other servers reach it, for chunks and all other requests but Raft's.
    ///
    /// A disaster recovery sets it to the empty string, until the server announces itself again.
    /// The recovered cluster may be a copy, and the old addresses those of the running original. So
    /// while this is empty, the address in `raft` must not be dialled either.
    pub peer: String,
    /// Its address for Raft, if it holds the metadata.
    pub raft: Option<String>,
    /// The size of its disk, which is its weight when copies are placed.
    pub disk_gib: u32,
}

impl Profile {
    /// The host of its `peer` address. Servers with the same host fail together.
    pub fn machine(&self) -> &str {
        match self.peer.rsplit_once(':').map_or("", |(host, _)| host) {
            "localhost" => "127.0.0.1",
            host => host,
        }
    }
}

/// The state of a server, as the leader has last recorded it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Health {
    Up,
    /// It answers, but its disk is full, hangs or has failed a sync.
    ReadOnly,
    /// It does not answer, but may only be restarting.
    Suspect,
    /// It has been silent for so long that its copies are replaced.
    Down,
}

/// The metadata's record of a server.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Server {
    pub profile: Profile,
    pub health: Health,
    /// When its health last changed.
    pub since: Duration,
    /// Whether its copies are being moved away, so that it can be removed.
    pub is_draining: bool,
    /// The value of [`View::scrub_ordered`] for which it has last completed a scrub.
    pub scrubbed: u64,
    /// The number of listed copies on it.
    pub copies: u64,
    /// The total size of those copies.
    pub bytes: u64,
}

impl Server {
    /// A new server, which is suspect until it answers.
    pub(super) fn new(profile: Profile, since: Duration) -> Self {
        Self {
            profile,
            health: Health::Suspect,
            since,
            is_draining: false,
            scrubbed: 0,
            copies: 0,
            bytes: 0,
        }
    }

    /// Whether the server responds, so that its copies can be read.
    pub fn answers(&self) -> bool {
        matches!(self.health, Health::Up | Health::ReadOnly)
    }

    /// Whether the server can be given new chunks.
    pub fn takes_chunks(&self) -> bool {
        self.health == Health::Up && !self.is_draining
    }
}

pub type Servers = BTreeMap<ServerId, Server>;

/// An open write session. Files that were written in it can still be listed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct WriteSession {
    pub server: ServerId,
    /// When it was opened, or last renewed or used.
    pub renewed: Duration,
    /// The server numbers the changes that it sends in this session. This is the lowest number for
    /// which it may still await an answer. A change with a lower number is refused as a duplicate.
    pub settled: u64,
    /// The answers to the applied changes from `settled` on, by number. A retried change gets its
    /// stored answer, and is not applied again.
    pub answers: BTreeMap<u64, Result<Answer>>,
}

/// The permissions of an access key. A bucket is named in full, or by a prefix and `*`.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Rights {
    pub is_admin: bool,
    /// The buckets that it may read.
    pub reads: Vec<String>,
    /// The buckets that it may create, read, write and delete.
    pub writes: Vec<String>,
}

impl Rights {
    pub fn can_read(&self, bucket: &str) -> bool {
        self.can_write(bucket) || matches_any(&self.reads, bucket)
    }

    pub fn can_write(&self, bucket: &str) -> bool {
        self.is_admin || matches_any(&self.writes, bucket)
    }
}

fn matches_any(patterns: &[String], bucket: &str) -> bool {
    patterns
        .iter()
        .any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => bucket.starts_with(prefix),
            None => pattern == bucket,
        })
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct AccessKey {
    pub secret: String,
    pub rights: Rights,
}

/// Leaves the secret out, also of the commands, views and replies that contain a key.
impl std::fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut shown = f.debug_struct("AccessKey");
        shown.field("rights", &self.rights).finish_non_exhaustive()
    }
}

/// The small part of the metadata of which every server caches a recent copy.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct View {
    /// The log index of the last command.
    pub index: u64,
    pub servers: Servers,
    /// The access keys, by id.
    pub keys: Map<String, AccessKey>,
    /// The log index of the last purge of the trash. A purged file can be deleted only once the
    /// write session that wrote it is closed. So each server watches this number, and replaces its
    /// open session when the number changes.
    pub purged: u64,
    /// The log index at which an operator last asked all servers for an immediate scrub.
    pub scrub_ordered: u64,
    /// Set when the metadata is restored or recovered. No file is deleted until the operator allows
    /// it, which clears this flag.
    pub is_restored: bool,
    /// The servers that have not compared their files with the restored metadata yet.
    pub unswept: Vec<ServerId>,
}

impl View {
    /// Whether this server is known and answers.
    pub fn answers(&self, id: ServerId) -> bool {
        self.servers.get(&id).is_some_and(Server::answers)
    }

    /// The number of a chunk's good copies on servers that answer.
    pub fn live_copies(&self, chunk: &Chunk) -> usize {
        chunk
            .copies
            .iter()
            .filter(|copy| copy.is_good && self.answers(copy.server))
            .count()
    }

    /// The servers that are not draining.
    pub fn staying(&self) -> impl Iterator<Item = &Server> {
        self.servers.values().filter(|server| !server.is_draining)
    }

    /// Whether this server is draining, or has been removed.
    pub fn is_leaving(&self, id: ServerId) -> bool {
        self.servers
            .get(&id)
            .is_none_or(|server| server.is_draining)
    }

    /// Whether enough servers take chunks for a write to succeed.
    pub fn takes_chunks(&self) -> bool {
        let writable = self.servers.values().filter(|server| server.takes_chunks());
        writable.count() >= COPIES_MIN
    }

    /// The profiles of all servers.
    pub fn profiles(&self) -> Vec<Profile> {
        self.servers
            .values()
            .map(|server| server.profile.clone())
            .collect()
    }
}

impl std::fmt::Display for Health {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Up => "up",
            Self::ReadOnly => "read-only",
            Self::Suspect => "suspect",
            Self::Down => "down",
        })
    }
}
