//! The commands between `MULTI` and `EXEC` are applied atomically.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use crate::support::{
    Client, Node, accepted, ask_leader, expect, for_both, leader, stable_trio, trio, wait_for,
    wait_for_leader, wait_until, with_one_leader,
};

for_both! {
    a_transaction_takes_place_whole_and_is_answered_in_order;
    a_transaction_whose_watched_keys_were_touched_does_not_take_place;
    #[slow] a_script_does_not_run_after_a_watched_key_has_expired;
    unwatch_outside_a_transaction_forgets_the_keys;
    a_transaction_goes_to_the_leader_and_reaches_everybody;
    a_lock_comes_with_a_number_that_only_grows;
    #[slow] transfers_between_accounts_keep_their_sum_while_leaders_are_killed;
}

/// Sends all of them at once, as client libraries do.
fn pipeline(client: &mut Client, requests: &[&str]) -> Vec<String> {
    for request in requests {
        let words: Vec<&str> = request.split(' ').collect();
        client.push(&words);
    }
    requests.iter().map(|_| client.answer()).collect()
}

const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.";

fn a_transaction_takes_place_whole_and_is_answered_in_order(protocol: &str) {
    let node = Node::alone(protocol);
    let mut client = node.connect();
    let answers = pipeline(
        &mut client,
        &[
            "SET from 100",
            "MULTI",
            "GET to",
            "DECRBY from 30",
            "INCRBY to 30",
            "MGET from to",
            "INCR name",
            "PING",
            "SET name x",
            "INCR name",
            "EXISTS name",
            "EXEC",
            "GET from",
        ],
    );
    assert_eq!(answers[..2], ["+OK", "+OK"]);
    assert!(answers[2..11].iter().all(|answer| answer == "+QUEUED"));
    let each = "null\n:70\n:30\n70\n30\n:1\n+PONG\n+OK\n\
        -ERR value is not an integer or out of range\n:1";
    assert_eq!(answers[11..], [each, "70"]);

    // A mistake undoes all of it, and is told at once.
    let answers = pipeline(
        &mut client,
        &["MULTI", "SET a 1", "SET a", "EXEC", "EXISTS a"],
    );
    let mistake = "-ERR wrong number of arguments for 'set' command";
    assert_eq!(answers, ["+OK", "+QUEUED", mistake, ABORTED, ":0"]);
    let answers = pipeline(&mut client, &["MULTI", "RAFT.STATUS", "HELLO 3", "EXEC"]);
    let refused = "-ERR Command not allowed inside a transaction";
    assert_eq!(answers, ["+OK", refused, refused, ABORTED]);
    let answers = pipeline(
        &mut client,
        &["MULTI", "SET a 1", "DISCARD", "EXISTS a", "MULTI"],
    );
    assert_eq!(answers, ["+OK", "+QUEUED", "+OK", ":0", "+OK"]);
    let answers = pipeline(&mut client, &["MULTI", "WATCH a", "GET from", "EXEC"]);
    let [nested, watch] = [
        "-ERR MULTI calls can not be nested",
        "-ERR WATCH inside MULTI is not allowed",
    ];
    assert_eq!(answers, [nested, watch, "+QUEUED", "70"]);
    let answers = pipeline(
        &mut client,
        &["EXEC", "DISCARD", "MULTI", "EXEC", "MULTI", "RESET", "EXEC"],
    );
    let without = ["-ERR EXEC without MULTI", "-ERR DISCARD without MULTI"];
    assert_eq!(
        answers,
        [
            without[0], without[1], "+OK", "", "+OK", "+RESET", without[0]
        ]
    );

    // Times to live count from when it takes place.
    let requests = ["MULTI", "SET soon 1 PX 600000", "PEXPIRE to 600000"];
    pipeline(&mut client, &requests);
    pipeline(&mut node.connect(), &["SET earlier 1 PX 600000"]);
    sleep(Duration::from_millis(700));
    assert_eq!(client.call(&["EXEC"]), "+OK\n:1");
    let [earlier, soon, to] = ["earlier", "soon", "to"].map(|key| {
        client.call(&["PEXPIRETIME", key])[1..]
            .parse::<u64>()
            .unwrap()
    });
    assert!(earlier < soon && earlier < to, "{earlier} {soon} {to}");

    // A client that goes away in the middle leaves nothing behind.
    pipeline(&mut client, &["MULTI", "SET a 1", "DECRBY from 30"]);
    drop(client);
    sleep(Duration::from_millis(50));
    let mut client = node.connect();
    assert_eq!(client.call(&["MGET", "from", "a"]), "70\nnull");
    // What was too large is none, and the connection goes on.
    let value = "v".repeat(600_000);
    pipeline(&mut client, &["MULTI", "SET a 1"]);
    client.call(&["HSET", "b", &value, &value]);
    assert!(client.call(&["EXEC"]).starts_with("-ERR "));
    assert_eq!(client.call(&["EXISTS", "a", "b"]), ":0");
}

/// As docs/recipes.md takes it.
fn a_lock_comes_with_a_number_that_only_grows(protocol: &str) {
    let node = Node::alone(protocol);
    let take = |holder: &str| {
        let set = format!("SET lock {holder} NX PX 30000");
        let requests = ["MULTI", &set, "INCR lock:turn", "EXEC"];
        pipeline(&mut node.connect(), &requests).pop()
    };
    assert_eq!(take("anna").as_deref(), Some("+OK\n:1"));
    assert_eq!(take("ben").as_deref(), Some("null\n:2"));
    assert_eq!(node.call(&["DELIFEQ", "lock", "anna"]), ":1");
    assert_eq!(take("ben").as_deref(), Some("+OK\n:3"));
}

fn a_transaction_whose_watched_keys_were_touched_does_not_take_place(protocol: &str) {
    let mut node = Node::alone(protocol);
    let [mut client, mut other] = [node.connect(), node.connect()];
    // What the other does meanwhile, and whether the transaction takes place then.
    for (meanwhile, is_kept) in [
        ("GET a", true),
        ("SET b 1", true),
        ("SETNX a 1", true),
        ("DEL none", true),
        ("SET a 0", false),
        ("INCR a", false),
        ("EXPIRE a 100", false),
        ("SETNX none 1", false),
        ("DEL a", false),
        ("FLUSHALL", false),
    ] {
        pipeline(&mut other, &["DEL a none", "SET a 0"]);
        assert_eq!(client.call(&["WATCH", "a", "none"]), "+OK");
        pipeline(&mut other, &[meanwhile]);
        let answers = pipeline(&mut client, &["MULTI", "SET done 1", "EXEC"]);
        let expected = if is_kept { "+OK" } else { "null" };
        assert_eq!(answers[2], expected, "{meanwhile}");
        // Nothing is watched any more.
        pipeline(&mut other, &["SET a 0"]);
        let answers = pipeline(&mut client, &["MULTI", "GET a", "EXEC"]);
        assert_eq!(answers[2], "0");
    }
    // A key that expires is touched by that.
    wait_until("a watch that begins before the expiry", || {
        let requests = ["UNWATCH", "SET soon 1 PX 50", "WATCH soon", "EXISTS soon"];
        let answers = requests.map(|request| pipeline(&mut client, &[request]).concat());
        answers == ["+OK", "+OK", "+OK", ":1"]
    });
    sleep(Duration::from_millis(80));
    assert_eq!(pipeline(&mut client, &["MULTI", "PING", "EXEC"])[2], "null");
    // Its own changes count too, and UNWATCH forgets them.
    let answers = pipeline(
        &mut client,
        &["WATCH a", "SET a 1", "MULTI", "PING", "EXEC"],
    );
    assert_eq!(answers[4], "null");
    let answers = pipeline(
        &mut client,
        &["WATCH a", "SET a 1", "UNWATCH", "MULTI", "PING", "EXEC"],
    );
    assert_eq!(answers[5], "+PONG");

    // Writes that arrive together with the transaction stand before it in the log.
    for round in 0..50 {
        assert_eq!(client.call(&["WATCH", "a"]), "+OK");
        let read = client.call(&["GET", "a"]);
        other.push(&["INCR", "a"]);
        client.push(&["MULTI"]);
        client.push(&["GET", "a"]);
        client.push(&["SET", "seen", &read]);
        client.push(&["EXEC"]);
        other.answer();
        let answers: Vec<String> = (0..4).map(|_| client.answer()).collect();
        let is_right = answers[3] == "null" || answers[3] == format!("{read}\n+OK");
        assert!(is_right, "round {round}: {read}, {answers:?}");
    }

    // After a restart all of that still stands.
    let keys = client.call(&["MGET", "a", "seen", "done"]);
    node.end();
    node.start_and_lead();
    assert_eq!(node.call(&["MGET", "a", "seen", "done"]), keys);
}

/// The node answers the `PING`s before it runs the script, so the key often expires in between.
fn a_script_does_not_run_after_a_watched_key_has_expired(protocol: &str) {
    let node = Node::alone(protocol);
    let mut client = node.connect();
    let mut transaction = vec!["MULTI", "EVAL return(redis.call('exists',KEYS[1])) 1 lock"];
    transaction.extend(["PING"; 1000].into_iter().chain(["EXEC"]));
    let mut aborted = 0;
    while aborted < 25 {
        if pipeline(&mut client, &["WATCH lock", "EXISTS lock"])[1] == ":0" {
            pipeline(&mut client, &["UNWATCH", "SET lock 1 PX 80"]);
            continue;
        }
        let answer = pipeline(&mut client, &transaction).pop().unwrap();
        assert_ne!(answer.lines().next(), Some(":0"));
        aborted += usize::from(answer == "null");
    }
}

fn unwatch_outside_a_transaction_forgets_the_keys(protocol: &str) {
    let node = Node::alone(protocol);
    let mut client = node.connect();
    pipeline(&mut client, &["WATCH a", "SET a 1"]);
    let answers = pipeline(&mut client, &["UNWATCH", "MULTI", "PING", "EXEC"]);
    assert_eq!(answers[3], "+PONG");
}

fn a_transaction_goes_to_the_leader_and_reaches_everybody(protocol: &str) {
    let nodes = stable_trio(protocol, &[]);
    let (leading, (mut stray, refused, mut client)) = with_one_leader(&nodes, |leading| {
        let [mut client, mut stray] = [0, 1].map(|step| nodes[(leading + step) % 3].connect());
        let refused = pipeline(&mut stray, &["MULTI", "SET a 1", "EXEC", "WATCH a"]);
        accepted(client.call(&["DEL", "a"]))?;
        let answers = pipeline(
            &mut client,
            &["WATCH a", "MULTI", "INCR a", "INCR a", "EXEC"],
        );
        for (answer, expected) in answers.iter().zip(["+OK", "+OK", "+QUEUED", "+QUEUED"]) {
            expect(answer, expected)?;
        }
        // An election aborts a transaction that watches a key.
        expect(answers.get(4).filter(|answer| *answer != "null")?, ":1\n:2")?;
        Some((stray, refused, client))
    });
    let moved = format!("-MOVED 15495 {}", nodes[leading].client);
    assert_eq!(refused, ["+OK", &moved, ABORTED, &moved]);
    // A node that reads by itself does so in transactions, too.
    assert_eq!(stray.call(&["READONLY"]), "+OK");
    wait_until("the follower", || {
        let answers = pipeline(
            &mut stray,
            &["WATCH a", "MULTI", "GET a", "EXISTS a", "EXEC"],
        );
        answers[4] == "2\n:1"
    });
    assert_eq!(
        pipeline(&mut stray, &["MULTI", "SET a 1", "DISCARD"])[1],
        moved
    );

    // A client that watched before a change of leader cannot know what it has missed.
    // A former leader keeps only the connections of cluster clients.
    client.call(&["CLUSTER", "INFO"]);
    assert_eq!(client.call(&["WATCH", "a"]), "+OK");
    for _ in 0..2 {
        let leading = wait_for_leader(&nodes);
        nodes[leading].call(&["RAFT.TRANSFER_LEADER"]);
    }
    wait_for("the first leader", || {
        if !nodes[leading].leads() {
            let id = nodes[leading].id.to_string();
            nodes[leader(&nodes)?].call(&["RAFT.TRANSFER_LEADER", &id]);
        }
        nodes[leading].leads().then_some(())
    });
    let answers = pipeline(&mut client, &["MULTI", "INCR a", "EXEC", "GET a"]);
    assert_eq!(answers[2..], ["null", "2"]);
}

/// Moves 1 from one account to another, again and again, and counts that in the same transactions. Returns how many were
/// acknowledged, and of how many nobody could say what became of them.
fn transfer(teller: usize, nodes: &[SocketAddr], is_over: &AtomicBool) -> (usize, usize) {
    let (mut done, mut unknown, mut tries) = (0, 0, 0);
    'connection: while !is_over.load(Ordering::Relaxed) {
        tries += 1;
        sleep(Duration::from_millis(2));
        let Some(mut client) = Client::connect(nodes[tries % nodes.len()]) else {
            continue;
        };
        while !is_over.load(Ordering::Relaxed) {
            let [from, to] = [(teller + done) % 4, (teller + done + 1 + done % 3) % 4];
            let [from, to] = [from, to].map(|account| format!("account{account}"));
            if client.call(&["WATCH", &from, &to]) != "+OK" {
                continue 'connection;
            }
            let held = client.call(&["MGET", &from, &to]);
            let mut held = held.lines().map(|line| line.parse::<i64>().ok());
            let (Some(Some(held_from)), Some(Some(held_to))) = (held.next(), held.next()) else {
                continue 'connection;
            };
            client.push(&["MULTI"]);
            client.push(&["SET", &from, &(held_from - 1).to_string()]);
            client.push(&["SET", &to, &(held_to + 1).to_string()]);
            client.push(&["INCR", &format!("teller{teller}")]);
            client.push(&["EXEC"]);
            let answers: Vec<String> = (0..5).map(|_| client.answer()).collect();
            match answers[4].as_str() {
                "null" => {}
                answer if answer.starts_with("+OK\n+OK\n:") => done += 1,
                answer if answer.is_empty() || answer.starts_with("-UNCERTAIN") => {
                    unknown += 1;
                    continue 'connection;
                }
                _ => continue 'connection,
            }
        }
    }
    (done, unknown)
}

fn transfers_between_accounts_keep_their_sum_while_leaders_are_killed(protocol: &str) {
    let mut nodes = trio(protocol);
    let accounts = [
        "MSET", "account0", "0", "account1", "0", "account2", "0", "account3", "0",
    ];
    assert_eq!(ask_leader(&nodes, &accounts), "+OK");
    let addresses: Vec<SocketAddr> = nodes.iter().map(|node| node.client).collect();
    let is_over = AtomicBool::new(false);
    let counts: Vec<(usize, usize)> = scope(|scope| {
        let (addresses, is_over) = (&addresses, &is_over);
        let tellers =
            (0..4).map(|teller| scope.spawn(move || transfer(teller, addresses, is_over)));
        let tellers: Vec<_> = tellers.collect();
        for _ in 0..3 {
            sleep(Duration::from_millis(700));
            let leading = wait_for_leader(&nodes);
            nodes[leading].kill();
            wait_for("another leader", || leader(&nodes));
            nodes[leading].start();
        }
        sleep(Duration::from_millis(500));
        is_over.store(true, Ordering::Relaxed);
        tellers
            .into_iter()
            .map(|teller| teller.join().unwrap())
            .collect()
    });
    let words = [
        "MGET", "account0", "account1", "account2", "account3", "teller0", "teller1", "teller2",
        "teller3",
    ];
    let held = wait_for("the accounts", || {
        let answer = Client::connect(nodes[leader(&nodes)?].client)?.call(&words);
        (answer.lines().count() == 8).then_some(answer)
    });
    let held: Vec<i64> = held.lines().map(|line| line.parse().unwrap_or(0)).collect();
    assert_eq!(held[..4].iter().sum::<i64>(), 0, "{held:?}");
    for ((done, unknown), counted) in counts.iter().zip(&held[4..]) {
        let counted = usize::try_from(*counted).unwrap();
        assert!(
            (*done..=done + unknown).contains(&counted),
            "{counts:?}, {held:?}"
        );
        assert!(*done > 0, "{counts:?}");
    }
}
