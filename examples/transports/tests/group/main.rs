//! Three nodes on one radio channel, simulated down to the radio registers. Measures the frames per
//! entry and the cost of an idle cluster.
//!
//! `cargo test -p transports --test group -- --nocapture` prints the counts.

mod air;
mod chip;
mod host;

use air::{Air, Kind, Sent};
use clocks::Duration;
use host::{ELECTION_TIMEOUT_MIN, HEARTBEAT, Waker};
use proptest::test_runner::{RngAlgorithm, TestRng};

const DAY: Duration = Duration::from_secs(86_400);
const FOLLOWERS: usize = 2;

/// Proposes commands at the leader, one after the other.
fn propose(air: &mut Air, count: u8, pause: Duration) {
    let leader = air.leader().expect("somebody leads");
    for number in 0..count {
        air.ask(leader, |raft, _| raft.propose(&[number; 16]))
            .expect("it leads");
        air.run(pause);
    }
}

#[test]
fn entry_takes_one_frame_and_one_acknowledgement_from_each_follower() {
    let mut air = Air::new();
    air.run(HEARTBEAT);
    air.forget();
    propose(&mut air, 100, Duration::from_secs(1));
    let leader = air.hosts[0].raft.commit();
    assert_eq!(leader, air.hosts[0].raft.last().index, "all is committed");

    let [entries, heartbeats, acks] =
        [Kind::Entries, Kind::Heartbeat, Kind::Ack].map(|kind| air.count(kind));
    println!(
        "100 entries: {entries} frames with entries, {heartbeats} heartbeats, {acks} acknowledgements"
    );
    assert_eq!(entries, 100);
    assert_eq!(acks, FOLLOWERS * (entries + heartbeats));
    assert_eq!(air.sent.len(), entries + heartbeats + acks, "nothing else");
    assert!(heartbeats <= 100 / 20);
    assert!(!air.sent.iter().any(|sent| sent.is_spoiled));

    // The last commit comes with the next heartbeat.
    air.run(HEARTBEAT);
    assert!(air.hosts.iter().all(|host| host.applied.len() == 100));
}

/// The sender stays silent until all have responded, then sends the accumulated entries together.
#[test]
fn entries_gather_while_followers_answer() {
    let mut air = Air::new();
    air.run(HEARTBEAT);
    air.forget();
    propose(&mut air, 60, Duration::from_millis(50));
    air.run(HEARTBEAT);
    assert!(air.hosts.iter().all(|host| host.applied.len() == 60));
    let entries = air.count(Kind::Entries);
    println!(
        "60 entries in 3 seconds: {entries} frames with entries, {} in all",
        air.sent.len()
    );
    assert!(entries < 60 / 2, "{entries}");
    assert!(!air.sent.iter().any(|sent| sent.is_spoiled));
}

#[test]
fn lost_frames_cost_time_and_no_entry() {
    for seed in 0..20 {
        let mut air = Air::new();
        air.losses = Some(TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]));
        propose(&mut air, 50, Duration::from_secs(5));
        air.losses = None;
        air.run(HEARTBEAT.saturating_mul(3));
        let applied = air.hosts.iter().map(|host| host.applied.len());
        assert_eq!(applied.collect::<Vec<_>>(), [50; 3], "seed {seed}");
    }
}

#[test]
fn member_that_was_away_for_long_gets_the_snapshot() {
    let mut air = Air::new();
    air.hosts[2].is_alive = false;
    propose(&mut air, 20, Duration::from_secs(1));
    let state: Vec<u8> = (0..250).collect();
    air.hosts[0].snapshot.clone_from(&state);
    air.ask(0, |raft, _| raft.compact(raft.delivered(), 250, 0))
        .expect("it was delivered");
    air.hosts[2].is_alive = true;
    air.run(HEARTBEAT.saturating_mul(10));
    assert_eq!(air.hosts[2].snapshot, state);
    assert_eq!(air.hosts[2].raft.commit(), air.hosts[0].raft.commit());
}

#[test]
fn idle_group_sends_nothing_for_a_day_and_replaces_its_leader_when_it_is_used() {
    let mut air = Air::new();
    air.fall_silent();
    air.run(DAY);
    let wakes: usize = air.hosts.iter().map(|host| host.wakes.len()).sum();
    println!(
        "a day of silence: {} frames, {wakes} wake-ups",
        air.sent.len()
    );
    assert_eq!((air.sent.len(), wakes), (0, 0));

    // A command arrives.
    propose(&mut air, 1, HEARTBEAT.saturating_mul(2));
    assert!(air.hosts.iter().all(|host| host.applied == [[0; 16]]));
    air.fall_silent();

    air.hosts[0].is_alive = false;
    air.run(DAY);
    assert_eq!(air.sent.len(), 0, "nobody watches");
    let start = air.now;
    air.ask(1, |raft, now| raft.wake(now)).expect("it works");
    air.run_until(|air| air.leader().is_some());
    let seconds = air.now.saturating_since(start).as_millis() / 1000;
    println!(
        "a dead leader: replaced {seconds} s after a wake, by {} frames",
        air.sent.len()
    );
    propose(&mut air, 1, HEARTBEAT.saturating_mul(2));
    for survivor in &air.hosts[1..] {
        assert_eq!(survivor.applied, [[0; 16]; 2]);
    }
}

#[test]
fn follower_wakes_for_frames_and_its_own_deadlines_only() {
    let mut air = Air::new();
    air.run(HEARTBEAT);
    air.forget();
    propose(&mut air, 12, Duration::from_secs(300));
    let frames = air.sent.len();
    // A follower wakes to check on its leader once per election timeout, counted from the last
    // heartbeat.
    let pause = ELECTION_TIMEOUT_MIN.saturating_sub(HEARTBEAT);
    let looks_max = usize::try_from(3_600 * 1_000 / pause.as_millis()).expect("few");
    for (slot, follower) in air.hosts[1..].iter().enumerate() {
        let count = |waker| follower.wakes.iter().filter(|wake| **wake == waker).count();
        let [radio, deadlines] = [Waker::Radio, Waker::Deadline].map(count);
        assert_eq!(follower.wakes.len(), radio + deadlines);
        // The first slot starts when the frame ends. A later slot takes one more wake-up.
        let is_slot = |sent: &&Sent| sent.from == slot + 1 && slot > 0;
        let slots = air.sent.iter().filter(is_slot).count();
        let looks = deadlines - slots;
        println!(
            "an hour of follower {}: {radio} wake-ups for {frames} frames, {slots} for its slot, {looks} for its leader",
            slot + 1
        );
        assert_eq!(radio, frames);
        assert!(looks <= looks_max, "{looks} are more than {looks_max}");
    }
}
