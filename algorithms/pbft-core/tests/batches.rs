//! Several requests in one slot.

use harness::pbft_keys::{CHECKED, Toy, digest};
use pbft_core::*;

use crate::ms;
use crate::net::{CLIENTS, Net};
use crate::stage::*;

/// The command of a batch, written by the table of `docs/WIRE.md`.
pub(crate) fn pack(requests: &[Request<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for it in requests {
        bytes.extend(it.client.to_le_bytes());
        bytes.extend(it.number.to_le_bytes());
        bytes.extend((it.command.len() as u16).to_le_bytes());
        bytes.extend(it.command);
        bytes.extend(it.signature.0);
    }
    bytes
}

pub(crate) fn batch(number: u64, command: &[u8]) -> Request<'_> {
    Request {
        client: u16::MAX,
        number,
        command,
        signature: Signature([0; 64]),
    }
}

fn stage(liar: Option<u8>, batching: Batching) -> Stage {
    let mut stage = Stage::new(liar);
    stage
        .nodes
        .iter_mut()
        .for_each(|it| it.set_batching(batching));
    stage
}

#[slow]
#[test]
fn batches_multiply_the_answers_of_a_busy_group() {
    let answers = [Batching::Accept, Batching::Propose].map(|batching| {
        let mut net = Net::<1_024>::new(CLIENTS, ms(25));
        net.nodes
            .iter_mut()
            .for_each(|it| it.set_batching(batching));
        net.want(u64::MAX);
        net.run(5_000);
        let answers = net.answers();
        assert!(
            answers.iter().all(|it| it.abs_diff(answers[0]) <= 2),
            "{answers:?}"
        );
        assert_eq!((net.views(), &net.refusals[..]), ([0; 4], &[][..]));
        answers.iter().sum::<u64>()
    });
    println!("answers in 5 s without and with batches: {answers:?}");
    assert!(answers[1] > 7 * answers[0]);
}

#[test]
fn batching_is_turned_on_and_off_member_by_member_under_load() {
    let mut net = Net::<1_024>::new(32, ms(25));
    net.want(u64::MAX);
    for batching in [
        Batching::Accept,
        Batching::Propose,
        Batching::Accept,
        Batching::Off,
    ] {
        for me in 0..4 {
            net.nodes[me].set_batching(batching);
            net.run(150);
        }
    }
    assert!(net.answers().iter().sum::<u64>() > net.executed()[0] + 32);
    assert_eq!((net.views(), &net.refusals[..]), ([0; 4], &[][..]));
}

#[test]
fn a_batch_holds_the_oldest_requests_and_survives_restarts_and_a_view_change() {
    let requests = [2, 0, 1].map(|client| request(client, 1, "a"));
    let mut stage = stage(None, Batching::Propose);
    requests.iter().for_each(|it| stage.ask(*it, &[1]));
    stage.suspect(&[0, 1, 2, 3]);
    stage.run(&|_, _, it| !matches!(it, Message::Commit { .. }));
    let packed = pack(&requests[..2]);
    let is_batch = |it: &Frame<'_>| it.message().request() == Some(&batch(2, &packed));
    assert!(stage.count(is_batch) >= 3);
    assert_eq!(stage.counts(), [0; 4]);
    for me in 0..4 {
        stage.restart(me);
        stage.nodes[usize::from(me)].set_batching(Batching::Accept);
    }
    stage.suspect(&[0, 1, 2, 3]);
    stage.run(ALL);
    let expected = [(1, 0), (1, 1), (2, 2)].map(|(slot, it)| (slot, digest(Some(requests[it]))));
    assert_eq!(stage.executed, [expected; 4]);
}

#[test]
fn a_batch_is_refused_unless_it_is_well_formed_and_each_request_is_signed() {
    let (a, b) = (request(0, 1, "a"), request(1, 1, "b"));
    let forged = Request { number: 2, ..b };
    let mut stage = stage(Some(0), Batching::Accept);
    let nested = pack(&[a]);
    for (count, requests, refusal) in [
        (
            2,
            &[a, forged][..],
            Refusal::WrongSignature(Party::Member(0)),
        ),
        (2, &[a, request(3, 1, "no such client")], Refusal::Capacity),
        (3, &[a, b], Refusal::Capacity),
        (3, &[a, b, a], Refusal::Capacity),
        (1, &[], Refusal::Capacity),
        (1, &[batch(1, &nested)], Refusal::Capacity),
    ] {
        let packed = pack(requests);
        let proposal = pre_prepare(0, 1, batch(count, &packed));
        assert_eq!(stage.lie(proposal, &[1]), [refusal], "{requests:?}");
    }
    let packed = pack(&[a, b]);
    assert_eq!(
        stage.lie(Message::Request(batch(2, &packed)), &[1]),
        [Refusal::Capacity]
    );
    assert_eq!(stage.sent.len(), 0);
}

#[test]
fn a_backup_checks_only_the_requests_that_it_does_not_hold_and_an_auditor_checks_all() {
    let (a, b) = (request(0, 1, "a"), request(1, 1, "b"));
    let (mut stage, packed) = (stage(Some(0), Batching::Accept), pack(&[a, b]));
    stage.ask(a, &[1]);
    let (proposal, checked) = (pre_prepare(0, 1, batch(2, &packed)), CHECKED.get());
    stage.lie(proposal, &[1]);
    assert_eq!(CHECKED.get() - checked, 2);
    assert!(proposal.is_signed(0, group(), &Toy::client(2)));
    let packed = pack(&[a, Request { number: 2, ..b }]);
    assert!(!pre_prepare(0, 1, batch(2, &packed)).is_signed(0, group(), &Toy::client(2)));
}

#[test]
fn a_member_with_batching_off_gives_no_vote_for_a_batch_and_follows_the_decision() {
    let packed = pack(&[request(0, 1, "a"), request(1, 1, "b")]);
    let mut stage = stage(Some(0), Batching::Accept);
    stage.nodes[3].set_batching(Batching::Off);
    let refusals = stage.lie(pre_prepare(0, 1, batch(2, &packed)), &[1, 2, 3]);
    assert_eq!(refusals, [Refusal::Capacity]);
    stage.lie(commit(0, 1, batch(2, &packed)), &[1, 2]);
    stage.wait(200, ALL);
    assert_eq!(stage.counts(), [2; 3]);
}

#[test]
fn a_prepared_batch_is_executed_after_batching_is_turned_off() {
    let mut stage = stage(None, Batching::Propose);
    for client in 0..2 {
        stage.ask(request(client, 1, "a"), &[1]);
    }
    stage.suspect(&[0, 1, 2, 3]);
    stage.run(&|_, _, it| !matches!(it, Message::Commit { .. }));
    assert_eq!(stage.counts(), [0; 4]);
    for me in 0..4 {
        stage.restart(me);
        stage.nodes[usize::from(me)].set_batching(Batching::Off);
    }
    stage.suspect(&[0, 1, 2, 3]);
    stage.run(ALL);
    assert_eq!(stage.counts(), [2; 4]);
}
