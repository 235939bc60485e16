//! What the clients of leaders and followers see of a move. The cases share one cluster.

use super::{
    SLOT, await_status, check, finish, group_with_learner, hold, moved_to, say, shift, talk, unite,
    words,
};
use crate::support::{Client, Node, wait_for, wait_until};

type Shard = [Node; 2];

#[slow]
#[test]
fn clients_follow_a_slot_there_and_back() {
    let root = tempfile::tempdir().unwrap();
    let [one, two] = &["one", "two"].map(|name| group_with_learner(root.path(), name));
    unite(&one[0], &two[0]);
    // Each of these leaves the slot at its second shard.
    arriving_keys_are_neither_seen_nor_counted(one, two);
    blocked_clients_are_redirected(two, one);
    subscribers_of_a_follower_are_told(one, two);
    writes_wait_and_watched_keys_are_touched(two, one);
    messages_reach_all_shards_in_order_and_once(one, two);
    wait_for("equal views", || {
        let mut views = one
            .iter()
            .chain(two)
            .map(|node| say(&mut node.connect(), "CLUSTER SLOTS"));
        let first = views.next()?;
        views.all(|view| view == first).then_some(())
    });
    let nodes = say(&mut two[1].connect(), "CLUSTER NODES");
    let counts = ["myself", "master", "slave", " 0-16383"].map(|word| nodes.matches(word).count());
    assert_eq!(counts, [1, 2, 2, 1], "{nodes}");
    a_removed_shard_disconnects_its_subscribers(two);
}

fn a_removed_shard_disconnects_its_subscribers([leader, follower]: &Shard) {
    let mut listener = subscriber(follower, "SUBSCRIBE news");
    check(leader, "SHARD LEAVE", "+OK");
    assert_eq!(listener.answer(), "");
}

fn reader(node: &Node) -> Client {
    let mut client = node.connect();
    talk(&mut client, &[("READONLY", "+OK")]);
    client
}

fn catch_up([leader, follower]: &Shard) {
    let applied = |node: &Node| node.field("raft_applied")?.parse::<u64>().ok();
    wait_for("the follower", || {
        (applied(leader)? <= applied(follower)?).then_some(())
    });
}

fn subscriber(node: &Node, line: &str) -> Client {
    let mut client = node.connect();
    assert!(say(&mut client, line).ends_with(" :1"), "{line}");
    client
}

#[track_caller]
fn hears(client: &mut Client, end: &str) {
    let message = client.answer().replace('\n', " ");
    assert!(message.ends_with(end), "{message}");
}

/// valkey#2635 and #2749.
fn arriving_keys_are_neither_seen_nor_counted(source: &Shard, target: &Shard) {
    check(&source[0], "SET a 1", "+OK");
    hold(&source[0], &target[0], "ready");
    for node in target {
        await_status(node, "arriving", "1");
        let count = format!("CLUSTER COUNTKEYSINSLOT {SLOT}");
        talk(
            &mut reader(node),
            &[("DBSIZE", ":0"), (&count, ":0"), ("RANDOMKEY", "null")],
        );
    }
    // The target sends no client back, because the source may have given the slot by now.
    wait_until("the follower", || {
        say(&mut reader(&target[1]), "GET a") == moved_to(&target[0])
    });
    check(&source[0], "GET a", "1");
    let waiting = [
        (&target[0], "GET a"),
        (&source[0], "SET a 2"),
        (&source[0], "FLUSHALL"),
    ];
    for mut client in waiting.map(|(node, line)| pushed(node.connect(), line)) {
        assert!(client.answer().starts_with("-TRYAGAIN"));
    }
    // The wait is not repeated for each request, or these would outlast `wait_for`.
    let (mut client, mut refused) = (target[0].connect(), 0);
    wait_until("prompt refusals", || {
        talk(&mut client, &[("GET a", "-TRYAGAIN"); 20]);
        refused += 20;
        refused == 200
    });
    finish(&source[0]);
    check(&source[0], "DBSIZE", ":0");
    check(&target[0], "DBSIZE", ":1");
    catch_up(source);
    check(&source[1], "GET a", &moved_to(&target[0]));
}

fn pushed(mut client: Client, line: &str) -> Client {
    client.push(&words(line));
    client
}

/// redis#2379.
fn blocked_clients_are_redirected(source: &Shard, target: &Shard) {
    catch_up(source);
    let [leader, follower] = source;
    check(leader, "XGROUP CREATE {a}s g $ MKSTREAM", "+OK");
    let blocked = [
        (leader.connect(), "XREAD BLOCK 0 STREAMS {a}none 0"),
        (
            leader.connect(),
            "XREADGROUP GROUP g c BLOCK 0 STREAMS {a}s >",
        ),
        (leader.connect(), "BLPOP {a}l 0"),
        (leader.connect(), "BZPOPMIN {a}z 0"),
        (follower.connect(), "BLPOP {a}l 0"),
        (reader(follower), "XREAD BLOCK 0 STREAMS {a}s 0"),
    ];
    let blocked = blocked.map(|(client, line)| pushed(client, line));
    for (node, count) in [(leader, "5"), (follower, "1")] {
        wait_for("blocked clients", || {
            (node.field("blocked_clients")? == count).then_some(())
        });
    }
    shift(leader, &target[0]);
    for mut client in blocked {
        assert_eq!(client.answer(), moved_to(&target[0]));
    }
}

/// redis#12558 and valkey#1066.
fn subscribers_of_a_follower_are_told(source: &Shard, target: &Shard) {
    catch_up(source);
    catch_up(target);
    let mut sharded = subscriber(&source[1], "SSUBSCRIBE a");
    let mut watcher = subscriber(&source[1], "SUBSCRIBE __changes@now__:a");
    let mut pattern = subscriber(&target[1], "PSUBSCRIBE __changes@now__:*");
    hears(&mut watcher, "@1 current");
    hears(&mut pattern, "@2 current");
    shift(&source[0], &target[0]);
    hears(&mut sharded, "sunsubscribe a :0");
    hears(&mut watcher, "@1 moved");
    hears(&mut pattern, "@2 missed");
    let moved = &*moved_to(&target[0]);
    talk(
        &mut sharded,
        &[
            ("SUNSUBSCRIBE a", "sunsubscribe a :0"),
            ("PING", "+PONG"),
            ("SSUBSCRIBE a", moved),
            ("SPUBLISH a text", moved),
            ("SUBSCRIBE __changes@now__:a", moved),
        ],
    );
    let mut resumed = subscriber(&target[0], "SUBSCRIBE __changes@999999-0@1__:a");
    hears(&mut resumed, "@2 missed");
}

fn writes_wait_and_watched_keys_are_touched([source, _]: &Shard, [target, _]: &Shard) {
    let (mut watching, mut queued) = (source.connect(), source.connect());
    talk(&mut watching, &[("WATCH {a}absent", "+OK")]);
    hold(source, target, "frozen");
    talk(&mut queued, &[("MULTI", "+OK"), ("INCR a", "+QUEUED")]);
    let writers =
        ["INCR a", "EVAL redis.pcall('incr','a') 0"].map(|line| pushed(source.connect(), line));
    finish(source);
    for mut writer in writers {
        let answer = writer.answer();
        // The second is the node's timeout, and no refusal of an entry in the log.
        assert!(
            answer == moved_to(target) || answer.ends_with("has a new leader"),
            "{answer}"
        );
    }
    talk(
        &mut queued,
        &[
            ("EXEC", &moved_to(target)),
            ("EXEC", "-ERR EXEC without MULTI"),
        ],
    );
    shift(target, source);
    talk(
        &mut watching,
        &[
            ("MULTI", "+OK"),
            ("INCR a", "+QUEUED"),
            ("EXEC", "null"),
            ("GET a", "1"),
        ],
    );
    shift(source, target);
}

fn messages_reach_all_shards_in_order_and_once(one: &Shard, two: &Shard) {
    let mut listeners = [one, two].map(|shard| subscriber(&shard[1], "SUBSCRIBE news"));
    for ([sender, _], line) in [
        (one, "PUBLISH news"),
        (two, "EVAL redis.call('publish','news',ARGV[1]) 0"),
    ] {
        let mut client = sender.connect();
        (0..20).for_each(|number| client.push(&words(&format!("{line} {number}"))));
        for listener in &mut listeners {
            (0..20).for_each(|number| hears(listener, &format!("news {number}")));
        }
    }
}
