//! Checks threshold systems against all pairs and triples of quorums.

use quorum::MemberSet;
use quorum::intersection::IntersectionError;
use quorum::systems::{
    ElectCommit, ReadWrite, Sizes, Sloppy, Threshold, ThresholdError, TooFewMembers, dissemination,
    fast, flexible, masking, read_write,
};

use crate::intersection::Listed;
use crate::model::all_sets;

fn of(count: usize, size: usize) -> Threshold {
    Threshold::new(MemberSet::first(count), size).expect("a size from 1 to count")
}

fn set(bits: u64) -> MemberSet {
    MemberSet::from_bits(bits)
}

/// All sets of `size` among `count` members.
fn sets_of(size: usize, count: usize) -> Vec<MemberSet> {
    all_sets(count).filter(|set| set.len() == size).collect()
}

#[test]
fn threshold_counts_only_its_members() {
    for members in all_sets(5) {
        for size in 0..=6 {
            let threshold = Threshold::new(members, size);
            if size == 0 {
                assert_eq!(threshold, Err(ThresholdError::Zero));
            } else if size > members.len() {
                assert_eq!(threshold, Err(ThresholdError::AboveMembers));
            } else {
                let threshold = threshold.expect("a size from 1 to the number of members");
                assert_eq!((threshold.members(), threshold.size()), (members, size));
                for agreeing in all_sets(6) {
                    assert_eq!(
                        threshold.is_quorum(agreeing),
                        (agreeing & members).len() >= size
                    );
                }
            }
        }
    }
}

#[test]
fn reads_intersect_writes_exactly_if_r_plus_w_exceeds_n() {
    for count in 0..=7 {
        for read in 0..=count + 1 {
            for write in 0..=count + 1 {
                let pair = read_write(MemberSet::first(count), read, write);
                let named = Sizes { read, write }.among(MemberSet::first(count));
                assert_eq!(named, pair);
                let disjoint = sets_of(read, count).into_iter().any(|read| {
                    sets_of(write, count)
                        .into_iter()
                        .any(|write| (read & write).is_empty())
                });
                match pair {
                    Ok(pair) => {
                        assert!(!disjoint && read.max(write) <= count);
                        assert_eq!(
                            (*pair.read(), *pair.write()),
                            (of(count, read), of(count, write))
                        );
                    }
                    Err(IntersectionError::Apart { first, second }) => {
                        assert!(disjoint && (first & second).is_empty());
                        assert_eq!((first.len(), second.len()), (read, write));
                    }
                    Err(IntersectionError::NoQuorum) => assert!(read.max(write) > count),
                    Err(IntersectionError::TooLarge) => panic!("counting is never too large"),
                }
            }
        }
    }
}

#[test]
fn flexible_first_phase_is_the_smallest_that_meets_the_second() {
    for count in 1..=64 {
        for accept in 1..=count {
            let pair = flexible(MemberSet::first(count), accept).expect("a size from 1 to count");
            assert_eq!(pair.write().size(), accept);
            let smaller = pair.read().size() - 1;
            assert!(read_write(MemberSet::first(count), smaller, accept).is_err());
        }
    }
    for (count, accept) in [(0, 0), (0, 1), (3, 0), (3, 4), (3, usize::MAX)] {
        assert!(flexible(MemberSet::first(count), accept).is_err());
    }
}

/// In Paxos, phase 1 need only intersect phase 2. With the same rule Raft could elect two leaders
/// in one term.
#[test]
fn election_rule_must_meet_itself() {
    let paxos = ReadWrite::new(of(6, 2), of(6, 5)).expect("2 + 5 > 6");
    assert_eq!(
        ElectCommit::new(*paxos.read(), *paxos.write()),
        Err(IntersectionError::Apart {
            first: set(0b000011),
            second: set(0b110000),
        })
    );
    let raft = ElectCommit::new(*paxos.write(), *paxos.read()).expect("elections of 5 of 6 meet");
    assert_eq!((raft.elect().size(), raft.commit().size()), (5, 2));
    assert!(ElectCommit::new(of(6, 4), of(6, 2)).is_err());
}

/// The condition of the paper, word by word: any two fast quorums and any classic one share a
/// member.
#[test]
fn two_fast_quorums_meet_in_every_classic_one_and_smaller_ones_would_not() {
    let meet = |fast: usize, classic: usize, count: usize| {
        let (fast, classic) = (sets_of(fast, count), sets_of(classic, count));
        fast.iter().all(|a| {
            let pairs = fast.iter().map(|b| *a & *b);
            pairs
                .into_iter()
                .all(|both| classic.iter().all(|c| !(both & *c).is_empty()))
        })
    };
    for count in 1..=6 {
        for size in 0..=count + 1 {
            match fast(MemberSet::first(count), size) {
                Ok(rounds) => {
                    assert!(2 * size > count);
                    assert_eq!(rounds.classic(), of(count, size));
                    assert!(meet(rounds.fast().size(), size, count));
                    assert!(!meet(rounds.fast().size() - 1, size, count));
                }
                Err(_) => assert!(2 * size <= count || size > count),
            }
        }
    }
    assert!(fast(MemberSet::EMPTY, 0).is_err());
}

/// Two quorums share enough members, a quorum remains without the faulty ones, and one member fewer
/// would not do.
#[test]
fn byzantine_quorums_share_enough_and_survive_the_faulty() {
    type Constructor = fn(MemberSet, usize) -> Result<Threshold, TooFewMembers>;
    let kinds: [(Constructor, usize, usize); 2] = [(dissemination, 3, 1), (masking, 4, 2)];
    for (make, times, weight) in kinds {
        for count in 0..=9 {
            for faulty in 0..=3 {
                let Ok(system) = make(MemberSet::first(count), faulty) else {
                    assert!(count <= times * faulty);
                    continue;
                };
                assert!(count > times * faulty);
                let fewest = |size| {
                    let quorums = Listed(sets_of(size, count));
                    quorums.fewest_shared(&quorums).expect("quorums")
                };
                assert!(fewest(system.size()) > weight * faulty);
                assert!(fewest(system.size() - 1) <= weight * faulty);
                assert!(system.size() <= count - faulty);
            }
        }
        let error = make(MemberSet::first(64), usize::MAX);
        assert_eq!(
            error,
            Err(TooFewMembers {
                members_min: usize::MAX
            })
        );
    }
    assert_eq!(dissemination(MemberSet::first(4), 1), Ok(of(4, 3)));
    assert_eq!(masking(MemberSet::first(5), 1), Ok(of(5, 4)));
    assert_eq!(
        masking(MemberSet::first(4), 1),
        Err(TooFewMembers { members_min: 5 })
    );
}

/// R + W > N holds with 2 + 2 > 3, but a read still misses the write.
#[test]
fn sloppy_write_can_be_missed_by_a_read() {
    let write = Sloppy::new(MemberSet::first(3), set(0b11000), 2).expect("two of three");
    let read = of(3, 2);
    let (written, asked) = (set(0b11000), set(0b00011));
    assert!(write.is_enough(written) && read.is_quorum(asked));
    assert!((written & asked).is_empty());
    // A strict one cannot be.
    assert!(!write.strict().is_quorum(written));
    assert!(ReadWrite::new(read, write.strict()).is_ok());
    // Non-members never count, and an owner among the stand-ins counts once.
    assert!(!write.is_enough(set(0b101000)));
    let twice = Sloppy::new(MemberSet::first(3), MemberSet::first(4), 2).expect("two of three");
    assert!(!twice.is_enough(set(0b00001)));
    assert_eq!(
        Sloppy::new(MemberSet::first(3), set(0b11000), 4),
        Err(ThresholdError::AboveMembers)
    );
}

#[test]
fn counting_systems_are_small() {
    assert_eq!(size_of::<Threshold>(), 16);
}
