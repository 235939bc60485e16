//! The records that the names consist of. Times of day are milliseconds since 1970; a `Duration`
//! is a reading of the cluster's own clock, which never jumps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Answer, Map};
use crate::Result;
use crate::chunk::{ChunkId, File, FileId, ServerId, ShiftId};

/// Content headers, `x-amz-meta-*` and [`TAGS`], with names in lower case.
pub type Headers = Vec<(String, String)>;

/// The header that holds an object's tags. Responses leave it out.
pub const TAGS: &str = "x-amz-tagging";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

/// In base64. A checksum of the checksums of N parts ends with `-N`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Checksum(pub Algorithm, pub String);

/// The bytes of an object or of a part.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Content {
    pub size: u64,
    pub etag: String,
    pub checksum: Option<Checksum>,
    /// With their lengths.
    pub chunks: Vec<(ChunkId, u32)>,
    pub modified: u64,
    /// The index of the command that wrote it, or last changed its tags.
    pub index: u64,
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Object {
    pub content: Content,
    pub headers: Headers,
    /// The sizes and checksums of its parts or appends; empty after a plain put.
    pub parts: Vec<(u64, Option<Checksum>)>,
    /// The upload that made it, so that a repeated "complete" succeeds.
    pub upload: Option<u64>,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Name {
    pub bucket: String,
    pub key: String,
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Bucket {
    pub created: u64,
    pub objects: Map<String, Arc<Object>>,
    /// For each key, the ids of its uploads and when they began.
    pub uploads: Map<String, Map<u64, u64>>,
    #[serde(default)]
    pub settings: BTreeMap<Setting, String>,
}

/// What a bucket can be given. The values are texts in the syntax of S3.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Setting {
    /// The name of a region. It has no effect on where data is.
    Location,
    /// A query string.
    Tags,
    /// The XML of a `CORSConfiguration`.
    Cors,
}

/// How the checksum of an object follows from those of its parts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Scope {
    Composite,
    FullObject,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Upload {
    pub name: Name,
    pub headers: Headers,
    pub checksum: Option<(Algorithm, Scope)>,
    pub began: Duration,
    pub parts: Map<u16, Content>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Trashed {
    pub name: Name,
    pub object: Arc<Object>,
    pub since: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Replica {
    pub server: ServerId,
    pub shift: ShiftId,
    pub is_good: bool,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Chunk {
    pub len: u32,
    pub crc: u32,
    /// At most one on each server.
    pub copies: Vec<Replica>,
}

impl Chunk {
    pub fn copy_on(&self, server: ServerId) -> Option<&Replica> {
        self.copies.iter().find(|it| it.server == server)
    }

    pub fn file(&self, id: ChunkId, shift: ShiftId) -> File {
        let (id, len, crc) = (FileId(id, shift), self.len, self.crc);
        File { id, len, crc }
    }
}

/// What a server says of itself.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Profile {
    pub id: ServerId,
    /// Tells its directory from another one with the same id.
    pub incarnation: u64,
    pub zone: String,
    pub peer: String,
    /// Its address for Raft, if it holds the names.
    pub raft: Option<String>,
    pub disk_gib: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Health {
    Up,
    /// It answers, but its disk is full, hangs or has failed a sync.
    ReadOnly,
    Suspect,
    /// It has been silent for so long that its copies are replaced.
    Down,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Server {
    pub profile: Profile,
    pub health: Health,
    /// When its health last changed.
    pub since: Duration,
    pub is_draining: bool,
    /// The last order to scrub that it has carried out.
    pub scrubbed: u64,
    pub copies: u64,
    pub bytes: u64,
}

impl Server {
    /// One that has not answered yet.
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

    pub fn answers(&self) -> bool {
        matches!(self.health, Health::Up | Health::ReadOnly)
    }
}

pub type Servers = BTreeMap<ServerId, Server>;

/// While a shift is open, files that were written in it can still be listed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Shift {
    pub server: ServerId,
    pub renewed: Duration,
    /// The server no longer waits for changes with lower numbers.
    pub settled: u64,
    pub answers: BTreeMap<u64, Result<Answer>>,
}

/// What a key may do. A bucket is named in full, or by a prefix and `*`.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Rights {
    pub is_admin: bool,
    pub reads: Vec<String>,
    pub writes: Vec<String>,
}

impl Rights {
    pub fn can_read(&self, bucket: &str) -> bool {
        self.can_write(bucket) || names_bucket(&self.reads, bucket)
    }

    pub fn can_write(&self, bucket: &str) -> bool {
        self.is_admin || names_bucket(&self.writes, bucket)
    }
}

fn names_bucket(patterns: &[String], bucket: &str) -> bool {
    patterns.iter().any(|it| match it.strip_suffix('*') {
        Some(prefix) => bucket.starts_with(prefix),
        None => it == bucket,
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

/// The small part of the names, of which every server keeps a recent copy.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct View {
    /// The index of the last command.
    pub index: u64,
    pub servers: Servers,
    pub keys: Map<String, AccessKey>,
    /// The index of the last purge, after which servers change shifts so that space is freed soon.
    pub purged: u64,
    /// The index of the last order to scrub at once.
    pub scrub_ordered: u64,
    /// After a restore no file is deleted until the operator allows it.
    pub is_restored: bool,
    /// The servers that have not compared their files with the restored names yet.
    pub unswept: Vec<ServerId>,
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
