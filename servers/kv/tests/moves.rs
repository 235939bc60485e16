//! The replicated state of shards: ownership, moves and their formats.

mod maps;
mod random;
mod recovery;
mod relays;
mod staging;

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use hashring::handoff::Slots;
use kv::state::operation::{Change, Draft, ShardChange};
use kv::state::store::{ALL_SLOTS, Arrival, CROSSSLOT, Item, Mark, Outcome, Step, Store, View};
use maps::{CLUSTER, Maps, slot};

use crate::support::{decoded, saved};

const WRITES: [&str; 7] = [
    "SET {a}string 1 PX 5000",
    "HSET {a}hash f 1 g 2",
    "RPUSH {a}list x y",
    "SADD {a}set x y",
    "XADD {a}stream 7-1 f v",
    "XGROUP CREATE {a}stream g 0",
    "XREADGROUP GROUP g c STREAMS {a}stream >",
];

/// The keys are older than the cluster.
fn filled() -> Maps {
    let mut maps = Maps::default();
    for write in WRITES {
        assert!(!maps.say(1, write).starts_with('-'), "{write}");
    }
    maps.create();
    maps
}

#[test]
fn values_lifetimes_and_idle_times_arrive_as_they_were_whatever_the_clocks_say() {
    let reads = [
        "PTTL {a}string",
        "HSCAN {a}hash 0",
        "LRANGE {a}list 0 -1",
        "SMEMBERS {a}set",
        "XPENDING {a}stream g - + 9",
        "XINFO CONSUMERS {a}stream g",
        "DBSIZE",
    ];
    let mut maps = filled();
    maps.millis += 123;
    let before = (
        reads.map(|read| maps.say(1, read)),
        maps.store(1).used_memory(),
    );
    for (source, target) in [(1, 2), (2, 3), (3, 1)] {
        maps.transfer(source, slot("a"), target);
        assert_eq!(
            (
                reads.map(|read| maps.say(target, read)),
                maps.store(target).used_memory()
            ),
            before
        );
        let left = maps.store(source);
        assert_eq!(
            (left.len(), left.expiring_len(), left.used_memory()),
            (0, 0, 0)
        );
    }
    maps.millis += 5000;
    maps.say(1, "DEL other");
    assert_eq!(maps.say(1, "DBSIZE"), ":4");
}

#[test]
fn each_step_of_a_move_has_its_answers_and_pieces_are_not_visible() {
    let mut maps = filled();
    let answers = |maps: &mut Maps, id| {
        let replies =
            ["EXISTS a", "DEL a", "SPUBLISH a m", "DBSIZE"].map(|request| maps.say(id, request));
        replies
            .each_ref()
            .map(|reply| reply.split(' ').next().unwrap())
            .join(" ")
    };
    let of = maps.freeze(1, slot("a"), 2);
    assert_eq!(answers(&mut maps, 1), ":0 -TRYAGAIN +OK :5");
    assert_eq!(answers(&mut maps, 2), "-MOVED -MOVED -MOVED :0");
    assert!(maps.say(1, "FLUSHALL").starts_with("-TRYAGAIN"));
    maps.step(1);
    assert_eq!(answers(&mut maps, 1), "-MOVED -MOVED -MOVED :0");
    assert_eq!(answers(&mut maps, 2), "-TRYAGAIN -TRYAGAIN -TRYAGAIN :0");
    assert!(maps.store(2).used_memory() > 0, "the quota counts pieces");
    assert!(!maps.accepts(1, ShardChange::Thaw { number: of.number }));
    maps.step(1);
    assert_eq!(answers(&mut maps, 2), ":0 :0 +OK :5");
}

#[test]
fn keys_of_two_slots_are_refused_although_the_shard_owns_both() {
    let mut maps = Maps::new();
    for request in [
        "MGET a b",
        "MSET a 1 b 2",
        "RENAME a b",
        "SUNION a b",
        "LMOVE a b LEFT LEFT",
    ] {
        assert_eq!(maps.say(1, request), format!("-{CROSSSLOT}"));
    }
    let mut draft = Draft::default();
    draft.require(b"a", None);
    draft.add(&Change::Add { key: b"b", by: 1 });
    assert_eq!(
        maps.apply(1, Change::Transaction(draft.transaction())),
        Outcome::Diverted(CROSSSLOT.into())
    );
    assert!(maps.store(1).is_empty());
}

#[test]
fn a_slot_that_leaves_and_returns_touches_its_absent_watched_keys_and_is_news() {
    let (mut maps, moved, stayed) = (Maps::new(), Mark::default(), Mark::default());
    maps.stores[0].watch(b"a", &moved);
    maps.stores[0].watch(b"b", &stayed);
    maps.stores[0].record_events();
    maps.transfer(1, slot("a"), 2);
    assert!(moved.is_touched());
    maps.transfer(2, slot("a"), 1);
    assert!(!stayed.is_touched());
    assert!(
        maps.store(1)
            .events()
            .eq([Item::Left(slot("a")), Item::Arrived(slot("a"))])
    );
}

#[slow]
#[test]
fn a_slot_that_grows_during_a_snapshot_is_scanned_in_small_steps_and_moves_whole() {
    let (mut maps, value) = (Maps::new(), "v".repeat(300));
    let mut fill = |numbers: std::ops::Range<u32>| {
        let frozen = (saved(maps.store(1)), maps.stores[0].freeze());
        numbers.for_each(|number| _ = maps.say(1, &format!("SET {{a}}{number} {value} EX 9")));
        frozen
    };
    fill(0..100);
    let (before, frozen) = fill(50..5000);
    let scan = |store: &Store| {
        let (mut keys, mut cursor) = (BTreeSet::new(), 0);
        loop {
            let known = keys.len();
            cursor = store.scan(cursor, 10, store.clock(), |key| assert!(keys.insert(key)));
            assert!(keys.len() - known < 200);
            if cursor == 0 {
                return keys.len();
            }
        }
    };
    assert_eq!(scan(maps.store(1)), 5000);
    maps.transfer(1, slot("a"), 2);
    assert_eq!((scan(maps.store(1)), scan(maps.store(2))), (0, 5000));
    let mut after = Vec::new();
    frozen.save(&mut after).unwrap();
    assert!(after == before && maps.stores[0].thaw());
}

#[slow]
#[test]
fn plans_move_in_batches_can_be_paused_and_skip_a_large_slot() {
    let mut maps = Maps::new();
    for number in 0..65 {
        maps.say(1, &format!("SETRANGE {{b}}{number} 1048000 x"));
    }
    let of = maps.freeze(
        1,
        Slots {
            first: 3000,
            last: 3999,
        },
        2,
    );
    assert_eq!(of.slots.count(), 256);
    maps.must(1, ShardChange::Pause { millis: 50 });
    maps.finish(1);
    assert!(maps.shard(2).holds(3255) && maps.shard(1).holds(3256));
    maps.must(
        1,
        ShardChange::Stop {
            slots: Slots {
                first: 3500,
                last: 3599,
            },
        },
    );
    maps.millis += 50;
    maps.finish(1);
    assert_eq!(maps.store(1).view(None).unwrap().skipped, [slot("b").first]);
    assert_eq!(
        ALL_SLOTS
            .iter()
            .filter(|slot| maps.shard(2).holds(*slot))
            .count(),
        899
    );
}

#[test]
fn damaged_foreign_and_misdirected_pieces_never_make_a_target_ready() {
    let mut maps = filled();
    let of = maps.freeze(1, slot("a"), 2);
    let mut bytes = maps.cargo(1);
    bytes[60] ^= 1;
    let piece = |cluster| ShardChange::Piece {
        cluster,
        of,
        offset: 0,
        total: bytes.len() as u64,
        bytes: &bytes,
    };
    assert!(!maps.accepts(2, piece(CLUSTER + 1)) && !maps.accepts(3, piece(CLUSTER)));
    maps.must(2, piece(CLUSTER));
    assert_eq!(maps.shard(2).arrival(&of), Arrival::Failed);
}

#[test]
fn only_an_empty_group_with_a_number_of_its_own_joins() {
    let mut maps = Maps::new();
    let view = &maps.view(1);
    assert!(!maps.accepts(
        1,
        ShardChange::Admit {
            cluster: CLUSTER,
            shard: 2,
            group: 9
        }
    ));
    maps.stores[2] = Store::default();
    assert!(!maps.accepts(
        3,
        ShardChange::Join {
            shard: 2,
            group: 9,
            view
        }
    ));
    maps.say(3, "SET a 1");
    assert!(!maps.accepts(
        3,
        ShardChange::Join {
            shard: 4,
            group: 9,
            view
        }
    ));
    assert_eq!(maps.say(3, "EXISTS a b"), ":1");
}

#[test]
fn a_view_with_an_empty_run_is_malformed() {
    let mut view = Maps::new().store(1).view(None).unwrap();
    view.runs.push(view.runs[0]);
    view.runs[1].slots = Slots {
        first: 16_384,
        last: 0,
    };
    assert!(View::from_bytes(&view.to_bytes()).is_err());
}

/// A history with every kind of change. It ends while `{a}` is given to shard 2 and not yet taken.
fn history() -> Maps {
    let mut maps = filled();
    maps.transfer(1, slot("b"), 2);
    maps.must(3, ShardChange::Remove { shard: 3 });
    maps.must(2, ShardChange::Recover { group: 9 });
    maps.must(2, ShardChange::Adopt { slots: slot("c") });
    maps.gossip();
    maps.plan(1, Slots { first: 0, last: 9 }, 2);
    maps.must(1, ShardChange::Skip { slot: 0 });
    maps.must(
        1,
        ShardChange::Stop {
            slots: Slots { first: 1, last: 9 },
        },
    );
    let of = maps.freeze(1, slot("a"), 2);
    maps.must(1, ShardChange::Thaw { number: of.number });
    assert!((0..3).all(|_| maps.step(1)));
    maps.must(1, ShardChange::Pause { millis: 9 });
    maps.plan(1, slot("d"), 2);
    maps
}

#[test]
#[ignore = "writes the fixtures, which never change"]
fn fixtures_of_shards_are_written() {
    let (maps, folder) = (history(), std::env::var("SPECIMENS").unwrap());
    let (parked, relayed) = (staging::history(), relays::history());
    let stores = maps
        .stores
        .iter()
        .chain([&parked.stores[0], &relayed.stores[0]]);
    let logs = maps.logs.iter().chain([&parked.logs[0], &relayed.logs[0]]);
    for ((store, log), id) in stores.zip(logs).zip(["1", "2", "3", "parked", "relayed"]) {
        let framed = log
            .iter()
            .flat_map(|entry| [&(entry.len() as u16).to_le_bytes()[..], entry].concat());
        fs::write(
            format!("{folder}/shard-{id}.operations"),
            Vec::from_iter(framed),
        )
        .unwrap();
        fs::write(format!("{folder}/shard-{id}.map"), saved(store)).unwrap();
    }
}

#[test]
fn stored_logs_lead_to_the_stored_maps_and_their_move_goes_on() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens");
    let load = |maps: &mut Maps, id, name: &str| {
        let read = |kind| fs::read(folder.join(format!("shard-{name}.{kind}"))).unwrap();
        let (log, mut replayed) = (read("operations"), Store::default());
        kv::chaos::fuzz::framed(&log).for_each(|entry| replayed.replay(&decoded(entry)));
        maps.load(id, &read("map"));
        assert!(*maps.store(id) == replayed);
    };
    let mut maps = Maps::default();
    load(&mut maps, 1, "relayed");
    relays::check(&mut maps);

    let mut maps = staging::history();
    load(&mut maps, 1, "parked");
    maps.finish_parked(1);
    assert_eq!(maps.say(2, "HGET {a}hash g"), "$1 2");

    let mut maps = Maps::default();
    for id in maps::IDS {
        load(&mut maps, id, &id.to_string());
    }
    assert_matches!(maps.next_step(1), Step::Tell { .. });
    maps.finish(1);
    assert_eq!(maps.say(2, "PTTL {a}string"), ":5000");
    assert_eq!(maps.say(2, "HGET {a}hash g"), "$1 2");
}
