//! Regression tests for bugs that users of Multi-Paxos found, each named after its cause.

use clocks::{Duration, Instant};
use paxos_core::multi::{
    Chain, ChainError, Entry, Link, Multi, ProposeError, ReadState, Recovered, Role, Slot, Survey,
};
use paxos_core::{EnterError, Epoch};
use quorum::systems::Threshold;

use crate::reads::ask;
use crate::table::{PATIENCE, Table, WINDOW, config, member};

type Linked = Multi<Link<u32>, Threshold, Threshold, 3, WINDOW>;

/// Members with a chain each, and the commands that the chains admitted.
struct Group {
    nodes: [Linked; 3],
    chains: [Chain; 3],
    counted: [Vec<u32>; 3],
    now: Instant,
}

impl Group {
    fn led_by_the_first() -> Self {
        let now = Instant::ZERO;
        let mut group = Self {
            nodes: [0, 1, 2].map(|me| {
                let (config, blank) = (config(me, 3, Epoch::FIRST), Recovered::blank());
                let node = Linked::restore(config, blank, Slot::ZERO, 0, 7 + me as u64, now);
                node.expect("a sound state")
            }),
            chains: [Chain::default(); 3],
            counted: Default::default(),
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

    /// Delivers a member's frames to the members in `there`, and returns whether there were any.
    fn send(&mut self, index: usize, there: &[usize]) -> bool {
        let (mut buffer, mut has_sent) = ([0; 256], false);
        while let Some(frame) = self.nodes[index].poll_frame(&mut buffer).expect("room") {
            let to = frame.to.index();
            if there.contains(&to) {
                has_sent = true;
                let heard = self.nodes[to].handle_frame(self.now, member(index), frame.bytes);
                heard.expect("everybody is honest");
            }
        }
        has_sent
    }

    fn settle(&mut self, there: &[usize]) {
        let mut has_news = true;
        while core::mem::take(&mut has_news) {
            for index in there {
                self.store(*index);
                has_news |= self.send(*index, there);
                while let Some(chosen) = self.nodes[*index].poll_chosen() {
                    let command = self.chains[*index].admit(&chosen);
                    self.counted[*index].extend(command);
                }
            }
        }
    }
}

/// The epoch ended, but the chain skipped the value that names the next members.
#[test]
fn a_stop_was_chosen_without_the_command_before_it_and_did_not_count() {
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
        assert_eq!(group.counted[index], [1, 98]);
    }
}

#[test]
fn a_stop_waits_for_all_before_it_and_counts() {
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
        assert_eq!(group.counted[index], [1, 2, 3, 99]);
    }
}

/// A stop that was never sent is dropped when its leader steps down.
#[test]
fn a_stop_that_waits_ends_with_the_office() {
    let mut table = Table::led_by(3, 0);
    table.away.insert(member(0));
    table.nodes[0].propose(7).expect("it leads");
    assert_eq!(table.nodes[0].stop(9), Ok(Slot::new(1)));
    table.persist(0);
    table.lead(1);
    table.nodes[1].propose(8).expect("it leads");
    table.settle();
    table.away = quorum::MemberSet::EMPTY;
    table.pass(3 * PATIENCE.as_millis());
    for index in 0..3 {
        assert_eq!(table.applied[index], [Entry::Command(8)]);
        assert!(!table.nodes[index].is_over());
    }
}

/// The answer claimed the highest possible slot, and every later query started from there.
#[test]
fn one_wrong_answer_ruined_a_survey_until_the_restart() {
    let mut table = Table::led_by(3, 0);
    let mut survey = Survey::new(7);
    let mut buffer = [0; Survey::FRAME_BYTES_MIN];
    let mut first = survey.read(table.now, &table.nodes[1]);
    while let Some(frame) = survey
        .poll_frame(&mut buffer, &table.nodes[1])
        .expect("room")
    {
        // Turn the query into a reply with a huge slot.
        let mut lie = frame.bytes.to_vec();
        lie[0] = 8;
        lie[8] = 2;
        lie[13..].fill(0xff);
        let (now, node) = (table.now, &table.nodes[1]);
        survey.handle_frame(now, member(2), &lie, node);
    }
    let state = survey.read_state(&mut first, &table.nodes[1]);
    assert_eq!(state, ReadState::Pending);
    // All answers are correct from here on.
    let mut later = survey.read(table.now, &table.nodes[1]);
    for _ in 0..3 * PATIENCE.as_millis() {
        survey.handle_timeout(table.now, &mut table.nodes[1]);
        let mut letters = Vec::new();
        while let Some(frame) = survey
            .poll_frame(&mut buffer, &table.nodes[1])
            .expect("room")
        {
            letters.push((member(1), frame.to, frame.bytes.to_vec()));
        }
        table.deliver(letters);
        for index in [0, 2] {
            for (from, to, frame) in table.letters(index) {
                if to == member(1) {
                    survey.handle_frame(table.now, from, &frame, &table.nodes[1]);
                }
                table.deliver(vec![(from, to, frame)]);
            }
        }
        table.pass(1);
    }
    for read in [&mut first, &mut later] {
        let state = survey.read_state(read, &table.nodes[1]);
        assert_eq!(state, ReadState::Ready);
    }
}

/// It had stored a snapshot with the stop, and the driver restarted it in the old epoch.
#[test]
fn a_member_that_had_the_end_of_its_epoch_answered_reads_after_a_restart() {
    let mut table = Table::led_by(3, 0);
    table.nodes[0].stop(9).expect("it leads");
    table.settle();
    assert!(table.nodes[2].is_over());
    // Learning that a slot is chosen causes no write, so the restart forgets it.
    table.restart(2);
    let mut survey = Survey::new(7);
    let mut read = survey.read(table.now, &table.nodes[2]);
    ask(&mut table, &mut survey, 2);
    let state = survey.read_state(&mut read, &table.nodes[2]);
    assert_eq!(state, ReadState::Lost);
}

/// The votes of the new epoch were lost, and with them an acknowledged write.
#[test]
fn a_log_began_its_epoch_twice() {
    let mut table = Table::led_by(3, 0);
    table.nodes[0].stop(9).expect("it leads");
    table.settle();
    table.begin_next_epoch(3);
    table.lead(0);
    table.nodes[0].propose(7).expect("it leads");
    table.settle();
    let stop = Slot::ZERO;
    let mut recovered = Recovered::<u32, WINDOW>::blank();
    assert!(recovered.enter(table.epoch, stop).is_ok());
    for record in &table.journals[2] {
        recovered.replay(record).expect("its own records");
    }
    let refused = recovered.enter(table.epoch, stop).map(|_| ());
    assert_eq!(refused, Err(EnterError::Entered));
    let later = table.epoch.next().expect("a third one");
    assert!(recovered.enter(later, Slot::new(4)).is_ok());
}

/// It rejected the others' ballots as impossibly far ahead.
#[test]
fn a_member_of_a_log_that_slept_for_too_many_rounds_never_came_back() {
    let mut table = Table::new(3);
    let far = (9_u64 << 32 | 1) << 8 | 1;
    for index in 1..3 {
        // A record with only a promise.
        let record = [&far.to_be_bytes()[..], &[0; 16]].concat();
        table.journals[index].push(record);
        table.restart(index);
    }
    table.away.insert(member(2));
    table.pass(100 * PATIENCE.as_millis());
    let leader = (0..2).find(|index| table.nodes[*index].role() == Role::Leader);
    let leader = leader.expect("two of three are there");
    table.nodes[leader].propose(7).expect("it leads");
    table.settle();
    assert_eq!(table.applied[0], [Entry::Command(7)]);
}

/// A cached expiry time stayed in the future after the leader had stepped down.
#[test]
fn a_lease_outlived_the_office_for_those_who_kept_its_end() {
    let mut table = Table::new(3);
    let (now, length) = (table.now, Duration::from_millis(1_000));
    let nodes = core::mem::take(&mut table.nodes).into_iter();
    table.nodes = nodes
        .map(|node| node.with_lease(now, length, 100))
        .collect();
    // The third member has granted no lease.
    table.away.insert(member(2));
    table.lead(0);
    assert!(table.nodes[0].is_fresh(table.now));
    table.away = quorum::MemberSet::EMPTY;
    assert!(table.nodes[2].campaign(table.now));
    table.settle();
    assert!(!table.nodes[0].is_fresh(table.now));
}

/// The node is outside the group, so the others would drop its proposals.
#[test]
fn a_process_that_is_no_member_does_not_campaign() {
    let (config, blank) = (
        config(3, 3, Epoch::FIRST),
        Recovered::<u32, WINDOW>::blank(),
    );
    let node = Multi::<_, _, _, 4, WINDOW>::restore(config, blank, Slot::ZERO, 0, 1, Instant::ZERO);
    let mut node = node.expect("there is room");
    assert!(!node.campaign(Instant::ZERO));
    assert_eq!(node.role(), Role::Follower);
}
