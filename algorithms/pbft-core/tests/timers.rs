//! When members suspect a primary and leave its view, also with a wrong clock.

use harness::pbft_keys::Toy;
use pbft_core::*;
use pbft_driver::Event;

use crate::net::{Net, touches};
use crate::stage::*;
use crate::{Client, at, ms};

const DAY: u64 = 86_400_000;

#[test]
fn repeated_suspicion_moves_a_member_that_is_cut_off_only_one_view() {
    let mut net: Net = Net::new(1, ms(1));
    net.link = Box::new(|_, frame| (!touches(frame, 3)).then_some(ms(1)));
    for _ in 0..20 {
        net.want(1);
        net.run(2_000);
        net.nodes[3].suspect(net.now);
    }
    net.link = Box::new(|_, _| Some(ms(1)));
    net.run(10_000);
    assert_eq!(net.views(), [0, 0, 0, 1]);
    net.is_down[2] = true;
    net.want(1);
    assert!(net.finishes_within(1_200));
}

#[test]
fn a_member_that_is_cut_off_keeps_its_view_and_the_group_falls_silent() {
    let mut net: Net = Net::new(1, ms(1));
    net.link = Box::new(|now, frame| {
        let is_cut = now < at(1_500) && frame.sender() != Party::Client(0) && touches(frame, 3);
        (!is_cut).then_some(ms(1))
    });
    net.want(1);
    net.run(5_000);
    assert_eq!((net.views(), net.executed()), ([0; 4], [1; 4]));
    assert_eq!(net.events[3], [Event::Stalled, Event::Resumed]);
    assert!(net.nodes.iter().all(|it| it.poll_timeout().is_none()));
    // It still votes.
    net.is_down[2] = true;
    net.want(1);
    assert!(net.finishes_within(10));
}

#[test]
fn a_group_falls_silent_after_one_member_has_left_alone() {
    let mut net: Net = Net::new(1, ms(1));
    net.nodes[3].suspect(net.now);
    net.want(10);
    net.run(5_000);
    assert_eq!((net.views(), net.executed()), ([0, 0, 0, 1], [10; 4]));
    assert!(net.nodes.iter().all(|it| it.poll_timeout().is_none()));
}

#[test]
fn a_suspicion_that_was_withdrawn_or_is_of_another_view_does_not_count() {
    let status = |view, liars| Status {
        view,
        is_established: true,
        liars,
        ..Status::default()
    };
    let mut stage = Stage::new(Some(0));
    stage.suspect(&[1, 2, 3]);
    stage.run(ALL);
    stage.ask(request(0, 1, "a"), &[3]);
    for it in [status(1, 1 << 15), status(1, 0), status(0, 1 << 15)] {
        stage.lie(Message::Status(it), &[3]);
    }
    stage.wait(3_000, &|_, _, _| false);
    assert!(stage.replica(3).is_suspecting());
    assert_eq!(stage.views(), [1; 3]);
    stage.lie(Message::Status(status(1, 1 << 15)), &[3]);
    assert_eq!(stage.views(), [1, 1, 2]);
}

/// A member of release 2 leaves as soon as its timer expires, and ignores suspicions.
#[test]
fn a_member_that_has_left_counts_as_suspecting() {
    let mut stage = Stage::new(Some(0));
    stage.ask(request(0, 1, "a"), &[1]);
    stage.suspect(&[2]);
    stage.wait(1_000, &|_, _, it| !matches!(it, Message::Request(_)));
    assert_eq!((stage.counts(), stage.views()), (vec![1; 3], vec![1; 3]));
}

#[slow]
#[test]
fn a_slow_primary_cannot_keep_a_timeout_that_has_grown() {
    let mut net: Net = Net::new(1, ms(1));
    net.link = Box::new(|now, frame| match frame.message() {
        Message::PrePrepare { .. } if now < at(64_000) => None,
        Message::PrePrepare { .. } if frame.sender() == Party::Member(2) => Some(ms(50_000)),
        _ => Some(ms(1)),
    });
    net.want(12);
    // The timeout has grown to 64 s. One request takes 50 s, and the next times out after 32 s.
    assert!(!net.finishes_within(145_000));
    assert!(net.finishes_within(2_000));
    assert_eq!(net.views(), [7; 4]);
}

#[test]
fn requests_that_were_slow_together_do_not_reset_the_timeout() {
    let mut net: Net = Net::new(2, ms(1));
    net.link = Box::new(|_, frame| match frame.message() {
        Message::PrePrepare { view: ..3, .. } => None,
        Message::Commit { .. } => Some(ms(1_500)),
        _ => Some(ms(1)),
    });
    // The timeout grows to 8 s. The first pair of requests halves it, which is enough for the next.
    net.want(2);
    assert!(net.finishes_within(20_000));
    assert_eq!(net.views(), [3; 4]);

    // Requests that really are fast reset it to 1 s.
    net.link = Box::new(|_, _| Some(ms(1)));
    net.want(1);
    assert!(net.finishes_within(100));
    net.is_down[3] = true;
    net.want(1);
    assert!(net.finishes_within(1_200));
}

#[test]
fn the_timeout_stops_doubling_at_its_maximum() {
    let mut stage = Stage::new(None);
    for _ in 0..300 {
        stage.suspect(&[0, 1, 2, 3]);
        stage.run(ALL);
    }
    stage.ask(request(0, 1, "a"), &[1]);
    for (millis, is_suspecting) in [(599_999, false), (600_000, true)] {
        stage.now = at(millis);
        stage.drive(1, None);
        assert_eq!(stage.replica(1).is_suspecting(), is_suspecting);
    }
}

#[test]
fn one_clock_reading_far_ahead_does_not_delay_failover() {
    let mut net: Net = Net::new(1, ms(1));
    net.run(50);
    for node in &mut net.nodes[1..3] {
        node.serve(at(DAY), &mut |_| {}).unwrap();
    }
    net.is_down[0] = true;
    net.want(1);
    assert!(net.finishes_within(1_200));
    let events = [
        Event::Stalled,
        Event::ViewChangeStarted(1),
        Event::ViewEstablished(1),
    ];
    assert_eq!(net.events[3], events);
}

#[test]
fn a_timer_that_began_at_a_reading_far_ahead_restarts_when_the_clock_is_corrected() {
    let mut stage = Stage::new(Some(0));
    stage.now = at(DAY);
    stage.ask(request(0, 1, "a"), &[1, 2, 3]);
    stage.now = at(0);
    stage.wait(1_000, ALL);
    assert_eq!(stage.views(), [0; 3]);
    stage.wait(50, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![1; 3], vec![1; 3]));
}

#[test]
fn a_client_repeats_its_request_after_a_clock_reading_far_ahead() {
    let mut client = Client::new(group(), 0, Toy::client(0), ms(100));
    let sends = |client: &mut Client| {
        let buffer = &mut [0; Client::FRAME_BYTES];
        std::iter::from_fn(|| client.poll_transmit(buffer).map(drop)).count()
    };
    client.request(at(DAY), 1, b"a").unwrap();
    assert_eq!(sends(&mut client), 4);
    for (now, sent, next) in [(5, 0, 6), (6, 4, 106), (106, 4, 206)] {
        client.handle_timeout(at(now));
        assert_eq!(
            (sends(&mut client), client.poll_timeout()),
            (sent, Some(at(next)))
        );
    }
}

#[test]
fn an_idle_group_repeats_a_lost_view_change_before_it_times_out() {
    let mut stage = Stage::new(None);
    stage.suspect(&[0, 1, 2, 3]);
    stage.wait(500, &|_, _, it| matches!(it, Message::Status(_)));
    stage.wait(100, ALL);
    assert!((0..4).all(|me| stage.replica(me).is_established()));
    assert_eq!(stage.views(), [1; 4]);
}
