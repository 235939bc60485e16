//! Step-by-step tests of chain replication.

mod failures;
mod idle_traffic;

use replication_core::chain::*;
use replication_core::{Duration, Instant, Member};

use crate::support::{at, member};

#[path = "../examples/chain.rs"]
#[expect(dead_code, reason = "its main function")]
mod example;

type Chain = Node<char, 3, 4>;

fn config(me: usize) -> Config {
    Config {
        me: member(me),
        lease: Duration::from_millis(400),
        drift: 1_000,
        life: 1,
    }
}

/// Completes the pending write, and returns the messages that the node then sends.
fn work(node: &mut Chain, millis: u64) -> Vec<Transmit<char>> {
    node.handle_timeout(at(millis));
    if let Some(ticket) = node.poll_persist().map(|it| it.ticket()) {
        node.handle_persisted(ticket);
    }
    std::iter::from_fn(|| node.poll_transmit()).collect()
}

fn applied(node: &mut Chain) -> String {
    std::iter::from_fn(|| node.poll_committed().map(|it| *it.1)).collect()
}

/// Delivers messages among these members until they are quiet.
fn settle(nodes: &mut [Chain; 3], among: &[usize], millis: u64) {
    for &from in among.iter().cycle().take(8 * among.len()) {
        for it in work(&mut nodes[from], millis) {
            if among.contains(&it.to.index()) {
                nodes[it.to.index()].handle_message(at(millis), member(from), &it.message);
            }
        }
    }
}

/// Three members with leases from time 0.
fn three() -> ([Chain; 3], View<3>) {
    let view = View::new(&[0, 1, 2].map(member)).unwrap();
    let mut nodes = [0, 1, 2].map(|me| Chain::found(config(me), 1, view.clone(), at(0)));
    settle(&mut nodes, &[0, 1, 2], 0);
    (nodes, view)
}

fn decide(view: &mut View<3>, step: Step, told: &mut [Chain]) {
    view.apply(view.change(step)).unwrap();
    told.iter_mut()
        .for_each(|it| it.handle_view(at(0), view).unwrap());
}

#[test]
fn a_raft_group_replaces_the_head_and_the_old_one_is_fenced() {
    let [whole, cut, back] = example::run().unwrap();
    assert_eq!(whole.matches("in 0>1>2  reads \"a\"").count(), 3, "{whole}");
    assert!(
        cut.contains("host 0 in 0>1>2  refuses to read (NoLease)"),
        "{cut}"
    );
    assert_eq!(cut.matches("in 1>2    reads \"ab\"").count(), 2, "{cut}");
    assert_eq!(back.matches("in 1>2>0  reads \"ab\"").count(), 3, "{back}");
}

#[test]
fn a_read_waits_only_for_commands_that_concern_it() {
    let (mut nodes, _) = three();
    assert_eq!(nodes[1].propose('a'), Err(ProposeError::NotHead('a')));
    assert_eq!(
        [nodes[0].propose('a'), nodes[0].propose('b')],
        [Ok(1), Ok(2)]
    );
    settle(&mut nodes, &[0, 1], 1);
    let read = |me: usize, key| nodes[me].read(at(1), |it| *it == key);
    assert_eq!(
        [read(1, 'a'), read(1, 'b'), read(1, 'c')],
        [Ok(1), Ok(2), Ok(0)]
    );
    assert_eq!(read(2, 'a'), Ok(0));
}

#[test]
fn a_new_view_commits_nothing_while_a_removed_member_may_still_read() {
    for (removed, rest) in [(0, [1, 2]), (2, [0, 1])] {
        let (mut nodes, mut view) = three();
        decide(
            &mut view,
            Step::Remove(member(removed)),
            &mut nodes[rest[0]..=rest[1]],
        );
        nodes[rest[0]].propose('a').unwrap();
        settle(&mut nodes, &rest, 398);
        assert_eq!(nodes[removed].read(at(398), |_| true), Ok(0));
        assert_eq!(applied(&mut nodes[rest[1]]), "");
        // The lease ends earlier at its holder than at its grantor, by more than the drift of both
        // clocks.
        assert_eq!(
            nodes[removed].read(at(399), |_| true),
            Err(ReadError::NoLease)
        );
        settle(&mut nodes, &rest, 400);
        assert_eq!(applied(&mut nodes[rest[1]]), "a");
    }
}

#[test]
fn a_restarted_member_keeps_the_promises_that_it_has_forgotten() {
    let mut view = View::<3>::new(&[0, 1].map(member)).unwrap();
    let mut node = Chain::restore(config(0), 1, 0, at(0));
    let record = Record {
        view: view.clone(),
        after: 0,
        commands: ['a'],
    };
    node.recover(&record).unwrap();
    decide(
        &mut view,
        Step::Remove(member(1)),
        std::slice::from_mut(&mut node),
    );
    work(&mut node, 399);
    assert_eq!(applied(&mut node), "");
    work(&mut node, 400);
    assert_eq!(applied(&mut node), "a");
}

#[test]
fn a_joining_member_is_not_confirmed_while_its_predecessor_keeps_a_promise() {
    let (mut nodes, mut view) = three();
    decide(&mut view, Step::Remove(member(2)), &mut nodes[..2]);
    decide(&mut view, Step::Remove(member(1)), &mut nodes[..2]);
    decide(&mut view, Step::Append(member(1)), &mut nodes[..2]);
    let confirm = Some(view.change(Step::Confirm));
    for (millis, change) in [(0, None), (300, None), (400, confirm)] {
        settle(&mut nodes, &[0, 1], millis);
        assert_eq!(nodes[1].poll_change(), change, "{millis}");
    }
    assert_eq!(nodes[1].read(at(500), |_| true), Err(ReadError::Outside));
}

#[test]
fn a_write_from_before_a_change_of_view_proves_nothing() {
    let (mut nodes, mut view) = three();
    nodes[0].propose('x').unwrap();
    let ticket = nodes[0].poll_persist().unwrap().ticket();
    decide(&mut view, Step::Remove(member(0)), &mut nodes[..1]);
    decide(&mut view, Step::Append(member(0)), &mut nodes[..1]);
    nodes[0].handle_persisted(ticket);
    nodes[0].handle_timeout(at(0));
    assert_eq!(nodes[0].poll_transmit(), None);
    let record = nodes[0].poll_persist().unwrap();
    assert_eq!(
        (record.view, record.after, record.commands),
        (view, 0, &[][..])
    );
}

#[test]
fn a_lease_of_an_earlier_incarnation_does_not_count() {
    let view = View::new(&[0, 1].map(member)).unwrap();
    let mut node = Chain::found(config(0), 1, view, at(0));
    work(&mut node, 0);
    for (life, read) in [(0, Err(ReadError::NoLease)), (1, Ok(0))] {
        let body = Body::Pong(life, at(0));
        node.handle_message(
            at(1),
            member(1),
            &Message {
                epoch: 1,
                stored: 0,
                committed: 0,
                body,
            },
        );
        assert_eq!(node.read(at(1), |_| true), read);
    }
    assert_eq!(
        node.read(at(0), |_| true),
        Err(ReadError::NoLease),
        "the clock ran back"
    );
}

#[test]
fn a_member_without_its_storage_refuses_a_view_that_counts_on_it() {
    let (_, view) = three();
    let mut blank = Chain::join(config(1), 1, at(0));
    assert_eq!(blank.handle_view(at(0), &view), Err(ViewError::Forgotten));
    assert_eq!(work(&mut blank, 0), []);
}

#[test]
fn a_snapshot_of_a_later_epoch_is_not_installed() {
    let (nodes, _) = three();
    let can = |epoch, index| nodes[2].can_install(Snapshot { epoch, index });
    assert_eq!([can(1, 5), can(2, 5), can(1, 0)], [true, false, false]);
}

#[test]
fn a_view_always_has_a_confirmed_member() {
    let mut view = View::<3>::new(&[member(0)]).unwrap();
    for (step, result) in [
        (Step::Remove(member(0)), Err(ViewError::Last)),
        (Step::Confirm, Err(ViewError::Stranger)),
        (Step::Append(member(0)), Err(ViewError::Twice)),
        (Step::Append(member(3)), Err(ViewError::Stranger)),
        (Step::Append(member(1)), Ok(())),
        (Step::Append(member(2)), Err(ViewError::Joining)),
        (Step::Remove(member(0)), Err(ViewError::Last)),
        (Step::Confirm, Ok(())),
        (Step::Remove(member(0)), Ok(())),
    ] {
        let before = view.clone();
        assert_eq!(view.apply(view.change(step)), result, "{step:?}");
        assert_eq!(view == before, result.is_err());
    }
    assert_eq!((view.epoch(), view.members()), (4, &[member(1)][..]));
}

#[test]
fn records_that_do_not_fit_are_refused() {
    let (_, view) = three();
    let record = |after, commands: &'static [char]| Record {
        view: view.clone(),
        after,
        commands,
    };
    let mut node = Chain::restore(config(0), 1, 2, at(0));
    assert_eq!(node.recover(&record(3, &['d'])), Err(RecoverError::Gap));
    assert_eq!(node.recover(&record(2, &['c'; 5])), Err(RecoverError::Full));
    assert_eq!(node.recover(&record(0, &['a', 'b', 'c', 'x'])), Ok(()));
    assert_eq!(node.recover(&record(3, &[])), Ok(()));
    assert_eq!(node.propose('d'), Ok(4));
}

#[test]
fn compact_drops_nothing_that_was_not_delivered() {
    let ([mut head, ..], _) = three();
    head.propose('a').unwrap();
    work(&mut head, 0);
    head.compact(u64::MAX);
    assert_eq!(head.snapshot().index, 0);
}

#[test]
fn a_new_tail_commits_nothing_before_its_view_is_stored() {
    let (mut nodes, mut view) = three();
    nodes[0].propose('a').unwrap();
    work(&mut nodes[0], 0);
    for removed in [1, 2] {
        decide(&mut view, Step::Remove(member(removed)), &mut nodes[..1]);
    }
    nodes[0].handle_timeout(at(400));
    assert_eq!(applied(&mut nodes[0]), "");
    work(&mut nodes[0], 400);
    assert_eq!(applied(&mut nodes[0]), "a");
}

#[test]
fn a_commit_of_a_view_that_is_not_stored_is_not_applied() {
    let (mut nodes, mut view) = three();
    nodes[0].propose('a').unwrap();
    work(&mut nodes[0], 0);
    decide(&mut view, Step::Remove(member(2)), &mut nodes[..1]);
    let ack = Message {
        epoch: 2,
        stored: 1,
        committed: 1,
        body: Body::Ack,
    };
    for text in ["", "a"] {
        nodes[0].handle_message(at(0), member(1), &ack);
        assert_eq!(applied(&mut nodes[0]), text);
        work(&mut nodes[0], 0);
    }
}

#[test]
fn a_lease_ends_early_by_the_drift_of_both_clocks() {
    let (nodes, _) = three();
    // 400 ms less 3 × 1,000 / 2^20 of it, rounded up.
    let read = |micros| nodes[0].read(Instant::from_micros(micros), |_| true);
    assert_eq!(
        [read(398_854), read(398_855)],
        [Ok(0), Err(ReadError::NoLease)]
    );
}

#[test]
fn a_jump_of_the_clock_renews_no_promise_that_has_ended() {
    let (mut nodes, mut view) = three();
    work(&mut nodes[0], 400);
    work(&mut nodes[0], 60_000);
    for removed in [1, 2] {
        decide(&mut view, Step::Remove(member(removed)), &mut nodes[..1]);
    }
    nodes[0].propose('a').unwrap();
    work(&mut nodes[0], 60_000);
    assert_eq!(applied(&mut nodes[0]), "a");
}

#[test]
fn the_removal_of_the_only_complete_copy_is_not_proposed() {
    let (mut nodes, mut view) = three();
    for step in [
        Step::Remove(member(2)),
        Step::Remove(member(1)),
        Step::Append(member(1)),
    ] {
        decide(&mut view, step, &mut nodes[..2]);
    }
    let changes = [0, 1].map(|me| {
        work(&mut nodes[me], 400);
        nodes[me].poll_change().map(|it| it.step)
    });
    assert_eq!(changes, [Some(Step::Remove(member(1))), None]);
}

#[test]
fn a_window_that_is_full_of_uncommitted_commands_is_no_stall() {
    let (mut nodes, _) = three();
    for command in ['a', 'b', 'c', 'd'] {
        nodes[0].propose(command).unwrap();
    }
    settle(&mut nodes, &[0, 1], 0);
    let entry = Message {
        epoch: 1,
        stored: 5,
        committed: 0,
        body: Body::Entry(5, 'e'),
    };
    for heartbeat in 1..30 {
        nodes[1].handle_message(at(100 * heartbeat), member(0), &entry);
        work(&mut nodes[1], 100 * heartbeat);
    }
    assert_eq!(nodes[1].health(), Health::Healthy);
}
