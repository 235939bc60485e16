//! `kv import` from a real Valkey, which `cargo xtask clients` installs.

mod guards;
pub(crate) mod servers;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use crate::support::{
    Client, Node, Stop, free_addresses, settled_leader, succeed, trio, wait_until,
};
use servers::{Import, Valkey, assert_same, dump, play};

/// Every type, with the odd states of streams: pending entries that were trimmed or deleted, an
/// idle consumer, no entry left, and none ever.
const SMALL: &str = "SET text one
    SET session two EX 3600
    HSET hash a 1 b 2
    RPUSH list a b a
    EXPIRE list 3600
    SADD set 1 2 3
    ZADD zset 0.1 a inf b -inf c 1e100 d
    XADD stream 1-1 f 1
    XADD stream 2-1 f 2
    XADD stream 3-1 f 3 g 4
    XADD stream 4-1 f 4
    XADD stream 5-1 f 5
    XGROUP CREATE stream workers 0
    XGROUP CREATE stream late $
    XGROUP CREATECONSUMER stream workers idle
    XREADGROUP GROUP workers ann COUNT 4 STREAMS stream >
    XCLAIM stream workers bob 0 2-1 RETRYCOUNT 7
    XTRIM stream MAXLEN 4
    XDEL stream 3-1
    XGROUP CREATE drained workers 0 MKSTREAM
    XADD drained 9-9 f 1
    XREADGROUP GROUP workers ann STREAMS drained >
    XTRIM drained MAXLEN 0
    XGROUP CREATE unused workers $ MKSTREAM";

/// Values of several pages, and of more than one log entry.
fn fill_large(client: &mut Client) {
    let script = "for i = 1, 1500 do
            local item = i .. string.rep('x', i % 100 == 0 and 80000 or i % 40)
            redis.call('RPUSH', 'large:list', item)
            redis.call('SADD', 'large:set', 'm' .. i)
            redis.call('ZADD', 'large:zset', i / 7, 'm' .. i)
            redis.call('HSET', 'large:hash', i, item)
            redis.call('XADD', 'large:stream', '*', 'f', i)
            redis.call('SET', 'key' .. i % 200, i)
        end
        redis.call('XGROUP', 'CREATE', 'large:stream', 'workers', 0)
        redis.call('XREADGROUP', 'GROUP', 'workers', 'ann', 'COUNT', 1100, 'STREAMS', 'large:stream', '>')
        return redis.call('SET', 'large:string', string.rep('0123456', 80000), 'EX', 3600)";
    assert_eq!(client.call(&["EVAL", script, "0"]), "+OK");
}

#[track_caller]
fn cluster(member: &Node, line: &str) {
    let line = format!("cluster {line} --member {}", member.client);
    succeed(&Vec::from_iter(line.split(' ')));
}

/// Writes until it is told to stop, and connects again after a kill.
fn write(source: SocketAddr, is_stopped: &AtomicBool) {
    let mut client = None;
    for turn in (0..).take_while(|_| !is_stopped.load(Relaxed)) {
        let line = match turn % 6 {
            0 => format!("RPUSH jobs {turn}"),
            1 => format!("INCR key{}", turn % 200),
            2 => format!("DEL key{}", turn % 199),
            3 => format!("XADD events * turn {turn}"),
            4 => format!("SET brief{turn} x PX 20"),
            _ => "LMOVE jobs taken RIGHT LEFT".into(),
        };
        client = client.or_else(|| Client::connect(source));
        client.take_if(|client| client.call(&Vec::from_iter(line.split(' '))).is_empty());
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
#[ignore = "cargo xtask clients"]
fn a_busy_source_arrives_whole_though_it_the_import_and_a_leader_are_killed_and_slots_move() {
    let root = tempfile::tempdir().unwrap();
    let (mut nodes, alone) = (trio("raft"), Node::alone("raft"));
    let add = format!("add --group {}", alone.client);
    for line in ["create", &add, "move --slots 0-999 --to 2"] {
        cluster(&nodes[0], line);
    }
    let mut source = Valkey::start(root.path(), "");
    play(&mut source.connect(), SMALL);
    fill_large(&mut source.connect());
    let (from, is_stopped) = (source.address, AtomicBool::new(false));
    let start = || Import::start(root.path(), from, alone.client, "--follow --delete");
    let mut import = thread::scope(|scope| {
        let _stop = Stop(&is_stopped);
        scope.spawn(|| write(from, &is_stopped));
        let mut import = start();
        import.wait_for("copying");
        wait_until("a key", || alone.call(&["DBSIZE"]) != ":0");
        drop(import);

        let mut import = start();
        let leader = settled_leader(&nodes);
        import.wait_for("copying");
        nodes[leader].kill();
        import.wait_for("following");
        nodes[leader].start();
        cluster(&alone, "move --slots 1000-3999 --to 2");
        source.restart();
        play(&mut source.connect(), "DEL text");
        import.wait_for("comparing all keys");
        import
    });
    import.cut();
    import.ends(0, &["resuming", "imported and verified"]);
    assert_same(
        [source.connect()],
        [nodes[settled_leader(&nodes)].connect(), alone.connect()],
    );
}

#[test]
#[ignore = "cargo xtask clients"]
fn changes_without_a_notification_arrive_and_each_planted_difference_is_repaired() {
    let root = tempfile::tempdir().unwrap();
    let (source, target) = (Valkey::start(root.path(), ""), Node::alone("raft"));
    let start = |options| Import::start(root.path(), source.address, target.client, options);
    let client = &mut source.connect();
    play(client, "SELECT 1\nSET flushed 1\nSELECT 0\nSET swapped 1");
    let mut first = start("--follow --db 0");
    first.wait_for("following");
    for (line, key) in [("SWAPDB 0 1", "flushed"), ("FLUSHALL\nSET new 1", "new")] {
        play(client, line);
        wait_until(key, || {
            let keys = target.call(&["KEYS", "*"]);
            keys.lines().count() == 2 && keys.contains(key)
        });
    }
    play(client, SMALL);
    let mut second = start("--follow");
    first.ends(1, &["another import has taken over"]);
    second.wait_for("following");
    drop(second);

    let planted = "SET text two\nPERSIST session\nHSET hash a 2\nLMOVE list list LEFT RIGHT
        SREM set 1\nZINCRBY zset 1e-9 a\nXCLAIM stream workers ann 0 2-1 JUSTID
        XSETID drained 10-0\nXGROUP CREATECONSUMER unused workers ann\nSET stray 1";
    play(&mut target.connect(), planted);
    let mut third = start("--follow --delete");
    third.wait_for("following");
    play(
        client,
        "XACK stream workers 4-1\nXGROUP DESTROY unused workers\nXSETID drained 11-0",
    );
    third.cut();
    third.ends(
        0,
        &["1 keys are up to date, 1 were deleted", "copying 9 keys"],
    );
    assert_same([source.connect()], [target.connect()]);

    // From now on the keys belong to the applications.
    play(&mut target.connect(), "SET text newer");
    start("").ends(1, &["the target has 10 keys and no unfinished import"]);
    assert_eq!(target.call(&["GET", "text"]), "newer");
}

#[test]
#[ignore = "cargo xtask clients"]
fn the_check_names_every_obstacle_before_any_write_and_counts_memory_as_kv_does() {
    let root = tempfile::tempdir().unwrap();
    let (source, target) = (Valkey::start(root.path(), ""), Node::alone("raft"));
    let start = |options| Import::start(root.path(), source.address, target.client, options);
    let (client, kv) = (&mut source.connect(), &mut target.connect());
    cluster(&target, "create");
    play(
        client,
        "SETRANGE long 16777216 x\nHSETEX fleeting EX 3600 FIELDS 1 a 1\nGEOADD places 1 1 a
        HSET bull:mail:meta a 1\nINCR bull:mail:id\nSADD bull:mail:1:dependencies a
        SET {bull}:taken 1\nSELECT 3\nSET other 1\nSELECT 0",
    );
    client.call(&["RPUSH", "wide", &"x".repeat(1 << 20)]);
    play(kv, "CONFIG SET maxmemory 1mb");
    start("").ends(
        1,
        &[
            "unlike \"long\"",
            "unlike one in \"wide\"",
            "fields, which 1 hashes use",
            "database 3 has 1 keys",
            "its --max-memory is 1048576",
            "served HSETEX, which kv lacks",
            "BullMQ cannot use \"bull:mail\"",
        ],
    );
    play(client, "DEL long wide fleeting");
    start("--db 0 --rename bull:={bull}:")
        .ends(1, &["collides with \"{bull}:taken\"", "BullMQ's flows"]);
    start("--db 3 --check").ends(0, &["database 0 has 5 keys, which stay behind"]);
    assert_eq!(kv.call(&["DBSIZE"]), ":0");
    let swapped = Import::start(root.path(), target.client, source.address, "");
    swapped.ends(1, &["is not a kv"]);
    let [nobody] = free_addresses();
    let said =
        Import::start(root.path(), nobody, target.client, "").ends(1, &["cannot reach the source"]);
    assert!(!said.contains("tls-ca"), "{said}");
    play(client, &format!("REPLICAOF 127.0.0.1 {}", nobody.port()));
    start("").ends(1, &["is a replica"]);

    play(client, "REPLICAOF NO ONE\nFLUSHALL");
    fill_large(client);
    let said = start("--check").ends(1, &["--max-memory", "behind with --skip"]);
    let estimate = said
        .split(" take about ")
        .nth(2)
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    play(kv, "CONFIG SET maxmemory 0");
    start("").ends(0, &[]);
    let used = target.field("used_memory").unwrap();
    let [estimate, used] = [estimate, &used].map(|bytes| bytes.parse::<u64>().unwrap());
    assert!(
        estimate.abs_diff(used) < used / 100,
        "{estimate} for {used}"
    );
}

#[test]
#[ignore = "cargo xtask clients"]
fn an_import_does_not_end_well_while_either_end_is_written_to() {
    let root = tempfile::tempdir().unwrap();
    let (source, target) = (Valkey::start(root.path(), ""), Node::alone("raft"));
    let start = |options| Import::start(root.path(), source.address, target.client, options);
    let is_stopped = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = Stop(&is_stopped);
        scope.spawn(|| write(source.address, &is_stopped));
        let mut import = start("--follow");
        import.wait_for("a backlog of");
        import.cut();
        import.wait_for("the source is still being written to");
    });
    let mut import = start("--follow --pause 600 --delete");
    import.wait_for("following");
    play(&mut target.connect(), "SET foreign 1");
    import.cut();
    import.ends(1, &["another client writes"]);
    assert_eq!(target.call(&["GET", "foreign"]), "1");
    // A failed cut-over ends the pause.
    play(&mut source.connect(), "SET later 1");
}

#[test]
#[ignore = "cargo xtask clients"]
fn a_clustered_source_is_renamed_and_stays_paused_after_the_cut_over() {
    let root = tempfile::tempdir().unwrap();
    let masters = Valkey::pair(root.path(), 8191);
    let [mut one, mut two] = masters.each_ref().map(Valkey::connect);
    // Each key is refused by one of the two.
    let mut everywhere = |words: &[&str]| [one.call(words), two.call(words)];
    for number in 0..20 {
        everywhere(&["SET", &format!("old:{number}"), "early"]);
    }
    let target = Node::alone("raft");
    let options = "--follow --pause 600 --rename old:={new}:";
    let mut import = Import::start(root.path(), masters[0].address, target.client, options);
    import.wait_for("following");
    for number in 10..30 {
        everywhere(&["SET", &format!("old:{number}"), "late"]);
    }
    import.cut();
    import.ends(0, &["imported and verified 30 keys; shut the source down"]);
    let [one, two] = masters.each_ref().map(|master| dump([master.connect()]));
    assert!(!one.is_empty() && !two.is_empty());
    let renamed = one
        .into_iter()
        .chain(two)
        .map(|(key, it)| (key.replace("old", "{new}"), it));
    assert_eq!(dump([target.connect()]), renamed.collect());
    for master in &masters {
        assert!(
            master
                .connect()
                .call(&["INFO", "clients"])
                .contains("paused_actions:write")
        );
    }
}
