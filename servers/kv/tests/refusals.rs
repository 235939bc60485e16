//! An option is carried out or refused, and what follows a refusal does not ignore it.

use std::fs;

use crate::subscribers::subscribe;
use crate::support::{Client, Node, assert_says, refusal, succeed, wait_until};

#[track_caller]
fn say(client: &mut Client, line: &str) -> String {
    client.call(&Vec::from_iter(line.split(' ')))
}

#[test]
fn after_a_refused_select_no_command_reaches_database_0() {
    const REFUSED: &str = "only database 0 exists";
    let node = Node::alone_with("raft", &["--forward"]);
    let client = &mut node.connect();
    for (select, way_back) in [("SELECT 1", "SELECT 0"), ("SELECT one", "RESET")] {
        assert_eq!(say(client, "SET a 1"), "+OK");
        assert_says(say(client, select), "-ERR");
        for line in ["FLUSHDB", "GET a", "DEL a", "WATCH a", "EVAL return 0"] {
            assert_says(say(client, line), REFUSED);
        }
        for line in ["DEL a", "SELECT 0"] {
            assert_eq!(say(client, "MULTI"), "+OK");
            assert_says(say(client, line), REFUSED);
            assert_says(say(client, "EXEC"), "-EXECABORT");
        }
        assert_eq!(say(client, "PING"), "+PONG");
        assert_eq!(say(client, "PUBLISH news hello"), ":0");
        assert_says(say(client, way_back), "+");
        assert_eq!(say(client, "GET a"), "1");
    }
}

#[test]
fn a_script_that_ignores_a_refused_select_does_not_reach_database_0() {
    let node = Node::alone("raft");
    let run = |text: &str| {
        let script = format!("redis.pcall('select', 1) {text}");
        node.call(&["EVAL", &script, "0"])
    };
    assert_eq!(node.call(&["SET", "a", "1"]), "+OK");
    let read = "return redis.call('get', 'a')";
    assert_eq!(run(&format!("redis.call('select', 0) {read}")), "1");
    for text in ["return redis.call('flushdb')", read] {
        assert_says(run(text), "only database 0 exists");
    }
    assert_eq!(node.call(&["EVAL", read, "0"]), "1");
}

#[test]
fn a_transaction_that_may_run_at_another_node_cannot_select_notifications() {
    let node = Node::alone_with("raft", &["--forward"]);
    let client = &mut node.connect();
    assert_eq!(say(client, "MULTI"), "+OK");
    let said = say(client, "CONFIG SET notify-keyspace-events Ex");
    assert_says(said, "not allowed inside a transaction");
    assert_says(say(client, "EXEC"), "-EXECABORT");
}

#[test]
fn what_kv_does_not_carry_out_is_refused() {
    let node = Node::alone("raft");
    let client = &mut node.connect();
    say(client, "SET a 1");
    for line in [
        "OBJECT IDLETIME a",
        "COMMAND LIST FILTERBY PATTERN get*",
        "CONFIG SET notify-keyspace-events KEn",
    ] {
        assert!(say(client, line).starts_with("-ERR "), "{line}");
    }
}

#[test]
fn a_script_can_log_and_can_refuse_to_run_on_a_shard() {
    let node = Node::alone("raft");
    let script = "#!lua flags=no-cluster\nredis.log(redis.LOG_WARNING, 'a\\n', {}, 2) return 1";
    assert_eq!(node.call(&["EVAL", script, "0"]), ":1");
    assert_says(node.log(), "a script says: a\\n 2");
    succeed(&["cluster", "create", "--member", &node.client.to_string()]);
    assert_says(node.call(&["EVAL", script, "0"]), "'no-cluster' flag");
}

#[test]
fn the_notifications_that_the_setting_shows_reach_every_pattern() {
    let node = Node::alone("raft");
    let (client, mut all) = (&mut node.connect(), subscribe(&node, "psubscribe", "*"));
    let mut assert_heard = |lines: &str, expected: &[&str]| {
        for line in lines.split("; ").chain(["PUBLISH end now"]) {
            assert!(!say(client, line).starts_with('-'), "{line}");
        }
        for message in expected.iter().chain(&["end now"]) {
            let heard = all.answer().replace('\n', " ");
            assert_eq!(heard, format!("pmessage * {message}"));
        }
    };
    let select = |letters| format!("CONFIG SET notify-keyspace-events {letters}");

    // A client that checks the setting must not conclude that its pattern gets events already.
    let shown = || node.call(&["CONFIG", "GET", "notify-keyspace-events"]);
    assert_eq!(shown(), "notify-keyspace-events\n");
    assert_heard("SET a 1", &[]);
    assert_heard(&select("Ex"), &[]);
    assert_heard(
        "EXPIREAT a 1; MSET b 1 c 1; GETDEL b; GETEX c PXAT 1",
        &["__keyevent@0__:expired a", "__keyevent@0__:expired c"],
    );
    assert_heard(&select("gK"), &[]);
    assert_heard("SET a 1; GETDEL a", &["__keyspace@0__:a del"]);
    assert_eq!(shown(), "notify-keyspace-events\ngK");
    assert_heard(&select(""), &[]);
    assert_heard("SET a 1; DEL a", &[]);
}

#[test]
fn the_selection_of_one_client_does_not_silence_the_subscribers_of_other_channels() {
    let node = Node::alone("raft");
    let client = &mut node.connect();
    for (letters, command, name) in [
        ("Egx", "subscribe", "__keyspace@0__:a"),
        ("Egx", "psubscribe", "__keyspace@*__:a"),
        ("Egx", "subscribe", "__keyevent@0__:set"),
        ("Kg", "psubscribe", "__keyevent@*"),
    ] {
        let mut listener = subscribe(&node, command, name);
        let select = format!("CONFIG SET notify-keyspace-events {letters}");
        assert_eq!(say(client, &select), "+OK");
        assert_eq!(say(client, "SET a 1"), "+OK");
        // This message ends the wait if the event is lost.
        say(client, &format!("PUBLISH {} lost", name.replace('*', "0")));
        let heard = listener.answer();
        assert!(!heard.ends_with("lost"), "{letters}, {name}: {heard}");
    }

    // A pattern for both kinds of channel follows the selection.
    let mut listener = subscribe(&node, "psubscribe", "__key*__:*");
    say(client, "SET a 1");
    say(client, "DEL a");
    assert!(listener.answer().ends_with("__keyspace@0__:a\ndel"));
}

#[test]
fn a_node_that_had_a_password_does_not_start_without_one_unless_it_is_told_to() {
    let mut node = Node::temporary(1);
    let secret = node.directory.with_extension("secret");
    fs::write(&secret, "sesame\n").unwrap();
    let option = format!("--password-file={}", secret.display());
    node.init();
    node.options = vec![option.clone()];
    node.start();
    let client = &mut node.connect();
    assert_eq!(say(client, "AUTH sesame"), "+OK");
    wait_until("a leader", || say(client, "SET a 1") == "+OK");

    let newcomer = Node::temporary(2);
    succeed(&newcomer.words("join", &["--member", &node.client.to_string(), &option]));
    node.kill();
    for directory in [&node.directory, &newcomer.directory] {
        let directory = directory.to_str().unwrap();
        let said = refusal(&[
            "serve",
            "--exit-with-stdin",
            "--insecure",
            "--dir",
            directory,
        ]);
        assert_says(said, "this node has had a password");
    }

    for options in [vec!["--no-password".into()], Vec::new()] {
        node.options = options;
        node.start();
        assert_eq!(node.call(&["PING"]), "+PONG");
        node.kill();
    }
}

#[test]
fn a_backup_keeps_a_restored_node_from_starting_without_a_password() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name).display().to_string();
    fs::write(path("secret"), "sesame\n").unwrap();
    let option = format!("--password-file={}", path("secret"));
    let mut node = Node::temporary(1);
    node.found("raft");
    node.options = vec![option.clone()];
    node.start();
    let client = &mut node.connect();
    assert_eq!(say(client, "AUTH sesame"), "+OK");
    wait_until("a leader", || say(client, "SET a 1") == "+OK");

    let member = format!("--member={}", node.client);
    succeed(&["backup", &member, &option, "--to", &path("group")]);
    succeed(&["cluster", "create", &member, &option]);
    succeed(&["cluster", "backup", &member, &option, "--to", &path("all")]);
    node.kill();
    let directory = node.directory.to_str().unwrap();
    succeed(&["recover", "--dir", directory, "--to", &path("salvaged")]);

    for (command, file, more) in [
        (&[][..], "group", &[][..]),
        (&[], "salvaged", &[]),
        (&["cluster"], "all", &["--shard=1", "--name=drill"]),
    ] {
        let copy = Node::temporary(1);
        let words = copy.words("restore", &["--as=copy", "--from", &path(file)]);
        let words = Vec::from_iter(words.iter().map(String::as_str));
        succeed(&[command, &words, more].concat());
        let directory = copy.directory.to_str().unwrap();
        let said = refusal(&["serve", "--exit-with-stdin", "--dir", directory]);
        assert_says(said, "has had a password");
    }
}
