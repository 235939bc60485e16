//! Each exercise can be solved, and what it begins with is told what is wrong.

#[path = "../yours/cache.rs"]
mod your_cache;
#[path = "../yours/clock.rs"]
mod your_clock;
#[path = "../yours/election.rs"]
mod your_election;
#[path = "../yours/ring.rs"]
mod your_ring;

mod solutions {
    pub(crate) mod cache;
    pub(crate) mod clock;
    pub(crate) mod election;
    pub(crate) mod ring;
}

use exercises::{Verdict, cache, clock, election, ring};
use proof_kit::{Judge, noticed};

#[track_caller]
fn is_wrong(verdict: Verdict, why: &str) {
    let said = verdict.unwrap_err();
    assert!(said.contains(why), "{said}");
}

#[test]
fn a_clock_that_counts_takes_strangers_for_causes() {
    is_wrong(clock::check::<your_clock::Clock>(), "did not come before");
    clock::check::<solutions::clock::Clock>().unwrap();
}

#[test]
fn a_ring_that_counts_off_moves_too_much() {
    is_wrong(
        ring::check::<your_ring::Ring>(),
        "although only node 1000 joined",
    );
    ring::check::<solutions::ring::Ring>().unwrap();
}

#[test]
fn a_cache_that_throws_all_away_forgets_what_was_used_last() {
    is_wrong(cache::check::<your_cache::Cache>(), "It should be Some");
    cache::check::<solutions::cache::Cache>().unwrap();
}

#[test]
fn who_takes_the_office_unasked_is_not_the_only_one() {
    let said = election::check::<your_election::Member>();
    is_wrong(said, "lead in term 1");
    election::check::<solutions::election::Member>().unwrap();
}

#[test]
fn a_member_that_forgets_its_vote_is_noticed() {
    type Member = solutions::election::Member;
    for law in <election::Laws as Judge<Member>>::laws() {
        assert!(noticed::<Member, election::Laws>(&law, 10_000).is_some());
    }
}
