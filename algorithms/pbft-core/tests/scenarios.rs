//! Costs, limits and errors that users see, and scenarios that random simulation rarely reaches.

use std::assert_matches;

use harness::pbft_keys::{CHECKED, Toy, digest};
use pbft_core::*;
use pbft_driver::Failure;

use crate::disk::Medium;
use crate::stage::*;
use crate::{Client, Node, Replica, State, at, ms};

#[test]
fn four_members_with_eight_slots_fit_six_kilobytes() {
    type Small<const B: usize> = pbft_core::Replica<&'static Toy, 1, 8, 4, B>;
    println!(
        "{} and {} bytes",
        size_of::<Small<16>>(),
        size_of::<Small<32>>()
    );
    assert!(size_of::<Small<16>>() <= 6_000);
    assert_eq!(
        (Small::<16>::FRAME_BYTES, Small::<16>::RECORD_BYTES),
        (391, 3_034)
    );
    assert_eq!(pbft_core::Replica::<Toy, 4, 64, 4, 256>::FRAME_BYTES, 1_021);
}

#[test]
fn any_two_quorums_share_an_honest_member_and_the_honest_make_one() {
    for members in 1..=13 {
        let group = Group::new(0, members).unwrap();
        let (n, f, q) = (usize::from(members), group.liars_max(), group.quorum());
        assert!(
            3 * f < n && n <= 3 * f + 3 && 2 * q - n > f && q <= n - f,
            "{n}"
        );
    }
}

#[test]
fn a_request_takes_24_frames_and_each_member_checks_three_signatures() {
    let (mut stage, checked) = (Stage::new(None), CHECKED.get());
    stage.ask(request(0, 1, "a"), &[0, 1, 2, 3]);
    stage.run(ALL);
    assert_eq!(stage.counts(), [1; 4]);
    assert_eq!(
        stage.count(|it| matches!(it.receiver(), Party::Member(_))),
        3 + 9 + 12
    );
    assert_eq!(CHECKED.get() - checked, 4 * 3);
}

#[test]
fn an_idle_group_falls_silent() {
    let mut stage = Stage::new(None);
    stage.ask(request(0, 1, "a"), &[0]);
    stage.wait(300, ALL);
    assert!(stage.nodes.iter().all(|node| node.poll_timeout().is_none()));
}

#[test]
fn a_primary_with_two_proposals_is_exposed_to_all_and_never_leads_again() {
    let mut stage = Stage::new(Some(0));
    stage.lie(pre_prepare(0, 1, request(2, 1, "attack")), &[1, 2]);
    stage.lie(pre_prepare(0, 1, request(2, 1, "retreat")), &[3]);
    stage.wait(100, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![1; 3], vec![1; 3]));
    stage.restart(2);
    stage.run(ALL);
    for me in 1..4 {
        let evidence: Vec<_> = stage.replica(me).evidence().collect();
        assert_matches!(evidence[..], [it] if it.liar == 0 && it.is_proof(group(), &Toy::client(1)));
    }
    for _ in 0..3 {
        stage.suspect(&[1, 2, 3]);
        stage.run(ALL);
    }
    assert_eq!(stage.views(), [5; 3]);
}

#[test]
fn a_gap_is_filled_with_a_null_request() {
    let a = request(0, 1, "a");
    let mut stage = Stage::new(Some(0));
    stage.lie(pre_prepare(0, 2, a), &[1, 2, 3]);
    stage.wait(1_000, ALL);
    assert_eq!(
        stage.executed[1..],
        [[(1, Digest::NULL), (2, digest(Some(a)))]; 3]
    );
}

#[test]
fn a_member_that_left_alone_stays_in_the_next_view_and_goes_on_executing() {
    let mut stage = Stage::new(None);
    stage.suspect(&[3]);
    stage.ask(request(0, 1, "a"), &[0, 1, 2, 3]);
    stage.wait(10_000, ALL);
    assert_eq!(
        (stage.counts(), stage.views()),
        (vec![1; 4], vec![0, 0, 0, 1])
    );
}

#[test]
fn the_view_timeout_doubles_until_a_view_works() {
    let mut stage = Stage::new(None);
    stage.ask(request(0, 1, "a"), &[1, 2, 3]);
    let only_status: Filter<'_> = &|_, _, it| matches!(it, Message::Status(_));
    for (view, millis) in (1..).zip([1_000, 2_000, 4_000]) {
        stage.wait(millis - 50, only_status);
        assert_eq!(stage.views(), [view - 1; 4]);
        stage.wait(50, only_status);
        assert_eq!(stage.views(), [view; 4]);
    }
    stage.wait(100, ALL);
    stage.ask(request(0, 2, "b"), &[0, 1, 2]);
    stage.wait(1_000, only_status);
    assert_eq!((stage.counts(), stage.views()), (vec![1; 4], vec![4; 4]));
}

#[test]
fn a_source_that_sends_a_false_snapshot_is_left_for_the_next() {
    let mut stage = Stage::new(None);
    for number in 1..=4 {
        stage.ask(request(0, number, "a"), &[0]);
        stage.run(&|_, to, _| to != 3);
    }
    let checkpoint = stage.replica(0).stable().unwrap();
    let signed = votes(&[0, 1, 2], Statement::Checkpoint(checkpoint));
    stage.liar = Some(0);
    stage.lie(
        Message::Stable(checkpoint, Quorum::new(&signed).unwrap()),
        &[3],
    );
    stage.lie(
        Message::Part {
            sequence: 4,
            offset: 0,
            bytes: &vec![0; checkpoint.size as usize],
        },
        &[3],
    );
    assert_eq!(stage.replica(3).executed(), 0);
    stage.run(ALL);
    assert_eq!(stage.nodes[3].state(), stage.nodes[1].state());
}

#[test]
fn a_checkpoint_whose_snapshot_nobody_has_blocks_nobody() {
    let mut stage = Stage::new(None);
    for number in 1..=2 {
        stage.ask(request(0, number, "a"), &[0]);
        stage.run(&|_, _, it| !matches!(it, Message::Checkpoint(..)));
    }
    // All have signed the checkpoint, and all lose power before any has saved it. Only the
    // Byzantine member has the certificate.
    let checkpoint = stage.nodes[1].state().checkpoint(2, &Toy::member(1));
    let signed = votes(&[0, 1, 2], Statement::Checkpoint(checkpoint));
    stage.liar = Some(0);
    (1..4).for_each(|me| stage.restart(me));
    stage.lie(
        Message::Stable(checkpoint, Quorum::new(&signed).unwrap()),
        &[1, 2, 3],
    );
    stage.wait(300, ALL);
    assert!((1..4).all(|me| stage.replica(me).stable() == Some(checkpoint)));
}

#[test]
fn a_client_needs_two_equal_replies_from_different_members() {
    let mut client = Client::new(group(), 0, Toy::client(0), ms(100));
    assert_eq!(client.request(at(0), 0, b""), Err(RequestError::OldNumber));
    assert_eq!(
        client.request(at(0), 1, &[0; 17]),
        Err(RequestError::TooLong)
    );
    let reply = |from, number, result| {
        Toy::member(from).frame(
            group(),
            Party::Client(0),
            &Message::Reply { number, result },
        )
    };
    client.request(at(0), 5, b"a").unwrap();
    for frame in [
        reply(0, 5, b"lie"),
        reply(0, 5, b"lie"),
        reply(0, 6, b""),
        reply(1, 4, b"lie"),
        reply(2, 5, b"yes"),
    ] {
        assert_eq!(client.handle_frame(&frame), Ok(None));
    }
    assert_eq!(
        client.handle_frame(&reply(4, 5, b"lie")),
        Err(Refusal::Stranger)
    );
    assert_eq!(
        client.handle_frame(&reply(3, 5, b"yes")),
        Ok(Some(Outcome::Done(b"yes")))
    );
    assert_eq!(
        (
            client.handle_frame(&reply(1, 5, b"yes")),
            client.poll_timeout()
        ),
        (Ok(None), None)
    );
    client.request(at(0), 6, b"b").unwrap();
    assert_eq!(client.handle_frame(&reply(0, 9, b"")), Ok(None));
    assert_eq!(
        client.handle_frame(&reply(1, 8, b"")),
        Ok(Some(Outcome::Superseded))
    );
}

#[test]
fn a_frame_can_be_verified_apart_and_handled_later() {
    let mut replica = Stage::new(None).replica(1).clone();
    let bytes = frame(0, 1, pre_prepare(0, 1, request(0, 1, "a")));
    let frame = Frame::decode(&bytes).unwrap();
    assert!(frame.message().is_signed(0, group(), &Toy::client(1)));
    assert!(!frame.message().is_signed(2, group(), &Toy::client(1)));
    let verified = replica.verify(&frame).unwrap();
    let mut direct = replica.clone();
    direct.handle_frame(at(0), &bytes).unwrap();
    (0..2).for_each(|_| _ = replica.handle_verified(at(0), verified));
    assert!(replica == direct && replica.poll_persist().is_some());
    assert_eq!(replica.admit(&frame), Ok(Admit::Drop));
}

#[test]
fn wrong_settings_and_wrong_disks_are_refused_with_their_reason() {
    let config = Config::new(group(), 1);
    let start = |config, medium, len| {
        let (mut slot, keys, buffer) = (None, Toy::member(1), vec![0; len]);
        let failure = Node::start_in(&mut slot, config, keys, medium, buffer, 2, at(0)).err();
        assert_eq!(slot.is_some(), failure.is_none());
        failure
    };
    let len = Node::BUFFER_BYTES;
    let refused = |config| start(config, Medium::default(), len);
    assert_eq!(
        (Group::new(0, 0), Group::new(0, 14)),
        (Err(ConfigError::Members), Err(ConfigError::Members))
    );
    assert_eq!(
        refused(Config { me: 4, ..config }),
        Some(Failure::Config(ConfigError::NoMember))
    );
    assert_eq!(
        refused(Config {
            view_timeout: ms(200),
            ..config
        }),
        Some(Failure::Config(ConfigError::Times))
    );
    assert_eq!(
        start(config, Medium::default(), len - 1),
        Some(Failure::Buffer)
    );

    let mut stage = Stage::new(None);
    for number in 1..=3 {
        stage.ask(request(0, number, "a"), &[0]);
        stage.run(ALL);
    }
    let sound = stage.nodes[1].disk().clone();
    let restore = |spoil: fn(&mut Medium)| {
        let mut medium = sound.clone();
        spoil(&mut medium);
        start(config, medium, len)
    };
    assert_eq!(restore(|_| {}), None);
    assert_eq!(
        start(Config { me: 2, ..config }, sound.clone(), len),
        Some(Failure::Restore(RestoreError::Foreign))
    );
    assert_eq!(
        restore(|it| _ = it.journal.remove(0)),
        Some(Failure::Restore(RestoreError::Damaged))
    );
    assert_eq!(
        restore(|it| _ = it.journal[1].1.pop()),
        Some(Failure::Restore(RestoreError::Damaged))
    );
    let mut recovery =
        Recovery::<Toy, 4, { crate::W }, 3, { crate::B }>::new(config, Toy::member(1), 2).unwrap();
    sound
        .journal
        .iter()
        .for_each(|(_, record)| recovery.read(record));
    assert_eq!(
        recovery.finish(at(0), &State::default()).err(),
        Some(RestoreError::Snapshot)
    );
}

#[test]
fn a_ticket_of_an_earlier_start_frees_nothing() {
    let found =
        |seed| Replica::found(Config::new(group(), 1), Toy::member(1), seed, at(0)).unwrap();
    let (old, mut replica) = (found(1).poll_persist().unwrap().into_ticket(), found(2));
    let new = replica.poll_persist().unwrap().into_ticket();
    replica.handle_persisted(at(0), old);
    assert_eq!(replica.poll_transmit(&mut [0; Replica::FRAME_BYTES]), None);
    replica.handle_persisted(at(0), new);
    assert!(
        replica
            .poll_transmit(&mut [0; Replica::FRAME_BYTES])
            .is_some()
    );
}

#[test]
fn a_refused_request_says_what_to_change() {
    assert!(RequestError::TooLong.to_string().contains("B bytes"));
    assert!(
        RequestError::OldNumber
            .to_string()
            .contains("larger number")
    );
}
