//! Lease reads, `[Ongaro14 §6.4.1]`: their assumptions, and the bugs of other implementations.

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::ConfigError;
use raft_core::{Change, Config, LogIndex, ReadOutcome, Role};

use crate::canonical::after;
use crate::support::World;
use crate::support::past::{Item, Past, identity, voters};
use crate::support::solo::{Msg, Solo, ack, append};

/// The expiry of a read that starts now, if it is served by lease.
fn lease(solo: &Solo) -> Option<Instant> {
    let mut copy = solo.clone();
    copy.ended();
    let ticket = copy.raft.read(copy.now).expect("it leads");
    while copy.raft.poll_committed().is_some() {}
    match copy.raft.poll_read() {
        Some(ReadOutcome::Ready {
            ticket: ended,
            index,
            valid_until,
        }) => {
            assert_eq!((ended, index), (ticket, copy.raft.commit()));
            valid_until
        }
        Some(ReadOutcome::Failed { .. }) | None => None,
    }
}

/// A heartbeat round that `peers` acknowledge after `millis`. Returns its start time.
fn contact(solo: &mut Solo, peers: &[u64], millis: u64) -> Instant {
    contact_of(solo, peers, 1, millis)
}

/// The same, with peers that have stored the log up to `verified`.
fn contact_of(solo: &mut Solo, peers: &[u64], verified: u64, millis: u64) -> Instant {
    solo.tick(20);
    let begin = solo.now;
    let sent = solo.drain().sent;
    let round = sent.iter().find_map(|(_, _, msg)| match msg {
        Msg::Append { round, .. } => Some(*round),
        _ => None,
    });
    solo.pass(millis);
    for peer in peers {
        let msg = ack(verified, round.expect("a heartbeat"));
        solo.say(*peer, solo.term(), msg);
    }
    begin
}

fn leader(drift_ppm: u32) -> Solo {
    let mut solo = Past::new(1).log(&[1]).lease(drift_ppm).establish();
    contact(&mut solo, &[2], 0);
    solo
}

/// R-03, F-82: the lease started when the response arrived, or at a periodic check.
#[test]
fn lease_begins_when_the_acknowledged_round_was_opened() {
    let mut solo = leader(0);
    let begin = contact(&mut solo, &[3], 15);
    assert_eq!(lease(&solo), Some(after(begin, 100)));
    solo.tick(84);
    assert_eq!(lease(&solo), Some(after(begin, 100)));
    solo.tick(1);
    assert_eq!(lease(&solo), None);
    assert!(solo.raft.is_leader());
}

/// R-03, in a whole group: the old leader never serves a value that the new one has overwritten.
#[test]
fn lease_of_an_old_leader_serves_no_stale_read() {
    let pasts = [1, 2, 3].map(|id| Past::new(id).log(&[1]).lease(10_000));
    let mut world = World::of(&pasts);
    world.elect(1);
    world.run(Duration::from_millis(50));
    world.isolate(1);
    let mut answered = 0;
    for _ in 0..400 {
        world.run(Duration::from_millis(1));
        let now = world.now;
        let commit = world.raft(2).commit().max(world.raft(3).commit());
        if world.raft(1).read(now).is_ok()
            && let Some(ReadOutcome::Ready { index, .. }) = world.raft(1).poll_read()
        {
            assert!(index >= commit, "stale");
            answered += 1;
        }
        while world.raft(1).poll_read().is_some() {}
        if world.leader() != Some(1) {
            world.propose(b"unseen");
        }
    }
    assert!(answered > 50, "the lease is used, {answered}");
    assert!(world.raft(2).commit() > LogIndex::new(10));
}

/// `TimeoutNow` was sent, and may arrive at any time.
#[test]
fn timeout_now_ends_the_lease() {
    let mut solo = leader(0);
    for peer in [2, 3] {
        solo.say(peer, solo.term(), ack(2, 1));
    }
    assert!(lease(&solo).is_some());
    solo.raft.transfer(solo.now, NodeId::new(2)).unwrap();
    assert!(lease(&solo).is_some(), "nobody was told yet");
    assert!(solo.drain().to(2).contains(&Msg::TimeoutNow));
    assert_eq!(lease(&solo), None);
    for _ in 0..30 {
        contact(&mut solo, &[2, 3], 1);
    }
    assert_eq!(solo.raft.transferring_to(), None, "that is over");
    assert!(solo.raft.is_leader());
    assert_eq!(
        lease(&solo),
        None,
        "in this term there is no lease any more"
    );
}

/// One clock is slow and one is fast, both within the declared drift.
#[test]
fn lease_of_a_slow_clock_ends_before_the_promise_of_a_fast_one() {
    let answers_too_late = |declared: u32| {
        let mut leader = leader(declared);
        let begin = contact(&mut leader, &[2], 0);
        let mut voter = Past::new(2).log(&[1]).start();
        voter.say(1, 1, append((1, 1), 1, 1, &[]));
        let heard = voter.now;
        (0..200_u64).any(|millis| {
            voter.now = heard.saturating_add(Duration::from_micros(millis * 1200));
            leader.now = begin.saturating_add(Duration::from_micros(millis * 800));
            let question = Msg::pre_vote((9, 9), 1);
            let answer = voter.clone().say(3, 9, question).to(3);
            let is_free = answer.contains(&Msg::pre_vote_reply(1, true));
            is_free && lease(&leader).is_some()
        })
    };
    assert!(!answers_too_late(200_000));
    assert!(answers_too_late(190_000), "the declared drift is too small");
}

#[test]
fn lease_needs_a_commit_in_the_current_term() {
    let mut solo = Past::new(1).log(&[1, 1]).lease(0).lead();
    contact(&mut solo, &[2, 3], 1);
    assert_eq!((solo.commit(), lease(&solo)), (0, None));
    let last = solo.last().0;
    solo.say(2, solo.term(), ack(last, 1));
    assert!(lease(&solo).is_some());
}

/// A clock that goes back invalidates leases, until it has passed the old time and a later round is
/// acknowledged.
#[test]
fn clock_that_runs_back_ends_the_lease() {
    let mut solo = leader(0);
    assert!(lease(&solo).is_some());
    let latest = solo.now;
    solo.now = Instant::from_micros(latest.as_micros() - 5_000);
    solo.say(3, solo.term(), ack(2, 1));
    assert_eq!(lease(&solo), None);
    solo.now = after(latest, 1);
    solo.tick(0);
    assert_eq!(lease(&solo), None, "a new round is needed too");
    contact(&mut solo, &[3], 1);
    assert!(lease(&solo).is_some());
}

/// A manual campaign includes the node's vote for itself, so it must respect stickiness.
#[test]
fn manual_campaign_respects_stickiness() {
    let mut solo = Past::new(2).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 1, 1, &[]));
    solo.pass(99);
    solo.raft.campaign(solo.now).unwrap();
    assert_eq!(solo.raft.role(), Role::Follower);
    solo.pass(1);
    solo.raft.campaign(solo.now).unwrap();
    assert_eq!(solo.raft.role(), Role::PreCandidate);
}

/// New voters do not count for a lease until they have responded.
#[test]
fn lease_does_not_count_on_voters_that_never_answered() {
    let mut solo = leader(0);
    let change = [
        Change::AddVoter(identity(4)),
        Change::AddVoter(identity(5)),
        Change::Remove(NodeId::new(2)),
        Change::Remove(NodeId::new(3)),
    ];
    assert!(lease(&solo).is_some());
    solo.raft.force_change(&change).unwrap();
    assert_eq!(lease(&solo), None);
    contact(&mut solo, &[2, 3], 1);
    assert_eq!(lease(&solo), None);
    contact(&mut solo, &[2], 1);
    contact_of(&mut solo, &[4], 0, 1);
    let what = "an empty node does not know the stickiness period";
    assert_eq!(lease(&solo), None, "{what}");
    // The joint configuration is committed by that, and another one follows it.
    let joint = solo.raft.configuration_index().value();
    contact_of(&mut solo, &[4, 2], joint, 1);
    assert_eq!(lease(&solo), None, "no voter has acknowledged that one");
    let settled = solo.raft.configuration_index().value();
    let begin = contact_of(&mut solo, &[4, 5], settled, 1);
    assert_eq!(lease(&solo), Some(after(begin, 100)));
}

/// A node without a configuration does not know the stickiness period. It could acknowledge the
/// round that a lease is based on, and vote at once.
#[test]
fn newcomer_respects_the_stickiness_of_its_first_configuration() {
    let mut solo = Past::new(3).members(Vec::new()).stickiness(0).start();
    let configuration = Item::Seats(voters(&[1, 2, 3]));
    solo.say(1, 2, append((0, 0), 0, 1, &[(1, configuration)]));
    solo.pass(99);
    let asked = Msg::Vote { last: (1, 1) };
    solo.say(2, 3, asked.clone());
    assert_eq!(
        solo.term(),
        2,
        "it heard its leader less than the period ago"
    );
    solo.pass(1);
    solo.say(2, 3, asked);
    assert_eq!(solo.term(), 3);
}

/// For a forwarded read, the clock could not be checked again before the result is used.
#[test]
fn forwarded_read_is_not_answered_by_lease() {
    let mut solo = leader(0);
    let (nonce, number) = (5, 0);
    let outcome = solo.say(2, solo.term(), Msg::ReadRequest { nonce, number });
    assert!(lease(&solo).is_some());
    let is_reply = |msg: &Msg| matches!(msg, Msg::ReadReply { .. });
    assert!(!outcome.to(2).iter().any(is_reply));
    let [Msg::Append { round, .. }] = outcome.to(3)[..] else {
        panic!("no round was started: {outcome:?}")
    };
    let confirmed = solo.say(3, solo.term(), ack(solo.last().0, round));
    assert!(confirmed.to(2).iter().any(is_reply));
}

#[test]
fn without_the_setting_there_is_no_lease() {
    let mut solo = Past::new(1).log(&[1]).establish();
    contact(&mut solo, &[2, 3], 0);
    assert_eq!(lease(&solo), None);
    let refused = Config::builder(NodeId::new(1)).lease(1_000_000).build();
    assert_eq!(refused, Err(ConfigError::DriftTooLarge));
    assert!(
        Config::builder(NodeId::new(1))
            .lease(999_999)
            .build()
            .is_ok()
    );
}

/// A member that lacks the latest configuration withholds its vote for a shorter time than the
/// leader counts on.
#[test]
fn lease_does_not_count_on_members_that_know_a_shorter_stickiness() {
    let mut solo = leader(0);
    assert!(lease(&solo).is_some());
    let longer = Duration::from_millis(300);
    let changed = solo.raft.change_stickiness(longer).expect("it leads");
    let before = changed.index.value() - 1;
    contact_of(&mut solo, &[2, 3], before, 1);
    assert_eq!(lease(&solo), None);
    let begin = contact_of(&mut solo, &[2], changed.index.value(), 1);
    assert_eq!(lease(&solo), Some(after(begin, 300)));
}

#[test]
fn revoked_lease_returns_with_the_next_acknowledged_round() {
    let mut solo = leader(0);
    assert!(lease(&solo).is_some());
    solo.raft.revoke_lease();
    assert_eq!(lease(&solo), None);
    let begin = contact(&mut solo, &[2], 1);
    assert_eq!(lease(&solo), Some(after(begin, 100)));
}
