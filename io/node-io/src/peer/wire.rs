//! The wire format of peer connections. Numbers are little endian, and a start number of zero
//! stands for "none".
//!
//! Each end begins with one handshake message. After that, pings keep the connection alive, and the
//! dialer sends frames. It may split a long frame into *pieces*, which urgent frames overtake, and
//! the acceptor then acknowledges the received bytes with *receipts*.
//!
//! The `kind` of a handshake message is 0 for a greeting, 1 for a refusal with a text, 2 for
//! "busy", 3 for "duplicate" with a node id, and 4 for a probe; see `Message`.
//!
//! ```text
//! handshake: "node-io\n" | version u8 | ff ff ff | length u32 | kind u8 | greeting or text
//! greeting:  program | has cluster u8 | cluster u64 | node u64 | incarnation u64 | start u64
//!            | process u64 | address | has to u8 | to u64
//!            | remembered incarnation u64 | start u64 | address | length u16 | application
//!            | features u8 | has backup u8 | backup u64 | length u16 | lineage [ | address ]
//!            [ | federation u64 ] | release u16
//! frame:     length u32 | bytes
//! ping:      length u32 with the top bit set | has cluster u8 | cluster u64 | start u64 | challenge u64
//! piece:     length u32 with the top two bits set | a part of one frame, which begins with its length
//! receipt:   length u32 with the top two bits set | bytes of the connection that have arrived u64
//! ```
//!
//! Bit 0 of `features` says that the sender accepts pieces. It is always set, because release 9
//! reads it. Whole frames may come between the pieces of another. A dialer's first piece is empty,
//! and asks for receipts.
//!
//! The greetings of releases before 9 are still read, because they show that a cluster runs.
//! Release 3 ends its greeting before `features`. The others end it after that byte, unless their
//! cluster is restored, recovered or federated. Release 4 ignores all that follows, and hangs up on
//! a probe.
//!
//! Bit 1 of `features` says that the sender is a learner. A member of a copy leaves the remembered
//! address empty, and sends it last, where releases up to 5 cannot take it for a reason to stop.
//! Bit 2 says that the id of a federation follows, and bit 3 that the number of the release does.
//!
//! A program name or an address follows its length, which takes one byte. A later release may
//! append to a greeting or a ping. Releases 1 and 2 had handshakes of their own, and hang up on the
//! first twelve bytes.

#[cfg(test)]
mod tests;

use quorum::NodeId;

use super::greeting::is_plain;
use super::{Greeting, Lineage, Sighting};
use crate::ClusterId;
use crate::file::take;
use crate::identity::check_program;

pub(super) const MAGIC: &[u8] = b"node-io\n";
const VERSION: u8 = 1;
/// The padding after the version. The receiver ignores it.
const FILLER: [u8; 3] = [0xff; 3];
/// The most that a connection buffers before the handshake has identified the peer.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 16 << 10;
/// The limit on the program's own part of a greeting.
pub(super) const APPLICATION_BYTES_MAX: usize = 8 << 10;
/// The size of the *head* of each message after the handshake: its length, and two flag bits.
pub(super) const LENGTH_BYTES: usize = 4;
/// Set in the length of every message that is not a frame.
const CONTROL_FLAG: u32 = 1 << 31;
/// The limit on a ping's body. It leaves room for the fields of later releases.
pub(super) const PING_BYTES_MAX: usize = 256;
/// Set together with [`CONTROL_FLAG`] for a piece from the dialer, or a receipt from the acceptor.
const PIECE_FLAG: u32 = 1 << 30;
/// The limit on a piece's body.
pub(super) const PIECE_BYTES: usize = 64 << 10;
/// Bit 0 of a greeting's `features`.
const TAKES_PIECES: u8 = 1;
/// Bit 1.
const IS_LEARNER: u8 = 2;
/// Bit 2.
const HAS_FEDERATION: u8 = 4;
/// Bit 3.
const HAS_RELEASE: u8 = 8;

/// The kind of a message on an open connection, as the top bits of its length give it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Frame,
    Ping,
    PieceOrReceipt,
}

/// Splits the first four bytes of a message into its kind and the length of its body.
pub(super) fn read_head(head: [u8; LENGTH_BYTES]) -> (Kind, usize) {
    match u32::from_le_bytes(head) {
        head if head & CONTROL_FLAG == 0 => (Kind::Frame, head as usize),
        head if head & PIECE_FLAG == 0 => (Kind::Ping, (head ^ CONTROL_FLAG) as usize),
        head => (
            Kind::PieceOrReceipt,
            (head ^ CONTROL_FLAG ^ PIECE_FLAG) as usize,
        ),
    }
}

/// The head of a piece or a receipt.
pub(super) fn piece_head(len: usize) -> [u8; LENGTH_BYTES] {
    (CONTROL_FLAG | PIECE_FLAG | len as u32).to_le_bytes()
}

/// The head of the frame that consists of these parts.
#[inline]
pub(super) fn frame_head(parts: &[&[u8]]) -> [u8; LENGTH_BYTES] {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    // The length must not run into the flag bits. No receiver takes a frame of the clamped length,
    // so a longer frame ends the connection.
    (len.min(CONTROL_FLAG as usize - 1) as u32).to_le_bytes()
}

/// Appends one frame, which consists of these parts, to a queue of frames. In a queue, each frame
/// follows its length, which is a little-endian `u32`.
pub fn push_frame(frames: &mut Vec<u8>, parts: &[&[u8]]) {
    frames.extend(frame_head(parts));
    parts.iter().for_each(|part| frames.extend_from_slice(part));
}

/// The contents of each whole frame in a queue of frames.
pub fn frames(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = u32::from_le_bytes(take(&mut bytes)?);
        bytes.split_off(..len as usize)
    })
}

/// The result of reading the front of a byte stream.
pub(super) enum Parsed<T> {
    /// More bytes are needed.
    Incomplete,
    /// The bytes cannot begin such a message.
    Invalid,
    /// A message, and how many bytes it took.
    Done(T, usize),
}

/// A message of the handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Message {
    /// The dialer's hello, or the answer that accepts it.
    Greeting(Greeting),
    /// The acceptor refuses the dialer, for this reason.
    Refused(String),
    /// An earlier process with the dialer's id is still connected. The dialer may try again.
    Busy,
    /// Another running process with the dialer's id is connected to this acceptor.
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
                let end = (0..=why.len().min(1024)).rfind(|end| why.is_char_boundary(*end));
                body.extend(&why.as_bytes()[..end.unwrap_or(0)]);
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

    /// Parses the message at the front of `bytes`.
    pub(super) fn read(bytes: &[u8]) -> Parsed<Self> {
        // Even a partial magic is compared, so that another protocol is recognised at once.
        if !MAGIC.starts_with(&bytes[..bytes.len().min(MAGIC.len())]) {
            return Parsed::Invalid;
        }

        let mut rest = bytes.get(MAGIC.len()..).unwrap_or_default();
        let Some([version, _, _, _, len @ ..]) = take::<8>(&mut rest) else {
            return Parsed::Incomplete;
        };
        let head = bytes.len() - rest.len();
        let len = u32::from_le_bytes(len) as usize;

        // The version is checked first, because another version may have another layout.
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
            Some([3, node @ ..]) => take_u64(&mut &*node).map(NodeId::new).map(Self::Duplicate),
            Some([4, body @ ..]) => take_greeting(body).map(Self::Probe),
            Some(_) => None,
        };
        message.map_or(Parsed::Invalid, |message| Parsed::Done(message, head + len))
    }
}

/// Keeps a connection alive, and carries what may change after the handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Ping {
    /// The sender's cluster, once it has one.
    pub(super) cluster: Option<ClusterId>,
    /// The sender's latest start number, for rollback detection.
    pub(super) start: Option<u64>,
    /// The acceptor raises this number to ask whether the dialer still runs. The dialer echoes it.
    pub(super) challenge: u64,
}

impl Ping {
    /// Encodes the ping, including its head.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_option(&mut body, self.cluster.map(ClusterId::value));
        body.extend(self.start.unwrap_or(0).to_le_bytes());
        body.extend(self.challenge.to_le_bytes());
        [&(CONTROL_FLAG | body.len() as u32).to_le_bytes()[..], &body].concat()
    }

    /// Decodes a ping's body, which follows the head. Returns `None` if it is too short.
    pub(super) fn decode(mut body: &[u8]) -> Option<Self> {
        Some(Self {
            cluster: take_option(&mut body)?.map(ClusterId::new),
            start: Some(take_u64(&mut body)?).filter(|start| *start != 0),
            challenge: take_u64(&mut body)?,
        })
    }
}

fn put_greeting(out: &mut Vec<u8>, greeting: &Greeting) {
    let identity = &greeting.identity;
    put_text(out, &identity.program);
    put_option(out, identity.cluster.map(ClusterId::value));
    let start = greeting.start.unwrap_or(0);
    for number in [
        identity.node.value(),
        identity.incarnation,
        start,
        greeting.process,
    ] {
        out.extend(number.to_le_bytes());
    }
    put_text(out, &greeting.address);
    put_option(out, greeting.to.map(NodeId::value));

    let none = Sighting::new(0, 0);
    let sighting = greeting.remembers.as_ref().unwrap_or(&none);
    out.extend(sighting.incarnation.to_le_bytes());
    out.extend(sighting.start.to_le_bytes());
    let is_copy = greeting.lineage.as_ref().is_some_and(Lineage::is_copy);
    put_text(out, if is_copy { "" } else { &sighting.address });

    out.extend((greeting.application.len() as u16).to_le_bytes());
    out.extend(&greeting.application);
    out.push(
        TAKES_PIECES
            + u8::from(greeting.is_learner) * IS_LEARNER
            + u8::from(greeting.federation.is_some()) * HAS_FEDERATION
            + u8::from(greeting.release.is_some()) * HAS_RELEASE,
    );

    let lineage = greeting.lineage.as_ref().map(Lineage::text);
    let lineage = lineage.unwrap_or_default();
    put_option(out, greeting.backup);
    out.extend((lineage.len() as u16).to_le_bytes());
    out.extend(lineage.as_bytes());
    if is_copy {
        put_text(out, &sighting.address);
    }
    if let Some(federation) = greeting.federation {
        out.extend(federation.value().to_le_bytes());
    }
    if let Some(release) = greeting.release {
        out.extend(release.to_le_bytes());
    }
}

/// Decodes a greeting. Returns `None` if it is too short, or has an invalid name or address.
fn take_greeting(mut body: &[u8]) -> Option<Greeting> {
    let rest = &mut body;
    let program = take_text(rest).filter(|name| check_program(name).is_ok())?;
    let cluster = take_option(rest)?.map(ClusterId::new);
    let mut greeting = Greeting::new(
        &program,
        cluster,
        NodeId::new(take_u64(rest)?),
        take_u64(rest)?,
    );
    greeting.start = Some(take_u64(rest)?).filter(|start| *start != 0);
    greeting.process = take_u64(rest)?;
    greeting.address = take_text(rest)?;
    greeting.to = take_option(rest)?.map(NodeId::new);

    let sighting = Sighting {
        incarnation: take_u64(rest)?,
        start: take_u64(rest)?,
        address: take_text(rest)?,
    };
    greeting.remembers = (sighting.start != 0).then_some(sighting);

    let len = u16::from_le_bytes(take(rest)?);
    greeting.application = rest.split_off(..len.into())?.to_vec();

    // The remaining fields are optional, because earlier releases do not send them.
    let [features] = take(rest).unwrap_or_default();
    greeting.is_learner = features & IS_LEARNER != 0;
    if let (Some(backup), Some(len)) = (take_option(rest), take(rest)) {
        let lineage = rest.split_off(..u16::from_le_bytes(len).into());
        greeting.backup = backup;
        greeting.lineage = lineage
            .and_then(Lineage::parse)
            .filter(|lineage| !lineage.is_proposal());
    }
    if greeting.lineage.as_ref().is_some_and(Lineage::is_copy)
        && let (Some(sighting), Some(address)) = (&mut greeting.remembers, take_text(rest))
    {
        sighting.address = address;
    }
    if features & HAS_FEDERATION != 0 {
        greeting.federation = take_u64(rest).map(ClusterId::new);
    }
    if features & HAS_RELEASE != 0 {
        greeting.release = take(rest).map(u16::from_le_bytes);
    }
    Some(greeting)
}

fn take_u64(rest: &mut &[u8]) -> Option<u64> {
    take(rest).map(u64::from_le_bytes)
}

/// Writes an optional number: a byte that says whether it is present, and always 8 bytes of value.
fn put_option(out: &mut Vec<u8>, value: Option<u64>) {
    out.push(value.is_some().into());
    out.extend(value.unwrap_or(0).to_le_bytes());
}

/// Reads an optional number. The outer `None` means that the input is too short.
fn take_option(rest: &mut &[u8]) -> Option<Option<u64>> {
    let [is_some] = take(rest)?;
    let value = take_u64(rest)?;
    Some((is_some != 0).then_some(value))
}

/// Writes a text after its length. The text was checked to be [plain](is_plain) where it entered,
/// so the length fits in one byte.
fn put_text(out: &mut Vec<u8>, text: &str) {
    out.push(text.len() as u8);
    out.extend(text.as_bytes());
}

fn take_text(rest: &mut &[u8]) -> Option<String> {
    let [len] = take(rest)?;
    let text = str::from_utf8(rest.split_off(..usize::from(len))?).ok()?;
    is_plain(text).then(|| text.to_owned())
}
