//! An operator lists, forces and forgets transactions.

use std::assert_matches;

use coordination_core::MemberSet;
use coordination_core::commit::Decision::{Abort, Commit};
use coordination_core::commit::*;

use crate::at;
use crate::commit_faults::{Cluster, PAYMENT, Sent, is, is_decided};
use crate::commit_node::{Node, Protocol, TIMEOUT, member};

const PRESUMED_ABORT: Protocol = Protocol::TwoPhase(Presumption::Abort);

fn manager(cluster: &mut Cluster) -> &mut ResourceManager<2> {
    match &mut cluster.nodes[cluster.a] {
        Node::Manager(it) => it,
        other => panic!("{other:?}"),
    }
}

#[test]
fn operator_can_forget_the_transactions_of_a_dead_participant() {
    for protocol in Protocol::ALL.into_iter().filter(|it| *it != PRESUMED_ABORT) {
        let mut cluster = Cluster::new(protocol);
        let [alive, dead] = [cluster.a, cluster.b].map(|it| MemberSet::single(member(it)));
        let is_lost = |it: &Sent| dead.contains(it.1.to);
        let begin = |it: &u64| {
            cluster.nodes[0]
                .begin(at(0), Transaction(*it), dead, at(100))
                .is_ok()
        };
        let begun: Vec<_> = (0..9).take_while(begin).map(Transaction).collect();
        assert_eq!(
            cluster.nodes[0].forget(begun[0]),
            Err(ForgetError::Undecided)
        );
        cluster.wait(9, is_lost);
        let coordinator = &mut cluster.nodes[0];
        assert_eq!(
            coordinator.begin(at(900), PAYMENT, alive, at(999)),
            Err(BeginError::Full)
        );

        let listed = coordinator.pending().into_iter();
        let listed = listed.map(|it| (it.transaction, it.decision, it.missing));
        assert!(listed.eq(begun.iter().map(|it| (*it, Some(Abort), dead))));
        if protocol == Protocol::TwoPhase(Presumption::Commit) {
            assert_eq!(
                coordinator.forget(begun[0]),
                Err(ForgetError::Unacknowledged(dead))
            );
            coordinator.set_retired(dead);
        }
        begun.iter().for_each(|it| coordinator.forget(*it).unwrap());
        cluster.settle(is_lost);
        assert_eq!(cluster.nodes[0].forget(begun[0]), Err(ForgetError::Unknown));
        assert_eq!(
            cluster.nodes[0].begin(at(900), PAYMENT, alive, at(999)),
            Ok(())
        );
        cluster.restart(0);
        assert_eq!(cluster.nodes[0].pending(), []);
    }
}

#[test]
fn participant_that_returns_after_a_forgotten_commit_is_not_told_abort() {
    for protocol in [
        Protocol::TwoPhase(Presumption::Nothing),
        PRESUMED_ABORT,
        Protocol::Paxos,
    ] {
        let mut cluster = Cluster::new(protocol);
        let (a, b, gone) = (cluster.a, cluster.b, MemberSet::single(member(cluster.b)));
        cluster.begin(&[a, b]);
        cluster.settle(|it| is_decided(it) && gone.contains(it.1.to));
        cluster.nodes[0].set_retired(gone);
        cluster.nodes[0].forget(PAYMENT).unwrap();
        cluster.settle(|_| false);
        cluster.restart(0);
        cluster.nodes[0].set_retired(gone);
        // A late inquiry of the other participant leaves a presumed outcome in the table.
        let inquire = paxos::Message::Commit(Message::Inquire);
        cluster.nodes[0]
            .handle_message(at(0), member(a), PAYMENT, inquire)
            .unwrap();
        cluster.wait(9, |it| is(it, Message::Ask));
        let learned = (protocol == Protocol::Paxos).then_some(Commit);
        assert_eq!(cluster.outcomes(), [Some(Commit), learned], "{protocol:?}");
        cluster.wait(2, |_| false);
        assert_eq!(cluster.outcomes(), [Some(Commit); 2]);
    }
}

/// The payment is committed, no participant has heard of it, and the first one is forced.
fn forced(decision: Decision) -> Cluster {
    let mut cluster = Cluster::new(PRESUMED_ABORT);
    cluster.begin(&[1, 2]);
    assert_eq!(
        manager(&mut cluster).force(PAYMENT, decision),
        Err(HeuristicError::NotInDoubt)
    );
    cluster.settle(is_decided);
    manager(&mut cluster).force(PAYMENT, decision).unwrap();
    // Its peer asks, and must not be told what was forced.
    cluster.wait(3, |it| it.0 == 0);
    assert_eq!(cluster.outcomes(), [None; 2]);
    assert_matches!(cluster.changes(1)[1..], [Change::Forced(PAYMENT, _, it)] if it == decision);
    cluster.restart(1);
    let manager = manager(&mut cluster);
    assert_eq!(
        manager.force(PAYMENT, decision),
        Err(HeuristicError::AlreadyForced)
    );
    assert_eq!(manager.forget(PAYMENT), Err(HeuristicError::NoMismatch));
    let listed = manager
        .transactions()
        .map(|it| (it.forced, it.is_mismatch()));
    assert!(listed.eq([(Some(decision), false)]));
    cluster
}

#[test]
fn participant_forced_to_abort_does_not_repeat_its_yes() {
    let mut cluster = Cluster::new(PRESUMED_ABORT);
    cluster.begin(&[1, 2]);
    cluster.settle(|it| it.0 == 1);
    manager(&mut cluster).force(PAYMENT, Abort).unwrap();
    cluster.wait(400, |_| false);
    assert_eq!(cluster.outcomes()[1], Some(Abort));
}

#[test]
fn forced_outcome_that_was_right_is_closed() {
    let mut cluster = forced(Commit);
    cluster.wait(1, |_| false);
    assert_eq!(cluster.changes(1)[2..], [Change::Closed(PAYMENT, Commit)]);
    assert_eq!(manager(&mut cluster).transactions().count(), 0);
    assert!(cluster.nodes[0].is_idle());
}

#[test]
fn forced_outcome_that_was_wrong_is_reported_until_it_is_forgotten() {
    let mut cluster = forced(Abort);
    cluster.wait(1, |_| false);
    assert_eq!(cluster.changes(1)[2..], [Change::Mismatch(PAYMENT, Commit)]);
    for _ in 0..2 {
        let listed = manager(&mut cluster).transactions();
        let listed = listed.map(|it| (it.standing, it.forced, it.is_mismatch()));
        assert!(listed.eq([(Standing::Decided(Commit), Some(Abort), true)]));
        cluster.restart(1);
    }
    manager(&mut cluster).forget(PAYMENT).unwrap();
    cluster.settle(|_| false);
    assert_eq!(cluster.changes(1)[3..], [Change::Closed(PAYMENT, Commit)]);
    for _ in 0..2 {
        assert_eq!(manager(&mut cluster).transactions().count(), 0);
        cluster.restart(1);
    }
}

#[test]
fn recovery_needs_room_only_for_what_is_open() {
    let parties = PRESUMED_ABORT.parties(1, MemberSet::EMPTY);
    let [one, two, three] = [1, 2, 3].map(Transaction);
    let mut manager = ResourceManager::<1>::new(TIMEOUT);
    for (change, expected) in [
        (Change::Mismatch(one, Abort), Ok(())),
        (Change::Forced(two, parties, Abort), Err(Full)),
        (Change::Promise(Promise::Prepared(two, parties)), Ok(())),
        (Change::Promise(Promise::Decided(three, Abort)), Ok(())),
        (
            Change::Promise(Promise::Prepared(three, parties)),
            Err(Full),
        ),
    ] {
        let (before, watermark, change) = (manager.clone(), three, Some(change));
        assert_eq!(
            manager.recover(at(0), Entry { watermark, change }),
            expected
        );
        assert!(expected.is_ok() || manager == before, "{change:?}");
    }
    assert_eq!(manager.force(two, Abort), Err(HeuristicError::Full));
}

#[test]
fn entries_keep_their_stored_form() {
    let parties = PRESUMED_ABORT.parties(1, MemberSet::from_bits(0b110));
    let changes = [
        None,
        Some(Change::Promise(Promise::Prepared(PAYMENT, parties))),
        Some(Change::Forced(PAYMENT, parties, Abort)),
        Some(Change::Mismatch(PAYMENT, Commit)),
        Some(Change::Closed(PAYMENT, Commit)),
    ];
    let watermark = Transaction(300);
    let entries = changes.map(|change| Entry { watermark, change });
    let fixture = include_bytes!("specimens/commit-entries.bin");
    assert_eq!(postcard::to_vec(&entries).unwrap(), fixture);
    assert_eq!(postcard::from_bytes(fixture), Ok(entries));
}

#[test]
fn errors_say_what_to_do() {
    let watermark = Transaction(41);
    let errors: [(&dyn std::error::Error, &str); 7] = [
        (&BeginError::Full, "try again later"),
        (&JoinError::Full, "refuse the work"),
        (&VoteError::Unknown, "undo"),
        (&AdmitError::Late { watermark }, "use a number above 41"),
        (&ForgetError::Undecided, "abort it or wait"),
        (&HeuristicError::Full, "forget a mismatch first"),
        (&Contradiction, "has lost its stored state"),
    ];
    for (error, advice) in errors {
        assert!(error.to_string().contains(advice), "{error}");
    }
}
