//! What nodes send and store. Both are sequences of the same frames, so the state of a key is encoded once.
//!
//! A frame is its length in 4 bytes, then a tag. Tag 0 is a [`Message`] in the format of `postcard`. Any other tag is the [`Kind`]
//! of a [`Record`]: one byte that says whether it holds anything, the length of the key in 2 bytes, the key, and the CRDT.

use core::fmt;

use replication_core::reconcile::Summary;
use serde::{Deserialize, Serialize, Serializer};

use crate::roster::{Id, Roster};
use crate::value::{Answer, Operation};

/// Of the frames between nodes.
pub const VERSION: u8 = 1;
/// More than the largest state of a key: a value of 1 MiB from each node.
const LEN_MAX: usize = 32 << 20;

/// The bytes are no frame of this version. Their sender, or the disk, is at fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Damaged;

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a frame is damaged, or of another version of mesh")
    }
}

impl core::error::Error for Damaged {}

/// Bytes that are written in one piece. `serde` writes a plain slice byte by byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
pub struct Bytes<'a>(pub &'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// All that is not the state of a key.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message<'a> {
    /// The first frame of a connection, in both directions. In a journal it says whose that is.
    Hello {
        /// [`VERSION`].
        version: u8,
        /// The sender.
        from: Id,
        /// The incarnation that the sender expects at this address; `None` if it joins.
        to: Option<u64>,
        /// The nodes that it knows.
        roster: Roster,
    },
    /// Answers a hello, with the reason.
    Refused(&'a str),
    /// The roster has changed.
    Roster(Roster),
    /// A frame of the failure detector.
    Swim(#[serde(borrow)] Bytes<'a>),
    /// For each segment, the summary of the keys that both nodes own.
    Compare(Vec<Summary>),
    /// A bit for each of those segments that differs.
    Differing(u64),
    /// A question or an answer of `reconcile`.
    Reconcile(Bytes<'a>),
    /// A client's operation, for an owner of its key.
    Forward(u64, Bytes<'a>, Operation<'a>),
    /// Answers the operation with this number.
    Answer(u64, Answer),
}

impl Message<'_> {
    /// Appends its frame.
    pub fn write(&self, out: &mut Vec<u8>) {
        write(out, &[&[0]], self);
    }
}

/// Which CRDT a record holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A string with its siblings.
    Text = 1,
    /// A counter.
    Counter = 2,
    /// A set.
    Set = 3,
}

/// The state of one key, of one kind.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// All of it, as it is sent and stored.
    pub frame: &'a [u8],
    /// Its kind.
    pub kind: Kind,
    /// False after a deletion: then the state only remembers which changes it has seen.
    pub is_live: bool,
    /// The key, shorter than 64 KiB.
    pub key: &'a [u8],
    /// The CRDT.
    pub state: &'a [u8],
}

impl<'a> Record<'a> {
    /// Appends the frame of a record.
    pub fn write(out: &mut Vec<u8>, head: (Kind, bool), key: &[u8], state: &impl Serialize) {
        let len = u16::try_from(key.len()).expect("longer keys are refused");
        let head = [head.0 as u8, head.1.into()];
        write(out, &[&head, &len.to_le_bytes(), key], state);
    }

    /// Reads a whole frame as a record.
    pub fn read(frame: &'a [u8]) -> Result<Self, Damaged> {
        let [_, _, _, _, tag, is_live, low, high, rest @ ..] = frame else {
            return Err(Damaged);
        };
        let len = u16::from_le_bytes([*low, *high]);
        let (key, state) = rest.split_at_checked(len.into()).ok_or(Damaged)?;
        let kind = match tag {
            1 => Kind::Text,
            2 => Kind::Counter,
            3 => Kind::Set,
            _ => return Err(Damaged),
        };
        Ok(Self {
            frame,
            kind,
            is_live: *is_live != 0,
            key,
            state,
        })
    }
}

/// Either.
#[derive(Debug)]
pub enum Frame<'a> {
    /// A message.
    Message(Message<'a>),
    /// A record.
    Record(Record<'a>),
}

/// Takes the first frame from `bytes`; `None` while it is incomplete.
pub fn take<'a>(bytes: &mut &'a [u8]) -> Result<Option<Frame<'a>>, Damaged> {
    let Some(len) = bytes
        .first_chunk()
        .map(|it| u32::from_le_bytes(*it) as usize)
    else {
        return Ok(None);
    };
    if len > LEN_MAX {
        return Err(Damaged);
    }
    let Some(frame) = bytes.split_off(..4 + len) else {
        return Ok(None);
    };
    Ok(Some(match &frame[4..] {
        [0, message @ ..] => Frame::Message(postcard::from_bytes(message).map_err(|_| Damaged)?),
        _ => Frame::Record(Record::read(frame)?),
    }))
}

fn write(out: &mut Vec<u8>, head: &[&[u8]], body: &impl Serialize) {
    let start = out.len();
    out.extend([0; 4]);
    head.iter().for_each(|part| out.extend_from_slice(part));
    postcard::to_io(body, &mut *out).expect("memory takes every value");
    let len = u32::try_from(out.len() - start - 4).expect("requests and states are bounded");
    out[start..start + 4].copy_from_slice(&len.to_le_bytes());
}
