//! The cryptography that the application provides: a hash, signatures and MACs.
//!
//! Any party can verify a [`Signature`]. A [`Tag`] (a MAC) convinces only its receiver, but is
//! about a thousand times cheaper. Every frame has a tag. Messages that may have to be shown to
//! third parties are also signed: requests, prepares, checkpoints and view changes. Commits,
//! replies and repair traffic have only the tag.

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

/// The output of a collision-resistant hash, such as SHA-256.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// The digest of the null request, which fills a gap in the order and does nothing.
    pub const NULL: Digest = Digest([0; 32]);
}

/// A digital signature, such as Ed25519 or ECDSA with P-256.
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
    /// Compares in constant time, so that timing does not reveal how many bytes match.
    pub(crate) const fn matches(self, other: Tag) -> bool {
        u128::from_le_bytes(self.0) ^ u128::from_le_bytes(other.0) == 0
    }
}

/// The hash function and the public keys, which are all that is needed to verify a certificate.
pub trait Verifier {
    /// The hash of the concatenation of `parts`.
    fn digest(&self, parts: &[&[u8]]) -> Digest;

    /// Whether `signer` signed `statement`; false for a party without a key. All members must give
    /// the same answer.
    fn verify(&self, signer: Party, statement: &[u8], signature: &Signature) -> bool;
}

/// The secret keys of one party.
pub trait Keys: Verifier {
    /// Signs `statement` with this party's private key.
    fn sign(&self, statement: &[u8]) -> Signature;

    /// The MAC of `parts` under the key shared with `peer`. Only this party and the peer may be
    /// able to compute it.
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

/// The statements that can be signed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Statement {
    /// A client submits the request with this digest.
    Request(Digest),
    /// A member accepts this digest for this view and sequence number. The primary's pre-prepare
    /// signs the same statement.
    Prepare(View, Sequence, Digest),
    /// A member has reached this state.
    Checkpoint(Checkpoint),
    /// A member has left all views before this one. The other fields are the sequence number of its
    /// stable checkpoint, and the digest of its [claims](crate::ViewChange::claims).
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
            Self::Checkpoint(state) => (3, state.size, state.sequence, &state.digest),
            Self::ViewChange(view, stable, digest) => (4, u64::from(*view), *stable, digest),
        };

        // All statements have the same layout: the group (14 bytes), the kind (1), two numbers (8
        // each) and a digest (32). Unused numbers are zero.
        let mut bytes = [0; 63];
        let mut out = Writer::new(&mut bytes);
        // The fields add up to the length of the array, so no write can fail.
        out.array(group.name());
        out.u8(kind);
        out.u64(first);
        out.u64(second);
        out.array(&digest.0);
        bytes
    }

    /// Signs the statement.
    pub fn sign(&self, group: Group, keys: &impl Keys) -> Signature {
        keys.sign(&self.to_bytes(group))
    }

    /// Whether `member` belongs to the group and has signed this statement.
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

/// Domain separation: the first byte of each hash input, so that one kind of digest cannot pass for
/// another.
pub(crate) mod domain {
    pub(crate) const REQUEST: &[u8] = &[1];
    pub(crate) const CLAIMS: &[u8] = &[2];
    pub(crate) const STATE: &[u8] = &[3];
    pub(crate) const REPLY: &[u8] = &[4];
}

/// Expands to a `Debug::fmt` that prints every field except `keys`, whose own `Debug` may show
/// secrets. It does not compile if the list omits another field.
macro_rules! debug_without_keys {
    ($name:ident: $($field:ident,)*) => {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let Self { keys: _, $($field,)* } = self;
            f.debug_struct(stringify!($name))$(.field(stringify!($field), $field))*.finish_non_exhaustive()
        }
    };
}
pub(crate) use debug_without_keys;
