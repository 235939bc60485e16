//! Twelve mistakes that implementations of PBFT have made, or that its relatives have in their
//! papers.

use harness::pbft_keys::{CHECKED, Toy, digest};
use pbft_core::*;

use crate::stage::*;
use crate::{Replica, State, W, at};

fn claims(first: View) -> [[u8; 4]; W] {
    [first, 0, 0, 0].map(View::to_le_bytes)
}

/// Members 2 and 3 have prepared a request of the Byzantine primary, and member 1 has received
/// nothing.
fn prepared_by_two(request: Request<'_>) -> Stage {
    let mut stage = Stage::new(Some(0));
    stage.lie(pre_prepare(0, 1, request), &[2, 3]);
    stage.run(&|_, to, _| to != 1);
    assert_eq!(stage.counts(), [0, 0, 0]);
    stage
}

#[test]
fn b1_a_view_change_with_a_false_certificate_hides_no_true_one() {
    let (a, b) = (request(0, 1, "a"), request(2, 1, "b"));
    let mut stage = prepared_by_two(a);
    stage.suspect(&[1]);
    stage.lie(
        Message::ViewChange(Toy::member(0).change(group(), 1, 0, &[[1, 0, 0, 0]; W])),
        &[1],
    );
    let forged = votes(&[0, 0, 0], Statement::Prepare(0, 1, digest(Some(b))));
    let prepared = Prepared {
        view: 0,
        quorum: Quorum::new(&forged).unwrap(),
    };
    let refused = stage.lie(
        Message::Certificate {
            sequence: 1,
            request: Some(b),
            prepared,
        },
        &[1],
    );
    assert_eq!(refused, [Refusal::WrongSignature(Party::Member(0))]);

    stage.suspect(&[2]);
    stage.run(&|_, to, _| to != 3);
    assert!(
        !stage.replica(1).is_established(),
        "the liar's view change must not count"
    );
    stage.suspect(&[3]);
    stage.wait(100, ALL);
    assert_eq!(stage.executed[1..], [[(1, digest(Some(a)))]; 3]);
    assert_eq!(stage.views(), [1, 1, 1]);
}

#[test]
fn b2_what_was_prepared_survives_restarts_and_two_view_changes() {
    let a = request(0, 1, "a");
    let mut stage = prepared_by_two(a);
    stage.lie(commit(0, 1, a), &[3]);
    assert_eq!(stage.counts(), [0, 0, 1]);
    stage.ask(request(1, 1, "other"), &[1, 2]);
    // In view 1 nothing is prepared. Then member 2 leads, and all that it knows comes from its
    // disk.
    for _ in 0..2 {
        stage.suspect(&[1, 2, 3]);
        stage.run(&|_, _, it| !matches!(it, Message::Prepare { .. } | Message::Decided { .. }));
        stage.restart(2);
    }
    stage.wait(300, &|_, _, it| !matches!(it, Message::Decided { .. }));
    assert_eq!(
        (stage.counts(), stage.views()),
        (vec![2, 2, 2], vec![2, 2, 2])
    );
    assert!(
        stage.executed[1..]
            .iter()
            .all(|it| it[0] == (1, digest(Some(a))))
    );
}

#[test]
fn b2_a_backup_refuses_a_proposal_that_ignores_a_claim() {
    let (a, b) = (request(0, 1, "a"), request(2, 1, "b"));
    let mut stage = Stage::new(Some(2));
    stage.pull(3, 2);
    let (none, early, late) = (claims(0), claims(1), claims(2));
    for (signer, claims) in [(0, &early), (1, &late), (2, &none)] {
        stage.lie(
            Message::NewView(Toy::member(signer).change(group(), 2, 0, claims)),
            &[3],
        );
    }
    let admit = |view: Option<View>, request| {
        let votes = votes(
            &[0, 1, 2],
            Statement::Prepare(view.unwrap_or(0), 1, digest(request)),
        );
        let prepared = view.map(|view| Prepared {
            view,
            quorum: Quorum::new(&votes).unwrap(),
        });
        let bytes = frame(
            2,
            3,
            Toy::member(2).pre_prepare(group(), (2, 1), request, prepared),
        );
        stage.replica(3).admit(&Frame::decode(&bytes).unwrap())
    };
    for (view, request) in [
        (None, None),
        (None, Some(b)),
        (Some(0), Some(b)),
        (Some(3), Some(b)),
    ] {
        assert_eq!(admit(view, request), Ok(Admit::Drop), "{view:?}");
    }
    assert_eq!(admit(Some(1), Some(a)), Ok(Admit::Verify));
}

#[test]
fn b2_a_checkpoint_in_the_new_view_closes_the_slots_before_it() {
    let mut stage = Stage::new(Some(1));
    stage.suspect(&[3]);
    for (signer, stable) in [(0, 2), (1, 0), (3, 0)] {
        stage.lie(
            Message::NewView(Toy::member(signer).change(group(), 1, stable, &claims(0))),
            &[3],
        );
    }
    for sequence in 1..=3 {
        stage.lie(pre_prepare(1, sequence, request(2, sequence, "b")), &[3]);
    }
    assert_eq!(
        stage.count(|it| matches!(it.message(), Message::Prepare { sequence: 3, .. })),
        3
    );
    assert_eq!(
        stage.count(|it| matches!(it.message(), Message::Prepare { .. })),
        3
    );
}

#[test]
fn b3_a_digest_without_its_request_is_fetched_and_not_skipped() {
    let a = request(0, 1, "a");
    let mut stage = Stage::new(None);
    let no_request: Filter<'_> = &|_, to, it| to != 3 || it.request().is_none();
    stage.ask(a, &[0]);
    stage.wait(300, no_request);
    assert_eq!(
        (stage.counts(), stage.replica(3).executed()),
        (vec![1, 1, 1, 0], 0)
    );
    stage.wait(100, &|_, _, it| !matches!(it, Message::PrePrepare { .. }));
    assert_eq!(stage.executed[3], [(1, digest(Some(a)))]);
}

#[test]
fn b4_the_primary_and_doubled_votes_count_once() {
    let a = request(0, 1, "a");
    let mut stage = Stage::new(Some(0));
    stage.lie(prepare(0, 0, 1, a), &[1, 1]);
    stage.lie(pre_prepare(0, 1, a), &[1, 1]);
    stage.lie(prepare(0, 0, 1, a), &[1, 1]);
    // Nor does the member's own vote count again when it comes back.
    stage.lie(prepare(1, 0, 1, a), &[1]);
    let commits = |stage: &Stage| stage.count(|it| matches!(it.message(), Message::Commit { .. }));
    assert_eq!(commits(&stage), 0);
    stage.drive(1, Some(&frame(2, 1, prepare(2, 0, 1, a))));
    assert_eq!(commits(&stage), 3);
    stage.lie(commit(0, 1, a), &[1, 1, 1]);
    assert_eq!(stage.counts(), [0, 0, 0]);
}

#[test]
fn b4_a_certificate_needs_a_quorum_of_different_members() {
    let statement = Statement::Prepare(0, 1, Digest::NULL);
    let proves = |signers: &[u8]| {
        Quorum::new(&votes(signers, statement)).unwrap().proves(
            &statement,
            group(),
            &Toy::client(0),
        )
    };
    assert!(proves(&[3, 0, 1]));
    for signers in [
        &[0, 1][..],
        &[0, 1, 1],
        &[0, 1, 4],
        &[0, 1, 2, 2],
        &[0, 1, 200],
    ] {
        assert!(!proves(signers), "{signers:?}");
    }
}

#[test]
fn b5_a_client_cannot_make_a_request_that_only_some_members_accept() {
    let mut stage = Stage::new(None);
    // Its tags are valid, but its signature is not.
    stage.ask(
        Request {
            command: b"other",
            ..request(2, 1, "a")
        },
        &[0, 1, 2, 3],
    );
    // It tells each backup something else, and the primary nothing.
    for (to, command) in [(1, "x"), (2, "y"), (3, "z")] {
        stage.ask(request(2, 2, command), &[to]);
    }
    stage.wait(5_000, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![1; 4], vec![0; 4]));
}

#[test]
fn b6_a_member_that_the_primary_leaves_out_still_executes_and_replies() {
    // Only member 3 hears nothing from the primary. A client that misses one reply needs it.
    let mut stage = Stage::new(None);
    stage.ask(request(0, 1, "read"), &[0, 1, 2, 3]);
    stage.wait(200, &|from, to, _| (from, to) != (0, 3));
    assert_eq!((stage.counts(), stage.views()), (vec![1; 4], vec![0; 4]));
    let is_reply = |it: &Frame<'_>| {
        matches!(it.message(), Message::Reply { .. }) && it.sender() == Party::Member(3)
    };
    assert_eq!(stage.count(is_reply), 1);
}

#[test]
fn b7_a_signature_counts_for_one_group_kind_view_slot_and_signer() {
    let (d, keys) = (Digest([5; 32]), Toy::member(1));
    let statement = Statement::Prepare(3, 4, d);
    let vote = keys.vote(group(), statement);
    assert!(vote.proves(&statement, group(), &keys));
    let others = [
        Statement::Prepare(4, 4, d),
        Statement::Prepare(3, 5, d),
        Statement::Prepare(3, 4, Digest::NULL),
        Statement::ViewChange(3, 4, d),
        Statement::Checkpoint(Checkpoint {
            size: 3,
            sequence: 4,
            digest: d,
        }),
        Statement::Request(d),
    ];
    assert!(!others.iter().any(|it| vote.proves(it, group(), &keys)));
    assert!(!Vote { signer: 2, ..vote }.proves(&statement, group(), &keys));
    for other in [Group::new(8, 4).unwrap(), Group::new(7, 5).unwrap()] {
        assert!(!vote.proves(&statement, other, &keys));
        let foreign = keys.frame(other, Party::Member(0), &Message::Status(Status::default()));
        assert_eq!(
            Stage::new(None).drive(0, Some(&foreign)),
            Some(Refusal::WrongTag)
        );
    }
    // Two members share one key, so the tag has to cover the direction too.
    let mut reflected = frame(0, 1, Message::Status(Status::default()));
    reflected.swap(0, 2);
    assert_eq!(
        Stage::new(None).drive(0, Some(&reflected)),
        Some(Refusal::WrongTag)
    );
}

#[test]
fn b8_a_flood_for_later_views_and_slots_costs_no_signature_and_moves_nobody() {
    let a = request(2, 1, "a");
    let mut stage = Stage::new(Some(0));
    let flood = |stage: &mut Stage, far: u32| {
        stage.lie(prepare(0, far, 1, a), &[1]);
        stage.lie(pre_prepare(0, W as u64 + u64::from(far), a), &[1]);
        stage.lie(pre_prepare(4 * far, 1, a), &[1]);
        stage.lie(
            Message::ViewChange(Toy::member(0).change(group(), 4 * far + 1, 0, &claims(0))),
            &[1],
        );
    };
    let checked = CHECKED.get();
    flood(&mut stage, 1);
    let before = stage.replica(1).clone();
    (2..1_000).for_each(|far| flood(&mut stage, far));
    assert!(*stage.replica(1) == before);
    stage.lie(
        Message::Status(Status {
            view: 1_000,
            ..Status::default()
        }),
        &[1],
    );
    assert_eq!(
        (CHECKED.get(), stage.views(), stage.sent.len()),
        (checked, vec![0; 3], 0)
    );
}

#[test]
fn b9_a_primary_that_serves_one_client_and_starves_another_is_replaced() {
    let mut stage = Stage::new(Some(0));
    stage.ask(request(0, 1, "starved"), &[1, 2, 3]);
    for number in 1..=3 {
        stage.lie(
            pre_prepare(0, number, request(2, number, "served")),
            &[1, 2, 3],
        );
        stage.wait(300, ALL);
        assert_eq!(
            (stage.counts(), stage.views()),
            (vec![number; 3], vec![0; 3])
        );
    }
    stage.wait(100, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![4; 3], vec![1; 3]));
}

#[test]
fn b10_the_checkpoint_covers_the_sessions_and_a_fetched_one_remembers_them() {
    let state = |number| {
        let mut state = State::default();
        state.execute(&request(0, number, "a"));
        state
    };
    assert_eq!(state(1).service(), state(2).service());
    assert_ne!(
        state(1).checkpoint(2, &Toy::member(0)),
        state(2).checkpoint(2, &Toy::member(0))
    );

    let mut stage = Stage::new(None);
    for client in 0..2 {
        stage.ask(request(client, 1, "a"), &[0]);
        stage.run(&|_, to, _| to != 3);
    }
    stage.wait(300, ALL);
    assert_eq!((stage.counts(), stage.executed[3].len()), (vec![2; 4], 0));
    // A Byzantine primary orders an old request again.
    stage.liar = Some(0);
    stage.lie(pre_prepare(0, 3, request(0, 1, "a")), &[1, 2, 3]);
    stage.run(ALL);
    assert_eq!(
        (stage.counts(), stage.replica(3).executed()),
        (vec![2; 3], 3)
    );
}

#[test]
fn b11_a_hundred_views_with_other_requests_leave_no_history() {
    let mut stage = Stage::new(None);
    for number in 1..=100 {
        stage.ask(request(0, number, "a"), &[0, 1, 2, 3]);
        stage.suspect(&[0, 1, 2, 3]);
        stage.run(&|_, _, it| !matches!(it, Message::Prepare { .. }));
        let stored: usize = stage.nodes[1]
            .disk()
            .journal
            .iter()
            .map(|it| it.1.len())
            .sum();
        assert!(stored < 1_000, "{stored} bytes in view {number}");
    }
    stage.wait(100, ALL);
    assert_eq!((stage.counts(), stage.views()), (vec![1; 4], vec![100; 4]));
}

#[test]
fn b12_nothing_is_executed_or_answered_before_a_quorum_of_commits() {
    let mut stage = Stage::new(None);
    stage.ask(request(0, 1, "a"), &[0, 1, 2, 3]);
    // All four have prepared, and each has the commit of at most one other.
    stage.wait(500, &|from, _, it| {
        from == 0 || !matches!(it, Message::Commit { .. })
    });
    assert_eq!(stage.counts(), [0; 4]);
    assert_eq!(
        stage.count(|it| matches!(it.message(), Message::Reply { .. })),
        0
    );
}

#[test]
fn the_own_commit_counts_only_when_its_certificate_is_stored() {
    let a = request(0, 1, "a");
    let mut replica = Replica::found(Config::new(group(), 1), Toy::member(1), 1, at(0)).unwrap();
    let hear = |replica: &mut Replica, from, message| {
        replica
            .handle_frame(at(0), &frame(from, 1, message))
            .map(drop)
            .unwrap()
    };
    hear(&mut replica, 0, pre_prepare(0, 1, a));
    let vote = replica.poll_persist().unwrap().into_ticket();
    hear(&mut replica, 2, prepare(2, 0, 1, a));
    [0, 2]
        .into_iter()
        .for_each(|from| hear(&mut replica, from, commit(0, 1, a)));
    replica.handle_persisted(at(0), vote);
    let certificate = replica.poll_persist().unwrap().into_ticket();
    replica.handle_persisted(at(0), vote);
    assert_eq!(replica.poll_committed(), None);
    replica.handle_persisted(at(0), certificate);
    assert_eq!(
        replica.poll_committed(),
        Some(Committed::Execute(1, Some(a)))
    );
}
