//! Of `replication-core`: its CRDTs, and reconciliation.

use super::{Piece, piece};

const PACKAGE: &str = "replication-core";

const JOIN: &str = "<State as crdt::Crdt>::join";
const SINCE: &str = "<State as crdt::Crdt>::since";
const APPLY: &str = "<State as crdt::Crdt>::apply";
const LOSS: &str = "<State as crdt::DetectLoss>::has_lost_changes";
const ITER: &str = "(|set| set.iter().map(black_box).count()) as fn(&State) -> usize";
const ANSWER: &str = "reconcile::answer::<8, Slice<'static>>";

/// Keys of 8 bytes in a slice, and in records on flash.
const STORES: &str = "\
type Slice<'a> = &'a [([u8; 8], u64)];
struct Flash<'a>(&'a [[u8; 12]]);
impl Flash<'_> {
    fn store(&self) -> impl reconcile::Store<Error = ()> {
        let read = |index: usize| {
            let [key @ .., a, b, c, d] = *self.0.get(index).ok_or(())?;
            Ok((key, u64::from(u32::from_be_bytes([a, b, c, d]))))
        };
        reconcile::Indexed { len: self.0.len(), read }
    }
}";

pub(super) const PIECES: &[Piece] = &[
    piece(
        PACKAGE,
        "crdt::GrowCounter<4>",
        &["new", "increment", "value", JOIN, SINCE, APPLY],
    ),
    piece(
        PACKAGE,
        "crdt::Counter<4>",
        &["new", "add", "value", JOIN, SINCE, APPLY],
    ),
    piece(
        PACKAGE,
        "crdt::Escrow<4>",
        &[
            "new",
            "increment",
            "decrement",
            "transfer",
            "value",
            "rights",
            JOIN,
        ],
    ),
    piece(PACKAGE, "crdt::Escrow<4>", &[SINCE, APPLY]).noted(", deltas"),
    piece(PACKAGE, "crdt::Escrow<4>", &["retire", "overdraft", LOSS]).rest(),
    piece(
        PACKAGE,
        "crdt::LastWriter<u32, u8>",
        &["new", "write", "value", "stamp", JOIN, SINCE, APPLY],
    ),
    piece(PACKAGE, "crdt::LastWriter<u32, u8>", &["overwrite"]).rest(),
    piece(
        PACKAGE,
        "crdt::ManyValues<u32, 4>",
        &[
            "new",
            "write",
            "(|it| it.values().map(black_box).count()) as fn(&State) -> usize",
            JOIN,
        ],
    ),
    piece(PACKAGE, "crdt::ManyValues<u32, 4>", &["clear", SINCE, APPLY]).rest(),
    piece(
        PACKAGE,
        "crdt::EnableWins<4>",
        &["new", "enable", "disable", "is_enabled", JOIN, SINCE, APPLY],
    ),
    piece(
        PACKAGE,
        "crdt::DisableWins<4>",
        &["new", "enable", "disable", "is_enabled", JOIN, SINCE, APPLY],
    ),
    piece(
        PACKAGE,
        "crdt::AddWins<u32, 4, 8>",
        &[
            "new", "insert", "remove", "clear", "contains", "room", "context", ITER, JOIN,
        ],
    ),
    piece(PACKAGE, "crdt::AddWins<u32, 4, 8>", &[SINCE, APPLY]).noted(", deltas"),
    piece(
        PACKAGE,
        "crdt::RemoveWins<u32, 4, 8>",
        &[
            "new", "insert", "remove", "forget", "contains", "room", "context", ITER, JOIN, SINCE,
            APPLY,
        ],
    ),
    piece(PACKAGE, "crdt::RemoveWins<u32, 4, 8>", &["revoke", "retire", LOSS]).rest(),
    piece(
        PACKAGE,
        "crdt::Map<u8, u32, 4, 8>",
        &[
            "new",
            "add",
            "write",
            "write_at",
            "enable",
            "disable",
            "insert",
            "discard",
            "remove",
            "(|map, me| map.retain(me, |key| *key < 9).is_ok()) as fn(&mut State, Member) -> bool",
            "(|map| map.keys().map(black_box).count()) as fn(&State) -> usize",
            "count",
            "(|map, key| map.values(key).map(black_box).count()) as fn(&State, &u8) -> usize",
            "latest",
            "is_enabled",
            "contains",
            "(|map, key| map.elements(key).map(black_box).count()) as fn(&State, &u8) -> usize",
            "room",
            "context",
            JOIN,
            SINCE,
            APPLY,
        ],
    ),
    piece(
        PACKAGE,
        "reconcile::Key<8>",
        &[ANSWER, "reconcile::is_question"],
    )
    .with(STORES)
    .noted(": `answer` alone"),
    piece(
        PACKAGE,
        "reconcile::Session<8, 32>",
        &[
            "new",
            "handle_frame",
            "handle_timeout",
            "poll_step::<Slice<'static>>",
            "poll_timeout",
            "is_done",
            "rest",
            ANSWER,
            "reconcile::Key::<8>::new",
        ],
    )
    .with(STORES)
    .noted(" and `answer`"),
    piece(
        PACKAGE,
        "reconcile::Summary",
        &[
            "(|flash, from| reconcile::Store::items(&mut flash.store(), from).map(black_box).count()) \
             as fn(Flash<'_>, &[u8]) -> usize",
            "of",
            "plus",
            "minus",
            "reconcile::digest",
        ],
    )
    .with(STORES)
    .noted(", and `Indexed`"),
    piece(
        PACKAGE,
        "reconcile::Tree<64>",
        &[
            "weighted",
            "insert",
            "remove",
            "root",
            "positions",
            "<&State as reconcile::Store>::summary",
            "(|mut tree, from| reconcile::Store::items(&mut tree, from).map(black_box).count()) as fn(&State, &[u8]) -> usize",
        ],
    ),
];
