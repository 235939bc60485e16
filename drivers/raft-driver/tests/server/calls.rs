//! Commands and reads: executors, deadlines, backpressure, failover and shutdown.

use std::assert_matches;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::{Duration, SystemTime};

use raft_driver::server::{Error, Stop, Waiting};

use super::cluster::{
    COMMAND_BYTES_MAX, Client, Cluster, SETTINGS, SHORT, Site, assert_says, ended, lines, numbers,
    padding, push, snapshot, status_when, stop_of, wait_for,
};
use super::ledger::{Command, Fault, Hook, Ledger, Subject as _};

#[test]
fn every_member_takes_commands_and_reads_and_a_restart_loses_nothing() {
    let mut cluster = Cluster::tcp(3);
    for number in 1..=30 {
        let call = cluster[number % 3 + 1].execute(&Command::Push(number));
        let line = call.wait().unwrap();
        assert_eq!((line.number, line.position + 1), (number, number as usize));
        let local = cluster[number % 3 + 1].read_local(Ledger::lines);
        assert_eq!(local.wait().unwrap().last(), Some(&line));
        assert_eq!(lines(&cluster[(number + 1) % 3 + 1]).last(), Some(&line));
    }
    cluster.stop_all(1..=3);
    cluster.start_all(1..=3);
    cluster.assert_holds(1..=30);
}

#[test]
fn calls_and_events_are_awaited_on_tokio() {
    let cluster = Cluster::switched(3);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_time().build().unwrap();
    let client = |number: u64| {
        let node = cluster[number % 3 + 1].clone();
        runtime.spawn(async move {
            let line = node.execute(&Command::Push(number)).await.unwrap();
            let seen = node.read(move |it| it.lines()[line.position].number).await;
            assert_eq!(seen, Ok(number));
        })
    };
    let tasks: Vec<_> = (1..=60).map(client).collect();
    let mut events = cluster[1].events();
    let reader = runtime.spawn(async move {
        let mut last = None;
        loop {
            // Most of these futures are dropped unfinished.
            match tokio::time::timeout(Duration::from_millis(1), events.recv()).await {
                Ok(None) => return last,
                Ok(event) => last = event,
                Err(_) => {}
            }
        }
    });
    runtime.block_on(async {
        for task in tasks {
            task.await.unwrap();
        }
        cluster[1].shutdown().await.unwrap();
        assert_eq!(cluster[1].stopped().await, Ok(Stop::Shutdown));
        let last = raft_driver::server::Event::Stopped(Stop::Shutdown);
        assert_eq!(reader.await.unwrap(), Some(last));
    });
    assert_eq!(numbers(&cluster[2]).len(), 60);
}

#[test]
fn a_call_begins_unpolled_survives_a_drop_and_wakes_its_last_waker() {
    let cluster = Cluster::switched(1);
    cluster.probe(1).set(Hook::Apply, Fault::Block);
    drop(cluster[1].execute(&Command::Push(1)));
    cluster.probe(1).blocked_thread();
    let mut call = cluster[1].execute(&Command::Push(2));
    let polled = pin!(&mut call).poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled == Poll::Pending && !call.is_finished());
    let waiter = std::thread::spawn(|| call.wait());
    cluster.probe(1).clear();
    assert_eq!(waiter.join().unwrap().unwrap().position, 1);
    cluster.assert_holds(1..=2);
}

#[test]
fn a_deadline_says_whether_the_command_may_have_been_applied() {
    let cluster = Cluster::switched(3);
    let [_, follower, _] = cluster.roles();
    cluster.site.switch().isolate(&[follower]);
    let node = cluster[follower].with_timeout(SHORT);
    status_when(&node, |status| status.leader.is_none());
    let error = node.execute(&Command::Push(1)).wait().unwrap_err();
    assert_matches!(error, Error::Unavailable(_), "{error}");
    assert!(error.is_temporary() && !error.may_have_applied());
    let read = node.read(Ledger::lines).wait();
    assert_matches!(read, Err(Error::Unavailable(_)));
    let local = cluster[follower].read_local(Ledger::lines);
    assert_eq!(local.wait(), Ok(vec![]));
    status_when(&node, |status| status.counters.calls_timed_out == 2);

    // A call with a longer deadline waits for the leader, and the first never takes effect.
    let patient = cluster[follower].execute(&Command::Push(2));
    cluster.site.switch().heal();
    patient.wait().unwrap();
    cluster.assert_holds([2]);

    cluster.probe(follower).set(Hook::Apply, Fault::Block);
    let error = wait_for(|| {
        let error = node.execute(&Command::Push(3)).wait().unwrap_err();
        Some(error).filter(|error| !error.is_temporary())
    });
    assert!(error == Error::Unknown && error.may_have_applied());
}

#[test]
fn a_leader_that_is_cut_off_serves_no_stale_read_and_its_commands_are_sent_again() {
    let cluster = Cluster::switched(3);
    let [old, other, _] = cluster.roles();
    cluster.site.switch().isolate(&[old]);
    let command = cluster[old].execute(&Command::Push(2));
    push(&cluster[other], 1..=1);
    let read = cluster[old].read(Ledger::lines);
    let hasty = cluster[old].with_timeout(SHORT).read(Ledger::lines).wait();
    assert_matches!(hasty, Err(Error::Unavailable(_)));
    cluster.site.switch().heal();
    assert_eq!(read.wait().unwrap()[0].number, 1);
    command.wait().unwrap();
    cluster.assert_holds(1..=2);
}

#[test]
fn a_full_queue_refuses_calls_at_once_until_it_drains() {
    let cluster = Cluster::with(SETTINGS.queue_bytes_max(10 * 256), 1);
    let node = &cluster[1];
    // One command may be longer than the whole queue.
    node.execute(&padding()).wait().unwrap();
    cluster.probe(1).set(Hook::Apply, Fault::Block);
    let calls: Vec<_> = (1..=20)
        .map(|it| node.execute(&Command::Push(it)))
        .collect();
    let (refused, taken): (Vec<_>, Vec<_>) = calls.into_iter().partition(|it| it.is_finished());
    assert!((8..=10).contains(&taken.len()), "{}", taken.len());
    // So small a queue has no reserve for reads.
    assert_eq!(node.read_local(|_| ()).wait(), Err(Error::Busy));
    let count = refused.len() as u64 + 1;
    for call in refused {
        let error = call.wait().unwrap_err();
        assert!(error == Error::Busy && error.is_temporary() && !error.may_have_applied());
    }
    status_when(node, |status| status.counters.calls_refused == count);
    cluster.probe(1).clear();
    let mut answered = Vec::from_iter(taken.into_iter().map(|it| it.wait().unwrap()));
    answered.sort_by_key(|line| line.position);
    assert_eq!(lines(node), answered);
}

#[test]
fn a_burst_of_many_windows_at_a_follower_is_applied_exactly_once() {
    // A follower that falls behind a snapshot cannot tell which of its commands are in it.
    let settings = SETTINGS.snapshot_log_bytes_min(1 << 30);
    let cluster: Cluster = Cluster::on(Site::tcp().with(settings), 3);
    let node = &cluster[cluster.roles()[1]];
    let calls: Vec<_> = (0..3000)
        .map(|it| node.execute(&Command::Push(it)))
        .collect();
    calls.into_iter().for_each(|call| _ = call.wait().unwrap());
    let mut found = numbers(node);
    found.sort_unstable();
    assert!(found.into_iter().eq(0..3000));
}

#[test]
fn the_longest_command_is_the_same_at_every_member() {
    let cluster = Cluster::switched(3);
    // The variant and the length take eight bytes.
    let command = |bytes: usize| Command::Pad("x".repeat(bytes - 8));
    let bytes_max = COMMAND_BYTES_MAX;
    for id in 1..=3 {
        let longest = cluster[id].execute_once([id as u8; 255], &command(bytes_max));
        longest.wait().unwrap();
        let result = cluster[id].execute(&command(bytes_max + 1)).wait();
        assert_eq!(result, Err(Error::TooLarge { bytes_max }));
    }
}

#[slow]
#[test]
fn a_follower_takes_commands_of_4_mib_by_default() {
    let settings = raft_driver::server::Settings::new().call_timeout(Duration::from_secs(60));
    let mut cluster: Cluster = Cluster::on(Site::tcp().with(settings), 2);
    let follower = 3 - cluster.leader();
    let command = |bytes: usize| Command::Pad("x".repeat(bytes - 10));
    for call in [(); 2].map(|()| cluster[follower].execute(&command(4 << 20))) {
        call.wait().unwrap();
    }
    let result = cluster[follower].execute(&command((4 << 20) + 1)).wait();
    assert_eq!(result, Err(Error::TooLarge { bytes_max: 4 << 20 }));
    push(&cluster[follower], 1..=1);
    cluster.restart(follower);
    cluster.assert_holds(1..=1);
}

#[slow]
#[test]
fn callers_at_followers_see_no_error_when_the_leader_dies() {
    let mut cluster = Cluster::tcp(3);
    let mut expected = Vec::new();
    for round in [100_000_u64, 200_000] {
        let [leader, first, second] = cluster.roles();
        let clients = [first, second, first, second].into_iter().zip(0_u64..);
        let start = |(id, place): (u64, u64)| Client::start(&cluster[id], round + place * 10_000);
        let clients: Vec<_> = clients.map(start).collect();
        clients[0].advance();
        // A panic stops a node at once, with commands in flight and without a transfer.
        cluster.probe(leader).set(Hook::Apply, Fault::Panic);
        assert_matches!(stop_of(&cluster[leader]), Stop::Panicked(_));
        for client in clients {
            client.advance();
            expected.extend(client.finish());
        }
        cluster.probe(leader).clear();
        cluster.restart(leader);
    }
    let mut found = numbers(&cluster[1]);
    cluster.assert_holds(found.clone());
    found.sort_unstable();
    assert_eq!(found, expected);
}

#[test]
fn the_context_is_the_same_everywhere_and_its_clock_never_runs_back_or_ahead() {
    let (began, wall) = (std::time::Instant::now(), SystemTime::now());
    let (mut cluster, mut client) = (Cluster::switched(3), 1);
    for round in 0..3 {
        push(&cluster[client], 4 * round + 1..=4 * round + 4);
        if round == 0 {
            let [leader, follower, _] = cluster.roles();
            cluster.site.switch().isolate(&[leader]);
            client = follower;
        } else if round == 1 {
            cluster.site.switch().heal();
            snapshot(&cluster[1]);
            cluster.stop_all(1..=3);
            cluster.start_all(1..=3);
        }
    }
    cluster.assert_holds(1..=12);
    let lines = lines(&cluster[2]);
    for (before, after) in lines.iter().zip(&lines[1..]) {
        assert!(before.index < after.index && before.term <= after.term);
        assert!(before.elapsed <= after.elapsed);
    }
    assert!(lines[3].term < lines[4].term && lines[7].term < lines[8].term);
    assert!(
        lines[3].elapsed < lines[4].elapsed,
        "it goes on between leaders"
    );
    assert!(lines[0].elapsed < lines[11].elapsed && lines[11].elapsed <= began.elapsed());
    // The margin allows for a step of this machine's clock.
    let hour = Duration::from_secs(3600);
    assert!((lines.iter()).all(|line| (wall - hour..wall + hour).contains(&line.time)));
}

#[test]
fn a_shutdown_answers_the_calls_in_flight_and_transfers_leadership() {
    // With these timeouts only a transfer can make a leader before the test gives up.
    let (mut cluster, long) = (Cluster::switched(3), Duration::from_secs(100));
    cluster.site.settings = SETTINGS.election_timeout(long, 2 * long);
    (2..=3).for_each(|id| cluster.restart(id));
    let (leader, follower) = (2, 3);
    wait_for(|| {
        cluster[1]
            .with_timeout(10 * SHORT)
            .transfer(Some(leader))
            .wait()
            .ok()
    });
    cluster.restart(1);
    cluster.settle(&[1, 2, 3], &[]);
    let (node, client) = (
        cluster[leader].clone(),
        Client::start(&cluster[follower], 100),
    );
    client.advance();
    let calls: Vec<_> = (1..=50)
        .map(|it| node.execute(&Command::Push(it)))
        .collect();
    let (read, shutdown) = (node.read(|_| ()), node.shutdown());
    let late = node.execute(&Command::Push(0)).wait().unwrap_err();
    assert!(late == Error::Stopped(Stop::Shutdown) && !late.may_have_applied());
    assert_eq!((ended(shutdown), read.wait()), (Ok(()), Ok(())));
    calls.into_iter().for_each(|call| _ = call.wait().unwrap());
    assert!(!node.status().is_leader() && !node.status().is_ready());
    assert_eq!(
        Arc::strong_count(cluster.probe(leader)),
        1,
        "the state is dropped"
    );
    assert_eq!(ended(node.shutdown()), Ok(()));

    // The transport and the directory are free although a handle is left.
    cluster.start(leader);
    client.advance();
    let expected = Vec::from_iter((1..=50).chain(client.finish()));
    let mut found = numbers(&cluster[leader]);
    found.sort_unstable();
    assert_eq!(found, expected);
    assert_ne!(cluster.leader(), leader);
    // The last leader to stop would wait as long for a successor.
    for id in [2, 3] {
        cluster[1].remove(id).wait().unwrap();
    }
}

#[test]
fn a_shutdown_without_a_cluster_ends_the_waiting_calls() {
    let mut cluster = Cluster::<Ledger>::planned(Site::tcp(), 2);
    cluster.start(1);
    let (command, change) = (cluster[1].execute(&Command::Push(1)), cluster[1].remove(2));
    let hasty = cluster[1].with_timeout(SHORT).read(|_| ()).wait();
    assert_matches!(hasty, Err(Error::Unavailable(Waiting::Discovery { .. })));
    cluster.stop(1);
    assert_eq!(ended(command), Err(Error::Stopped(Stop::Shutdown)));
    assert_says(ended(change).unwrap_err(), "it was shut down");
}

#[slow]
#[test]
fn shutdown_and_stopped_end_while_apply_hangs() {
    let mut cluster = Cluster::<Ledger>::switched(1);
    cluster.probe(1).set(Hook::Apply, Fault::Block);
    let command = cluster[1].execute(&Command::Push(1));
    cluster.probe(1).blocked_thread();
    let hasty = cluster[1].with_timeout(SHORT);
    let (stopped, patient) = (hasty.stopped(), cluster[1].stopped());
    assert_says(ended(hasty.shutdown()).unwrap_err(), "`apply`");
    assert_says(ended(stopped).unwrap(), "it was shut down, and the job");
    assert_eq!(ended(command), Err(Error::Unknown));

    assert!(!patient.is_finished());
    cluster.probe(1).clear();
    assert_eq!(ended(patient), Ok(Stop::Shutdown));
    cluster.restart(1);
    cluster.assert_holds([1]);
}

#[test]
fn dropping_the_last_handle_stops_the_node_even_on_its_own_thread() {
    let site = Site::switched();
    let start = || (site.builder(1).bootstrap(&site.all[..1], Ledger::default())).unwrap();
    let node = start();
    let (stopped, clone) = (node.stopped(), node.with_timeout(Duration::from_secs(60)));
    drop(node);
    push(&clone, 1..=1);
    drop(clone);
    assert!(stopped.is_finished());

    let (node, (sender, receiver)) = (start(), std::sync::mpsc::channel());
    let (stopped, read) = (node.stopped(), node.read(move |_| drop(receiver.recv())));
    sender.send(node).unwrap();
    assert_eq!((read.wait(), ended(stopped)), (Ok(()), Ok(Stop::Shutdown)));
}

#[test]
fn a_read_runs_on_a_thread_of_the_node_and_can_submit_a_command() {
    let cluster = Cluster::holding(1..=1);
    let node = cluster[1].clone();
    let look = move |_: &Ledger| (node.execute(&Command::Push(2)), thread::current().id());
    let (command, thread) = cluster[1].read(look).wait().unwrap();
    assert_ne!(thread, thread::current().id());
    command.wait().unwrap();
    cluster.assert_holds(1..=2);
}
