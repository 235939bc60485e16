//! Rules that only a Byzantine member exercises. Each test fails when its rule is removed.

use harness::pbft_keys::{Toy, digest};
use pbft_core::*;

use crate::W;
use crate::stage::*;

const NO_CLAIMS: [[u8; 4]; W] = [[0; 4]; W];

#[test]
fn a_view_change_with_a_checkpoint_that_nobody_proves_does_not_count() {
    let mut stage = Stage::new(Some(0));
    stage.suspect(&[1, 2]);
    stage.lie(
        Message::ViewChange(Toy::member(0).change(group(), 1, 100, &NO_CLAIMS)),
        &[1],
    );
    stage.run(&|_, to, _| to != 3);
    assert!(!stage.replica(1).is_established());
    stage.ask(request(0, 1, "a"), &[1]);
    stage.wait(100, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![1; 3], vec![1; 3]));
}

#[test]
fn early_votes_for_another_request_do_not_count_and_cost_no_timeout() {
    let (a, b) = (request(0, 1, "a"), request(2, 1, "b"));
    let mut stage = Stage::new(Some(3));
    stage.lie(prepare(3, 0, 1, b), &[1]);
    stage.lie(commit(0, 1, b), &[1]);
    stage.ask(a, &[0]);
    // Member 1 gets the honest prepare of member 2 before the proposal, and cannot keep it.
    stage.run(&|from, to, _| (from, to) != (0, 1));
    stage.drive(1, Some(&frame(0, 1, pre_prepare(0, 1, a))));
    let is_commit = |it: &Frame<'_>| matches!(it.message(), Message::Commit { .. });
    assert_eq!(stage.count(is_commit), 0);
    stage.run(ALL);
    assert_eq!(stage.counts(), [1; 3]);
}

#[test]
fn the_word_of_one_member_decides_nothing() {
    let decided = |command| Message::Decided {
        sequence: 1,
        request: Some(request(2, 1, command)),
    };
    let mut stage = Stage::new(Some(0));
    stage.lie(decided("b"), &[1, 1]);
    stage.drive(1, Some(&frame(2, 1, decided("a"))));
    assert_eq!(stage.counts(), [0; 3]);
    stage.drive(1, Some(&frame(3, 1, decided("a"))));
    assert_eq!(stage.executed[1], [(1, digest(Some(request(2, 1, "a"))))]);
}

#[test]
fn a_member_that_was_outvoted_does_not_vote_again_after_a_restart() {
    let mut stage = Stage::new(Some(0));
    let no_checkpoint: Filter<'_> = &|_, _, it| !matches!(it, Message::Checkpoint(..));
    for number in 1..=2 {
        stage.lie(pre_prepare(0, number, request(0, number, "a")), &[1, 2, 3]);
        stage.run(no_checkpoint);
    }
    let (lost, won) = (request(2, 1, "lost"), request(2, 1, "won"));
    stage.lie(pre_prepare(0, 3, lost), &[3]);
    for from in [1, 2] {
        stage.drive(
            3,
            Some(&frame(
                from,
                3,
                Message::Decided {
                    sequence: 3,
                    request: Some(won),
                },
            )),
        );
    }
    // The checkpoint stores all slots.
    stage.wait(100, ALL);
    stage.restart(3);
    stage.wait(200, ALL);
    assert_eq!(stage.executed[3].last(), Some(&(3, digest(Some(won)))));
    let is_second = |it: &Frame<'_>| matches!(it.message(), Message::Prepare { digest: of, .. } if *of == digest(Some(won)));
    assert_eq!(stage.count(is_second), 0);
}

#[test]
fn a_certificate_goes_with_its_request() {
    let mut stage = Stage::new(Some(1));
    stage.ask(request(0, 1, "a"), &[0]);
    stage.run(&|_, to, it| to == 3 || matches!(it, Message::PrePrepare { .. }));
    assert_eq!(
        stage.count(|it| matches!(it.message(), Message::Commit { .. })),
        3
    );
    // Only member 3 has prepared, and the new view does without it.
    stage.suspect(&[3]);
    for signer in 0..3 {
        stage.lie(
            Message::NewView(Toy::member(signer).change(group(), 1, 0, &NO_CLAIMS)),
            &[3],
        );
    }
    stage.lie(pre_prepare(1, 1, request(2, 1, "b")), &[3]);
    stage.sent.clear();
    stage.suspect(&[3]);
    stage.drive(3, None);
    assert_eq!(
        stage.count(|it| matches!(it.message(), Message::ViewChange(it) if it.claims == NO_CLAIMS)),
        1
    );
    assert_eq!(
        stage.count(|it| matches!(it.message(), Message::Certificate { .. })),
        0
    );
}

#[test]
fn a_new_primary_takes_only_a_later_certificate_of_an_earlier_view() {
    let mut stage = Stage::new(Some(0));
    stage.pull(2, 2);
    let mut offer = |view, command| {
        let request = Some(request(2, 1, command));
        let votes = votes(&[0, 1, 3], Statement::Prepare(view, 1, digest(request)));
        let prepared = Prepared {
            view,
            quorum: Quorum::new(&votes).unwrap(),
        };
        let bytes = frame(
            0,
            2,
            Message::Certificate {
                sequence: 1,
                request,
                prepared,
            },
        );
        let admit = stage.replica(2).admit(&Frame::decode(&bytes).unwrap());
        assert_eq!(stage.drive(2, Some(&bytes)), None);
        admit == Ok(Admit::Verify)
    };
    assert_eq!(
        [offer(0, "a"), offer(1, "b"), offer(0, "a"), offer(2, "c")],
        [true, true, false, false]
    );
}

#[test]
fn debug_does_not_show_the_keys() {
    let keys = Toy::member(0);
    let replica = crate::Replica::found(Config::new(group(), 0), keys, 1, crate::at(0)).unwrap();
    let client = crate::Client::new(group(), 0, keys, crate::ms(100));
    for shown in [format!("{replica:?}"), format!("{client:?}")] {
        assert!(
            shown.contains("unsent") && !shown.contains(&format!("{keys:?}")),
            "{shown}"
        );
    }
}
