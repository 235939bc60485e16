//! Sorted sets in one map: the log, snapshots, exports and events. `random.rs` checks their replies.

use kv::store::Store;

use super::map::Map;
use super::random::{TEMPLATES, requests};
use crate::support::{decoded, saved};

#[slow]
#[test]
fn after_random_commands_a_replica_a_snapshot_and_an_export_hold_the_same() {
    let (mut map, mut replica) = (Map::default(), Store::default());
    for batch in [(0, 7), (0, 8), (1, 9), (2, 10)]
        .map(|(text, seed)| requests(TEMPLATES[text], seed))
        .concat()
        .chunks(100)
    {
        let (copy, bytes) = (map.store.clone(), saved(&map.store));
        for request in batch {
            map.say(request.trim_start_matches("~ "));
        }
        assert_eq!(saved(&copy), bytes, "a copy has changed");
        for entry in map.log.drain(..) {
            replica.replay(&decoded(&entry));
        }
        replica = Store::load(&saved(&replica)).unwrap();
        assert_eq!(replica, map.store);
        let mut exported = map.exported();
        for key in ["z1", "z2", "z3", "lex", "odd"] {
            let request = format!("ZRANGE {key} 0 -1 WITHSCORES");
            assert_eq!(exported.say(&request), map.say(&request));
        }
    }
}

#[test]
fn subscribers_hear_the_events_of_sorted_sets() {
    let mut map = Map::default();
    for (request, expected) in [
        ("ZADD z XX 1 a", ""),
        ("ZADD z 1 a 1 b 1 c 1 d 1 e 1 f", "zadd"),
        ("ZADD z 1 a", ""),
        ("ZINCRBY z 0 a", ""),
        ("ZREMRANGEBYLEX z - [a", "zremrangebylex"),
        ("ZADD z INCR 1 b", "zincr"),
        ("ZREMRANGEBYSCORE z 2 2", "zremrangebyscore"),
        ("ZREMRANGEBYRANK z 0 0", "zremrangebyrank"),
        ("ZREM z d", "zrem"),
        ("ZRANGESTORE y z 0 0", "zrangestore"),
        ("ZUNIONSTORE y 1 z", "zunionstore"),
        ("SORT z ALPHA STORE y", "sortstore"),
        ("ZDIFFSTORE y 2 z z", "del"),
        ("ZPOPMAX z", "zpopmax"),
        ("BZPOPMIN y z 0", "zpopmin del"),
    ] {
        assert_eq!(map.events(request), expected, "{request}");
    }
}
