//! The bytes of the protocol. Numbers are little endian, and zero stands for "none".
//!
//! ```text
//! handshake: "node-io\n" | version u8 | ff ff ff | length u32 | kind u8 | greeting or text
//! greeting:  program | has cluster u8 | cluster u64 | node u64 | incarnation u64 | start u64
//!            | process u64 | address | has to u8 | to u64
//!            | remembered incarnation u64 | start u64 | address | length u16 | application
//!            | features u8 [ | has backup u8 | backup u64 | length u16 | lineage ]
//! frame:     length u32 | bytes
//! ping:      length u32 with the top bit set | has cluster u8 | cluster u64 | start u64 | challenge u64
//! piece:     length u32 with the top two bits set | a part of one frame, which begins with its length
//! receipt:   length u32 with the top two bits set | bytes of the connection that have arrived u64
//! ```
//!
//! Bit 0 of `features` says that the sender takes pieces; commit 14c6d6c0 ends its greeting before
//! that byte. Whole frames may come between the pieces of another. A dialer's first piece is empty,
//! and asks for receipts.
//!
//! Only restored and recovered clusters send the part in brackets, and probes. Commit 639d299d
//! ignores the former, and hangs up on the latter.
//!
//! A text has a length of one byte. A later release may append to a greeting or a ping. The earlier
//! handshakes of our programs all hang up on the first twelve bytes.

use quorum::NodeId;

use super::greeting::is_plain;
use super::{Greeting, Lineage, Parsed, Sighting};
use crate::ClusterId;
use crate::file::take;
use crate::identity::check_program;

pub(super) const MAGIC: &[u8] = b"node-io\n";
const VERSION: u8 = 1;
const FILLER: [u8; 3] = [0xff; 3];
/// The most that a connection buffers before the handshake has identified the peer.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 16 << 10;
pub(super) const APPLICATION_BYTES_MAX: usize = 8 << 10;
pub(super) const LENGTH_BYTES: usize = 4;
const PING_FLAG: u32 = 1 << 31;
pub(super) const PING_BYTES_MAX: usize = 256;
/// Beside [`PING_FLAG`]: a piece from the dialer, or a receipt from the acceptor.
const PIECE_FLAG: u32 = 1 << 30;
pub(super) const PIECE_BYTES: usize = 64 << 10;
const TAKES_PIECES: u8 = 1;

/// What follows a length on an open connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Frame,
    Ping,
    PieceOrReceipt,
}

/// The kind and the length of a message.
pub(super) fn read_head(head: [u8; LENGTH_BYTES]) -> (Kind, usize) {
    match u32::from_le_bytes(head) {
        head if head & PING_FLAG == 0 => (Kind::Frame, head as usize),
        head if head & PIECE_FLAG == 0 => (Kind::Ping, (head ^ PING_FLAG) as usize),
        head => (
            Kind::PieceOrReceipt,
            (head ^ PING_FLAG ^ PIECE_FLAG) as usize,
        ),
    }
}

/// The head of a piece or a receipt.
pub(super) fn piece_head(len: usize) -> [u8; LENGTH_BYTES] {
    (PING_FLAG | PIECE_FLAG | len as u32).to_le_bytes()
}

/// Appends one frame, which consists of these parts, to a queue of frames.
pub fn push_frame(frames: &mut Vec<u8>, parts: &[&[u8]]) {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    // No receiver takes a frame of this length, so a longer one ends the connection.
    let len = len.min(PING_FLAG as usize - 1) as u32;
    frames.extend(len.to_le_bytes());
    parts.iter().for_each(|part| frames.extend_from_slice(part));
}

/// The contents of each whole frame in a queue of frames.
pub fn frames(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = u32::from_le_bytes(take(&mut bytes)?);
        bytes.split_off(..len as usize)
    })
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Message {
    Greeting(Greeting),
    Refused(String),
    Busy,
    /// The dialer's id is in use at this node.
    Duplicate(NodeId),
    /// A hello that only asks for the acceptor's greeting.
    Probe(Greeting),
    /// Never sent: the received message has this unsupported version.
    Version(u8),
}

impl Message {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        match self {
            Self::Greeting(greeting) => {
                body.push(0);
                put_greeting(&mut body, greeting);
            }
            Self::Refused(why) => {
                body.push(1);
                body.extend(&why.as_bytes()[..why.floor_char_boundary(1024)]);
            }
            Self::Busy | Self::Version(_) => body.push(2),
            Self::Duplicate(node) => {
                body.push(3);
                body.extend(node.value().to_le_bytes());
            }
            Self::Probe(greeting) => {
                body.push(4);
                put_greeting(&mut body, greeting);
            }
        }
        let len = (body.len() as u32).to_le_bytes();
        [MAGIC, &[VERSION], &FILLER, &len, &body].concat()
    }

    pub(super) fn read(bytes: &[u8]) -> Parsed<Self> {
        if !MAGIC.starts_with(&bytes[..bytes.len().min(MAGIC.len())]) {
            return Parsed::Invalid;
        }
        let mut rest = bytes.get(MAGIC.len()..).unwrap_or_default();
        let Some([version, _, _, _, len @ ..]) = take::<8>(&mut rest) else {
            return Parsed::Incomplete;
        };
        let (head, len) = (bytes.len() - rest.len(), u32::from_le_bytes(len) as usize);
        if version != VERSION {
            return Parsed::Done(Self::Version(version), head);
        }
        if len > HANDSHAKE_BYTES_MAX - head {
            return Parsed::Invalid;
        }
        let message = match rest.get(..len) {
            None => return Parsed::Incomplete,
            Some([0, body @ ..]) => take_greeting(body).map(Self::Greeting),
            Some([1, why @ ..]) => Some(Self::Refused(String::from_utf8_lossy(why).into_owned())),
            Some([2, ..]) => Some(Self::Busy),
            Some([3, node @ ..]) => word(&mut &*node).map(NodeId::new).map(Self::Duplicate),
            Some([4, body @ ..]) => take_greeting(body).map(Self::Probe),
            Some(_) => None,
        };
        message.map_or(Parsed::Invalid, |message| Parsed::Done(message, head + len))
    }
}

/// Keeps a connection alive, and carries what may change after the handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Ping {
    pub(super) cluster: Option<ClusterId>,
    pub(super) start: Option<u64>,
    /// The acceptor raises it to ask whether the dialer still runs. The dialer repeats it.
    pub(super) challenge: u64,
}

impl Ping {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_option(&mut body, self.cluster.map(ClusterId::value));
        body.extend(self.start.unwrap_or(0).to_le_bytes());
        body.extend(self.challenge.to_le_bytes());
        [&(PING_FLAG | body.len() as u32).to_le_bytes()[..], &body].concat()
    }

    pub(super) fn decode(mut body: &[u8]) -> Option<Self> {
        Some(Self {
            cluster: take_option(&mut body)?.map(ClusterId::new),
            start: Some(word(&mut body)?).filter(|start| *start != 0),
            challenge: word(&mut body)?,
        })
    }
}

fn put_greeting(out: &mut Vec<u8>, greeting: &Greeting) {
    let identity = &greeting.identity;
    put_text(out, &identity.program);
    put_option(out, identity.cluster.map(ClusterId::value));
    let (start, process) = (greeting.start.unwrap_or(0), greeting.process.unwrap_or(0));
    for word in [identity.node.value(), identity.incarnation, start, process] {
        out.extend(word.to_le_bytes());
    }
    put_text(out, &greeting.address);
    put_option(out, greeting.to.map(NodeId::value));
    let none = Sighting::new(0, 0);
    let sighting = greeting.remembers.as_ref().unwrap_or(&none);
    out.extend(sighting.incarnation.to_le_bytes());
    out.extend(sighting.start.to_le_bytes());
    put_text(out, &sighting.address);
    out.extend((greeting.application.len() as u16).to_le_bytes());
    out.extend(&greeting.application);
    out.push(u8::from(greeting.takes_pieces) * TAKES_PIECES);
    if greeting.backup.is_some() || greeting.lineage.is_some() {
        let lineage = greeting.lineage.as_ref().map(Lineage::text);
        let lineage = lineage.unwrap_or_default();
        put_option(out, greeting.backup);
        out.extend((lineage.len() as u16).to_le_bytes());
        out.extend(lineage.as_bytes());
    }
}

fn take_greeting(mut body: &[u8]) -> Option<Greeting> {
    let rest = &mut body;
    let program = take_text(rest).filter(|name| check_program(name).is_ok())?;
    let cluster = take_option(rest)?.map(ClusterId::new);
    let mut greeting = Greeting::new(&program, cluster, NodeId::new(word(rest)?), word(rest)?);
    greeting.start = Some(word(rest)?).filter(|start| *start != 0);
    greeting.process = Some(word(rest)?);
    greeting.address = take_text(rest)?;
    greeting.to = take_option(rest)?.map(NodeId::new);
    let sighting = Sighting {
        incarnation: word(rest)?,
        start: word(rest)?,
        address: take_text(rest)?,
    };
    greeting.remembers = (sighting.start != 0).then_some(sighting);
    let len = u16::from_le_bytes(take(rest)?);
    greeting.application = rest.split_off(..len.into())?.to_vec();
    greeting.takes_pieces = take(rest).is_some_and(|[it]| it & TAKES_PIECES != 0);
    if let (Some(backup), Some(len)) = (take_option(rest), take(rest)) {
        let lineage = rest.split_off(..u16::from_le_bytes(len).into());
        greeting.backup = backup;
        greeting.lineage = lineage.and_then(Lineage::parse);
    }
    Some(greeting)
}

fn word(rest: &mut &[u8]) -> Option<u64> {
    take(rest).map(u64::from_le_bytes)
}

fn put_option(out: &mut Vec<u8>, value: Option<u64>) {
    out.push(value.is_some().into());
    out.extend(value.unwrap_or(0).to_le_bytes());
}

fn take_option(rest: &mut &[u8]) -> Option<Option<u64>> {
    let ([is_some], value) = (take(rest)?, word(rest)?);
    Some((is_some != 0).then_some(value))
}

/// The text was checked to be [plain](is_plain) where it entered.
fn put_text(out: &mut Vec<u8>, text: &str) {
    out.push(text.len() as u8);
    out.extend(text.as_bytes());
}

fn take_text(rest: &mut &[u8]) -> Option<String> {
    let [len] = take(rest)?;
    let text = str::from_utf8(rest.split_off(..usize::from(len))?).ok()?;
    is_plain(text).then(|| text.to_owned())
}
