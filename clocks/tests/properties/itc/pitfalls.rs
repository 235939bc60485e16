//! Known pitfalls of interval tree clocks, and misuse of the API.

use std::process::Command;
use std::{env, thread};

use clocks::itc::{EventError, Events, Full, JoinError, ReceiveError, Stamp};
use clocks::{Canonical, Causality, Jitter};

/// 256 members join, send and leave. If all fork from one member, its tree has the maximum depth;
/// if they take turns, the minimum. Returns that depth and the number of leaves in its final event
/// tree.
fn come_and_go(by_turns: bool) -> (usize, usize) {
    let mut members = vec![Stamp::<256>::seed()];
    while members.len() < 256 {
        let round = 1 << members.len().ilog2();
        let parent = if by_turns { members.len() - round } else { 0 };
        let joiner = members[parent].fork().unwrap();
        members.push(joiner);
    }
    let mut joiners = members.split_off(1);
    let parent = &mut members[0];
    let depth = parent.id_depth();
    for joiner in &mut joiners {
        parent.receive(joiner.send().unwrap()).unwrap();
    }
    for joiner in joiners {
        assert_eq!(joiner.peek().causality(parent.peek()), Causality::Before);
        parent.take_over(joiner).unwrap();
    }
    let leaves = parent.peek().leaves();
    parent.event().unwrap();
    assert_eq!((parent.id_depth(), parent.peek().leaves()), (0, 1));
    (depth, leaves)
}

/// Whether `come_and_go` fits in `stack` bytes. It runs in a child process, because an overflow
/// aborts.
fn fits(stack: usize, by_turns: bool) -> bool {
    let test = "itc::pitfalls::depth_needs_no_recursion";
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", test]).env(STACK, stack.to_string());
    if by_turns {
        child.env(BY_TURNS, "");
    }
    child.output().unwrap().status.success()
}

const STACK: &str = "CLOCKS_TEST_STACK";
const BY_TURNS: &str = "CLOCKS_TEST_BY_TURNS";

/// A recursive implementation would let other members decide how much stack it needs.
#[slow]
#[test]
fn depth_needs_no_recursion() {
    if let Ok(stack) = env::var(STACK) {
        let by_turns = env::var_os(BY_TURNS).is_some();
        let thread = thread::Builder::new().stack_size(stack.parse().unwrap());
        let work = thread.spawn(move || come_and_go(by_turns));
        work.unwrap().join().unwrap();
        return;
    }
    assert_eq!([true, false].map(come_and_go), [(8, 9), (255, 256)]);
    // The steps are fine enough to detect a frame of about a hundred bytes per level.
    let mut stacks = (4..64).map(|count| count << 12);
    let enough = stacks.find(|stack| fits(*stack, true)).unwrap();
    assert!(enough > 4 << 12, "a stack of any size would do");
    assert!(fits(enough + (1 << 11), false));
}

/// The paper's cost of 1,000 in `grow`: an existing deep leaf is preferred to a new shallow one.
#[test]
fn new_leaf_is_the_last_choice() {
    let mut a = Stamp::<8>::seed();
    let mut b = a.fork().unwrap();
    let _c = a.fork().unwrap();
    let _d = b.fork().unwrap();
    let _e = b.fork().unwrap();
    let _f = b.fork().unwrap();
    b.event().unwrap();
    a.take_over(b).unwrap();
    assert_eq!(a.peek().leaves(), 5);
    a.event().unwrap();
    assert_eq!(a.peek().leaves(), 5);
}

/// A member that dies without leaving keeps its id, so the tree stays deep.
#[test]
fn id_leaks_until_it_is_reclaimed() {
    let mut parent = Stamp::<16>::seed();
    let mut copies = Vec::new();
    for _ in 0..10 {
        let mut joiner = parent.fork().unwrap();
        copies.push(joiner.clone());
        parent.receive(joiner.send().unwrap()).unwrap();
    }
    assert_eq!((parent.id_depth(), parent.id_leaves()), (10, 11));
    for copy in copies {
        parent.take_over(copy).unwrap();
    }
    assert_eq!((parent.id_depth(), parent.id_leaves()), (0, 1));
    parent.event().unwrap();
    assert_eq!(parent.peek().leaves(), 1);
}

/// The parent has not seen the child's events, so it would reuse their counters.
#[test]
fn id_reclaimed_too_early_is_detected() {
    let mut parent = Stamp::<8>::seed();
    let mut other = parent.fork().unwrap();
    let mut joiner = parent.fork().unwrap();
    let copy = joiner.clone();
    joiner.event().unwrap();
    other.receive(joiner.send().unwrap()).unwrap();

    let mut hasty = parent.clone();
    hasty.take_over(copy.clone()).unwrap();
    let before = hasty.clone();
    assert_eq!(hasty.receive(other.peek()), Err(ReceiveError::Overlap));
    assert_eq!(hasty, before);

    parent.receive(other.send().unwrap()).unwrap();
    parent.take_over(copy).unwrap();
    parent.event().unwrap();
    assert_eq!(other.peek().causality(parent.peek()), Causality::Before);
    other.receive(parent.peek()).unwrap();
}

/// The error with which taking over `other` fails.
fn refusal(stamp: &mut Stamp<8>, other: &Stamp<8>) -> JoinError {
    let refused = stamp.take_over(other.clone()).unwrap_err();
    assert_eq!(refused.stamp, *other);
    refused.error
}

/// This is why `take_over` consumes the stamp. If a copy stays in use, both stamps count in the
/// same part of the interval, so concurrent events appear ordered.
#[test]
fn reusing_a_joined_stamp_orders_concurrent_events() {
    let mut a = Stamp::<8>::seed();
    let mut b = a.fork().unwrap();
    a.take_over(b.clone()).unwrap();
    b.event().unwrap();
    a.event().unwrap();
    assert_eq!(b.peek().causality(a.peek()), Causality::Before);
}

#[test]
fn copied_stamp_cannot_join() {
    let mut a = Stamp::<8>::seed();
    let mut b = a.fork().unwrap();
    let copy = b.clone();
    let before = b.clone();
    assert_eq!(refusal(&mut b, &copy), JoinError::Overlap);
    assert_eq!(b, before);
    // A partial overlap is detected too, and so is a stamp that is delivered twice.
    let c = b.fork().unwrap();
    assert_eq!(refusal(&mut c.clone(), &copy), JoinError::Overlap);
    a.take_over(c.clone()).unwrap();
    assert_eq!(refusal(&mut a, &c), JoinError::Overlap);
}

/// A device restored from an old backup receives events within its own id that it has not recorded.
#[test]
fn stamp_from_an_old_backup_is_noticed() {
    let mut a = Stamp::<8>::seed();
    let mut b = a.fork().unwrap();
    let backup = b.clone();
    a.receive(b.send().unwrap()).unwrap();
    let mut restored = backup.clone();
    assert_eq!(restored.receive(a.peek()), Err(ReceiveError::Overlap));
    assert_eq!(refusal(&mut restored, &a), JoinError::Overlap);
    assert_eq!(restored, backup);
}

/// Mixing the stamps of two groups is detected at once.
#[test]
fn two_seeds_overlap() {
    let mut seed = Stamp::<8>::seed();
    assert_eq!(refusal(&mut seed, &Stamp::seed()), JoinError::Overlap);
}

#[test]
fn no_change_on_error() {
    // A seed whose counter is `u64::MAX`.
    let last = Stamp::<1>::from_bytes(&[0x40, 0x04]).unwrap();
    let mut stamp = last.clone();
    assert_eq!(stamp.event(), Err(EventError::Exhausted));
    assert_eq!(stamp.send(), Err(EventError::Exhausted));
    assert_eq!(stamp.receive(&Events::new()), Err(ReceiveError::Exhausted));
    assert_eq!(stamp.fork(), Err(Full));
    assert_eq!(stamp, last);
}

/// 1,000 members pass through a group of 8. Each fork and takeover uses the best of `asked` random
/// members. Returns the largest number of leaves needed.
fn churn(asked: usize) -> usize {
    let mut random = Jitter::new(1);
    let mut some = |members: &[Stamp<128>]| {
        let mut order: Vec<usize> = (0..members.len()).collect();
        order.sort_by_cached_key(|_| random.next_u64());
        order.truncate(asked);
        order
    };
    let mut members = vec![Stamp::<128>::seed()];
    let mut most = 0;
    for _ in 0..1_000 {
        if members.len() == 8 {
            let leaving = members.remove(some(&members)[0]);
            let joined = |member: usize| {
                let mut joined = members[member].clone();
                joined.take_over(leaving.clone()).unwrap();
                (joined.id_leaves(), member, joined)
            };
            let best = some(&members).into_iter().map(joined);
            let (_, successor, joined) = best.min_by_key(|(leaves, ..)| *leaves).unwrap();
            members[successor] = joined;
        }
        let parent = some(&members)
            .into_iter()
            .min_by_key(|parent| members[*parent].id_depth());
        let joiner = members[parent.unwrap()].fork().unwrap();
        members.push(joiner);
        let mut news = Events::new();
        for member in &mut members {
            member.receive(&news).unwrap();
            news = member.peek().clone();
            most = most.max(member.id_leaves()).max(news.leaves());
        }
    }
    most
}

/// Ids fragment if a random member takes over.
#[slow]
#[test]
fn churn_fragments_ids_unless_the_best_member_is_chosen() {
    assert_eq!([8, 3, 1].map(churn), [8, 21, 50]);
}
