//! The datagrams of [admission](super::admission). They share the port of the PBFT frames.
//!
//! A notice is [`MAGIC`], its fields in `postcard`, and the tag of its two members over both. No
//! PBFT frame begins like that.

use pbft_core::{Keys as _, Party, Signature, Verifier as _};
use serde::{Deserialize, Serialize};
use treasury::keys::Keyring;

/// The protocol and its version.
pub(super) const MAGIC: &[u8] = b"TRS1";

/// How far a member's storage has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    /// Drawn when its directory was created.
    pub(super) incarnation: u64,
    /// The number of durable journal records in this incarnation.
    pub(super) records: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Notice {
    pub(super) cluster: u64,
    pub(super) from: u8,
    pub(super) to: u8,
    pub(super) body: Body,
}

/// `run` is drawn by the asking process at its start, so that a replayed answer does not count.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Body {
    /// The sender's own mark.
    Query {
        run: u64,
        mark: Mark,
        has_rejoined: bool,
    },
    /// The latest mark of the receiver that the sender has seen.
    Answer { run: u64, known: Mark },
    /// Another process runs at the receiver's roster address.
    Taken { run: u64 },
    /// The answer to a query of another cluster. The two may share no key for tags, so the sender
    /// signs which cluster it is in.
    Foreign { signature: [[u8; 32]; 2] },
}

impl Notice {
    pub(super) fn encode(&self, keys: &Keyring) -> Vec<u8> {
        let mut bytes =
            postcard::serialize_with_flavor(self, MAGIC.to_vec()).expect("a vector has room");
        bytes.extend(keys.tag(Party::Member(self.to), &[&bytes]).0);
        bytes
    }

    /// The notice, and whether its tag is right.
    pub(super) fn decode(bytes: &[u8], keys: &Keyring) -> Option<(Notice, bool)> {
        let (tagged, tag) = bytes.split_last_chunk()?;
        let notice: Notice = postcard::from_bytes(tagged.strip_prefix(MAGIC)?).ok()?;
        let expected = keys.tag(Party::Member(notice.from), &[tagged]).0;
        // One comparison, so that the time does not tell how many bytes are right.
        let is_authentic = u128::from_le_bytes(expected) == u128::from_le_bytes(*tag);
        Some((notice, is_authentic))
    }

    /// Whether the sender has signed that it is a member of the notice's cluster.
    pub(super) fn is_signed(&self, signature: &[[u8; 32]; 2], keys: &Keyring) -> bool {
        let signature = Signature(std::array::from_fn(|at| signature.as_flattened()[at]));
        let statement = membership(self.cluster, self.from);
        keys.verify(Party::Member(self.from), &statement, &signature)
    }
}

impl Body {
    pub(super) fn foreign(cluster: u64, me: u8, keys: &Keyring) -> Body {
        let Signature(bytes) = keys.sign(&membership(cluster, me));
        let signature = [0, 32].map(|first| std::array::from_fn(|at| bytes[first + at]));
        Body::Foreign { signature }
    }
}

fn membership(cluster: u64, member: u8) -> Vec<u8> {
    [MAGIC, &cluster.to_le_bytes(), &[member]].concat()
}
