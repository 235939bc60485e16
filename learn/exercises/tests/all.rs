//! Each solution passes, and each starting file fails with an explanation.

#[path = "../yours/cache.rs"]
mod your_cache;
#[path = "../yours/clock.rs"]
mod your_clock;
#[path = "../yours/election.rs"]
mod your_election;
#[path = "../yours/paxos.rs"]
mod your_paxos;
#[path = "../yours/quorum.rs"]
mod your_quorum;
#[path = "../yours/raft.rs"]
mod your_raft;
#[path = "../yours/ring.rs"]
mod your_ring;

mod solutions {
    pub(crate) mod cache;
    pub(crate) mod clock;
    pub(crate) mod election;
    pub(crate) mod paxos;
    pub(crate) mod quorum;
    pub(crate) mod raft;
    pub(crate) mod ring;
}

use exercises::{Verdict, cache, clock, election, paxos, quorum, raft, ring};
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
fn leading_without_an_election_gives_two_leaders() {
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

/// The solution with one rule replaced must be refused for this reason.
macro_rules! is_caught {
    ($exercise:ident, $why:literal, $rule:ident: $bug:expr) => {
        let mut rules = solutions::$exercise::RULES;
        rules.$rule = $bug;
        is_wrong($exercise::check(rules), $why);
    };
}

#[test]
fn each_rule_of_paxos_is_needed() {
    let starter = your_paxos::RULES;
    paxos::check(solutions::paxos::RULES).unwrap();
    is_wrong(paxos::check(starter), "Two values");
    is_caught!(paxos, "Two values", prepare: starter.prepare);
    is_caught!(paxos, "Two values", propose: starter.propose);
    is_caught!(paxos, "Two values", accept: starter.accept);
    is_caught!(paxos, "Two values", propose: |own, promises, _| {
        let earliest = promises.iter().flatten().min_by_key(|it| it.ballot);
        (promises.len() >= 2).then_some(earliest.map_or(own, |it| it.value))
    });
    is_caught!(paxos, "Two values", propose: |own, promises, _| {
        let highest = promises.iter().flatten().map(|it| it.value).max();
        (promises.len() >= 2).then_some(highest.unwrap_or(own))
    });
    // Accepting does not raise the promise.
    is_caught!(paxos, "Two values", accept: |acceptor, proposal| {
        proposal.ballot >= acceptor.promised && (your_paxos::RULES.accept)(acceptor, proposal)
    });
    is_caught!(paxos, "No proposer has asked", propose: |_, _, _| Some('a'));
    is_caught!(paxos, "chooses nothing", accept: |_, _| false);
}

#[test]
fn each_rule_of_the_raft_log_is_needed() {
    const SOUND: raft::Rules = solutions::raft::RULES;
    let starter = your_raft::RULES;
    raft::check(SOUND).unwrap();
    raft::check(starter).unwrap_err();
    is_caught!(raft, "the new leader has", may_vote: starter.may_vote);
    is_caught!(raft, "the new leader has", may_vote: |candidate, own| candidate.term >= own.term);
    is_caught!(raft, "has acknowledged", append: starter.append);
    is_caught!(raft, "was committed", commit_index: starter.commit_index);
    is_caught!(raft, "the new leader has", may_vote: |it, own| (it.index, it.term) >= (own.index, own.term));
    is_caught!(raft, "Neither", may_vote: |it, own| it.index >= own.index && it.term >= own.term);
    // The entries behind a conflict stay.
    is_caught!(raft, "No leader has ever", append: |log, previous, entries| {
        let before = log.clone();
        let is_accepted = (SOUND.append)(log, previous, entries);
        log.extend(before.into_iter().skip(log.len()));
        is_accepted
    });
    // A late request truncates the log.
    is_caught!(raft, "has acknowledged", append: |log, previous, entries| {
        (SOUND.append)(log, previous, entries) && (your_raft::RULES.append)(log, previous, entries)
    });
    // Figure 8: the copies of an earlier term's entry are counted.
    is_caught!(raft, "wins term 4", commit_index: |log, term, matched| {
        (1..=term).map(|term| (SOUND.commit_index)(log, term, matched)).max().unwrap()
    });
    is_caught!(raft, "up to index 1", commit_index: |_, _, _| 1);
    is_caught!(raft, "is not committed", commit_index: |_, _, _| 0);
    is_caught!(raft, "Neither", may_vote: |_, _| false);
}

#[test]
fn each_rule_of_the_quorum_register_is_needed() {
    use solutions::quorum::{RULES, newest};
    let starter = your_quorum::RULES;
    quorum::check(RULES).unwrap();
    is_wrong(quorum::check(starter), "not linearizable");
    is_caught!(quorum, "not linearizable", quorum: starter.quorum);
    is_caught!(quorum, "not linearizable", store: starter.store);
    is_caught!(quorum, "not linearizable", version: |_, seen| (newest(seen).version.0 + 1, 0));
    is_caught!(quorum, "not linearizable", read: |seen| quorum::Read::Return(newest(seen)));
    is_caught!(quorum, "is down", quorum: |replicas| replicas);
}
