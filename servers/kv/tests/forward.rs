//! `kv serve --forward`: any node serves a client that knows nothing of clusters.

use std::time::Duration;

use crate::support::{
    Client, Node, Signal, accepted, ask_leader, expect, for_both, leader, signal, wait_for,
    wait_until, with_new_trio,
};

for_both! {
    #[slow] a_follower_answers_as_the_leader_does;
    #[slow] connections_outlive_transfers_and_a_shutdown;
    #[slow] a_lost_answer_is_uncertain_and_the_connection_goes_on;
}

/// Runs a test on three forwarding nodes, as [`with_new_trio`] does.
fn with_group(protocol: &str, attempt: impl Fn(&mut [Node], &mut usize) -> Option<()>) {
    with_new_trio(protocol, &["--forward"], |nodes, elections| {
        ask_leader(nodes, &["XGROUP", "CREATE", "jobs", "g", "0", "MKSTREAM"]);
        attempt(nodes, elections)
    });
}

/// Sends requests in one pipeline. They and their replies are separated by `;`.
pub(crate) fn talk(client: &mut Client, requests: &str) -> String {
    client.send(format!("{}\r\n", requests.replace("; ", "\r\n")).as_bytes());
    let replies: Vec<_> = requests.split("; ").map(|_| client.raw_answer()).collect();
    replies.join("; ")
}

/// How many clients of a node have a blocking read as their last command.
fn readers(node: &Node) -> usize {
    node.call(&["CLIENT", "LIST"]).matches("cmd=xread").count()
}

/// Compares the replies of [`talk`] with the expected ones, up to the first refusal.
#[track_caller]
fn expect_each(replies: &str, expected: &str) -> Option<()> {
    for (reply, expected) in replies.split("; ").zip(expected.split("; ")) {
        expect(reply, expected)?;
    }
    assert_eq!(replies, expected);
    Some(())
}

/// Compares two nodes' replies to `requests`, up to the first that is a refusal at either node.
#[track_caller]
fn expect_same(requests: &str, forwarded: &str, direct: &str) -> Option<()> {
    let pairs = forwarded.split("; ").zip(direct.split("; "));
    let mut answered = pairs.zip(requests.split("; "));
    if let Some((pair, request)) = answered.find(|((one, other), _)| one != other) {
        // An election aborts a transaction that watches a key.
        let may_abort = request == "EXEC" && requests.contains("WATCH ");
        let is_aborted = |reply: &String| may_abort && (reply == "*-1" || reply == "_");
        for reply in <[&str; 2]>::from(pair) {
            accepted(reply.to_owned()).filter(|reply| !is_aborted(reply))?;
        }
    }
    assert_eq!(forwarded, direct, "{requests}");
    Some(())
}

/// A client of `node` that waits at `leader`, unless it is refused or `leader` steps down.
fn block(node: &Node, leader: &Node, request: &str) -> Option<Client> {
    let (before, mut client) = (readers(leader), node.connect());
    client.send(format!("{request}\r\n").as_bytes());
    let is_waiting = wait_for("a reader", || {
        if client.is_answered_within(Duration::from_millis(1)) {
            assert_eq!(accepted(client.answer()), None);
            return Some(false);
        }
        let is_waiting = readers(leader) > before;
        (is_waiting || !leader.leads()).then_some(is_waiting)
    });
    is_waiting.then_some(client)
}

pub(crate) fn transfer(nodes: &[Node], to: usize) {
    wait_for("the successor", || {
        let id = nodes[to].id.to_string();
        nodes[leader(nodes)?].call(&["RAFT.TRANSFER_LEADER", &id]);
        nodes[to].leads().then_some(())
    });
}

fn a_follower_answers_as_the_leader_does(protocol: &str) {
    let one = "EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0";
    let load = format!("SCRIPT LOAD 'return 1'; {one}");
    let pipelines = [
        "FLUSHALL; SET a 1; PING; INCR a; NONSENSE; GET a; GET b; DBSIZE; HSET h f v; HGETALL h",
        "MULTI; INCR a; ECHO x; INCR h; EXEC; MULTI; INCR a; DISCARD; MULTI; GET; EXEC; EXEC",
        "WATCH a; GET a; MULTI; INCR a; EXEC",
        "WATCH a; INCR a; MULTI; INCR a; EXEC; MULTI; INCR a; EXEC",
        "WATCH a; INCR a; UNWATCH; MULTI; INCR a; EXEC",
        "WATCH a; INCR a; MULTI; DISCARD; MULTI; INCR a; EXEC",
        "MULTI; READONLY; EXEC; MULTI; EXEC; WAIT 2 0",
        "EVAL \"redis.call('incr', 'a') return redis.error_reply('MOVED 1 a:1')\" 0; GET a",
        "EVAL 'return {{1}}' 0; EVAL 'return (' 0; XREAD BLOCK 1 STREAMS s 0; PING",
        &format!("SCRIPT FLUSH; {one}; {load}; READONLY; {load}; READWRITE"),
        "WATCH a; EVAL 'return 1' 0; INCR a; MULTI; INCR a; EXEC",
        "WATCH a; INCR a; EVAL \"return {err = 'MOVED 1 a:1'}\" 0; MULTI; INCR a; EXEC",
        "MULTI; CLIENT SETNAME z; EXEC; CLIENT GETNAME",
        "WATCH a; INCR a; RESET; MULTI; HGETALL h; EXEC; QUIT",
    ];
    with_group(protocol, |nodes, _| {
        for version in ["2", "3"] {
            let [direct, forwarded] = [0, 1].map(|node| {
                let mut client = nodes[node].connect();
                client.call(&["HELLO", version]);
                pipelines.map(|requests| talk(&mut client, requests))
            });
            for (index, requests) in pipelines.iter().enumerate() {
                expect_same(requests, &forwarded[index], &direct[index])?;
            }
            expect_each(&forwarded[7], "-MOVED 1 a:1; $2 11")?;
        }

        // More than any buffer holds, in both directions, before the client reads.
        let (mut client, value) = (nodes[1].connect(), "v".repeat(500_000));
        client.send(&b"INCR n\r\nPING\r\n".repeat(2_000));
        (0..12).for_each(|_| client.push(&["SET", "long", &value, "GET"]));
        for count in 1..=2_000 {
            expect(&client.answer(), &format!(":{count}"))?;
            assert_eq!(client.answer(), "+PONG");
        }
        expect(&client.answer(), "null")?;
        for _ in 1..12 {
            assert!(accepted(client.answer())? == value);
        }

        drop(block(&nodes[1], &nodes[0], "XREAD BLOCK 0 STREAMS s 0")?);
        wait_until("the reader to go", || readers(&nodes[0]) == 0);

        let twice = talk(&mut client, "CLIENT SETINFO LIB-NAME kv-forward; DBSIZE");
        // After an election this node may lead, and then answers itself.
        if !twice.starts_with("+OK; -MOVED ") {
            let size = ask_leader(nodes, &["DBSIZE"]);
            expect_each(&twice, &format!("+OK; {size}"))?;
            eprintln!("forwarded twice, unless there was an election: {twice}");
            return None;
        }
        Some(())
    });
}

fn connections_outlive_transfers_and_a_shutdown(protocol: &str) {
    with_group(protocol, |nodes, elections| {
        let consume = "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS jobs >";
        // At the old leader, at the new one, and at a follower.
        let mut clients = Vec::new();
        for node in &*nodes {
            let [mut queuing, mut watching] = [(); 2].map(|()| node.connect());
            expect_each(&talk(&mut queuing, "MULTI; INCR n"), "+OK; +QUEUED")?;
            expect(&talk(&mut watching, "WATCH w"), "+OK")?;
            let tail = block(node, &nodes[0], "XREAD BLOCK 0 STREAMS quiet $")?;
            clients.push([queuing, watching, tail, block(node, &nodes[0], consume)?]);
        }
        transfer(nodes, 1);
        *elections += 1;
        for _ in 0..3 {
            ask_leader(nodes, &["XADD", "jobs", "*", "do", "this"]);
        }
        for ([mut queuing, mut watching, mut tail, mut consumer], count) in
            clients.into_iter().zip(1..)
        {
            expect(&queuing.call(&["EXEC"]), &format!(":{count}"))?;
            let replies = talk(&mut watching, "MULTI; INCR n; EXEC");
            expect_each(&replies, "+OK; +QUEUED; *-1")?;
            let (skipping, job) = (tail.answer(), accepted(consumer.answer())?);
            assert!(skipping.starts_with("-TRYAGAIN "), "{skipping}");
            assert!(job.ends_with("do\nthis"), "{job}");
        }

        // What the leader has not taken when it shuts down goes to its successor, once.
        let mut client = nodes[2].connect();
        client.send(&b"INCR m\r\n".repeat(6_000));
        expect(&client.answer(), ":1")?;
        nodes[1].end();
        *elections += 1;
        for count in 2..=6_000 {
            expect(&client.answer(), &format!(":{count}"))?;
        }
        Some(())
    });
}

fn a_lost_answer_is_uncertain_and_the_connection_goes_on(protocol: &str) {
    with_group(protocol, |nodes, elections| {
        let mut reader = block(&nodes[1], &nodes[0], "XREAD BLOCK 0 STREAMS jobs 0")?;
        let mut writer = block(
            &nodes[1],
            &nodes[0],
            "XREADGROUP GROUP g c BLOCK 0 STREAMS jobs >",
        )?;
        // Its connections stay open, as in a partition.
        nodes[0].leads().then(|| signal(&nodes[0], Signal::STOP))?;
        *elections += 1;
        assert!(writer.answer().starts_with("-UNCERTAIN "));
        ask_leader(&nodes[1..], &["XADD", "jobs", "1-1", "do", "this"]);
        expect(&reader.answer(), "jobs\n1-1\ndo\nthis")?;
        expect(&writer.call(&["INCR", "n"]), ":1")?;
        // The timeout for finding a leader is the same code with either protocol.
        if protocol == "raft" {
            nodes[2].kill();
            assert!(reader.call(&["GET", "n"]).starts_with("-CLUSTERDOWN "));
        }
        Some(())
    });
}

#[slow]
#[test]
fn a_scan_that_moves_to_another_leader_skips_no_key() {
    with_group("raft", |nodes, elections| {
        let mut client = nodes[2].connect();
        let pairs: String = (0..200).map(|key| format!(" k{key} v")).collect();
        expect(&talk(&mut client, &format!("MSET{pairs}")), "+OK")?;
        let (mut cursor, mut keys) = ("0".to_owned(), std::collections::BTreeSet::new());
        while keys.is_empty() || cursor != "0" {
            let page = accepted(client.call(&["SCAN", &cursor, "COUNT", "100", "MATCH", "k*"]))?;
            let mut lines = page.lines().map(str::to_owned);
            cursor = lines.next().unwrap();
            assert!(cursor.parse::<u64>().is_ok(), "{page}");
            keys.extend(lines);
            *elections += usize::from(!nodes[1].leads());
            transfer(nodes, 1);
        }
        assert_eq!(keys.len(), 200);
        Some(())
    });
}
