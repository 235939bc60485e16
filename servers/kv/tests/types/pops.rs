//! Clients that wait for an item to pop.

use std::io::{Read as _, Write as _, read_to_string};
use std::net::{Shutdown, TcpStream};

use super::waiting::waiter;
use super::{push, say, show, wait_until};
use crate::forward::transfer;
use crate::support::{
    Client, Node, ask_leader, for_both, is_excuse, stable_trio, trio_with, wait_for,
};

for_both! {
    #[slow] pops_are_served_by_arrival_and_waiting_costs_no_entry;
    #[slow] a_pop_waits_for_its_own_type_however_the_key_comes_to_be;
    #[slow] a_key_that_gets_another_type_does_not_fail_a_waiting_pop;
    #[slow] a_forwarded_move_outlives_its_leader;
}

fn wait_for_blocked(client: &mut Client, count: usize) {
    wait_until(
        client,
        "INFO clients",
        &format!("blocked_clients:{count}\r"),
    );
}

fn pops_are_served_by_arrival_and_waiting_costs_no_entry(protocol: &str) {
    const WORKERS: usize = 20;
    let node = Node::alone(protocol);
    let mut writer = node.connect();
    say(&mut writer, "SET ready 1");
    let entries = || node.field("raft_last").unwrap().parse::<usize>().unwrap();
    let before = entries();
    let gone = waiter(&node, "BLPOP q 0");
    let mut workers: Vec<_> = (0..WORKERS)
        .map(|_| waiter(&node, "BLPOP other q q 0"))
        .collect();
    assert_eq!(say(&mut writer, "BLPOP q 0.01"), "null");
    drop(gone);
    wait_for_blocked(&mut writer, WORKERS);
    assert_eq!(entries(), before);

    // A newcomer goes to the end of the line, even right behind its own push.
    push(&mut writer, "RPUSH q first, BLPOP q 0.001");
    assert_eq!([writer.answer(), writer.answer()], [":1", "null"]);
    assert_eq!(workers.remove(0).answer_as(show), "[q first]");
    assert_eq!(entries(), before + 2);

    // Its timeout does not end while there are items, of which one turns out to be left.
    let jobs: String = (0..WORKERS).map(|job| format!(" {job}")).collect();
    push(&mut writer, &format!("RPUSH q{jobs}, BLPOP q 0.001"));
    writer.answer();
    workers.push(writer);
    for (job, worker) in workers.iter_mut().enumerate() {
        assert_eq!(worker.answer_as(show), format!("[q {job}]"));
    }
}

fn a_key_that_gets_another_type_does_not_fail_a_waiting_pop(protocol: &str) {
    let node = Node::alone(protocol);
    let mut writer = node.connect();
    let mut plain = waiter(&node, "BLPOP a l 0");
    let mut scored = waiter(&node, "BZPOPMIN a z 0");
    // Once this has timed out, the others have begun to wait too.
    assert_eq!(say(&mut writer, "BLPOP a 0.001"), "null");
    for request in ["SET a text", "RPUSH l job", "ZADD z 1 job"] {
        say(&mut writer, request);
    }
    assert_eq!(plain.answer_as(show), "[l job]");
    assert_eq!(scored.answer_as(show), "[z job 1]");
}

fn a_pop_waits_for_its_own_type_however_the_key_comes_to_be(protocol: &str) {
    let node = Node::alone(protocol);
    let mut writer = node.connect();
    let mut scored = waiter(&node, "BZPOPMIN a 0");
    let mut mover = waiter(&node, "BLMOVE a b LEFT RIGHT 0");
    let mut taker = waiter(&node, "BLMPOP 0 1 b LEFT COUNT 5, LLEN a");
    // Once this has timed out, the others have begun to wait too.
    assert_eq!(say(&mut writer, "BRPOPLPUSH a b 0.001"), "null");
    say(&mut writer, "SET a text");
    assert!(say(&mut writer, "BLPOP b a 0").starts_with("-WRONGTYPE"));
    say(&mut writer, "RPUSH new x y");
    say(&mut writer, "RENAME new a");
    assert_eq!(mover.answer(), "x");
    assert_eq!([taker.answer_as(show), taker.answer()], ["[b [x]]", ":1"]);
    push(&mut writer, "DEL a, ZADD a 2 late 1 soon");
    assert_eq!(scored.answer_as(show), "[a soon 1]");
    assert!(say(&mut scored, &format!("BLPOP{} 0", " k".repeat(4097))).contains("at most 4096"));
}

/// A connection whose pop has arrived, to be read until it is closed.
fn raw_waiter(node: &Node) -> TcpStream {
    let mut stream = wait_for("its port", || TcpStream::connect(node.client).ok());
    stream.write_all(b"PING\r\nBLPOP q 0\r\n").unwrap();
    stream.read_exact(&mut [0; 7]).unwrap();
    stream
}

#[slow]
#[test]
fn a_node_that_shuts_down_answers_no_pop_with_null() {
    let mut nodes = stable_trio("raft", &["--forward"]);
    let streams: Vec<_> = nodes.iter().map(raw_waiter).collect();
    transfer(&nodes, 1);
    for (node, stream) in nodes.iter_mut().zip(streams).take(2) {
        node.end();
        let reply = read_to_string(stream).unwrap();
        assert!(reply.is_empty() || is_excuse(&reply), "{reply}");
    }
}

#[test]
fn a_pop_is_not_kept_for_the_next_leader_once_its_client_has_gone() {
    let mut nodes = trio_with("raft", &["--forward"]);
    nodes.iter_mut().for_each(Node::kill);
    nodes[0].start();
    wait_for(
        "no reply, where a kept pop would get an error in the end",
        || {
            let stream = raw_waiter(&nodes[0]);
            stream.shutdown(Shutdown::Write).unwrap();
            read_to_string(stream).unwrap().is_empty().then_some(())
        },
    );
}

fn a_forwarded_move_outlives_its_leader(protocol: &str) {
    const MOVE: &str = "BLMOVE jobs active LEFT RIGHT 0";
    let mut nodes = trio_with(protocol, &["--forward"]);
    transfer(&nodes, 0);
    let mut workers = [waiter(&nodes[0], MOVE), waiter(&nodes[2], MOVE)];
    transfer(&nodes, 1);
    // An election can make an answer uncertain, so there are jobs to spare.
    ask_leader(
        &nodes,
        &["RPUSH", "jobs", "a", "b", "c", "d", "e", "f", "g", "h"],
    );
    let jobs = workers.each_mut().map(|worker| {
        wait_for("a job", || {
            let job = worker.answer();
            assert!(!job.starts_with("-MOVED"), "{job}");
            if is_excuse(&job) {
                push(worker, MOVE);
                return None;
            }
            Some(job)
        })
    });
    nodes[1].kill();
    let active = ask_leader(&nodes, &["LRANGE", "active", "0", "-1"]);
    assert!(
        jobs[0] != jobs[1] && jobs.iter().all(|job| active.contains(job)),
        "{jobs:?} {active}"
    );
}
