//! The messages between servers. On the wire, each frame is a [`Frame`] in postcard, followed by
//! some or all of the message's data.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::Result;
use crate::chunk::{ChunkId, File};
use crate::metadata::{Answer, Command, Query, QueryResult};

/// Servers name the version of this protocol in their handshake.
pub const PROTOCOL: &[u8] = b"chunks 1";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Executes a command on the metadata.
    Execute(Box<Command>),
    /// Reads the metadata linearizably.
    Query(Query),
    /// Stores the data that follows, and answers when it is synced.
    Store(File),
    /// Reads a range of a chunk from the receiver's copy.
    Read(File, Range<usize>),
    /// Tells the receiver to get a copy of a chunk of this length.
    Repair(ChunkId, u32),
    Ping,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    Done,
    Answer(Answer),
    Found(QueryResult),
    /// The CRC-32 of the data that follows.
    Data(u32),
    /// Whether the disk takes chunks. The data, if any, is a report in JSON.
    Pong(bool),
}

/// A request or its reply, matched by a number that the requester chooses.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Message {
    Request(u64, Request),
    Reply(u64, Result<Reply>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Frame {
    /// A message with all its data. It may come between the pieces of another.
    Whole(Message),
    /// A message whose data of this length follows in pieces.
    Head(Message, usize),
    /// The next piece of the data that the last `Head` announced.
    Piece,
}

impl Frame {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("postcard writes every frame")
    }

    /// Returns the frame, and the data that follows it.
    pub fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
        postcard::take_from_bytes(bytes).ok()
    }
}

/// Unwraps the expected variant of an answer. On any other variant, the enclosing function returns
/// an error.
macro_rules! take {
    ($variant:path, $answer:expr) => {
        match $answer {
            $variant(contents) => contents,
            _ => Err($crate::Error::unavailable(
                "a server has answered another question",
            ))?,
        }
    };
}
pub(crate) use take;
