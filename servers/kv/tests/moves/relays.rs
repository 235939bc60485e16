//! The numbers of relayed messages.

use kv::state::operation::{Change, ShardChange};
use kv::state::store::Item;

use super::maps::Maps;

/// What shard 1 makes of a batch of group 2: its messages of one byte each, and `!` for a gap.
fn relay(maps: &mut Maps, first: u64, has_gap: bool, texts: &str) -> String {
    let messages = &Vec::from_iter(texts.bytes().flat_map(|text| [1, b'c', 1, text]));
    let origin = Some((2, first));
    maps.stores[0].record_events();
    maps.must(
        1,
        ShardChange::Relay {
            origin,
            has_gap,
            messages,
        },
    );
    let heard = maps.store(1).events().filter_map(|item| match item {
        Item::Relayed { has_gap } => has_gap.then_some('!'),
        Item::Published { message, .. } => Some(char::from(message[0])),
        other => panic!("{other:?}"),
    });
    heard.collect()
}

/// Shard 1 has numbered one message of its own, and expects number 7 of group 2.
pub(super) fn history() -> Maps {
    let mut maps = Maps::new();
    maps.say(1, "PUBLISH c unnumbered");
    maps.apply(1, Change::RaiseBounds);
    maps.say(1, "PUBLISH c numbered");
    maps.say(1, "SPUBLISH c local");
    assert_eq!(relay(&mut maps, 5, false, "ab"), "ab");
    maps
}

pub(super) fn check(maps: &mut Maps) {
    assert_eq!(relay(maps, 6, true, "bc"), "c");
    assert_eq!(relay(maps, 5, false, "a"), "");
    assert_eq!(relay(maps, 9, false, "e"), "!e");
    assert_eq!(relay(maps, 11, false, ""), "!");
    assert_eq!(relay(maps, 8, false, "defg"), "g");
    assert_eq!(maps.shard(1).published(), 1);
}

#[test]
fn repeated_messages_are_dropped_and_missing_ones_are_noticed() {
    check(&mut history());
    let mut maps = Maps::new();
    maps.apply(1, Change::RaiseBounds);
    assert_eq!(relay(&mut maps, 5, true, "a"), "!a");
}
