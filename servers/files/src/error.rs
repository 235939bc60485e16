//! The error of metadata commands and queries, and of requests between servers.
//!
//! It is serialized, both in replies to other servers and in the metadata, which stores the answers
//! to recent changes. The module `s3` converts it into an S3 error; the variants without a comment
//! correspond to the S3 error of the same name.

use std::fmt;

use serde::{Deserialize, Serialize};

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The failure of an operation. A failed change had no effect, except that after `Unavailable` and
/// `SessionClosed` its outcome is unknown.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Error {
    NoSuchBucket,
    NoSuchKey,
    NoSuchUpload,
    BucketNotEmpty,
    PreconditionFailed,
    /// The offset of an append is not the size of the object.
    InvalidWriteOffset,
    InvalidPart,
    TooManyParts,
    /// The sender's write session (see [`crate::metadata`]) has been closed, so it accepts no more
    /// changes. A retry opens a new session.
    #[serde(rename = "ShiftClosed")]
    SessionClosed,
    /// A copy of a chunk is missing or has a wrong checksum.
    Damaged,
    /// The receiver has no free buffer.
    Busy,
    /// The request cannot succeed, for this reason.
    Refused(String),
    /// The same request may succeed later.
    Unavailable(String),
}

impl Error {
    pub fn unavailable(why: impl ToString) -> Self {
        Self::Unavailable(why.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoSuchBucket => "the bucket does not exist",
            Self::NoSuchKey => "the key does not exist",
            Self::NoSuchUpload => "the upload does not exist, or has ended",
            Self::BucketNotEmpty => "the bucket is not empty; delete its objects first",
            Self::PreconditionFailed => "a condition of the request does not hold",
            Self::InvalidWriteOffset => "the offset of an append must be the size of the object",
            Self::InvalidPart => "a part is missing, or has another ETag or checksum",
            Self::TooManyParts => "an object has at most 10,000 parts or appends; copy it first",
            Self::SessionClosed => "the server was cut off from its cluster; try again",
            Self::Damaged => "the copy is missing or damaged",
            Self::Busy => "the server has no free buffer; slow down",
            Self::Refused(why) | Self::Unavailable(why) => why,
        })
    }
}

impl std::error::Error for Error {}
