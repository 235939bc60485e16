//! How nodes compare their first states before they share a log.
//!
//! A node appends its [`Statement`] to the admission messages `BlankToo` and `Newcomer`:
//!
//! ```text
//! the message | the byte 1 | the statement in postcard's encoding
//! ```
//!
//! Earlier releases ignore those bytes and send none, so they are not compared. Nor is a release
//! with another digest, which has to send another byte than 1.
//!
//! A node without a cluster ignores the `BlankToo` of a node that differs, so initial members that
//! differ form no cluster. A leader uses the `Newcomer` to decide [what that node
//! gets](crate::server::replica::newcomers).

use serde::{Deserialize, Serialize};

use crate::message::DriverMessage;
use crate::server::format::digest::Hashes;
use crate::server::format::digest::shape::Shape;
use crate::server::storage::first_state::Label;

/// The first byte of a statement.
const FORMAT: u8 = 1;
/// A longer statement is sent without its shape, so that it fits into every frame.
const BYTES_MAX: usize = 512;

#[derive(Serialize, Deserialize)]
struct Fields {
    version: u8,
    content: u64,
    /// An empty shape matches every other, so that the version alone tells programs apart.
    shape: Shape,
}

/// The encoded digest of a node's first state, and the `VERSION` of the program that has made it.
pub(crate) struct Statement(Box<[u8]>);

/// The result of comparing two first states.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    /// The other node has made no statement.
    Unchecked,
    /// The digests differ between two versions, or between programs that write their states in
    /// different ways. Or this node no longer knows its first state.
    Doubtful,
    Different,
}

impl Comparison {
    /// Whether the other node should get a snapshot, and not the log.
    pub(crate) const fn needs_snapshot(self) -> bool {
        matches!(self, Comparison::Doubtful | Comparison::Different)
    }
}

impl Statement {
    pub(super) fn new(version: u8, hashes: Hashes) -> Self {
        let full = Self::encode(version, hashes.content, hashes.shape.unwrap_or_default());
        if full.0.len() <= BYTES_MAX {
            full
        } else {
            Self::encode(version, hashes.content, Shape::default())
        }
    }

    pub(super) fn of_label(label: Label) -> Self {
        Self::encode(label.version, label.content, Shape::default())
    }

    fn encode(version: u8, content: u64, shape: Shape) -> Self {
        let fields = Fields {
            version,
            content,
            shape,
        };
        // Cannot fail: postcard can encode all fields.
        let bytes = postcard::serialize_with_flavor(&fields, vec![FORMAT]).unwrap_or_default();
        Statement(bytes.into())
    }

    /// Appends this statement to `out`, which holds `message`, if that is a message that has one.
    pub(crate) fn append(&self, message: DriverMessage<'_>, out: &mut Vec<u8>) {
        if let DriverMessage::BlankToo { .. } | DriverMessage::Newcomer { .. } = message {
            out.extend_from_slice(&self.0);
        }
    }
}

fn decode(bytes: &[u8]) -> Option<Fields> {
    postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
}

/// Compares this node's first state with that of the sender of `frame`, which holds `message`.
pub(crate) fn compare(
    own: Option<&Statement>,
    message: DriverMessage<'_>,
    frame: &[u8],
) -> Comparison {
    let mut plain = Vec::new();
    message.write_to(&mut plain);
    let Some(other) = frame.get(plain.len()..).and_then(decode) else {
        return Comparison::Unchecked;
    };
    match own.and_then(|own| decode(&own.0)) {
        Some(own) if own.content == other.content => Comparison::Equal,
        Some(own) if own.version == other.version && own.shape.matches(&other.shape) => {
            Comparison::Different
        }
        Some(_) | None => Comparison::Doubtful,
    }
}

#[test]
fn a_statement_keeps_its_bytes_and_an_earlier_release_can_ignore_it() {
    let message = DriverMessage::BlankToo { stamp: 6 };
    let statement = Statement::encode(2, 300, Shape::default());
    let mut frame = vec![5, 6, 0, 0, 0];
    assert!(compare(Some(&statement), message, &frame) == Comparison::Unchecked);

    statement.append(message, &mut frame);
    assert_eq!(frame, [5, 6, 0, 0, 0, 1, 2, 172, 2, 0]);
    assert_eq!(DriverMessage::read(&frame), Some(message));
    assert!(compare(Some(&statement), message, &frame) == Comparison::Equal);
}
