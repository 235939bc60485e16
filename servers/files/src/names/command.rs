//! The commands of the log, and their answers.
//!
//! Servers of different releases apply the same log, so a released command never changes its
//! effect. New behaviour is a new last variant, whose `version` keeps it out of the log until
//! every server that holds the names can apply it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{
    AccessKey, Algorithm, Checksum, Chunk, Content, Headers, Health, Name, Profile, Recovery,
    Scope, Setting, TAGS,
};
use crate::chunk::{ChunkId, FileId, ServerId, ShiftId};
use crate::{Error, Result};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Adds a server, or updates its addresses.
    Join(Profile),
    /// Opens a shift for a server.
    Open(ServerId),
    /// Renews the shifts in `keep`, and closes the server's other shifts before `current`.
    Renew {
        server: ServerId,
        current: ShiftId,
        keep: Vec<ShiftId>,
    },
    /// Makes a change at most once for each shift and number.
    Change {
        shift: ShiftId,
        number: u64,
        settled: u64,
        change: Change,
    },
    /// The names come from a backup. Shifts go on `gap` above the backup's and above `seen`.
    Restored { seen: ShiftId, gap: u64 },
    /// As `Restored`, with all that the first survivor knows.
    Recovered(Recovery),
}

impl Command {
    /// The first version of the names that can apply it.
    pub fn version(&self) -> u8 {
        match self {
            Self::Join(_) | Self::Open(_) | Self::Renew { .. } | Self::Restored { .. } => 0,
            Self::Recovered(_) => 1,
            Self::Change { change, .. } => change.version(),
        }
    }
}

/// Chunks that were stored in the shift of the command.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Written {
    pub chunks: Vec<(ChunkId, Chunk)>,
    pub etag: String,
    pub checksum: Option<Checksum>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    CreateBucket(String),
    DeleteBucket(String),
    /// With an offset it appends.
    Put {
        name: Name,
        written: Written,
        headers: Headers,
        condition: Condition,
        offset: Option<u64>,
    },
    /// Replaces the headers of the object that was written at `index`.
    Touch {
        name: Name,
        index: u64,
        headers: Headers,
    },
    Delete {
        bucket: String,
        keys: Vec<(String, Condition)>,
    },
    Begin {
        name: Name,
        headers: Headers,
        checksum: Option<(Algorithm, Scope)>,
    },
    Part {
        name: Name,
        upload: u64,
        number: u16,
        written: Written,
    },
    Complete(Completion),
    Abort {
        name: Name,
        upload: u64,
    },
    /// Takes an entry out of the trash; by default the newest of that name.
    Undelete {
        name: Name,
        entry: Option<u64>,
        condition: Condition,
    },
    /// Drops some of the trash, and answers whether more is left.
    Purge,
    /// Ends some of what is older than this, and answers whether more is left.
    Expire(Ages),
    /// The shift's server has stored a copy in this shift.
    Copied(ChunkId),
    /// After a restore, the shift's server has compared all its files with the names.
    Swept,
    Damaged(ServerId, Vec<FileId>),
    /// Unlists a copy, if three good ones remain.
    Unlist(ChunkId, ServerId),
    Health(ServerId, Health),
    Drain(ServerId),
    /// Orders every server to read all its copies at once.
    Scrub,
    /// The shift's server has carried out the order with this index.
    Scrubbed(u64),
    AllowDeletion,
    Key(String, Option<AccessKey>),
    /// Replaces or removes the tags of an object.
    Tag(Name, Option<String>),
    /// Replaces or removes a setting of a bucket.
    Configure(String, Setting, Option<String>),
    /// Like `CreateBucket`, with a location. A bucket that exists keeps its own.
    CreateBucketIn(String, String),
    /// Like `Delete`, with more conditions.
    DeleteExpected {
        bucket: String,
        keys: Vec<(String, Condition, Expected)>,
    },
    /// Stores the id of the cluster, so that a backup says whose it is.
    Identify(u64),
    /// After a restore, lists intact files of the shift's server under the names that they have.
    Adopt(Vec<FileId>),
    CancelDrain(ServerId),
    /// Drops some of the trash of one name, and answers whether more is left.
    PurgeKey(Name),
    /// Drops these entries of the trash, and makes every server begin a new shift.
    Evict(Vec<u64>),
}

impl Change {
    fn version(&self) -> u8 {
        // A server of version 0 would send the tags to readers, and drop them in some copies.
        if let Self::Put { headers, .. } | Self::Touch { headers, .. } | Self::Begin { headers, .. } =
            self
            && headers.iter().any(|it| it.0 == TAGS)
        {
            return 1;
        }
        let is_original = matches!(
            self,
            Self::CreateBucket(_)
                | Self::DeleteBucket(_)
                | Self::Put { .. }
                | Self::Touch { .. }
                | Self::Delete { .. }
                | Self::Begin { .. }
                | Self::Part { .. }
                | Self::Complete(_)
                | Self::Abort { .. }
                | Self::Undelete { .. }
                | Self::Purge
                | Self::Expire(_)
                | Self::Copied(_)
                | Self::Swept
                | Self::Damaged(..)
                | Self::Unlist(..)
                | Self::Health(..)
                | Self::Drain(_)
                | Self::Scrub
                | Self::Scrubbed(_)
                | Self::AllowDeletion
                | Self::Key(..)
        );
        u8::from(!is_original)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Completion {
    pub name: Name,
    pub upload: u64,
    /// A bitmap of the numbers of the parts.
    pub parts: Vec<u8>,
    /// The index of the newest part whose ETag the sender has compared.
    pub seen: u64,
    pub etag: String,
    pub checksum: Option<Checksum>,
    pub condition: Condition,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Ages {
    pub trash: Duration,
    pub upload: Duration,
    /// The timeout of a shift that is not renewed.
    pub shift: Duration,
    /// How long a server is suspected before it counts as down.
    pub suspicion: Duration,
}

/// What must hold of the object that a change replaces. ETags are as in HTTP: a list, or `*`.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Condition {
    pub matches: Option<String>,
    pub none_matches: Option<String>,
}

impl Condition {
    pub fn absent() -> Self {
        Self {
            matches: None,
            none_matches: Some("*".into()),
        }
    }

    pub fn check(&self, found: Option<&Content>) -> Result<()> {
        let Some(found) = found else {
            return self
                .matches
                .as_ref()
                .map_or(Ok(()), |_| Err(Error::NoSuchKey));
        };
        let has = |list: &str| {
            let mut etags = list.split(',').map(str::trim);
            etags.any(|it| it == "*" || it.trim_matches('"') == found.etag)
        };
        // RFC 9110 §13.1: only If-None-Match compares weakly.
        let has_weakly = |list: &str| has(&list.replace("W/", ""));
        match self.matches.as_deref().is_none_or(has)
            && !self.none_matches.as_deref().is_some_and(has_weakly)
        {
            true => Ok(()),
            false => Err(Error::PreconditionFailed),
        }
    }
}

/// What a delete may demand of an object, beside its ETag.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Expected {
    pub size: Option<i64>,
    /// In whole seconds since 1970, as clients see it.
    pub modified: Option<i64>,
}

impl Expected {
    pub(super) fn check(self, found: &Content) -> Result<()> {
        let holds =
            |expected: Option<i64>, found| expected.is_none_or(|it| u64::try_from(it) == Ok(found));
        (holds(self.size, found.size) && holds(self.modified, found.modified / 1000))
            .then_some(())
            .ok_or(Error::PreconditionFailed)
    }
}

/// What a list shows of an object.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Summary {
    pub size: u64,
    pub etag: String,
    pub modified: u64,
}

impl Content {
    pub fn summary(&self) -> Summary {
        Summary {
            size: self.size,
            etag: self.etag.clone(),
            modified: self.modified,
        }
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Answer {
    Done,
    /// Of a new shift or upload.
    Id(u64),
    Stored(Summary),
    /// For each key.
    Deleted(Vec<Result<()>>),
    HasMore(bool),
}
