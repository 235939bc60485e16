//! The rules of Casper FFG, one by one, and its theorem on every small history.

use std::assert_matches;

use chains::stake::{
    self, Checkpoint, Config, Evidence, Link, Offence, Proposal, Signer, Vote, Voter,
};
use chains::{Hash, Refused};

use crate::keys::{Key, Keys};

type Node = stake::Node<3, 12>;
const CONFIG: Config<3> = Config {
    chain: 1,
    stakes: [1; 3],
    epoch_blocks: 1,
};

fn proposal(node: &Node, payload: u64) -> Proposal {
    let slot = node.head().height + 1;
    (0..3)
        .find_map(|it| node.propose(slot, payload, &Key(it)))
        .unwrap()
}

/// A node with two branches, and the blocks of each from genesis on.
fn forked(config: Config<3>, lengths: [u64; 2]) -> (Node, [Vec<Checkpoint>; 2]) {
    let mut node = Node::new(config).unwrap();
    let branches = [0, 1].map(|branch| {
        let mut builder = Node::new(config).unwrap();
        let mut blocks = vec![builder.finalized()];
        for height in 1..=lengths[branch] {
            let block = proposal(&builder, branch as u64);
            builder.handle_proposal(height, &block, &Keys).unwrap();
            node.handle_proposal(height, &block, &Keys).unwrap();
            blocks.push(Checkpoint {
                height,
                hash: block.hash(),
            });
        }
        blocks
    });
    (node, branches)
}

fn link(source: Checkpoint, target: Checkpoint, signers: &[u8]) -> Link<3> {
    let vote = Vote { source, target };
    let sign = |it| {
        signers
            .contains(&it)
            .then(|| Key(it).vote(1, vote).signature)
    };
    Link {
        vote,
        signatures: (0..3).map(sign).collect(),
    }
}

fn vote(source: u64, target: u64, branch: u8) -> Vote {
    let [source, target] = [source, target].map(|height| Checkpoint {
        height,
        hash: Hash([branch; 32]),
    });
    Vote { source, target }
}

#[test]
fn every_pair_of_conflicting_histories_convicts_exactly_the_common_signer() {
    let (start, branches) = forked(CONFIG, [6, 6]);
    // Every choice of the checkpoints to justify on a branch, as far as one becomes final.
    let histories = |branch: &[Checkpoint], signers: &[u8]| -> Vec<Vec<Link<3>>> {
        let history = |chosen: u32| {
            let (mut node, mut links) = (start.clone(), Vec::new());
            for target in branch
                .iter()
                .filter(|it| (chosen << 1) >> it.height & 1 == 1)
            {
                links.push(link(node.justified(), *target, signers));
                node.handle_link(links.last().unwrap(), &Keys).unwrap();
            }
            let is_final = node.finalized().height > 0;
            assert_eq!(is_final, chosen & chosen >> 1 != 0, "{chosen:b}");
            is_final.then_some(links)
        };
        (0..64).filter_map(history).collect()
    };
    let (others, mut offences) = (histories(&branches[1], &[1, 2]), Vec::new());
    for one in histories(&branches[0], &[0, 1]) {
        for other in &others {
            let links = [&one[..], other].concat();
            let [None, Some(evidence), None] =
                [0, 1, 2].map(|it| Evidence::find(it, &links, 1, &Keys))
            else {
                panic!("{links:?}");
            };
            offences.push(evidence.verify(1, &Keys).unwrap().1);
        }
    }
    assert!(offences.contains(&Offence::DoubleVote) && offences.contains(&Offence::SurroundVote));
}

#[test]
fn a_justified_checkpoint_beats_a_longer_chain_and_a_final_one_is_never_left() {
    let (mut node, [long, short]) = forked(CONFIG, [5, 2]);
    let longer = proposal(&node, 0);
    node.handle_link(&link(short[0], short[1], &[0, 1]), &Keys)
        .unwrap();
    node.handle_proposal(9, &longer, &Keys).unwrap();
    assert_eq!(node.head().hash, short[2].hash);
    node.handle_link(&link(long[0], long[4], &[0, 1]), &Keys)
        .unwrap();
    assert_eq!(node.head().hash, longer.hash());
    node.handle_link(&link(short[1], short[2], &[0, 1]), &Keys)
        .unwrap();
    assert_eq!(
        node.handle_link(&link(long[4], long[5], &[0, 1]), &Keys),
        Err(Refused::BelowRoot)
    );
    assert_eq!(
        (node.finalized(), node.head().hash),
        (short[1], short[2].hash)
    );
}

#[test]
fn invalid_links_are_refused_without_a_change() {
    let (mut node, [one, other]) = forked(
        Config {
            epoch_blocks: 2,
            stakes: [3, 2, 1],
            ..CONFIG
        },
        [4, 4],
    );
    node.handle_link(&link(one[0], one[2], &[0, 2]), &Keys)
        .unwrap();
    let (before, mut forged) = (node.clone(), link(one[2], one[4], &[0]));
    forged.signatures[1] = forged.signatures[0];
    for (link, refusal) in [
        (forged, Refused::InvalidSignature),
        (link(one[2], one[4], &[1, 2]), Refused::NoSupermajority),
        (link(one[2], one[3], &[0, 1]), Refused::Inconsistent),
        (link(one[2], one[2], &[0, 1]), Refused::Inconsistent),
        (link(one[2], other[4], &[0, 1]), Refused::Inconsistent),
        (
            link(other[2], other[4], &[0, 1]),
            Refused::UnjustifiedSource,
        ),
    ] {
        assert_eq!(node.handle_link(&link, &Keys), Err(refusal));
        assert_eq!(node, before);
    }
}

#[test]
fn invalid_proposals_and_votes_and_a_full_tree_change_nothing() {
    let (mut node, [chain, _]) = forked(CONFIG, [12, 0]);
    let (before, good) = (node.clone(), proposal(&node, 0));
    let mut old = Proposal { slot: 12, ..good };
    old.signature = Key(CONFIG.proposer(12).unwrap()).sign(&old.hash());
    for (slot, proposal, refusal) in [
        (
            13,
            Proposal { payload: 1, ..good },
            Refused::InvalidSignature,
        ),
        (13, old, Refused::Inconsistent),
        (12, good, Refused::Early),
        (13, good, Refused::Full),
    ] {
        assert_eq!(node.handle_proposal(slot, &proposal, &Keys), Err(refusal));
    }
    for foreign in [Key(0).vote(2, vote(0, 1, 0)), Key(3).vote(1, vote(0, 1, 0))] {
        assert_eq!(
            node.handle_vote(&foreign, &Keys),
            Err(Refused::InvalidSignature)
        );
    }
    assert_eq!(node, before);

    for pair in chain[..3].windows(2) {
        node.handle_link(&link(pair[0], pair[1], &[0, 1]), &Keys)
            .unwrap();
    }
    while node.poll_event().is_some() {}
    assert_eq!(
        node.handle_proposal(13, &good, &Keys),
        Ok(()),
        "finality makes room"
    );
}

#[test]
fn evidence_needs_two_conflicting_votes_of_one_signer_on_one_chain() {
    let first = Key(0).vote(1, vote(2, 5, 0));
    for (second, offence) in [
        (Key(0).vote(1, vote(2, 5, 1)), Some(Offence::DoubleVote)),
        (Key(0).vote(1, vote(3, 4, 0)), Some(Offence::SurroundVote)),
        (Key(0).vote(1, vote(2, 6, 1)), None),
        (Key(0).vote(1, vote(3, 6, 1)), None),
        (Key(1).vote(1, vote(2, 5, 1)), None),
        (Key(0).vote(2, vote(2, 5, 1)), None),
        (
            stake::SignedVote {
                vote: vote(2, 5, 1),
                ..first
            },
            None,
        ),
        (first, None),
    ] {
        for evidence in [Evidence(first, second), Evidence(second, first)] {
            assert_eq!(evidence.verify(1, &Keys), offence.map(|it| (0, it)));
        }
    }
}

#[test]
fn a_restarted_voter_signs_only_safe_and_durable_votes() {
    let mut voter = Voter::restore(1, Some(vote(2, 5, 0)));
    for slashable in [vote(2, 5, 1), vote(1, 6, 0), vote(3, 4, 0)] {
        assert_eq!(voter.prepare(slashable), None);
    }
    let ticket = voter.prepare(vote(2, 6, 0)).unwrap();
    assert_eq!(voter.prepare(vote(2, 7, 0)), None);
    assert_eq!(voter.sign(&Key(0)).unwrap().vote, vote(2, 5, 0));
    voter.handle_persisted(ticket.clone());
    assert!(voter.prepare(vote(2, 7, 0)).is_some());
    voter.handle_persisted(ticket);
    assert_eq!(voter.sign(&Key(0)).unwrap().vote, vote(2, 6, 0));
}

#[test]
fn proposers_are_drawn_by_stake() {
    let (config, mut counts) = (
        Config {
            stakes: [1, 0, 3],
            ..CONFIG
        },
        [0; 3],
    );
    (0..4_000).for_each(|slot| counts[usize::from(config.proposer(slot).unwrap())] += 1);
    assert_matches!(counts, [900..1_100, 0, _]);
}
