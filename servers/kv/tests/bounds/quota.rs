//! `--max-memory`.

use super::{capped, check, number, request, say, transact};
use crate::metrics::sample;
use crate::support::{Node, for_both, free_addresses, wait_until};

for_both! { #[slow] a_full_map_refuses_new_data_before_the_log_and_lets_it_be_removed; }

fn a_full_map_refuses_new_data_before_the_log_and_lets_it_be_removed(protocol: &str) {
    const MAX: usize = 100 * 1024;
    let [metrics] = free_addresses();
    let node = Node::alone_with(
        protocol,
        &["--max-memory", "100kb", "--metrics", &metrics.to_string()],
    );
    let client = &mut node.connect();
    say(client, "RPUSH l a b c");
    say(client, "XGROUP CREATE s g 0 MKSTREAM");
    assert_eq!(
        say(client, "CONFIG GET maxmemory"),
        format!("maxmemory\n{MAX}")
    );

    // Writes in flight count, so a pipeline does not get far beyond the limit.
    client.send(&request("XADD s * f x^1000").repeat(500));
    (0..500).for_each(|_| drop(client.answer()));
    wait_until("a full map", || {
        say(client, "XADD s * f x^1000").starts_with("-OOM ")
    });
    let (used, last) = (number(&node, "used_memory"), number(&node, "raft_last"));
    assert!((MAX..MAX + 1200).contains(&used), "{used}");
    assert_eq!(sample(metrics, "kv_memory_used_bytes"), Some(used as f64));
    assert_eq!(sample(metrics, "kv_memory_max_bytes"), Some(MAX as f64));
    assert!(sample(metrics, "kv_oom_refusals_total") > Some(400.0));

    let mut every_way = |text: &str| {
        [
            say(client, text),
            transact(client, text, 1),
            say(
                client,
                &format!("EVAL return%redis.call(unpack(ARGV)) 0 {text}"),
            ),
        ]
    };
    for text in [
        "SET k v",
        "INCR k",
        "HSET h f v",
        "LPUSH l v",
        "SADD e v",
        "ZADD z 1 v",
        "ZUNIONSTORE z 1 z",
        "SUNIONSTORE e e",
        "COPY s t",
        "SETRANGE k 9 x",
    ] {
        every_way(text)
            .iter()
            .for_each(|reply| check(reply, "-OOM "));
    }
    assert_eq!(number(&node, "raft_last"), last);
    for text in [
        "XLEN s",
        "BLMOVE l active LEFT LEFT 0",
        "LPOP active",
        "ZPOPMIN z",
        "DEL k",
        "GETDEL k",
        "HDEL h f",
        "EXPIRE s 9999",
        "RENAME s s",
        "PUBLISH c m",
        "XREADGROUP GROUP g c COUNT 1 STREAMS s >",
        "XACK s g 1",
        "XDEL s 1",
        "XTRIM s MAXLEN 50",
    ] {
        every_way(text)
            .iter()
            .for_each(|reply| assert!(!reply.starts_with('-'), "{text}: {reply}"));
    }
    assert_eq!(say(client, "SET k v"), "+OK");
}

#[slow]
#[test]
fn the_default_is_half_of_what_the_system_allows() {
    assert_eq!(number(&capped(300), "maxmemory"), 150 << 20);
}

#[slow]
#[test]
fn copies_in_flight_long_names_and_new_consumers_do_not_escape_the_limit() {
    let node = Node::alone_with("raft", &["--max-memory", "80kb"]);
    let client = &mut node.connect();
    for text in [
        "COPY b c_",
        "RENAME k_ _~x^10000",
        "XREADGROUP GROUP g _~x^4000 BLOCK 1 STREAMS s >",
    ] {
        let keys: String = (0..30).map(|number| format!(" k{number} v")).collect();
        for text in [
            "FLUSHALL",
            &format!("MSET a x^10000{keys}"),
            "XGROUP CREATE s g 0 MKSTREAM",
        ] {
            say(client, text);
        }
        let mut requests = request("RENAME a b");
        requests
            .extend((0..30).flat_map(|number| request(&text.replace('_', &number.to_string()))));
        client.send(&requests);
        check(&[(); 31].map(|()| client.answer())[30], "-OOM ");
        assert!(number(&node, "used_memory") < 100 * 1024, "{text}");
    }
}
