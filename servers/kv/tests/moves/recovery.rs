//! Shards that have lost the end of their log, or are lost for good.

use kv::state::operation::ShardChange;
use kv::state::store::{Step, Store};

use super::maps::{IDS, Maps, slot};
use crate::support::{decoded, saved};

fn filled() -> Maps {
    let mut maps = Maps::new();
    maps.say(1, "SET a 1");
    maps.say(1, "SET b 2");
    maps
}

#[test]
fn a_source_that_forgot_a_move_serves_nothing_until_it_has_heard_all_and_gives_the_slot_up() {
    let mut maps = filled();
    let (before, old_view) = (saved(maps.store(1)), maps.view(2));
    maps.transfer(1, slot("a"), 2);
    maps.recover(1, &before);
    assert!(maps.tell(1, 3) && maps.tell(3, 1));
    // A follower that is behind says nothing about the move.
    maps.must(1, ShardChange::Learn { view: &old_view });
    assert!(maps.say(1, "GET a").starts_with("-CLUSTERDOWN"));
    maps.gossip();
    assert_eq!(maps.say(1, "GET a"), "-MOVED 15495 shard:2");
    assert_eq!(maps.say(1, "DBSIZE"), ":1");
    maps.transfer(1, slot("b"), 2);
    assert_eq!(maps.say(2, "GET b"), "$1 2");
}

#[test]
fn a_forgotten_take_that_arrives_after_the_recovery_makes_no_second_owner() {
    let mut maps = filled();
    let before = saved(maps.store(1));
    maps.freeze(1, slot("a"), 2);
    maps.step(1);
    let Step::Tell { decision, .. } = maps.next_step(1) else {
        panic!("not given")
    };
    maps.recover(1, &before);
    maps.gossip();
    maps.must(2, decision);
    assert_eq!(maps.say(1, "GET a"), "$1 1");
    assert_eq!(maps.say(2, "GET a"), "-MOVED 15495 shard:1");
    assert_eq!(maps.store(2).used_memory(), 0);
}

#[test]
fn a_slot_whose_pieces_the_target_forgot_is_served_only_after_an_adoption() {
    let mut maps = filled();
    let before = saved(maps.store(2));
    maps.freeze(1, slot("a"), 2);
    maps.step(1);
    maps.recover(2, &before);
    maps.finish(1);
    maps.gossip();
    assert_eq!(maps.say(2, "GET a"), "-CLUSTERDOWN Hash slot not served");
    maps.must(3, ShardChange::Adopt { slots: slot("a") });
    maps.gossip();
    assert_eq!(maps.say(2, "GET a"), "-MOVED 15495 shard:3");
    assert_eq!(maps.say(3, "GET a"), "$-1");
}

#[test]
fn a_target_that_forgot_a_drop_does_not_wait_for_ever() {
    let mut maps = filled();
    let of = maps.freeze(1, slot("a"), 2);
    maps.copy(of);
    let ready = saved(maps.store(2));
    maps.must(1, ShardChange::Thaw { number: of.number });
    maps.step(1);
    maps.recover(2, &ready);
    maps.gossip();
    assert_eq!(maps.say(2, "GET a"), "-MOVED 15495 shard:1");
}

#[test]
fn removing_a_lost_shard_ends_the_move_to_it_and_stops_it_if_it_returns() {
    let mut maps = filled();
    maps.transfer(1, slot("a"), 2);
    assert!(!maps.accepts(2, ShardChange::Remove { shard: 2 }));
    maps.freeze(1, slot("b"), 2);
    maps.must(1, ShardChange::Remove { shard: 2 });
    assert_eq!(maps.next_step(1), Step::Idle);
    assert_eq!(maps.say(1, "INCR b"), ":3");
    assert!(maps.say(1, "GET a").starts_with("-CLUSTERDOWN"));
    maps.must(1, ShardChange::Adopt { slots: slot("a") });
    maps.gossip();
    assert!(maps.say(2, "GET a").starts_with("-CLUSTERDOWN"));
    assert!(maps.say(2, "FLUSHALL").starts_with("-CLUSTERDOWN"));
    assert_eq!(maps.store(2).len(), 1, "its keys stay for a backup");
}

#[test]
fn restored_shards_form_a_cluster_that_refuses_the_old_one() {
    let mut maps = filled();
    maps.transfer(1, slot("a"), 2);
    let old_view = maps.view(2);
    // The last file is saved after another move, and has a later hint than the owner's file.
    let files = [1, 2].map(|id| (id, saved(maps.store(id))));
    maps.transfer(2, slot("a"), 1);
    maps.gossip();
    files.iter().for_each(|(id, file)| maps.load(*id, file));
    maps.stores.iter_mut().for_each(|store| store.reshard(78));
    for id in IDS {
        maps.recover(id, &saved(maps.store(id)));
    }
    assert!(!maps.accepts(1, ShardChange::Learn { view: &old_view }));
    maps.gossip();
    assert_eq!(maps.say(3, "GET a"), "-MOVED 15495 shard:2");
    assert_eq!(maps.say(2, "GET a"), "$1 1");
    maps.stores[1].unshard();
    maps.load(2, &saved(maps.store(2)));
    assert_eq!(maps.say(2, "EXISTS a b"), ":1");
}

#[test]
fn a_shard_that_forgot_only_its_last_step_does_not_drop_the_last_copy() {
    for (forgetful, owner) in [(1, 1), (2, 2)] {
        let mut maps = filled();
        let of = maps.freeze(1, slot("a"), 2);
        maps.copy(of);
        let before = saved(maps.store(forgetful));
        maps.give(of);
        maps.gossip();
        if forgetful == 2 {
            maps.finish(1);
        }
        maps.recover(forgetful, &before);
        maps.finish(1);
        maps.gossip();
        assert_eq!(maps.say(owner, "GET a"), "$1 1");
        assert!(maps.say(3 - owner, "GET a").starts_with("-MOVED"));
    }
}

#[test]
fn the_complete_pieces_of_a_lost_source_are_taken() {
    for remover in [2, 3] {
        let mut maps = filled();
        maps.freeze(1, slot("a"), 2);
        maps.step(1);
        maps.must(remover, ShardChange::Remove { shard: 1 });
        maps.tell(3, 2);
        assert_eq!(maps.say(2, "GET a"), "$1 1");
    }
}

#[test]
fn a_recovery_waits_for_a_shard_that_was_only_admitted() {
    let (mut maps, mut survivor) = (filled(), Store::default());
    for entry in &maps.logs[0][..3] {
        survivor.replay(&decoded(entry));
    }
    assert_eq!(survivor.shard().unwrap().peer(2).unwrap().revision, 0);
    maps.recover(1, &saved(&survivor));
    assert!(maps.say(1, "SET a 2").starts_with("-CLUSTERDOWN"));
}

#[test]
fn a_group_that_returns_after_it_was_replaced_stops_serving() {
    let mut maps = filled();
    let old = saved(maps.store(1));
    maps.recover(1, &old);
    maps.tell(1, 2);
    maps.load(1, &old);
    maps.gossip();
    assert!(maps.say(1, "GET a").starts_with("-CLUSTERDOWN"));
    assert_eq!(maps.shard(3).peer(1).unwrap().group, 100);
}

#[test]
fn a_slot_in_transit_is_not_hidden_from_a_recovered_former_owner() {
    let mut maps = filled();
    let before = saved(maps.store(1));
    maps.transfer(1, slot("a"), 2);
    maps.freeze(2, slot("a"), 3);
    maps.step(2);
    maps.recover(1, &before);
    maps.gossip();
    assert_eq!(maps.say(1, "GET a"), "-MOVED 15495 shard:3");
    maps.finish(2);
    assert_eq!(maps.say(3, "GET a"), "$1 1");
}
