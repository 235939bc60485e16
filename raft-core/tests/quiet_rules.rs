//! Quiescence, message by message: when a node agrees, what is ignored, and what wakes it.

use clocks::Duration;
use quorum::NodeId;
use raft_core::error::ConfigError;
use raft_core::{Config, Event, Role};

use crate::support::msg::chunk;
use crate::support::past::{Past, commands};
use crate::support::solo::{Msg, Solo, ack, append};

/// Idle time after which these nodes go quiet, in milliseconds.
const IDLE: u64 = 300;

/// A leader that has just requested quiescence, and the round of that request.
fn asking() -> (Solo, u64) {
    let mut solo = Past::new(1).log(&[1]).quiet(IDLE).lease(0).establish();
    for _ in 0..100 {
        solo.tick(20);
        for (to, term, msg) in solo.drain().sent {
            match msg {
                Msg::Append { round, .. } => {
                    solo.say(to, term, ack(2, round));
                }
                Msg::Quiet { commit: 2, round } => return (solo, round),
                other => panic!("{other:?}"),
            }
        }
    }
    panic!("it does not ask");
}

/// The same leader after all followers have agreed.
fn quiet_leader() -> Solo {
    let (mut solo, round) = asking();
    let term = solo.term();
    for peer in [2, 3] {
        assert!(!solo.raft.is_quiet());
        solo.say(peer, term, Msg::Agree { round });
    }
    assert!(solo.raft.is_quiet());
    solo
}

fn appends(sent: &[(u64, u32, Msg)]) -> Vec<u64> {
    let appends = sent
        .iter()
        .filter(|(_, _, msg)| matches!(msg, Msg::Append { .. }));
    appends.map(|(to, _, _)| *to).collect()
}

#[test]
fn answer_that_is_lost_costs_a_delay() {
    let (mut solo, round) = asking();
    solo.say(2, solo.term(), Msg::Agree { round });
    solo.tick(20);
    let sent = solo.drain().sent;
    assert_eq!(
        appends(&sent),
        [2, 3],
        "an ordinary heartbeat, which wakes the follower that agreed"
    );
    assert!(!solo.raft.is_quiet());
    // It comes late, when the attempt is over.
    solo.say(3, solo.term(), Msg::Agree { round });
    solo.say(2, solo.term(), Msg::Agree { round });
    assert!(!solo.raft.is_quiet());
}

#[test]
fn refusal_ends_the_attempt() {
    let (mut solo, round) = asking();
    solo.say(2, solo.term(), Msg::Awake { round });
    solo.say(2, solo.term(), Msg::Agree { round });
    solo.say(3, solo.term(), Msg::Agree { round });
    assert!(!solo.raft.is_quiet());
}

#[test]
fn agreement_of_a_non_member_does_not_count() {
    let (mut solo, round) = asking();
    solo.say(2, solo.term(), Msg::Agree { round });
    let outcome = solo.say(9, solo.term(), Msg::Agree { round });
    assert_eq!(outcome.dropped(), Some(raft_core::DropReason::Stranger));
    assert!(!solo.raft.is_quiet());
    solo.say(3, solo.term(), Msg::Agree { round });
    assert!(solo.raft.is_quiet());
}

/// An entry was proposed and committed between the request and the last agreement.
#[test]
fn agreement_from_before_a_proposal_does_not_count() {
    let (mut solo, round) = asking();
    let term = solo.term();
    solo.raft.propose(b"x").expect("it leads");
    solo.drain();
    for peer in [2, 3] {
        solo.say(peer, term, ack(3, 1));
        solo.say(peer, term, ack(3, 1));
    }
    assert_eq!(solo.commit(), 3);
    for peer in [2, 3] {
        solo.say(peer, term, Msg::Agree { round });
    }
    assert!(!solo.raft.is_quiet());
}

/// An agreement does not count for reads or leases.
#[test]
fn agreement_is_no_acknowledgement() {
    let (mut solo, round) = asking();
    let ticket = solo.raft.read(solo.now).expect("it leads");
    solo.ended();
    solo.pass(101);
    let later = solo.raft.read(solo.now).expect("it leads");
    solo.drain();
    for peer in [2, 3] {
        solo.say(peer, solo.term(), Msg::Agree { round });
    }
    assert!(solo.ended().is_empty(), "{ticket:?} {later:?}");
    solo.tick(20);
    let [Msg::Append { round, .. }] = solo.drain().to(2)[..] else {
        panic!("no heartbeat")
    };
    solo.say(2, solo.term(), ack(2, round));
    assert!(!solo.ended().is_empty());
    let mut solo = quiet_leader();
    solo.pass(101);
    let _ = solo.raft.read(solo.now).expect("it leads");
    solo.drain();
    assert!(solo.ended().is_empty(), "the lease ran out");
}

#[test]
fn check_quorum_restarts_on_waking() {
    let mut solo = quiet_leader();
    solo.pass(1_000_000);
    solo.raft.propose(b"x").expect("it leads");
    assert_eq!(appends(&solo.drain().sent), [2, 3]);
    solo.tick(199);
    assert!(solo.raft.is_leader(), "nobody had time to answer");
    solo.drain();
    solo.tick(1);
    assert_eq!(solo.raft.role(), Role::Follower);
}

#[test]
fn awake_member_wakes_a_quiescent_leader() {
    let (last, attempt, granted) = ((2, 2), 7, false);
    let term = quiet_leader().term();
    let words = [
        (2, term, Msg::Awake { round: 0 }),
        (2, term - 1, Msg::Awake { round: 0 }),
        (2, term, Msg::PreVote { last, attempt }),
        (2, term, Msg::pre_vote((1, 1), attempt)),
        (2, term + 1, Msg::Vote { last }),
        (
            2,
            term,
            Msg::ReadRequest {
                nonce: 1,
                number: 2,
            },
        ),
        (9, term, Msg::PreVote { last, attempt }),
    ];
    for (from, term, msg) in words {
        let mut solo = quiet_leader();
        solo.pass(1_000_000);
        let sent = solo.say(from, term, msg.clone()).sent;
        assert!(!solo.raft.is_quiet(), "{msg:?}");
        assert_eq!(appends(&sent), [2, 3], "{msg:?}");
        assert!(solo.raft.is_leader());
        let reply = sent
            .iter()
            .find(|(_, _, msg)| matches!(msg, Msg::PreVoteReply { .. }));
        if let Some((_, _, reply)) = reply {
            assert_eq!(*reply, Msg::PreVoteReply { attempt, granted });
        }
    }
    // A node that was removed long ago keeps requesting pre-votes.
    let mut solo = quiet_leader();
    solo.pass(1_000_000);
    solo.say(9, term, Msg::pre_vote((1, 1), attempt));
    assert!(solo.raft.is_quiet());
}

/// A follower of node 1 in term 2 that has heard round 4.
fn follower() -> Solo {
    let mut solo = Past::new(2).log(&[1, 2]).quiet(IDLE).start();
    solo.say(1, 2, append((2, 2), 2, 4, &[]));
    assert_eq!(solo.commit(), 2);
    solo
}

fn ask(solo: &mut Solo, commit: u64, round: u64) -> Vec<Msg> {
    solo.say(1, 2, Msg::Quiet { commit, round }).to(1)
}

fn quiet_follower() -> Solo {
    let mut solo = follower();
    assert_eq!(ask(&mut solo, 2, 5), [Msg::Agree { round: 5 }]);
    assert!(solo.raft.is_quiet());
    assert_eq!(solo.raft.poll_timeout(), None);
    solo
}

#[test]
fn lagging_or_busy_follower_refuses() {
    let mut solo = follower();
    assert_eq!(ask(&mut solo, 3, 5), [Msg::Awake { round: 5 }]);
    assert_eq!(ask(&mut solo, 1, 6), [Msg::Awake { round: 6 }]);
    let mut solo = Past::new(2).log(&[1, 2]).quiet(IDLE).start();
    solo.say(1, 2, append((2, 2), 1, 4, &[]));
    assert_eq!(
        ask(&mut solo, 2, 5),
        [Msg::Awake { round: 5 }],
        "not committed here"
    );
    let mut solo = follower();
    let _ = solo.raft.read(solo.now).expect("it has a leader");
    assert!(ask(&mut solo, 2, 5).contains(&Msg::Awake { round: 5 }));
    let mut solo = follower();
    solo.hear(1, 2, &append((2, 2), 3, 5, &commands(3, &[2])));
    solo.hear(
        1,
        2,
        &Msg::Quiet {
            commit: 3,
            round: 6,
        },
    );
    assert!(!solo.raft.is_quiet(), "not durable");
    let mut solo = Past::new(2).log(&[1, 2]).start();
    solo.say(1, 2, append((2, 2), 2, 4, &[]));
    assert_eq!(
        ask(&mut solo, 2, 5),
        [Msg::Awake { round: 5 }],
        "its settings do not allow it"
    );
}

/// A request that was overtaken, duplicated, or sent before a restart.
#[test]
fn late_request_to_quiesce_is_ignored() {
    let mut solo = follower();
    assert_eq!(ask(&mut solo, 2, 4), []);
    assert!(!solo.raft.is_quiet());
    let mut solo = quiet_follower();
    solo.raft.wake(solo.now).expect("alive");
    assert_eq!(solo.drain().to(1), [Msg::Awake { round: 5 }]);
    assert_eq!(ask(&mut solo, 2, 5), []);
    assert!(!solo.raft.is_quiet(), "the same question again");
    assert!(solo.raft.poll_timeout().is_some());
    solo.crash();
    solo.drain();
    assert_eq!(ask(&mut solo, 2, 9), []);
    assert!(
        !solo.raft.is_quiet(),
        "it has not heard the leader since its restart"
    );
}

#[test]
fn only_the_leader_can_request_quiescence() {
    let request = Msg::Quiet {
        commit: 2,
        round: 5,
    };
    let mut solo = follower();
    solo.say(3, 2, request.clone());
    assert!(!solo.raft.is_quiet());
    let sent = solo.say(3, 1, request.clone()).sent;
    assert_eq!(sent, []);
    solo.say(3, 3, request);
    assert!(!solo.raft.is_quiet());
    assert_eq!(solo.term(), 3);
}

#[test]
fn append_wakes_a_follower() {
    let mut solo = quiet_follower();
    solo.pass(1_000_000);
    let round = 6;
    let outcome = solo.say(1, 2, append((2, 2), 2, round, &[]));
    assert_eq!(
        outcome.to(1),
        [ack(2, round)],
        "the agreed round is not acknowledged before"
    );
    assert!(!solo.raft.is_quiet());
    assert!(solo.raft.poll_timeout().is_some());
    let is_quiet = false;
    assert!(outcome.events.contains(&Event::QuietChanged { is_quiet }));
}

/// Agreeing neither extends nor ends the stickiness period.
#[test]
fn promise_of_a_quiet_follower_runs_out_as_before() {
    let mut solo = follower();
    solo.pass(60);
    ask(&mut solo, 2, 5);
    assert!(solo.raft.is_quiet());
    let vote = Msg::Vote { last: (2, 2) };
    let mut early = solo.clone();
    early.pass(39);
    assert!(early.say(3, 3, vote.clone()).sent.is_empty() || early.term() == 2);
    assert_eq!(early.vote(), None);
    solo.pass(41);
    solo.say(3, 3, vote);
    assert_eq!(solo.vote(), Some(3));
}

/// The leader may only be quiescent, so it gets time to respond.
#[test]
fn pre_vote_is_granted_only_after_the_own_timer() {
    let mut solo = quiet_follower();
    solo.pass(1_000_000);
    let (last, attempt) = ((2, 2), 3);
    let request = Msg::PreVote { last, attempt };
    let reply = |granted| Msg::PreVoteReply { attempt, granted };
    let outcome = solo.say(3, 2, request.clone());
    assert_eq!(outcome.to(3), [reply(false)]);
    assert_eq!(
        outcome.to(1),
        [Msg::Awake { round: 5 }],
        "the leader is asked"
    );
    let timeout = solo.raft.poll_timeout().expect("it watches again");
    let wait = timeout.saturating_since(solo.now).as_millis();
    assert!((100..200).contains(&wait));
    let mut early = solo.clone();
    early.pass(wait - 1);
    assert_eq!(early.say(3, 2, request.clone()).to(3), [reply(false)]);
    solo.now = timeout;
    assert_eq!(solo.say(3, 2, request).to(3), [reply(true)]);
}

#[test]
fn settings_that_would_sleep_too_soon_or_too_late_are_refused() {
    let build = |millis| {
        Config::builder(NodeId::new(1))
            .election_timeout(Duration::from_millis(100), Duration::from_millis(200))
            .heartbeat_interval(Duration::from_millis(20))
            .quiet_after(Duration::from_millis(millis))
            .build()
    };
    assert_eq!(build(199), Err(ConfigError::QuietTooSoon));
    assert!(build(200).is_ok());
    assert!(build(255 * 20).is_ok());
    assert_eq!(build(255 * 20 + 1), Err(ConfigError::QuietTooLate));
}

/// A wiped node is a non-member, though the table may list its earlier incarnation.
#[test]
fn non_member_sends_no_wake_notice() {
    let mut solo = Past::new(4).log(&[1]).quiet(IDLE).restart();
    solo.raft.wake(solo.now).expect("alive");
    assert_eq!(solo.drain().sent, []);
    let mut member = Past::new(3).log(&[1]).quiet(IDLE).restart();
    member.raft.wake(member.now).expect("alive");
    assert_ne!(member.drain().sent, []);
}

/// The nodes that it notifies of being awake. Nothing is persisted meanwhile.
fn told(solo: &mut Solo) -> Vec<u64> {
    let mut sent = solo.sends();
    sent.retain(|(_, _, msg)| matches!(msg, Msg::Awake { .. }));
    sent.iter().map(|(to, _, _)| *to).collect()
}

/// Delivers heartbeats for `millis`. Nothing is persisted meanwhile.
fn hear_for(solo: &mut Solo, millis: u64, round: u64) {
    let last = solo.last();
    for later in 0..millis / 20 {
        solo.tick(20);
        solo.hear(1, 2, &append(last, 2, round + later, &[]));
    }
}

/// A quiet follower of node 1 in term 2 whose window is full.
fn full_follower() -> Solo {
    let mut solo = Past::new(2).window(2048).term(2).quiet(IDLE).start();
    let many = commands(1, &[2; 200]);
    solo.say(1, 2, append((0, 0), 0, 4, &many));
    let last = solo.last();
    solo.say(1, 2, append(last, last.0, 5, &[]));
    assert_eq!(ask(&mut solo, last.0, 6), [Msg::Agree { round: 6 }]);
    assert!(solo.raft.is_quiet());
    solo
}

#[test]
fn stalled_follower_wakes_all_voters() {
    let mut solo = follower();
    let entry = commands(3, &[2]);
    solo.hear(1, 2, &append((2, 2), 2, 5, &entry));
    hear_for(&mut solo, 1_000, 6);
    assert!(solo.events().contains(&Event::DiskStalled));
    solo.sends();
    solo.raft.wake(solo.now).expect("alive");
    assert_eq!(told(&mut solo), [1, 3], "it could not replace the leader");
    solo.drain();
    solo.raft.wake(solo.now).expect("alive");
    assert_eq!(told(&mut solo), [1], "its disk works again");
}

#[test]
fn follower_that_stalled_while_quiescent_wakes_all_voters() {
    let mut solo = quiet_follower();
    solo.raft.compact(solo.raft.delivered(), 0, 0).unwrap();
    solo.tick(0);
    solo.pass(1_000);
    solo.raft.wake(solo.now).expect("alive");
    assert_eq!(told(&mut solo), [1, 3]);
    assert!(solo.events().contains(&Event::DiskStalled));
}

#[test]
fn follower_without_room_to_lead_wakes_all_voters() {
    let mut solo = full_follower();
    solo.raft.wake(solo.now).expect("alive");
    assert_eq!(told(&mut solo), [1, 3]);
}

#[test]
fn campaign_without_room_to_lead_still_wakes() {
    let mut solo = full_follower();
    solo.pass(1_000_000);
    solo.raft.campaign(solo.now).expect("alive");
    solo.check();
    assert!(!solo.raft.is_quiet());
    assert!(solo.raft.poll_timeout().is_some());
    assert_eq!(told(&mut solo), [1, 3]);
    assert!(solo.events().contains(&Event::NoRoomToCampaign));
}

/// The entries arrive after all, and the rest of the snapshot never does.
#[test]
fn overtaken_snapshot_does_not_prevent_quiescence() {
    let mut solo = follower();
    let mut piece = chunk((5, 2), b"half", 5);
    if let Msg::Chunk { size, .. } = &mut piece {
        *size = 8;
    }
    solo.say(1, 2, piece);
    assert_eq!(ask(&mut solo, 2, 6), [Msg::Awake { round: 6 }]);
    let entries = commands(3, &[2, 2, 2]);
    solo.say(1, 2, append((2, 2), 5, 7, &entries));
    assert_eq!(solo.commit(), 5);
    assert_eq!(ask(&mut solo, 5, 8), [Msg::Agree { round: 8 }]);
}

#[test]
fn compaction_in_sleep_sets_no_timer() {
    for mut solo in [quiet_leader(), quiet_follower()] {
        solo.pass(1_000_000);
        solo.raft.compact(solo.raft.delivered(), 0, 0).unwrap();
        assert_eq!(solo.raft.poll_timeout(), None);
        solo.tick(1);
        solo.check();
        assert_eq!(solo.raft.poll_timeout(), None);
        solo.drain();
        assert!(solo.raft.is_quiet());
    }
    // Once it is awake, the write timeout runs again.
    let mut solo = quiet_follower();
    solo.raft.compact(solo.raft.delivered(), 0, 0).unwrap();
    hear_for(&mut solo, 900, 6);
    assert!(!solo.events().contains(&Event::DiskStalled));
    hear_for(&mut solo, 200, 100);
    assert!(solo.events().contains(&Event::DiskStalled));
}
