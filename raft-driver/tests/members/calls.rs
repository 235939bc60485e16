//! The guarantees of a `Member`'s calls: limits, order, callbacks, and failures.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::thread;

use raft_driver::{Member, Outcome, Why, tcp, udp};

use super::cluster::{
    Cluster, Hooks, LARGE_BYTES, Refusing, Store, command, keys, leader, wait_for_vote,
    while_stalled, write,
};
use crate::common::{assert_says, wait_for};

/// The limits are those that release 2 reports.
#[slow]
#[test]
fn the_longest_command_fits_at_every_member_over_tcp_and_udp() {
    type Start = fn(&Cluster, u64) -> std::io::Result<Member<Store>>;
    let over_tcp: Start = |it, id| tcp::start(id, &it.all[..2], it.path(id));
    let over_udp: Start = |it, id| udp::start(id, &it.all[..2], it.path(id));
    for (start, command_bytes_max) in [(over_tcp, 65_488), (over_udp, 1344)] {
        let cluster = Cluster::new(2);
        let members = [1, 2].map(|id| start(&cluster, id).unwrap());
        for member in &members {
            write(member, 1, command_bytes_max);
            let outcome = member.execute(&command(1, command_bytes_max + 1));
            assert_eq!(outcome, Outcome::Not(Why::TooLarge { command_bytes_max }));
        }
    }
}

#[test]
fn follower_forwards_commands_in_large_batches_and_in_order() {
    const COMMANDS: u32 = 2000;
    let cluster = Cluster::new(2);
    let members = cluster.start_all();
    // Order and batching are guaranteed only under one leader, so retry after an election.
    let (answers, batches) = wait_for(|| {
        let position = leader(&members);
        let (leader, follower) = (&members[position], &members[1 - position]);
        write(follower, 0, 4);
        let (before, (sender, outcomes)) = (leader.status(), channel());
        while_stalled(follower, || {
            for key in 0..COMMANDS {
                let (sender, len) = (sender.clone(), if key % 100 == 0 { 60_000 } else { 4 });
                follower.submit(&command(key, len), move |it| {
                    sender.send((key, it)).unwrap()
                });
            }
        });
        let answers: Vec<_> = outcomes.iter().take(COMMANDS as usize).collect();
        let last = leader.operate(|raft, _| raft.last().index.value())?;
        let after = wait_for(|| Some(leader.status()).filter(|it| it.commit_index >= last));
        let batches = after.counters.journal_writes - before.counters.journal_writes;
        (before.is_leader() && after.term == before.term).then_some((answers, batches))
    });
    let Outcome::Done(first) = answers[0].1 else {
        panic!("{:?}", answers[0]);
    };
    let expected = (0..COMMANDS).map(|key| (key, Outcome::Done(first + key as usize)));
    assert!(answers.into_iter().eq(expected), "callbacks are in order");
    assert!(batches < u64::from(COMMANDS / 16), "{batches} writes");
}

#[test]
fn slow_apply_does_not_stall_the_event_loop() {
    static HAS_BEGUN: AtomicBool = AtomicBool::new(false);
    static STALL: Mutex<()> = Mutex::new(());
    #[derive(Clone, Default)]
    struct Slow;
    impl Hooks for Slow {
        fn apply(_: u32) {
            HAS_BEGUN.store(true, SeqCst);
            drop(STALL.lock());
        }
    }

    // With two voters nothing is committed without the slow one, whichever of them leads.
    let cluster = Cluster::new(2);
    let (slow, other) = (cluster.start::<Slow>(1), cluster.start::<()>(2));
    wait_for_vote(&other);
    {
        let _stall = STALL.lock().unwrap();
        write(&other, 1, 4);
        wait_for(|| HAS_BEGUN.load(SeqCst).then_some(()));
        (2..10).for_each(|key| _ = write(&other, key, 4));
    }
    assert_eq!(keys(&slow), keys(&other));
}

#[test]
fn callbacks_and_reads_run_on_the_nodes_threads_and_can_submit() {
    let (cluster, (sender, outcomes)) = (Cluster::new(1), channel());
    let member = Arc::new(cluster.start::<()>(1));
    let (inner, caller) = (Arc::clone(&member), thread::current().id());
    write(&member, 1, 4);
    let read = member.read(move |_| {
        let innermost = Arc::clone(&inner);
        inner.submit(&command(2, 4), move |_| {
            let report = move |it| sender.send((it, thread::current().id() == caller)).unwrap();
            innermost.submit(&command(3, 4), report);
        });
        thread::current().id() == caller
    });
    assert_eq!(read, Some(false));
    assert_eq!(outcomes.recv(), Ok((Outcome::Done(3), false)));
    wait_for(|| (Arc::strong_count(&member) == 1).then_some(()));
}

/// On the caller's thread, a callback that submitted again overflowed the stack, and one that took
/// a lock of the caller's deadlocked.
#[test]
fn callback_runs_off_the_callers_thread_when_the_queue_is_full() {
    // Its peer never starts, so the queue stays full.
    let (cluster, (sender, outcomes)) = (Cluster::new(2), channel());
    let (member, filler) = (cluster.start::<()>(2), command(0, LARGE_BYTES));
    (0..1100).for_each(|_| member.submit(&filler, |_| ()));
    let caller = thread::current().id();
    let report = move |it| sender.send((it, thread::current().id() == caller)).unwrap();
    member.submit(&command(1, 4), report);
    assert_eq!(outcomes.recv(), Ok((Outcome::Not(Why::Busy), false)));
}

#[test]
fn a_command_that_an_operator_proposes_is_applied() {
    let cluster = Cluster::new(1);
    let member = cluster.start::<()>(1);
    write(&member, 1, 4);
    let proposed = member.operate(|raft, _| raft.propose(&command(2, 4)));
    proposed.unwrap().unwrap();
    assert_eq!(member.execute(&command(3, 4)), Outcome::Done(3));
    drop(member);
    assert_eq!(keys(&cluster.start::<()>(1)), [1, 2, 3]);
}

#[test]
fn a_panic_in_a_closure_is_a_failure() {
    let calls: [fn(&Member<Store>); 3] = [
        |it| it.submit(&command(1, 4), |_| panic!("a planted bug")),
        |it| assert_eq!(it.read::<()>(|_| panic!("a planted bug")), None),
        |it| assert_eq!(it.operate::<()>(|_, _| panic!("a planted bug")), None),
    ];
    let cluster = Cluster::new(1);
    for call in calls {
        let member = cluster.start(1);
        write(&member, 1, 4);
        call(&member);
        let failure = wait_for(|| member.failure());
        assert_eq!(failure.kind(), ErrorKind::Other);
        assert_says(failure, "a planted bug");
        wait_for(|| (member.execute(&command(2, 4)) == Outcome::Not(Why::Stopped)).then_some(()));
    }
}

#[slow]
#[test]
fn a_restart_whose_apply_panics_says_so_and_loses_nothing() {
    #[derive(Clone, Default)]
    struct Panicking;
    impl Hooks for Panicking {
        fn apply(key: u32) {
            assert_ne!(key, 1, "a planted bug");
        }
    }

    // `Refusing` keeps the log by failing each snapshot.
    // The command is applied after the start while it is in the window, and later during the start.
    let cluster = Cluster::new(1);
    for (key, count) in [(1, 1), (2, 300)] {
        let member = cluster.start::<Refusing>(1);
        (0..count).for_each(|_| _ = write(&member, key, LARGE_BYTES));
        drop(member);
        let why = match cluster.try_start::<Panicking>(1) {
            Ok(member) => wait_for(|| member.failure()).to_string(),
            Err(error) => error.to_string(),
        };
        assert_says(&why, "a planted bug");
    }
    assert_eq!(keys(&cluster.start::<()>(1)).len(), 301);
}
