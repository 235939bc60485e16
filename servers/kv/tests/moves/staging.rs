//! What a target holds while pieces arrive, and what a source holds for a target that is down.

use kv::state::operation::{Change, ShardChange};
use kv::state::store::{PIECE_BYTES_MAX, Store};

use super::maps::{Maps, slot};
use crate::support::saved;

#[slow]
#[test]
fn a_snapshot_has_the_pieces_as_they_were_sent_before_and_after_they_are_decoded() {
    let mut maps = super::filled();
    for key in 0..9 {
        maps.say(1, &format!("SETRANGE {{a}}{key} 1000000 x"));
    }
    let (of, memory) = (maps.freeze(1, slot("a"), 2), maps.store(1).used_memory());
    let (pieces, cargo) = (maps.pieces(of, PIECE_BYTES_MAX), maps.cargo(1));
    for piece in &pieces[..11] {
        maps.must(2, ShardChange::from_bytes(piece).unwrap());
    }
    let (frozen, mut copies) = (maps.stores[1].freeze(), [Vec::new(), Vec::new()]);
    // As on a full disk.
    copies.iter_mut().for_each(|out| frozen.save(out).unwrap());
    assert!(copies[0] == copies[1]);
    maps.load(2, &copies[1]);
    maps.copy(of);
    assert_eq!(maps.store(2).used_memory(), memory);
    let (frozen, mut decoded) = (maps.stores[1].freeze(), Vec::new());
    maps.give(of);
    maps.finish(1);
    maps.say(2, "DEL {a}hash");
    frozen.save(&mut decoded).unwrap();
    // The last piece ends with the checksum of all.
    let tail = &cargo[cargo.len() - 300..];
    assert!(decoded.windows(tail.len()).any(|part| part == tail));
    assert_eq!(
        Store::load(&decoded)
            .unwrap()
            .shard()
            .unwrap()
            .undecided()
            .count(),
        1
    );
}

#[test]
fn the_decoder_interrupts_a_stalled_snapshot() {
    let mut maps = super::filled();
    for key in 0..5 {
        maps.say(1, &format!("SETRANGE {{a}}{key} 1000000 x"));
    }
    let of = maps.freeze(1, slot("a"), 2);
    for piece in &maps.pieces(of, PIECE_BYTES_MAX)[..9] {
        maps.must(2, ShardChange::from_bytes(piece).unwrap());
    }
    let stalled = maps.stores[1].freeze();
    maps.copy(of);
    let error = stalled.save(&mut std::io::sink()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::Interrupted);
    let mut next = Vec::new();
    maps.stores[1].freeze().save(&mut next).unwrap();
    maps.load(2, &next);
    maps.give(of);
    maps.finish(1);
    assert_eq!(maps.say(2, "STRLEN {a}4"), ":1000001");
}

/// Shard 1 has given `a` to shard 2, which has not heard that, and has moved `b` to shard 3 since.
fn parked(maps: &mut Maps) {
    maps.apply(1, Change::RaiseBounds);
    let of = maps.freeze(1, slot("a"), 2);
    maps.step(1);
    maps.must(1, ShardChange::Park { number: of.number });
    maps.plan(1, slot("c"), 2);
    maps.transfer(1, slot("b"), 3);
    assert!(maps.shard(3).holds(slot("b").first) && maps.shard(1).holds(slot("c").first));
}

// In every tier, because the slow test of planted bugs runs it too.
#[core::prelude::v1::test]
fn a_parked_move_that_its_source_forgets_loses_no_key() {
    let mut maps = super::filled();
    let before = saved(maps.store(1));
    parked(&mut maps);
    maps.tell(1, 3);
    maps.recover(1, &before);
    maps.tell(1, 2);
    maps.gossip();
    assert_eq!(maps.say(1, "HLEN {a}hash"), ":2", "violated: a key is lost");
}

#[test]
fn a_former_owner_of_a_parked_slot_recovers_only_after_the_move() {
    let mut maps = super::filled();
    maps.transfer(1, slot("a"), 3);
    let before = saved(maps.store(3));
    maps.transfer(3, slot("a"), 1);
    parked(&mut maps);
    maps.recover(3, &before);
    maps.gossip();
    assert!(maps.say(3, "HLEN {a}hash").starts_with("-CLUSTERDOWN"));
    maps.finish_parked(1);
    maps.gossip();
    assert_eq!(maps.say(3, "HLEN {a}hash"), "-MOVED 15495 shard:2");
}

/// The history of `shard-parked.operations`.
pub(super) fn history() -> Maps {
    let mut maps = super::filled();
    parked(&mut maps);
    maps
}
