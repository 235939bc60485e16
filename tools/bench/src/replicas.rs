//! The replicas suite: what it costs to merge two sets, and to find the keys in which two stores differ.

use core::hint::black_box;

use clocks::{Duration, Instant};
use crdts::{CmRDT, CvRDT, Orswot};
use merkle_search_tree::MerkleSearchTree;
use merkle_search_tree::diff::diff;
use quorum::Member;
use replication_core::crdt::{AddWins, Crdt};
use replication_core::reconcile::{Range, Session, Step, Store, Tree, answer, digest};

use crate::alloc::allocations;
use crate::once::{head, row};

const KEYS: u64 = 100_000;
const DIFFERENCES: u64 = 100;
const LEAVES: usize = 16_384;
/// What a range of merkle-search-tree takes on a wire at least: two keys and a hash.
const PAGE_LEN: usize = 8 + 8 + 16;

type Items = Vec<([u8; 8], u64)>;
type Peer = MerkleSearchTree<[u8; 8], u64>;

pub(crate) fn print() {
    sets();
    stores();
}

/// Four replicas have added eight elements each. Then two of them have each replaced two elements.
fn sets() {
    let (mut ours, mut theirs) = (AddWins::<u64, 4, 10>::new(), Orswot::<u64, u8>::new());
    let add = |ours: &mut AddWins<_, _, _>, theirs: &mut Orswot<_, _>, me: u8, element| {
        let member = Member::new(me.into()).expect("one of four");
        ours.insert(member, &element).expect("within the quota");
        theirs.apply(theirs.add(element, theirs.read_ctx().derive_add_ctx(me)));
    };
    (0..32).for_each(|element| add(&mut ours, &mut theirs, element % 4, element.into()));
    let [(here, peer_here), (there, peer_there)] = [0, 1].map(|me: u8| {
        let (mut ours, mut theirs) = (ours.clone(), theirs.clone());
        for old in [2, 10].map(|element| u64::from(element + me)) {
            let member = Member::new(me.into()).expect("one of four");
            ours.remove(member, &old).expect("a member");
            theirs.apply(theirs.rm(old, theirs.contains(&old).derive_rm_ctx()));
            add(&mut ours, &mut theirs, me, old + 100);
        }
        (ours, theirs)
    });

    head("A copy of an add-wins set of 32 elements merged with another");
    row("floor: the copy alone", || {
        black_box(black_box(&here).clone()).room(Member::FIRST) == 0
    });
    row("replication-core", || {
        let mut set = black_box(&here).clone();
        set.join(black_box(&there)) && black_box(set).contains(&103)
    });
    row("crdts 7.3: the two copies that its merge uses up", || {
        let copies = black_box((peer_here.clone(), peer_there.clone()));
        copies.1.contains(&103).val
    });
    row("crdts 7.3", || {
        let mut set = black_box(&peer_here).clone();
        set.merge(black_box(&peer_there).clone());
        black_box(set).contains(&103).val
    });
    println!();
}

/// A third of the differences are keys that only one side has, a third that only the other has, a third are changed values.
fn stores() {
    let [here, there] = [0, 1].map(|side: u64| {
        let item = |number: u64| {
            let key = digest(&number.to_be_bytes()).to_be_bytes();
            let is_odd = number < DIFFERENCES;
            (!is_odd || number % 3 != side).then_some((key, side * u64::from(is_odd)))
        };
        let mut items: Items = (0..KEYS).filter_map(item).collect();
        items.sort_unstable();
        items
    });
    let tree = |items: &Items| {
        let mut tree = Box::new(Tree::<LEAVES>::weighted());
        for (key, value) in items {
            tree.insert(u64::from_be_bytes(*key), key, *value);
        }
        tree
    };
    let peer = |items: &Items| {
        let mut tree = Peer::default();
        for (key, value) in items {
            tree.upsert(*key, value);
        }
        tree.root_hash();
        tree
    };
    let (trees, peers) = ([&here, &there].map(tree), [&here, &there].map(peer));
    let peer_ranges = |own: &Peer, other: &Peer| {
        let [own, other] = [own, other].map(|it| it.serialise_page_ranges().expect("hashed"));
        let (pages, ranges) = (other.len(), diff(own, other));
        let ranges: Vec<_> = ranges.iter().map(|it| *it.start()..=*it.end()).collect();
        (pages, ranges)
    };

    head("100 differences found among 100,000 keys, both sides together");
    row("floor: both stores in one memory, side by side", || {
        walk(black_box(&here), &there) == DIFFERENCES
    });
    row("replication-core, from the slices", || {
        exchange(&here[..], &there[..], 1_400).found == DIFFERENCES
    });
    row("replication-core, from two trees", || {
        exchange(&*trees[0], &*trees[1], 1_400).found > 0
    });
    row("merkle-search-tree 0.8, from two trees", || {
        !peer_ranges(&peers[0], &peers[1]).1.is_empty()
    });
    row("before that, one tree built: replication-core", || {
        tree(black_box(&here)).root() == trees[0].root()
    });
    row(
        "before that, one tree built: merkle-search-tree 0.8",
        || peer(black_box(&here)).root_hash_cached() == peers[0].root_hash_cached(),
    );

    println!("\n| | bytes | round trips | keys to send | allocations |\n|---|---:|---:|---:|---:|");
    for frame_len in [1_400, 64] {
        let name = format!("replication-core, frames of {frame_len} bytes");
        let it = exchange(&here[..], &there[..], frame_len);
        it.print(&name, it.found);
    }
    let it = exchange(&*trees[0], &*trees[1], 1_400);
    let positions = |(key, _): &&([u8; 8], u64)| Tree::<LEAVES>::positions(key);
    let odd = there.iter().filter(|it| here.binary_search(it).is_err());
    let odd = odd.chain(here.iter().filter(|it| there.binary_search(it).is_err()));
    let leaves: Vec<_> = odd.map(|it| positions(&it)).collect();
    let keys = there.iter().filter(|it| leaves.contains(&positions(it)));
    it.print(
        "replication-core, trees of 16,384 leaves",
        keys.count() as u64,
    );

    // The peer asks for far fewer keys if none is missing, so it gets that case too.
    let mut changed = here.clone();
    changed.iter_mut().step_by(1_000).for_each(|it| it.1 += 1);
    for (name, items) in [("one direction", &there), ("only values differ", &changed)] {
        let other = peer(items);
        let before = allocations().calls;
        let (pages, ranges) = peer_ranges(&peers[0], &other);
        let it = Exchange {
            bytes: pages * PAGE_LEN,
            round_trips: 1,
            found: ranges.len() as u64,
            allocations: allocations().calls - before,
        };
        let keys = items
            .iter()
            .filter(|(key, _)| ranges.iter().any(|it| it.contains(key)));
        it.print(
            &format!("merkle-search-tree 0.8, {name}"),
            keys.count() as u64,
        );
    }
    println!();
}

#[derive(Default)]
struct Exchange {
    bytes: usize,
    round_trips: usize,
    found: u64,
    allocations: u64,
}

impl Exchange {
    fn print(&self, name: &str, keys: u64) {
        let (bytes, round_trips, allocations) = (self.bytes, self.round_trips, self.allocations);
        println!("| {name} | {bytes} | {round_trips} | {keys} | {allocations} |");
    }
}

fn exchange<S: Store<Error: core::fmt::Debug> + Copy>(
    here: S,
    there: S,
    frame_len: usize,
) -> Exchange {
    let (mut exchange, before) = (Exchange::default(), allocations().calls);
    let mut session = Session::<8, 256>::new(Range::ALL, 1, Duration::from_secs(1));
    let (question, reply) = (&mut [0; 1_400][..frame_len], &mut [0; 1_400][..frame_len]);
    while let Some(step) = session
        .poll_step(Instant::ZERO, here, question)
        .expect("sorted")
    {
        let Step::Ask(frame) = step else {
            exchange.found += 1;
            continue;
        };
        let reply = answer::<8, _>(there, frame, reply).expect("sorted");
        exchange.bytes += frame.len() + reply.len();
        exchange.round_trips += 1;
        session.handle_frame(reply).expect("undamaged");
    }
    assert!(session.is_done());
    exchange.allocations = allocations().calls - before;
    exchange
}

/// The number of keys that differ.
fn walk(mut here: &[([u8; 8], u64)], mut there: &[([u8; 8], u64)]) -> u64 {
    let mut found = 0;
    while let ([own, ..], [other, ..]) = (here, there) {
        found += u64::from(own != other);
        let (own, other) = (u64::from_be_bytes(own.0), u64::from_be_bytes(other.0));
        (here, there) = (
            &here[usize::from(own <= other)..],
            &there[usize::from(other <= own)..],
        );
    }
    found + (here.len() + there.len()) as u64
}
