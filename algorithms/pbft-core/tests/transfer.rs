//! State transfer under load and from slow sources, damaged snapshots, and states that differ.

use std::assert_matches;

use harness::pbft_keys::Toy;
use pbft_core::*;
use pbft_driver::Event;

use crate::net::{Net, STATE_BYTES};
use crate::stage::*;
use crate::{at, ms};

/// Member 3 has missed three checkpoints of a state of this size, and is down.
fn with_late_member(state_bytes: usize) -> Net {
    STATE_BYTES.set(state_bytes);
    let mut net: Net = Net::new(1, ms(1));
    net.is_down[3] = true;
    net.want(12);
    net.run(1_000);
    net
}

#[slow]
#[test]
fn a_restarted_member_catches_up_under_load() {
    for (state_bytes, clients) in [(2_000, 1), (5_000, 1), (100_000, 8)] {
        STATE_BYTES.set(state_bytes);
        let mut net: Net = Net::new(clients, ms(1));
        net.want(u64::MAX);
        net.is_down[3] = true;
        net.run(100);
        net.restart(3);
        net.run(400);
        let [primary, .., late] = net.executed();
        assert!(
            primary > 40 && late + 4 >= primary,
            "{state_bytes}: {late} of {primary}"
        );
        assert_eq!(net.views(), [0; 4]);
        let events = &net.events[3];
        assert_matches!(events[..], [Event::Lagging(_), .., Event::CaughtUp(_)]);
    }
}

#[test]
fn a_member_that_pretends_to_lag_pauses_the_primary_for_a_tenth_of_the_time() {
    let mut stage = Stage::new(Some(3));
    let mut paused = Vec::new();
    for step in 0..110 {
        stage.lie(Message::Status(Status::default()), &[0]);
        stage.ask(request(0, step + 1, "a"), &[0, 1, 2]);
        stage.run(ALL);
        if stage.nodes[1].state().latest(0).unwrap().0 <= step {
            paused.push(step);
        }
        stage.wait(50, ALL);
    }
    // The member seems to lag from the second checkpoint on.
    assert_eq!(paused, Vec::from_iter((4..14).chain(104..110)));
    assert_eq!(stage.views(), [0; 3]);
}

#[test]
fn a_pause_ends_when_the_member_has_caught_up_or_the_clock_is_corrected() {
    let mut stage = Stage::new(Some(3));
    for number in 1..=4 {
        stage.ask(request(0, number, "a"), &[0]);
        stage.run(ALL);
    }
    let status = |decided| {
        Message::Status(Status {
            decided,
            ..Status::default()
        })
    };
    stage.lie(status(3), &[0]);
    stage.ask(request(0, 5, "a"), &[0]);
    stage.run(ALL);
    assert_eq!(stage.counts(), [4; 3]);
    stage.lie(status(4), &[0]);
    stage.run(ALL);
    assert_eq!(stage.counts(), [5; 3]);

    stage.now = at(86_400_000);
    stage.lie(status(0), &[0]);
    stage.now = at(0);
    stage.ask(request(0, 6, "a"), &[0]);
    stage.wait(600, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![6; 3], vec![0; 3]));
}

#[test]
fn a_source_that_trickles_is_left_after_a_view_timeout() {
    for delay in [990, 90] {
        let mut net = with_late_member(100_000);
        // Member 0 offers its snapshot first and does not vote, so the group needs member 3.
        net.link = Box::new(move |_, frame| match (frame.sender(), frame.message()) {
            (Party::Member(0), Message::Stable(..)) => Some(Duration::ZERO),
            (Party::Member(0), Message::Part { .. }) => Some(ms(delay)),
            (Party::Member(0), _) => None,
            _ => Some(ms(1)),
        });
        net.restart(3);
        net.want(1);
        assert!(net.finishes_within(1_500), "{delay}");
    }
}

#[slow]
#[test]
fn a_source_that_trickles_loses_its_turn_under_load() {
    let mut net = with_late_member(100_000);
    net.link = Box::new(|_, frame| match (frame.sender(), frame.message()) {
        (Party::Member(1), Message::Stable(checkpoint, _)) => {
            (checkpoint.sequence <= 12).then_some(Duration::ZERO)
        }
        (Party::Member(1), Message::Part { .. }) => Some(ms(90)),
        _ => Some(ms(1)),
    });
    net.want(1 << 40);
    net.restart(3);
    let has_caught_up = |net: &Net| matches!(net.events[3].last(), Some(Event::CaughtUp(_)));
    assert!(net.run_until(6_000, has_caught_up), "{:?}", net.executed());
}

#[test]
fn a_transfer_that_is_slow_from_every_source_ends() {
    let mut net = with_late_member(100_000);
    net.link = Box::new(|_, _| Some(ms(45)));
    net.restart(3);
    // It takes 3 s, so two sources are given up.
    assert!(net.run_until(7_000, |net| net.executed()[3] == 12));
}

#[test]
fn a_source_that_falls_silent_is_left_after_a_view_timeout_however_long_it_may_take() {
    let mut net = with_late_member(100_000);
    net.link = Box::new(|now, frame| match frame.message() {
        Message::Part { .. } if now < at(4_000) => Some(ms(90)),
        Message::Part { .. } if frame.sender() == Party::Member(2) => None,
        _ => Some(ms(1)),
    });
    net.restart(3);
    assert!(net.run_until(4_400, |net| net.executed()[3] == 12));
}

#[test]
fn a_lost_part_is_asked_for_again_at_once() {
    let (mut net, mut parts) = (with_late_member(20_000), 0);
    net.link = Box::new(move |_, frame| {
        let is_part = matches!(frame.message(), Message::Part { .. });
        parts += u32::from(is_part);
        (!is_part || parts != 20).then_some(ms(1))
    });
    net.restart(3);
    assert!(net.run_until(50, |net| net.executed()[3] == 12));
}

#[test]
fn a_member_with_a_damaged_snapshot_keeps_its_journal_and_fetches_the_state() {
    let damages: [fn(&mut Vec<u8>); 2] = [|bytes| bytes[40] ^= 1, Vec::clear];
    for damage in damages {
        let mut stage = Stage::new(None);
        for number in 1..=3 {
            stage.ask(request(0, number, "a"), &[0]);
            stage.run(ALL);
        }
        let stable = stage.replica(3).stable().unwrap();
        damage(stage.nodes[3].disk().stable_snapshot());
        stage.restart(3);
        let events = Vec::from_iter(std::iter::from_fn(|| stage.nodes[3].poll_event()));
        assert_eq!(
            events,
            [Event::SnapshotDamaged(stable), Event::Lagging(stable)]
        );

        // Without its state it executes and serves nothing, and still remembers its vote.
        stage.sent.clear();
        stage.drive(
            3,
            Some(&frame(
                1,
                3,
                Message::Fetch {
                    sequence: 2,
                    offset: 0,
                },
            )),
        );
        stage.drive(3, Some(&frame(1, 3, Message::Status(Status::default()))));
        stage.wait(200, &|_, _, it| !matches!(it, Message::Fetch { .. }));
        let is_part = |it: &Frame<'_>| matches!(it.message(), Message::Part { .. });
        assert_eq!((stage.count(is_part), stage.replica(3).executed()), (0, 0));
        // It may hold the only certificate, so it passes that on.
        assert!(stage.count(|it| matches!(it.message(), Message::Stable(..))) > 0);
        let second = frame(0, 3, pre_prepare(0, 3, request(1, 1, "b")));
        let mut probe = stage.clone();
        probe.drive(3, Some(&second));
        let is_vote = |it: &Frame<'_>| matches!(it.message(), Message::Prepare { digest, .. } if *digest != stage.executed[0][2].1);
        assert_eq!(probe.count(is_vote), 0);

        stage.wait(200, ALL);
        assert_eq!(stage.nodes[3].state(), stage.nodes[0].state());
        assert_eq!(stage.nodes[3].poll_event(), Some(Event::CaughtUp(3)));
        stage.restart(3);
        assert_eq!(
            (stage.nodes[3].poll_event(), stage.replica(3).executed()),
            (None, 2)
        );
    }
}

#[test]
fn a_group_of_one_cannot_fetch_a_damaged_snapshot() {
    let (group, keys) = (Group::new(7, 1).unwrap(), Toy::member(0));
    let config = Config::new(group, 0);
    let mut node = crate::member::start(config, keys, Default::default(), 1, at(0));
    for number in 1..=2 {
        let request = Message::Request(Request::new(group, &Toy::client(0), 0, number, b"a"));
        let frame = Toy::client(0).frame(group, Party::Member(0), &request);
        node.handle_frame(at(0), &frame, &mut |_| {}).unwrap();
        node.serve(at(0), &mut |_| {}).unwrap();
    }
    node.disk().stable_snapshot().clear();
    let buffer = vec![0; crate::Node::BUFFER_BYTES];
    let failure = crate::Node::start(config, keys, node.disk().clone(), buffer, 2, at(0)).err();
    assert_eq!(
        failure,
        Some(pbft_driver::Failure::Restore(RestoreError::Snapshot))
    );
}

/// For each member, the checkpoints that it has reported as diverged.
fn diverged(salts: [u64; 4]) -> (Net, [Vec<Sequence>; 4]) {
    let mut net: Net = Net::new(1, ms(1));
    net.salts = salts;
    net.want(6);
    net.run(3_000);
    let sequence = |event: &Event| match event {
        Event::Diverged(checkpoint) => Some(checkpoint.sequence),
        _ => None,
    };
    let reports = net
        .events
        .each_ref()
        .map(|it| it.iter().filter_map(sequence).collect());
    (net, reports)
}

#[test]
fn members_whose_checkpoints_differ_report_it_once() {
    for salts in [[1, 2, 3, 4], [1, 1, 2, 2]] {
        let (net, reports) = diverged(salts);
        assert_eq!((net.executed(), reports), ([4; 4], [[4]; 4].map(Vec::from)));
    }
}

#[test]
fn a_member_that_differs_alone_reports_it_and_the_others_do_not() {
    let (net, reports) = diverged([0, 0, 0, 1]);
    assert_eq!(
        (net.executed(), reports),
        ([6; 4], [vec![], vec![], vec![], vec![4]])
    );
    assert_eq!(
        net.nodes[3].replica().stable(),
        net.nodes[0].replica().stable()
    );
}

#[test]
fn a_certificate_for_another_state_is_a_divergence_without_any_vote() {
    let mut stage = Stage::new(Some(0));
    for number in 1..=2 {
        stage.lie(pre_prepare(0, number, request(0, number, "a")), &[1, 2, 3]);
        stage.run(&|_, _, it| !matches!(it, Message::Checkpoint(..)));
    }
    let own = stage.nodes[3].state().checkpoint(2, &Toy::member(3));
    let other = Checkpoint { size: 1, ..own };
    let vote = Statement::Checkpoint(other).sign(group(), &Toy::member(0));
    stage.lie(Message::Checkpoint(other, vote), &[3, 3]);
    assert_eq!(stage.replica(3).diverged(), None);
    let signed = votes(&[0, 1, 2], Statement::Checkpoint(other));
    stage.lie(Message::Stable(other, Quorum::new(&signed).unwrap()), &[3]);
    assert_eq!(stage.replica(3).diverged(), Some(own));
}

#[test]
fn the_first_source_is_the_member_that_has_offered_its_snapshot() {
    let mut net = with_late_member(2_000);
    (net.is_down[0], net.is_down[1]) = (true, true);
    net.restart(3);
    assert!(net.run_until(50, |net| net.executed()[3] == 12));
}

#[test]
fn an_idle_group_repeats_lost_checkpoint_votes() {
    let mut stage = Stage::new(None);
    (0..2).for_each(|client| stage.ask(request(client, 1, "a"), &[0]));
    stage.wait(500, &|_, _, it| !matches!(it, Message::Checkpoint(..)));
    stage.wait(100, ALL);
    assert!((0..4).all(|me| stage.replica(me).stable().is_some()));
}

#[test]
fn a_transfer_ends_although_a_round_trip_exceeds_the_view_timeout() {
    let mut net = with_late_member(2_000);
    net.link = Box::new(|_, _| Some(ms(900)));
    net.restart(3);
    assert!(net.run_until(60_000, |net| net.executed()[3] >= 12));
}
