//! Keys for `pbft-core` from Ed25519, SHA-256 and HMAC. This file needs no allocator and no standard library.
//!
//! Each party has one secret. Two parties derive their MAC key with X25519, so only public keys are
//! exchanged.

use ed25519_compact::{Error, KeyPair, PublicKey, Seed, x25519};
use hmac_sha256::{HMAC, Hash};
use pbft_core::{Digest, Keys, Party, Signature, Tag, Verifier};

use crate::{MEMBERS, PARTIES};

/// What a party publishes: its key for signatures, then its key for the exchange.
pub type Public = [[u8; 32]; 2];

/// The keys of one party.
#[derive(Clone)]
pub struct Keyring {
    own: KeyPair,
    /// For each party: its key for signatures, and the key that is shared with it.
    others: [(PublicKey, [u8; 32]); PARTIES],
}

/// The index of a party in every list: the members, then the one client.
pub fn place(party: Party) -> usize {
    match party {
        Party::Member(member) if member < MEMBERS => usize::from(member),
        Party::Member(_) => PARTIES,
        Party::Client(client) => usize::from(MEMBERS) + usize::from(client),
    }
}

fn derive(secret: &[u8; 32]) -> (KeyPair, x25519::SecretKey) {
    let signing = KeyPair::from_seed(Seed::new(HMAC::mac("signatures", secret)));
    (
        signing,
        x25519::SecretKey::new(HMAC::mac("exchange", secret)),
    )
}

/// The public keys that belong to a secret.
pub fn public(secret: &[u8; 32]) -> Result<Public, Error> {
    let (signing, exchange) = derive(secret);
    Ok([*signing.pk, *exchange.recover_public_key()?])
}

impl Keyring {
    /// The keys of the party with this secret. It fails if a public key is not valid.
    pub fn new(secret: &[u8; 32], parties: &[Public; PARTIES]) -> Result<Keyring, Error> {
        let (own, exchange) = derive(secret);
        let mut others = [(own.pk, [0; 32]); PARTIES];
        for (other, [signing, theirs]) in others.iter_mut().zip(parties) {
            let shared = x25519::PublicKey::new(*theirs).dh(&exchange)?;
            *other = (PublicKey::new(*signing), HMAC::mac("tags", *shared));
        }
        Ok(Keyring { own, others })
    }
}

impl Verifier for Keyring {
    fn digest(&self, parts: &[&[u8]]) -> Digest {
        let mut hash = Hash::new();
        parts.iter().for_each(|part| hash.update(part));
        Digest(hash.finalize())
    }

    fn verify(&self, signer: Party, statement: &[u8], signature: &Signature) -> bool {
        let signature = ed25519_compact::Signature::new(signature.0);
        let key = self.others.get(place(signer));
        key.is_some_and(|(key, _)| key.verify(statement, &signature).is_ok())
    }
}

impl Keys for Keyring {
    fn sign(&self, statement: &[u8]) -> Signature {
        Signature(*self.own.sk.sign(statement, None))
    }

    fn tag(&self, peer: Party, parts: &[&[u8]]) -> Tag {
        // For an unknown party, use a key that no other party has.
        let shared = self.others.get(place(peer));
        let mut mac = HMAC::new(shared.map_or(&self.own.sk[..], |(_, shared)| shared));
        parts.iter().for_each(|part| mac.update(part));
        let mac = mac.finalize();
        Tag(core::array::from_fn(|at| mac[at]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_convinces_all_and_a_tag_only_its_two_parties() {
        let secrets: [[u8; 32]; PARTIES] = core::array::from_fn(|at| [at as u8; 32]);
        let parties = secrets.map(|secret| public(&secret).unwrap());
        let [a, b, c, _, client] = secrets.map(|secret| Keyring::new(&secret, &parties).unwrap());
        let signature = a.sign(b"pay");
        assert!(
            b.verify(Party::Member(0), b"pay", &signature)
                && client.verify(Party::Member(0), b"pay", &signature)
        );
        assert!(!b.verify(Party::Member(0), b"pay more", &signature));
        assert!(!b.verify(Party::Member(2), b"pay", &signature));
        assert!(!b.verify(Party::Member(4), b"pay", &client.sign(b"pay")));
        let tag = a.tag(Party::Member(1), &[b"com", b"mit"]).0;
        assert_eq!(tag, b.tag(Party::Member(0), &[b"commit"]).0);
        assert_ne!(tag, c.tag(Party::Member(0), &[b"commit"]).0);
    }
}
