//! More clients than slots: the order of requests, and what counts as progress.

use pbft_core::*;
use proof_kit::Random;
use proof_kit::random::Stream;

use crate::ms;
use crate::net::{CLIENTS, Net};
use crate::stage::*;

#[track_caller]
fn assert_fair(answers: &[u64]) {
    let (least, most) = (answers.iter().min().unwrap(), answers.iter().max().unwrap());
    assert!(*least > 0 && *most <= 2 * least, "{answers:?}");
}

/// The queue is about two view timeouts long.
#[slow]
#[test]
fn an_honest_group_answers_128_busy_clients_evenly_without_a_view_change() {
    let mut net: Net = Net::new(CLIENTS, ms(25));
    net.want(u64::MAX);
    net.run(60_000);
    let answers = net.answers();
    println!(
        "{} answers, {} frames",
        answers.iter().sum::<u64>(),
        net.frames
    );
    assert_fair(&answers);
    assert_eq!(net.views(), [0; 4]);
    assert!(net.events.iter().all(Vec::is_empty), "{:?}", net.events);
}

#[slow]
#[test]
fn backups_that_queue_requests_in_another_order_keep_an_honest_primary() {
    let (mut net, mut random) = (<Net>::new(CLIENTS, ms(25)), Random::new(1, Stream::Network));
    net.link = Box::new(move |_, frame| match frame.sender() {
        Party::Client(_) => Some(ms(random.between(1, 80))),
        Party::Member(_) => Some(ms(25)),
    });
    net.want(u64::MAX);
    net.run(8_000);
    assert_fair(&net.answers());
    assert!(net.events.iter().all(Vec::is_empty), "{:?}", net.events);
}

#[slow]
#[test]
fn view_changes_starve_no_client() {
    let mut net: Net = Net::new(CLIENTS, ms(25));
    net.want(u64::MAX);
    for _ in 0..10 {
        net.run(800);
        net.nodes.iter_mut().for_each(|node| node.suspect(net.now));
    }
    assert_eq!(net.views(), [10; 4]);
    assert_fair(&net.answers());
}

#[test]
fn a_new_primary_proposes_in_order_of_arrival() {
    let mut stage = Stage::new(Some(0));
    // The second request of client 2 replaces its first, and goes to the back.
    let requests = [(2, 1), (1, 1), (0, 1), (2, 2)].map(|(client, it)| request(client, it, "a"));
    requests.iter().for_each(|it| stage.ask(*it, &[1, 2, 3]));
    stage.wait(1_100, ALL);
    let digest = |slot: usize| harness::pbft_keys::digest(Some(requests[slot]));
    assert_eq!(
        stage.executed[2],
        [1, 2, 3].map(|slot| (slot as u64, digest(slot)))
    );
}

#[test]
fn each_client_may_overtake_the_oldest_request_once() {
    let mut stage = Stage::new(Some(0));
    stage.ask(request(0, 1, "starved"), &[1, 2, 3]);
    // Neither a second turn of a client nor a repeated request restarts the timer.
    for (sequence, (client, number)) in (1..).zip([(1, 1), (2, 1), (1, 2), (2, 1)]) {
        stage.wait(400, ALL);
        stage.lie(
            pre_prepare(0, sequence, request(client, number, "a")),
            &[1, 2, 3],
        );
    }
    stage.wait(150, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![3; 3], vec![0; 3]));
    stage.wait(50, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![4; 3], vec![1; 3]));
}

#[slow]
#[test]
fn a_request_that_only_a_backup_has_is_forwarded_while_the_queue_moves() {
    let mut net: Net = Net::new(CLIENTS, ms(10));
    net.link = Box::new(|_, frame| {
        let is_lost = frame.sender() == Party::Client(5) && frame.receiver() != Party::Member(2);
        (!is_lost).then_some(ms(10))
    });
    net.want(u64::MAX);
    net.run(4_000);
    assert_fair(&net.answers());
    assert!(net.events.iter().all(Vec::is_empty), "{:?}", net.events);
    let per_answer = net.frames / net.answers().iter().sum::<u64>();
    assert!(per_answer < 70, "{per_answer} frames for each answer");
}

#[test]
fn a_client_that_replaces_its_request_keeps_its_queue_position() {
    let mut stage = Stage::new(None);
    // Client 0 fills the window, so that the other requests wait.
    for number in 1..=8 {
        stage.ask(request(0, number, "a"), &[0]);
    }
    let requests = [(2, 1), (1, 1), (2, 2)].map(|(client, it)| request(client, it, "a"));
    requests.iter().for_each(|it| stage.ask(*it, &[0]));
    stage.wait(500, ALL);
    let place = |request| {
        let digest = harness::pbft_keys::digest(Some(request));
        stage.executed[0]
            .iter()
            .position(|it| it.1 == digest)
            .unwrap()
    };
    assert!(place(requests[2]) < place(requests[1]));
}

#[test]
fn a_member_alone_in_its_own_view_still_forwards_requests() {
    let mut stage = Stage::new(None);
    stage.pull(1, 1);
    stage.ask(request(0, 1, "a"), &[1]);
    stage.wait(500, ALL);
    assert_eq!(stage.counts()[0], 1);
}
