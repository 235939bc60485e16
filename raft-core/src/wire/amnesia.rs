//! The encoding of a leader's statement of what a member has acknowledged.

use quorum::NodeId;

use super::codec::{Codec, read, write};
use super::{DecodeError, EncodeError};
use crate::Acknowledged;
use crate::message::Sender;
use crate::types::{EntryId, Identity, Incarnation};

/// Version 2 and kind 2.
const VERSION_KIND: u8 = 0x22;

pub(crate) fn is_acknowledged(frame: &[u8]) -> bool {
    frame.first() == Some(&VERSION_KIND)
}

impl Codec<'_, '_> {
    /// Encodes or decodes the fields that the header lacks, depending on the codec's direction.
    fn acknowledged(&mut self, statement: &mut Acknowledged) {
        let member = statement.member;
        let (mut node, mut incarnation) = (member.node.value(), member.incarnation.value());
        self.u64(&mut node);
        self.u32(&mut incarnation);
        statement.member = Identity::new(NodeId::new(node), Incarnation::new(incarnation));
        self.entry_id(&mut statement.entry);
    }
}

pub(crate) fn decode_acknowledged(frame: &[u8]) -> Result<Acknowledged, DecodeError> {
    let (version_kind, sender, mut codec) = read(frame)?;
    let mut statement = Acknowledged {
        group: sender.group,
        member: Identity::new(NodeId::new(0), sender.incarnation),
        term: sender.term,
        entry: EntryId::ZERO,
    };
    codec.acknowledged(&mut statement);
    codec.finish(version_kind)?;
    Ok(statement)
}

/// The group and the term of the statement must be those of `sender`.
pub(crate) fn encode_acknowledged<'f>(
    sender: Sender,
    statement: &Acknowledged,
    frame: &'f mut [u8],
) -> Result<&'f mut [u8], EncodeError> {
    let mut statement = *statement;
    write(frame, VERSION_KIND, sender, |codec| {
        codec.acknowledged(&mut statement);
    })
}
