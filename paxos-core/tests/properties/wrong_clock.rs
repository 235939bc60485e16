//! One reading of the clock is far in the future, and the following ones are right.

use clocks::{Duration, Instant};
use paxos_core::elect::Election;
use paxos_core::multi::{Role, Survey};
use paxos_core::register::Register;
use paxos_core::synod::{Memory, Message, Synod};
use paxos_core::{Ballot, Epoch};

use crate::cluster::{Cluster, TIMEOUT, config, member};

const DAY: Duration = Duration::from_secs(86_400);
const LEASE: Duration = Duration::from_millis(300);

const fn at(milliseconds: u64) -> Instant {
    Instant::from_micros(milliseconds * 1_000)
}

const TOMORROW: Instant = at(0).saturating_add(DAY);

fn leased() -> Cluster {
    let mut cluster = Cluster::new(3).with_leases(LEASE);
    cluster.lead(0);
    cluster.pass(500);
    assert!(cluster.nodes[0].is_fresh(cluster.now));
    cluster
}

#[test]
fn a_reading_far_ahead_at_the_followers_does_not_prevent_the_next_election() {
    for mut cluster in [Cluster::led_by(3, 0), leased()] {
        cluster.pass(500);
        cluster.nodes[0].propose(1).expect("it leads");
        // The wrong reading comes with the leader's last frame, which renews the lease, and with a
        // timeout.
        let now = std::mem::replace(&mut cluster.now, TOMORROW);
        let envelopes = cluster.outbox(0);
        cluster.deliver(envelopes);
        (1..3).for_each(|index| cluster.nodes[index].handle_timeout(TOMORROW));
        cluster.now = now;
        cluster.down.insert(member(0));
        cluster.pass(2_000);
        assert!(cluster.chooses(2));
    }
}

#[test]
fn a_reading_far_ahead_at_the_leader_does_not_stop_retransmissions() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.pass(500);
    cluster.nodes[0].handle_timeout(TOMORROW);
    cluster.settle();
    cluster.nodes[0].propose(1).expect("it leads");
    assert!(!cluster.outbox(0).is_empty(), "these are lost");
    cluster.pass(300);
    assert_eq!(cluster.applied[0].len(), 1);
}

#[test]
fn frames_and_writes_correct_the_clock_of_a_driver_that_sleeps_until_the_timeout() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.pass(500);
    cluster.nodes[1].handle_timeout(TOMORROW);
    cluster.nodes[0].propose(1).expect("it leads");
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    assert_eq!(cluster.nodes[1].poll_timeout(), at(501), "it looks again");
    cluster.now = at(502);
    cluster.persist(1);
    assert_eq!(cluster.nodes[1].poll_timeout(), at(602));
}

#[test]
fn a_reading_ahead_does_not_extend_the_lease_of_a_leader() {
    for ahead in [Duration::from_secs(3), DAY] {
        let mut cluster = leased();
        cluster.nodes[0].handle_timeout(cluster.now.saturating_add(ahead));
        cluster.settle();
        cluster.down.insert(member(0));
        cluster.pass(1_000);
        assert!(cluster.chooses(1), "the others go on");
        for _ in 0..200 {
            cluster.nodes[0].handle_timeout(cluster.now);
            assert!(!cluster.nodes[0].is_fresh(cluster.now));
            cluster.pass(10);
        }
    }
}

#[test]
fn a_leader_has_a_lease_again_after_its_clock_was_corrected() {
    let mut cluster = leased();
    cluster.nodes[0].handle_timeout(TOMORROW);
    cluster.pass(500);
    assert!(cluster.nodes[0].is_fresh(cluster.now));
    assert!(!cluster.nodes[0].is_fresh(at(1)), "that time has passed");
}

#[test]
fn a_low_reading_does_not_shorten_the_lease_that_a_follower_grants() {
    let mut cluster = leased();
    cluster.nodes[0].propose(1).expect("it leads");
    let now = std::mem::replace(&mut cluster.now, at(0));
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    assert!(cluster.nodes[0].is_fresh(now));
    assert!(!cluster.nodes[1].campaign(now));
    assert_eq!(cluster.nodes[1].role(), Role::Follower);
}

#[test]
fn a_survey_that_began_at_a_reading_far_ahead_asks_again() {
    let mut cluster = Cluster::led_by(3, 0);
    let node = &mut cluster.nodes[1];
    let mut survey = Survey::new(1);
    let _ticket = survey.read(TOMORROW, node);
    let mut other = survey.clone();
    other.handle_frame(at(7), member(0), &[], node);
    assert_eq!(other.poll_timeout(), Some(at(7)));
    survey.handle_timeout(at(7), node);
    assert_eq!(survey.poll_timeout(), Some(at(107)));
}

#[test]
fn an_election_resumes_after_a_reading_far_ahead() {
    let node = Election::<_, _, 1>::restore(config(0, 1, Epoch::FIRST), None, 3, 1, at(0));
    let mut node = node.expect("room for one");
    node.handle_timeout(TOMORROW);
    node.handle_timeout(at(5));
    assert_eq!(node.poll_timeout(), at(6));
    while node.leader().is_none() {
        assert!(node.poll_timeout() < at(1_000));
        node.handle_timeout(node.poll_timeout());
    }
}

#[test]
fn a_proposal_made_at_a_reading_far_ahead_is_repeated() {
    let config = config(0, 3, Epoch::FIRST);
    let mut synod = Synod::restore(config, Memory::BLANK, 1, at(0));
    synod.propose(TOMORROW, 7).expect("the first proposal");
    let mut register = Register::<u8, _, _>::restore(config, Memory::BLANK, 1);
    register.request(TOMORROW).expect("it is idle");
    let (now, ballot) = (at(5), Ballot::first(Epoch::FIRST, member(0)));
    // Every call that takes a time corrects the timer.
    for call in 0..3 {
        let (mut synod, mut register) = (synod.clone(), register.clone());
        if call == 0 {
            synod.handle_timeout(now);
            register.handle_timeout(now);
        } else if call == 1 {
            let handled = synod.handle_message(now, member(1), Message::Accepted { ballot });
            handled.expect("a late answer");
            let handled = register.handle_message(now, member(1), Message::Accepted { ballot });
            handled.expect("a late answer");
        } else {
            let ticket = synod.poll_persist().expect("a ballot").into_ticket();
            synod.handle_persisted(now, &ticket).expect("its own");
            let ticket = register.poll_persist().expect("a ballot").into_ticket();
            register.handle_persisted(now, &ticket).expect("its own");
        }
        let timers = [synod.poll_timeout(), register.poll_timeout()];
        assert_eq!(timers, [Some(now.saturating_add(TIMEOUT)); 2], "{call}");
    }
}

#[test]
fn a_long_backoff_is_not_taken_for_a_wrong_reading() {
    let mut config = config(0, 3, Epoch::FIRST);
    config.patience = DAY;
    let mut synod = Synod::<u8, _, _>::restore(config, Memory::BLANK, 1, at(0));
    let timer = synod.poll_timeout();
    assert!(timer > Some(TOMORROW.saturating_add(Duration::from_secs(60))));
    synod.handle_timeout(at(1));
    assert_eq!(synod.poll_timeout(), timer);
}
