//! Commands as clients of Redis and Valkey know them: the answers are those of Redis 8.8, or of Valkey 9.1 where only that has
//! the command.

use std::collections::BTreeSet;

use crate::support::{Node, for_both, trio, wait_for_leader, wait_until};

for_both! {
    commands_answer_as_the_servers_do_that_they_are_known_from;
    the_others_are_known_as_replicas_and_can_be_read_without_a_leader;
}

/// Requests and what is answered, one after the other.
const TALK: &[(&str, &str)] = &[
    // Compare and act.
    ("SET lock me NX PX 60000", "+OK"),
    ("DELEX lock IFEQ other", ":0"),
    ("DELIFEQ lock other", ":0"),
    ("SET lock you IFEQ other", "null"),
    ("SET lock you IFEQ me PX 60000", "+OK"),
    ("SET lock x IFNE you", "null"),
    ("SET lock x IFNE me GET", "you"),
    ("SET lock y IFEQ z GET", "x"),
    ("SET none x IFEQ x", "null"),
    ("DELEX none IFNE x", ":0"),
    ("SET none x IFNE x", "+OK"),
    ("DELEX none", ":1"),
    ("DELEX lock IFNE x", ":0"),
    ("DELIFEQ lock x", ":1"),
    (
        "DELEX lock IFEQ",
        "-ERR wrong number of arguments for 'delex' command",
    ),
    // Strings.
    ("MSETNX a 1 b 2", ":1"),
    ("MSETNX b 3 c 4", ":0"),
    ("MGET a b c", "1\n2\nnull"),
    ("APPEND a 0", ":2"),
    ("APPEND c xyz", ":3"),
    ("GETDEL c", "xyz"),
    ("GETDEL c", "null"),
    ("GETEX a EX 100", "10"),
    ("TTL a", ":100"),
    ("GETEX a", "10"),
    ("GETEX a PERSIST", "10"),
    ("TTL a", ":-1"),
    ("GETEX a EXAT 1", "10"),
    ("GET a", "null"),
    (
        "GETEX a EX 0",
        "-ERR invalid expire time in 'getex' command",
    ),
    // Times.
    ("PEXPIREAT b 99999999999999", ":1"),
    ("PEXPIRETIME b", ":99999999999999"),
    ("EXPIRETIME b", ":100000000000"),
    ("EXPIRETIME a", ":-2"),
    ("EXPIRE b 100 XX GT", ":0"),
    ("EXPIRE b 100 XX LT", ":1"),
    ("PERSIST b", ":1"),
    ("EXPIRE b 100 XX LT", ":0"),
    ("EXPIRE b 100 LT", ":1"),
    ("SET b 2 EX 5 EX 10", "+OK"),
    ("TTL b", ":10"),
    (
        "PEXPIRE b 9223372036854775807",
        "-ERR invalid expire time in 'pexpire' command",
    ),
    // All of that in a transaction.
    ("MULTI", "+OK"),
    ("GETDEL b", "+QUEUED"),
    ("SET b 3 IFNE 2", "+QUEUED"),
    ("DBSIZE", "+QUEUED"),
    ("EXEC", "2\n+OK\n:1"),
    // What there is.
    ("KEYS *", "b"),
    ("KEYS [^b]", ""),
    ("SCAN 0 COUNT 100 MATCH ? TYPE string", "0\nb"),
    ("SCAN 0 TYPE list", "0\n"),
    ("SCAN x", "-ERR invalid cursor"),
    ("CONFIG GET append*only save", "appendonly\nyes\nsave\n"),
    ("AUTH default anything", "+OK"),
    ("CLIENT SETNAME me", "+OK"),
];

fn commands_answer_as_the_servers_do_that_they_are_known_from(protocol: &str) {
    let node = Node::alone(protocol);
    let mut client = node.connect();
    for (request, answer) in TALK {
        let words: Vec<&str> = request.split(' ').collect();
        assert_eq!(client.call(&words), *answer, "{request}");
    }
    // The scripts of client libraries for their locks.
    assert_eq!(client.call(&["SET", "lock", "me"]), "+OK");
    let release = "if redis.call(\"get\",KEYS[1]) == ARGV[1] then return redis.call(\"del\",KEYS[1]) else return 0 end";
    let renew = release.replace("\"del\",KEYS[1]", "\"pexpire\",KEYS[1],ARGV[2]");
    assert_eq!(
        client.call(&["EVAL", &renew, "1", "lock", "you", "60000"]),
        ":0"
    );
    assert_eq!(
        client.call(&["EVAL", &renew, "1", "lock", "me", "60000"]),
        ":1"
    );
    assert_eq!(client.call(&["TTL", "lock"]), ":60");
    let digest = client.call(&["SCRIPT", "LOAD", release]);
    assert_eq!(client.call(&["EVALSHA", &digest, "1", "lock", "you"]), ":0");
    assert_eq!(client.call(&["EVALSHA", &digest, "1", "lock", "me"]), ":1");
    assert_eq!(client.call(&["EXISTS", "lock"]), ":0");
    assert_eq!(client.call(&["SCRIPT", "FLUSH"]), "+OK");
    let refused = client.call(&["EVALSHA", &digest, "1", "lock", "me"]);
    assert!(refused.starts_with("-NOSCRIPT "), "{refused}");
    client.send(b"ECHO a\"b c\"\r\n");
    assert_eq!(client.answer(), "ab c");
    assert_eq!(client.call(&["TIME"]).lines().count(), 2);

    // All keys are found in parts, whatever happens meanwhile.
    for number in 0..500 {
        client.push(&["SET", &format!("key{number}"), "x"]);
    }
    (0..500).for_each(|_| assert_eq!(client.answer(), "+OK"));
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    loop {
        let answer = client.call(&["SCAN", &cursor, "MATCH", "key*", "COUNT", "20"]);
        let (next, keys) = answer.split_once('\n').unwrap();
        found.extend(keys.lines().map(str::to_owned));
        cursor = next.to_owned();
        if cursor == "0" {
            break;
        }
        client.call(&["DEL", "b", &format!("other{cursor}")]);
        client.call(&["SET", &format!("other{cursor}"), ""]);
    }
    assert_eq!(found.len(), 500);

    let mut other = node.connect();
    let id = other.call(&["CLIENT", "ID"]);
    let id = id.trim_start_matches(':');
    let list = client.call(&["CLIENT", "LIST"]);
    assert_eq!(list.lines().count(), 2, "{list}");
    assert!(
        list.contains("name=me ") && list.contains("cmd=client|list"),
        "{list}"
    );
    assert_eq!(client.call(&["CLIENT", "KILL", "ID", id]), ":1");
    assert_eq!(other.answer(), "", "the connection stays open");
    assert_eq!(client.call(&["CLIENT", "KILL", "ID", id]), ":0");
    assert_eq!(client.call(&["CLIENT", "KILL", "TYPE", "normal"]), ":0");
    assert_eq!(
        client.call(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "no"]),
        ":1"
    );
    assert_eq!(client.answer(), "");
}

fn the_others_are_known_as_replicas_and_can_be_read_without_a_leader(protocol: &str) {
    let mut nodes = trio(protocol);
    let leading = wait_for_leader(&nodes);
    let mut client = nodes[leading].connect();
    assert_eq!(client.call(&["SET", "a", "1"]), "+OK");
    let role = client.call(&["ROLE"]);
    assert!(role.starts_with("master\n:"), "{role}");
    wait_until("two replicas", || {
        let info = client.call(&["INFO", "replication"]);
        info.matches("state=online").count() == 2
    });
    assert_eq!(nodes[leading].field("connected_slaves").unwrap(), "2");

    let follower = (leading + 1) % 3;
    let master = nodes[leading].client;
    let mut client = nodes[follower].connect();
    let expected = format!("slave\n{}\n:{}\nconnected\n:", master.ip(), master.port());
    let role = client.call(&["ROLE"]);
    assert!(role.starts_with(&expected), "{role}");
    let owner = format!(":0\n:16383\n{}\n:{}\n", master.ip(), master.port());
    // It has no key, so this node answers by itself.
    wait_until("the key", || client.call(&["KEYS", "*"]) == "a");

    // The leader dies last, so that it has no successor.
    nodes[(follower + 1) % 3].kill();
    nodes[leading].kill();
    wait_until("the loss", || {
        let info = client.call(&["CLUSTER", "INFO"]);
        info.starts_with("cluster_state:fail\r\n")
    });
    assert!(client.call(&["CLUSTER", "SLOTS"]).starts_with(&owner));
    assert!(client.call(&["SET", "a", "2"]).starts_with("-CLUSTERDOWN "));
    assert_eq!(client.call(&["READONLY"]), "+OK");
    assert_eq!(client.call(&["GET", "a"]), "1");
}
