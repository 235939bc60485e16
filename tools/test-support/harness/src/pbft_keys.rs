//! Cheap stand-ins for cryptography, and frames made with them. They are forgeable, so Byzantine
//! nodes use only the keys that they are given.

use pbft_core::*;

/// A 64-bit hash that is good enough as long as no test searches for collisions.
pub fn hash(seed: u64, parts: &[&[u8]]) -> u64 {
    let mix = |sum: u64, word: u64| {
        let wide = u128::from(sum ^ word ^ 0x243f_6a88_85a3_08d3) * 0x9e37_79b9_7f4a_7c15;
        (wide >> 64) as u64 ^ wide as u64
    };
    parts.iter().fold(mix(seed, 0), |sum, part| {
        let (words, rest) = part.as_chunks();
        let sum = words
            .iter()
            .fold(sum, |sum, word| mix(sum, u64::from_le_bytes(*word)));
        mix(
            sum,
            rest.iter()
                .fold(1, |word, byte| word << 8 | u64::from(*byte)),
        )
    })
}

fn wide<const L: usize>(word: u64) -> [u8; L] {
    let mut bytes = [0; L];
    bytes[..8].copy_from_slice(&word.to_le_bytes());
    bytes
}

fn number(party: Party) -> u64 {
    match party {
        Party::Member(member) => u64::from(member),
        Party::Client(client) => 1_000 + u64::from(client),
    }
}

/// Seeded fault: every signature is accepted.
pub const CHECKS_NOTHING: &str = "checks-no-signature";
/// Seeded fault: all snapshots have one digest.
pub const WEAK_HASH: &str = "snapshots-collide";

thread_local! {
    /// Signatures that this thread has checked.
    pub static CHECKED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// The keys of one party.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Toy {
    /// The party that signs with these keys.
    pub me: Party,
    checks_nothing: bool,
    has_weak_hash: bool,
}

impl Toy {
    /// Keys with the seeded fault [`CHECKS_NOTHING`] or [`WEAK_HASH`]. Any other name means none.
    pub fn new(me: Party, fault: &str) -> Toy {
        Toy {
            me,
            checks_nothing: fault == CHECKS_NOTHING,
            has_weak_hash: fault == WEAK_HASH,
        }
    }

    /// The keys of a member, without a fault.
    pub fn member(me: u8) -> Toy {
        Toy::new(Party::Member(me), "")
    }

    /// The keys of a client, without a fault.
    pub fn client(me: u16) -> Toy {
        Toy::new(Party::Client(me), "")
    }

    /// Encodes and authenticates a message of this party.
    pub fn frame(&self, group: Group, to: Party, message: &Message<'_>) -> Vec<u8> {
        let mut buffer = [0; 2_048];
        Frame::encode(group, self, (self.me, to), message, &mut buffer)
            .unwrap()
            .to_vec()
    }

    /// This party's signature of a statement.
    pub fn vote(&self, group: Group, statement: Statement) -> Vote {
        Vote {
            signer: number(self.me) as u8,
            signature: statement.sign(group, self),
        }
    }

    /// A signed prepare message.
    pub fn prepare(
        &self,
        group: Group,
        view: View,
        sequence: Sequence,
        digest: Digest,
    ) -> Message<'static> {
        let vote = self.vote(group, Statement::Prepare(view, sequence, digest));
        Message::Prepare {
            view,
            sequence,
            digest,
            vote,
        }
    }

    /// A signed pre-prepare message.
    pub fn pre_prepare<'a>(
        &self,
        group: Group,
        (view, sequence): (View, Sequence),
        request: Option<Request<'a>>,
        prepared: Option<Prepared<'a>>,
    ) -> Message<'a> {
        let signature = Statement::Prepare(view, sequence, digest(request)).sign(group, self);
        Message::PrePrepare {
            view,
            sequence,
            request,
            signature,
            prepared,
        }
    }

    /// A signed view change.
    pub fn change<'a>(
        &self,
        group: Group,
        view: View,
        stable: Sequence,
        claims: &'a [[u8; 4]],
    ) -> ViewChange<'a> {
        let vote = Vote {
            signer: 0,
            signature: Signature([0; 64]),
        };
        let change = ViewChange {
            view,
            stable,
            claims,
            vote,
        };
        ViewChange {
            vote: self.vote(group, change.statement(self)),
            ..change
        }
    }
}

/// The digest of a request, or of the null request.
pub fn digest(request: Option<Request<'_>>) -> Digest {
    Request::digest(request.as_ref(), &Toy::member(0))
}

impl Verifier for Toy {
    fn digest(&self, parts: &[&[u8]]) -> Digest {
        let is_snapshot = parts[0] == [3];
        Digest(wide(if self.has_weak_hash && is_snapshot {
            1
        } else {
            hash(1, parts)
        }))
    }

    fn verify(&self, signer: Party, statement: &[u8], signature: &Signature) -> bool {
        CHECKED.set(CHECKED.get() + 1);
        self.checks_nothing
            || Toy {
                me: signer,
                ..*self
            }
            .sign(statement)
                == *signature
    }
}

impl Keys for Toy {
    fn sign(&self, statement: &[u8]) -> Signature {
        Signature(wide(hash(2 + number(self.me), &[statement])))
    }

    fn tag(&self, peer: Party, parts: &[&[u8]]) -> Tag {
        let (one, other) = (number(self.me), number(peer));
        Tag(wide(hash(
            one.max(other) << 40 | one.min(other) << 20,
            parts,
        )))
    }
}
