//! Three-phase commit of up to six members under random schedules that keep its assumptions.
//!
//! Members crash between any two messages, and a message takes any time up to the stated bound.

use coordination_core::commit::three_phase::{Message, Site};
use coordination_core::commit::{Decision, Vote};
use coordination_core::{Duration, Instant, MemberSet};
use proof_kit::Random;
use proof_kit::random::Stream;

use crate::commit_node::{TIMEOUT, member};
use crate::commit_random::{Cases, Verdict, check, must, soak_seeds};

/// When, at which member, and the sender and its message; without those the member starts.
type Arrival = (Instant, usize, Option<(usize, Message)>);

/// A message takes up to `slowness` times what the assumptions allow.
fn run(seed: u64, slowness: u64, cases: &mut Cases) -> Verdict {
    let mut random = Random::new(seed, Stream::Faults);
    let count = 1 + random.index(6);
    let (all, crashes) = (MemberSet::first(count), random.pick(&[30, 100, 250]));
    let bound = slowness * (TIMEOUT.as_micros() / count as u64 - 1);
    // The extremes are where timers and messages race.
    let after = |random: &mut Random, now: Instant| {
        let any = random.between(0, bound);
        now.saturating_add(Duration::from_micros(random.pick(&[0, any, bound])))
    };
    let mut is_unanimous = true;
    let mut wire: Vec<Arrival> = Vec::with_capacity(32);
    let mut sites: Vec<Option<Site>> = Vec::with_capacity(count);
    for me in 0..count {
        let vote = if random.chance(30) {
            Vote::No
        } else {
            Vote::Yes
        };
        is_unanimous &= vote == Vote::Yes;
        let start = after(&mut random, Instant::ZERO);
        sites.push(Some(Site::new(start, member(me), all, vote, TIMEOUT)));
        wire.push((start, me, None));
    }
    let mut outcome = None;
    for _ in 0..1_000 {
        let packet = (0..wire.len()).min_by_key(|index| wire[*index].0);
        let timers = (0..count).filter_map(|me| Some((sites[me].as_ref()?.poll_timeout()?, me)));
        let (now, me, message) = match (packet, timers.min()) {
            (Some(index), timer) if timer.is_none_or(|(at, _)| wire[index].0 <= at) => {
                wire.swap_remove(index)
            }
            (_, Some((at, me))) => (at, me, None),
            (_, None) => {
                let case = match (outcome, &sites[0]) {
                    (Some(Decision::Commit), None) => "commits without the first leader",
                    (Some(Decision::Commit), Some(_)) => "commits",
                    _ => "aborts",
                };
                *cases.entry(case).or_default() += 1;
                return Ok(());
            }
        };
        let Some(site) = &mut sites[me] else {
            continue;
        };
        match message {
            Some((from, message)) => site.handle_message(now, member(from), message),
            None => site.handle_timeout(now),
        }
        if let Some(decision) = site.decision() {
            must(*outcome.get_or_insert(decision) == decision, "no-split")?;
            must(is_unanimous || decision == Decision::Abort, "unanimous")?;
        }
        while let Some((to, message)) = site.poll_transmit() {
            let is_leader = !matches!(message, Message::Tell(_));
            if random.chance(if is_leader { crashes } else { crashes / 8 }) {
                sites[me] = None;
                break;
            }
            wire.push((after(&mut random, now), to.index(), Some((me, message))));
        }
    }
    Err("ends")
}

#[test]
fn random_schedules_split_no_three_phase_commit() {
    let cases = check(
        "three-phase",
        harness::soak::seeds(0..10_000),
        |seed, cases| run(seed, 1, cases),
    );
    assert_eq!(
        cases.values().filter(|count| **count >= 50).count(),
        3,
        "{cases:?}"
    );
}

#[test]
fn slow_messages_split_three_phase_commit() {
    assert!((0..10_000).any(|seed| run(seed, 10, &mut Cases::new()) == Err("no-split")));
}

#[test]
#[ignore = "takes minutes"]
fn commit_soak_three_phase_commit() {
    check("three-phase", soak_seeds(), |seed, cases| {
        run(seed, 1, cases)
    });
}
