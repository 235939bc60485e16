//! What nodes send and store. Both are sequences of the same frames, so the state of a key is encoded once.
//!
//! A frame is its length in 4 bytes, then a tag. Tag 0 is a [`Message`] in the format of `postcard`. Any other tag is the [`Kind`]
//! of a [`Record`]: one byte that says whether it holds anything, the length of the key in 2 bytes, the key, and the CRDT.
//! Tag 4 is the delta of a set, in the layout of a record. Tag 5 is a [`Note`], which only the
//! journal has.
//!
//! A node of a278bbd8 knows records, and the messages up to [`Message::Answer`].

use core::fmt;

use replication_core::MemberSet;
use replication_core::reconcile::Summary;
use serde::{Deserialize, Serialize, Serializer};

use crate::meta::Meta;
use crate::roster::{Id, NODES_MAX, Roster, View};
use crate::scan::Scan;
use crate::value::{Answer, Operation};

/// The version of the frames between nodes.
pub const VERSION: u8 = 1;
/// More than the largest state of a key: a value of 1 MiB from each node.
pub const LEN_MAX: usize = 32 << 20;
const DELTA_TAG: u8 = 4;
const NOTE_TAG: u8 = 5;

/// The bytes are not a valid frame of this version, through a fault of the sender or the disk.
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

/// Any frame between nodes other than the state of a key.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message<'a> {
    /// The first frame of a connection, in both directions. In a journal it identifies the owner.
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
    /// Answers the hello of a node that can never be a member again, with the reason.
    Expelled(&'a str),
    /// Follows the hello, and every change of what it says.
    Status(Box<Status>),
    /// The sender's journal has reached this position, and what follows may depend on that.
    Position(u64),
    /// The sender has sent all that the receiver lacked under this roster.
    CaughtUp(View),
    /// Asks for the copies of all writes that the receiver has acknowledged.
    Flush(u64),
    /// Follows those copies.
    Flushed(u64),
    /// A delta did not fit, so the sender needs the whole state of this key.
    Want(Bytes<'a>),
    /// Follows that state.
    Whole(Bytes<'a>),
    /// Asks for the next keys. It is answered like a forwarded operation.
    Scan(u64, Scan<'a>),
    /// Asks an owner to store the records that came before, under this roster.
    Confirm(u64, View),
    /// Asks a node to store these tombstones in place of any older state, under this roster.
    Prepare(u64, View, Bytes<'a>),
    /// Says whether the confirmation or preparation with this number has succeeded.
    Confirmed(u64, bool),
    /// All nodes have prepared these tombstones, so they can be dropped.
    Collect(u64),
}

/// What a node tells its peers about itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Status {
    /// See [`Meta::cluster`].
    pub cluster: Option<u64>,
    /// See [`Meta::settled`].
    pub settled: MemberSet,
    /// Whether it has caught up since it started or was last cut off.
    pub is_current: bool,
    /// See [`Floor::totals`](crate::slots::Floor::totals).
    pub totals_floor: u64,
    /// For each other node, the latest journal position that it has heard of.
    pub positions: [u64; NODES_MAX],
}

/// An entry of the journal that is neither a record nor a delta.
#[derive(Debug, Serialize, Deserialize)]
pub enum Note<'a> {
    /// Replaces all that the node stores besides its records.
    Meta(Box<Meta>),
    /// The journal of this node has reached this position.
    Position(Id, u64),
    /// The record of this kind and key is dropped.
    Drop(Kind, #[serde(borrow)] Bytes<'a>),
}

impl Note<'_> {
    /// Appends its frame.
    pub fn write(&self, out: &mut Vec<u8>) {
        write(out, &[&[NOTE_TAG]], self);
    }
}

impl Message<'_> {
    /// Appends its frame.
    pub fn write(&self, out: &mut Vec<u8>) {
        write(out, &[&[0]], self);
    }
}

/// Which CRDT a record holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Kind {
    /// A string with its siblings.
    Text = 1,
    /// A counter.
    Counter = 2,
    /// A set.
    Set = 3,
}

/// What clients see of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Presence {
    /// Nothing: the state only remembers which changes it has seen.
    Tombstone = 0,
    /// Its value.
    Live = 1,
    /// Nothing, and it is never sent. The node has handed the key over, and keeps only its own
    /// slot, which it needs to change the key again.
    Residue = 2,
}

/// The state of one key, of one kind.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// All of it, as it is sent and stored.
    pub frame: &'a [u8],
    /// Its kind.
    pub kind: Kind,
    /// What clients see of it.
    pub presence: Presence,
    /// The key, shorter than 64 KiB.
    pub key: &'a [u8],
    /// The CRDT.
    pub state: &'a [u8],
}

impl<'a> Record<'a> {
    /// Appends the frame of a record.
    pub fn write(out: &mut Vec<u8>, head: (Kind, Presence), key: &[u8], state: &impl Serialize) {
        write_keyed(out, [head.0 as u8, head.1 as u8], key, state);
    }

    /// Whether clients see a value.
    pub fn is_live(&self) -> bool {
        self.presence == Presence::Live
    }

    /// Reads a whole frame as a record.
    pub fn read(frame: &'a [u8]) -> Result<Self, Damaged> {
        let ([tag, presence], key, state) = read_keyed(frame)?;
        let presence = match presence {
            0 => Presence::Tombstone,
            1 => Presence::Live,
            2 => Presence::Residue,
            _ => return Err(Damaged),
        };
        let kind = match tag {
            1 => Kind::Text,
            2 => Kind::Counter,
            3 => Kind::Set,
            _ => return Err(Damaged),
        };
        Ok(Self {
            frame,
            kind,
            presence,
            key,
            state,
        })
    }
}

/// One change of a set.
#[derive(Clone, Copy, Debug)]
pub struct SetDelta<'a> {
    /// All of it, as it is sent and stored.
    pub frame: &'a [u8],
    /// The key.
    pub key: &'a [u8],
    /// The delta of the CRDT.
    pub delta: &'a [u8],
}

impl SetDelta<'_> {
    /// Appends the frame of a delta.
    pub fn write(out: &mut Vec<u8>, key: &[u8], delta: &impl Serialize) {
        write_keyed(out, [DELTA_TAG, 0], key, delta);
    }
}

/// Any frame.
#[derive(Debug)]
pub enum Frame<'a> {
    /// A message.
    Message(Message<'a>),
    /// A record.
    Record(Record<'a>),
    /// A change of a set.
    Delta(SetDelta<'a>),
    /// An entry of the journal.
    Note(Note<'a>),
}

impl Frame<'_> {
    /// The sender that a hello names.
    pub fn sender(&self) -> Option<Id> {
        match self {
            Self::Message(Message::Hello { from, roster, .. }) => {
                roster.0.contains_key(from).then_some(*from)
            }
            _ => None,
        }
    }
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
        [NOTE_TAG, note @ ..] => Frame::Note(postcard::from_bytes(note).map_err(|_| Damaged)?),
        [DELTA_TAG, ..] => {
            let (_, key, delta) = read_keyed(frame)?;
            Frame::Delta(SetDelta { frame, key, delta })
        }
        _ => Frame::Record(Record::read(frame)?),
    }))
}

/// The records in `bytes`, up to the first frame that is not a record.
pub fn records(mut bytes: &[u8]) -> impl Iterator<Item = Record<'_>> {
    core::iter::from_fn(move || match take(&mut bytes) {
        Ok(Some(Frame::Record(record))) => Some(record),
        _ => None,
    })
}

/// The two bytes before the key, the key, and what follows it.
type Keyed<'a> = ([u8; 2], &'a [u8], &'a [u8]);

fn read_keyed(frame: &[u8]) -> Result<Keyed<'_>, Damaged> {
    let [_, _, _, _, tag, flag, low, high, rest @ ..] = frame else {
        return Err(Damaged);
    };
    let len = u16::from_le_bytes([*low, *high]);
    let (key, body) = rest.split_at_checked(len.into()).ok_or(Damaged)?;
    Ok(([*tag, *flag], key, body))
}

fn write_keyed(out: &mut Vec<u8>, head: [u8; 2], key: &[u8], body: &impl Serialize) {
    let len = u16::try_from(key.len()).expect("longer keys are refused");
    write(out, &[&head, &len.to_le_bytes(), key], body);
}

fn write(out: &mut Vec<u8>, head: &[&[u8]], body: &impl Serialize) {
    let start = out.len();
    out.extend([0; 4]);
    head.iter().for_each(|part| out.extend_from_slice(part));
    postcard::to_io(body, &mut *out).expect("memory takes every value");
    let len = u32::try_from(out.len() - start - 4).expect("requests and states are bounded");
    out[start..start + 4].copy_from_slice(&len.to_le_bytes());
}
