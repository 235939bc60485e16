//! Regression tests for bugs that users of Multi-Paxos found.

use clocks::{Duration, Instant};
use paxos_core::multi::{
    Chain, ChainError, Entry, Link, Multi, ProposeError, ReadState, Recovered, Role, Slot, Survey,
};
use paxos_core::{EnterError, Epoch};
use quorum::systems::Threshold;

use crate::cluster::{Cluster, TIMEOUT, WINDOW, config, member};
use crate::reads::ask;

type Linked = Multi<Link<u32>, Threshold, Threshold, 3, WINDOW>;

/// Members with a chain each, and the commands that the chains admitted.
struct Group {
    nodes: [Linked; 3],
    chains: [Chain; 3],
    admitted: [Vec<u32>; 3],
    now: Instant,
}

impl Group {
    fn led_by_the_first() -> Self {
        let now = Instant::ZERO;
        let mut group = Self {
            nodes: [0, 1, 2].map(|me| {
                let (config, blank) = (config(me, 3, Epoch::FIRST), Recovered::blank());
                let node = Linked::restore(config, blank, Slot::ZERO, 0, 7 + me as u64, now);
                node.expect("a valid state")
            }),
            chains: [Chain::default(); 3],
            admitted: Default::default(),
            now,
        };
        assert!(group.nodes[0].campaign(now));
        group.settle(&[0, 1, 2]);
        group
    }

    fn store(&mut self, index: usize) {
        while let Some(write) = self.nodes[index].poll_persist() {
            let ticket = write.into_ticket();
            let stored = self.nodes[index].handle_persisted(self.now, &ticket);
            stored.expect("its own ticket");
        }
    }

    /// Delivers a member's frames to the members in `up`, and returns whether there were any.
    fn send(&mut self, index: usize, up: &[usize]) -> bool {
        let (mut buffer, mut has_sent) = ([0; 256], false);
        while let Some(frame) = self.nodes[index].poll_frame(&mut buffer).expect("room") {
            let to = frame.to.index();
            if up.contains(&to) {
                has_sent = true;
                let handled = self.nodes[to].handle_frame(self.now, member(index), frame.bytes);
                handled.expect("a valid message");
            }
        }
        has_sent
    }

    fn settle(&mut self, up: &[usize]) {
        let mut has_progress = true;
        while core::mem::take(&mut has_progress) {
            for index in up {
                self.store(*index);
                has_progress |= self.send(*index, up);
                while let Some(chosen) = self.nodes[*index].poll_chosen() {
                    let command = self.chains[*index].admit(&chosen);
                    self.admitted[*index].extend(command);
                }
            }
        }
    }
}

/// The epoch ended, but the chain skipped the value that names the next members.
#[test]
fn a_stop_is_not_chosen_without_the_command_before_it() {
    let mut group = Group::led_by_the_first();
    let [leader, ..] = &mut group.nodes;
    assert_eq!(group.chains[0].propose(leader, 1), Ok(Slot::ZERO));
    group.settle(&[0, 1, 2]);
    // The second command is lost.
    let [leader, ..] = &mut group.nodes;
    assert_eq!(group.chains[0].propose(leader, 2), Ok(Slot::new(1)));
    group.store(0);
    group.send(0, &[]);
    let [leader, ..] = &mut group.nodes;
    assert_eq!(group.chains[0].stop(leader, 99), Ok(Slot::new(2)));
    let late = group.chains[0].propose(leader, 3);
    let refused = ChainError::Refused(ProposeError::Stopping(3));
    assert_eq!(late, Err(refused));
    group.store(0);
    group.send(0, &[1]);
    group.store(1);
    // The leader fails, and the others elect a new one.
    let leader = loop {
        group.now = group.now.saturating_add(Duration::from_millis(10));
        for index in [1, 2] {
            group.nodes[index].handle_timeout(group.now);
        }
        group.settle(&[1, 2]);
        let leads = |index: &usize| group.nodes[*index].role() == Role::Leader;
        if let Some(leader) = [1, 2].into_iter().find(leads) {
            break leader;
        }
    };
    let (chain, node) = (&mut group.chains[leader], &mut group.nodes[leader]);
    assert!(!node.is_over());
    chain.stop(node, 98).expect("the epoch has not ended");
    group.settle(&[1, 2]);
    for index in [1, 2] {
        assert!(group.nodes[index].is_over());
        assert_eq!(group.admitted[index], [1, 98]);
    }
}

#[test]
fn a_stop_waits_for_earlier_slots_and_is_admitted() {
    let mut group = Group::led_by_the_first();
    let [leader, ..] = &mut group.nodes;
    for command in 1..4 {
        let proposed = group.chains[0].propose(leader, command);
        proposed.expect("it leads");
    }
    group.chains[0].stop(leader, 99).expect("it leads");
    group.settle(&[0, 1, 2]);
    for index in 0..3 {
        assert!(group.nodes[index].is_over());
        assert_eq!(group.admitted[index], [1, 2, 3, 99]);
    }
}

/// A stop that was never sent is dropped when its leader steps down.
#[test]
fn a_held_back_stop_is_dropped_when_the_leader_steps_down() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(0));
    cluster.nodes[0].propose(7).expect("it leads");
    assert_eq!(cluster.nodes[0].stop(9), Ok(Slot::new(1)));
    cluster.persist(0);
    cluster.lead(1);
    cluster.nodes[1].propose(8).expect("it leads");
    cluster.settle();
    cluster.down = quorum::MemberSet::EMPTY;
    cluster.pass(3 * TIMEOUT.as_millis());
    for index in 0..3 {
        assert_eq!(cluster.applied[index], [Entry::Command(8)]);
        assert!(!cluster.nodes[index].is_over());
    }
}

/// The answer claimed the highest possible slot, and every later query started from there.
#[test]
fn a_survey_recovers_from_a_wrong_answer() {
    let mut cluster = Cluster::led_by(3, 0);
    let mut survey = Survey::new(7);
    let mut buffer = [0; Survey::FRAME_BYTES_MIN];
    let mut first = survey.read(cluster.now, &cluster.nodes[1]);
    while let Some(frame) = survey
        .poll_frame(&mut buffer, &cluster.nodes[1])
        .expect("room")
    {
        // Turn the query into a reply with a huge slot.
        let mut lie = frame.bytes.to_vec();
        lie[0] = 8;
        lie[8] = 2;
        lie[13..].fill(0xff);
        let (now, node) = (cluster.now, &cluster.nodes[1]);
        survey.handle_frame(now, member(2), &lie, node);
    }
    let state = survey.read_state(&mut first, &cluster.nodes[1]);
    assert_eq!(state, ReadState::Pending);
    // All answers are correct from here on.
    let mut later = survey.read(cluster.now, &cluster.nodes[1]);
    for _ in 0..3 * TIMEOUT.as_millis() {
        survey.handle_timeout(cluster.now, &mut cluster.nodes[1]);
        let mut envelopes = Vec::new();
        while let Some(frame) = survey
            .poll_frame(&mut buffer, &cluster.nodes[1])
            .expect("room")
        {
            envelopes.push((member(1), frame.to, frame.bytes.to_vec()));
        }
        cluster.deliver(envelopes);
        for index in [0, 2] {
            for (from, to, frame) in cluster.outbox(index) {
                if to == member(1) {
                    survey.handle_frame(cluster.now, from, &frame, &cluster.nodes[1]);
                }
                cluster.deliver(vec![(from, to, frame)]);
            }
        }
        cluster.pass(1);
    }
    for read in [&mut first, &mut later] {
        let state = survey.read_state(read, &cluster.nodes[1]);
        assert_eq!(state, ReadState::Ready);
    }
}

/// It had stored a snapshot with the stop, and the driver restarted it in the old epoch.
#[test]
fn a_member_that_applied_the_stop_answers_no_reads_after_a_restart() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].stop(9).expect("it leads");
    cluster.settle();
    assert!(cluster.nodes[2].is_over());
    // Learning that a slot is chosen causes no write, so the restart forgets it.
    cluster.restart(2);
    let mut survey = Survey::new(7);
    let mut read = survey.read(cluster.now, &cluster.nodes[2]);
    ask(&mut cluster, &mut survey, 2);
    let state = survey.read_state(&mut read, &cluster.nodes[2]);
    assert_eq!(state, ReadState::Lost);
}

/// The votes of the new epoch were lost, and with them an acknowledged write.
#[test]
fn a_log_refuses_to_enter_its_epoch_twice() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].stop(9).expect("it leads");
    cluster.settle();
    cluster.begin_next_epoch(3);
    cluster.lead(0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.settle();
    let stop = Slot::ZERO;
    let mut recovered = Recovered::<u32, WINDOW>::blank();
    assert!(recovered.enter(cluster.epoch, stop).is_ok());
    for record in &cluster.journals[2] {
        recovered.replay(record).expect("its own records");
    }
    let refused = recovered.enter(cluster.epoch, stop).map(|_| ());
    assert_eq!(refused, Err(EnterError::Entered));
    let later = cluster.epoch.next().expect("a third one");
    assert!(recovered.enter(later, Slot::new(4)).is_ok());
}

/// It rejected the others' ballots as impossibly far ahead.
#[test]
fn a_log_member_that_is_very_many_rounds_behind_rejoins() {
    let mut cluster = Cluster::new(3);
    let far = (9_u64 << 32 | 1) << 8 | 1;
    for index in 1..3 {
        // A record with only a promise.
        let record = [&far.to_be_bytes()[..], &[0; 16]].concat();
        cluster.journals[index].push(record);
        cluster.restart(index);
    }
    cluster.down.insert(member(2));
    cluster.pass(100 * TIMEOUT.as_millis());
    let leader = (0..2).find(|index| cluster.nodes[*index].role() == Role::Leader);
    let leader = leader.expect("two of three are there");
    cluster.nodes[leader].propose(7).expect("it leads");
    cluster.settle();
    assert_eq!(cluster.applied[0], [Entry::Command(7)]);
}

/// A cached expiry time stayed in the future after the leader had stepped down.
#[test]
fn a_lease_ends_when_its_leader_steps_down() {
    let mut cluster = Cluster::new(3);
    let (now, length) = (cluster.now, Duration::from_millis(1_000));
    let nodes = core::mem::take(&mut cluster.nodes).into_iter();
    cluster.nodes = nodes
        .map(|node| node.with_lease(now, length, 100))
        .collect();
    // The third member has granted no lease.
    cluster.down.insert(member(2));
    cluster.lead(0);
    assert!(cluster.nodes[0].is_fresh(cluster.now));
    cluster.down = quorum::MemberSet::EMPTY;
    assert!(cluster.nodes[2].campaign(cluster.now));
    cluster.settle();
    assert!(!cluster.nodes[0].is_fresh(cluster.now));
}

/// The node is outside the group, so the others would drop its proposals.
#[test]
fn a_non_member_does_not_campaign() {
    for (count, is_member) in [(3, false), (4, true)] {
        let (config, blank) = (
            config(3, count, Epoch::FIRST),
            Recovered::<u32, WINDOW>::blank(),
        );
        let node =
            Multi::<_, _, _, 4, WINDOW>::restore(config, blank, Slot::ZERO, 0, 1, Instant::ZERO);
        let mut node = node.expect("there is room");
        assert_eq!(node.campaign(Instant::ZERO), is_member);
        assert_eq!(node.role() != Role::Follower, is_member);
    }
}
