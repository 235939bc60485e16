//! The cryptography that the embedder brings: a hash, signatures, and tags.
//!
//! A [`Signature`] convinces everybody. A [`Tag`], a message authentication code, convinces only the receiver, and costs about a
//! thousandth. Every frame has a tag. What a member may have to show to others has a signature too: requests, prepares, checkpoints
//! and view changes. Commits, replies and all repair traffic have the tag alone.

use crate::bytes::Writer;
use crate::{Checkpoint, Group, Sequence, View};

/// A member of the group, or one of its clients. Both are numbered from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Party {
    /// A replica.
    Member(u8),
    /// A client, below 32,768.
    Client(u16),
}

/// A hash for which nobody can find two inputs, such as SHA-256.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Stands for the null request.
    pub const NULL: Digest = Digest([0; 32]);
}

/// A signature that anybody can check, such as Ed25519 or ECDSA with P-256.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Signature(pub [u8; 64]);

/// A message authentication code (MAC) under the key that two parties share, such as the first half
/// of HMAC-SHA-256.
///
/// It proves nothing to a third party, so no certificate takes one:
///
/// ```compile_fail,E0308
/// let vote = pbft_core::Vote { signer: 0, signature: pbft_core::Tag([0; 16]) };
/// ```
#[doc(alias = "MAC")]
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Tag(pub [u8; 16]);

impl Tag {
    /// Compares all bytes at once, so the time does not tell how many were right.
    pub(crate) const fn matches(self, other: Tag) -> bool {
        u128::from_le_bytes(self.0) ^ u128::from_le_bytes(other.0) == 0
    }
}

/// What anybody needs to check a certificate: the hash and the public keys.
pub trait Verifier {
    /// The hash of these parts, one behind the other.
    fn digest(&self, parts: &[&[u8]]) -> Digest;

    /// Whether the signer has signed these bytes; false for a party without a key. All members must give the same answer.
    fn verify(&self, signer: Party, statement: &[u8], signature: &Signature) -> bool;
}

/// The secrets of one party.
pub trait Keys: Verifier {
    /// Signs these bytes.
    fn sign(&self, statement: &[u8]) -> Signature;

    /// The tag of these parts under the key that is shared with the peer. The peer must get the same tag, and nobody else may.
    fn tag(&self, peer: Party, parts: &[&[u8]]) -> Tag;
}

impl<T: Verifier + ?Sized> Verifier for &T {
    fn digest(&self, parts: &[&[u8]]) -> Digest {
        T::digest(self, parts)
    }

    fn verify(&self, signer: Party, statement: &[u8], signature: &Signature) -> bool {
        T::verify(self, signer, statement, signature)
    }
}

impl<T: Keys + ?Sized> Keys for &T {
    fn sign(&self, statement: &[u8]) -> Signature {
        T::sign(self, statement)
    }

    fn tag(&self, peer: Party, parts: &[&[u8]]) -> Tag {
        T::tag(self, peer, parts)
    }
}

/// Everything that is ever signed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Statement {
    /// A client wants the request with this digest.
    Request(Digest),
    /// A member accepts this digest at this place, in this view. The primary's pre-prepare says the same.
    Prepare(View, Sequence, Digest),
    /// A member has reached this state.
    Checkpoint(Checkpoint),
    /// A member has left all earlier views. With its stable checkpoint, and the digest of its claims.
    ViewChange(View, Sequence, Digest),
}

impl Statement {
    /// The bytes that are signed. They name the protocol, the group and the kind of the statement.
    #[must_use]
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub fn to_bytes(&self, group: Group) -> [u8; 63] {
        let (kind, first, second, digest) = match self {
            Self::Request(digest) => (1, 0, 0, digest),
            Self::Prepare(view, sequence, digest) => (2, u64::from(*view), *sequence, digest),
            Self::Checkpoint(it) => (3, it.size, it.sequence, &it.digest),
            Self::ViewChange(view, stable, digest) => (4, u64::from(*view), *stable, digest),
        };
        let mut bytes = [0; 63];
        let mut out = Writer::new(&mut bytes);
        // The fields add up to the length of the array.
        out.array(group.name());
        out.u8(kind);
        out.u64(first);
        out.u64(second);
        out.array(&digest.0);
        bytes
    }

    /// Signs it.
    pub fn sign(&self, group: Group, keys: &impl Keys) -> Signature {
        keys.sign(&self.to_bytes(group))
    }

    /// Whether this member of the group has signed it.
    pub(crate) fn is_signed(
        &self,
        member: u8,
        signature: &Signature,
        group: Group,
        verifier: &impl Verifier,
    ) -> bool {
        member < group.members()
            && verifier.verify(Party::Member(member), &self.to_bytes(group), signature)
    }
}

/// The first byte of what is hashed, so that a digest of one kind cannot stand for another.
pub(crate) mod domain {
    pub(crate) const REQUEST: &[u8] = &[1];
    pub(crate) const CLAIMS: &[u8] = &[2];
    pub(crate) const STATE: &[u8] = &[3];
    pub(crate) const REPLY: &[u8] = &[4];
}

/// The `fmt` of a derived `Debug`, without the field `keys`, whose own `Debug` may show secrets. It
/// does not compile if another field is left out.
macro_rules! debug_without_keys {
    ($name:ident: $($field:ident,)*) => {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let Self { keys: _, $($field,)* } = self;
            f.debug_struct(stringify!($name))$(.field(stringify!($field), $field))*.finish_non_exhaustive()
        }
    };
}
pub(crate) use debug_without_keys;
