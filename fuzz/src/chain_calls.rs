//! Blocks, votes and links for the nodes of `chains`, in trees small enough to fill up.

use std::fmt::Debug;

use chains::stake::{
    self, Checkpoint, Evidence, Signature, SignedVote, Signer, Verifier, Vote, Voter,
};
use chains::{Block, Event, Hash, Refused, work};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Bytes, OPERATIONS_MAX};

const CHAIN: u64 = 1;

/// Reads `data` as settings, then as messages that build on any earlier state, some of them damaged.
///
/// # Panics
///
/// When a refusal changes a node, events do not lead to the head, work falls, a final checkpoint
/// is left, or a voter signs evidence.
pub fn chain_calls(data: &[u8]) {
    proof_of_work(&mut Bytes::new(data));
    proof_of_stake(&mut Bytes::new(data));
}

fn proof_of_work(bytes: &mut Bytes<'_>) {
    let config = work::Config {
        chain: CHAIN,
        difficulty: bytes.below(8) as u32,
        period_blocks: bytes.below(8) as u32,
        period_seconds: bytes.number(4) as u32,
        skew_seconds: bytes.number(4) as u32,
        depth: bytes.below(4) as u32,
    };
    let Ok(mut node) = work::Node::<7>::new(config) else {
        return;
    };
    let (mut miners, mut chain) = (vec![node.clone()], vec![node.head()]);
    for step in 0..OPERATIONS_MAX as u64 {
        let Some(operation) = bytes.first() else {
            break;
        };
        let mut miner = if operation & 1 == 0 {
            node.clone()
        } else {
            recent(&miners, bytes)
        };
        let now = if operation > 250 {
            bytes.number(step)
        } else {
            4 * step
        };
        let mut header = damaged(miner.candidate(now, step), bytes);
        _ = header.mine(16);
        if miner.handle_header(now, &header).is_ok() {
            miners.push(miner);
        }
        let work = node.work();
        offer(&mut node, |node| node.handle_header(now, &header));
        assert!(node.work() >= work);
        if operation & 6 != 0 {
            follow(&mut chain, node.head(), bytes, || node.poll_event());
        }
    }
}

fn proof_of_stake(bytes: &mut Bytes<'_>) {
    let stakes = [(); 3].map(|()| bytes.number(2) as u32);
    let config = stake::Config {
        chain: CHAIN,
        stakes,
        epoch_blocks: 1 + bytes.below(2) as u32,
    };
    let Ok(mut node) = stake::Node::<3, 8>::new(config) else {
        return;
    };
    let (mut peers, mut chain) = (vec![node.clone()], vec![node.head()]);
    let (mut voter, mut signed) = (Voter::restore(CHAIN, None), Vec::new());
    for slot in 1..OPERATIONS_MAX as u64 {
        let Some(operation) = bytes.first() else {
            break;
        };
        let mut peer = if operation & 1 == 0 {
            node.clone()
        } else {
            recent(&peers, bytes)
        };
        let Checkpoint { height, hash } = node.finalized();
        if let Some(vote) = peer.next_vote().filter(|_| operation & 24 != 0) {
            let vote = damaged(vote, bytes);
            cast(vote, &mut peer, &mut node, bytes);
            if let Some(ticket) = voter.prepare(vote) {
                voter.handle_persisted(ticket);
                let new = voter.sign(&Key(0)).expect("a durable vote");
                assert!(
                    signed
                        .iter()
                        .all(|old| Evidence(*old, new).verify(CHAIN, &Keys).is_none())
                );
                signed.push(new);
            }
        } else if let Some(proposal) = (0..3).find_map(|it| peer.propose(slot, 0, &Key(it))) {
            let mut proposal = damaged(proposal, bytes);
            proposal.signature.0[0] = proposal.hash().0;
            for node in [&mut peer, &mut node] {
                offer(node, |node| node.handle_proposal(slot, &proposal, &Keys));
            }
        }
        peers.push(peer);
        assert!(node.finalized().height >= height);
        if operation & 6 != 0 && follow(&mut chain, node.head(), bytes, || node.poll_event()) {
            assert_eq!(chain[height as usize].hash, hash);
            assert_eq!(
                chain[node.justified().height as usize].hash,
                node.justified().hash
            );
        }
    }
}

/// All validators send `vote` to the peer, which passes the link on to the node.
fn cast(
    vote: Vote,
    peer: &mut stake::Node<3, 8>,
    node: &mut stake::Node<3, 8>,
    bytes: &mut Bytes<'_>,
) {
    for validator in 0..3 {
        let signature = Key(validator).sign(&vote.digest(CHAIN));
        let signed = damaged(
            SignedVote {
                validator,
                vote,
                signature,
            },
            bytes,
        );
        offer(peer, |peer| peer.handle_vote(&signed, &Keys));
    }
    if let Some(link) = peer.next_link() {
        peer.handle_link(&link, &Keys).expect("its own link");
        let link = damaged(link, bytes);
        offer(node, |node| node.handle_link(&link, &Keys));
    }
}

fn recent<T: Clone>(all: &[T], bytes: &mut Bytes<'_>) -> T {
    all[all.len() - 1 - bytes.below(all.len().min(6))].clone()
}

/// Sometimes changes a byte of the message's encoding.
fn damaged<T: Serialize + DeserializeOwned>(message: T, bytes: &mut Bytes<'_>) -> T {
    if !bytes.one_in(12) {
        return message;
    }
    let mut buffer = [0; 512];
    let len = postcard::to_slice(&message, &mut buffer)
        .expect("it fits")
        .len();
    buffer[usize::from(bytes.u16()) % len] = bytes.u8();
    postcard::from_bytes(&buffer).unwrap_or(message)
}

fn offer<N: Clone + Eq + Debug>(node: &mut N, call: impl FnOnce(&mut N) -> Result<(), Refused>) {
    let before = node.clone();
    if call(node).is_err() {
        assert_eq!(*node, before);
    }
}

/// Follows some events, and returns whether those were all.
fn follow(
    chain: &mut Vec<Block>,
    head: Block,
    bytes: &mut Bytes<'_>,
    mut poll: impl FnMut() -> Option<Event>,
) -> bool {
    for _ in 0..bytes.below(16) {
        match poll() {
            Some(Event::Undone(block)) => assert_eq!(chain.pop(), Some(block)),
            Some(Event::Applied(block)) => {
                assert_eq!(chain.last().map(|it| it.hash), Some(block.parent));
                chain.push(block);
            }
            None => {
                assert_eq!(chain.last(), Some(&head));
                return true;
            }
        }
    }
    false
}

/// A stand-in for signatures, which the fuzzer can forge.
struct Key(u8);
struct Keys;

impl Signer for Key {
    fn validator(&self) -> u8 {
        self.0
    }

    fn sign(&self, digest: &Hash) -> Signature {
        Signature([digest.0, [self.0; 32]])
    }
}

impl Verifier for Keys {
    fn verify(&self, validator: u8, digest: &Hash, signature: &Signature) -> bool {
        Key(validator).sign(digest) == *signature
    }
}
