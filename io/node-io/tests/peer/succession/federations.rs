//! A restore of all shards beside shards that were recovered or added after its backup.
//!
//! The old federation has cluster 1 at `host-1:1`, and cluster 5 at `host-5:1`. Cluster 2 is
//! restored from cluster 1.

use std::assert_matches;
use std::slice;

use node_io::ClusterId;
use node_io::peer::{Claim, Dialer, Intent, Lineage, Objection, Peers, Predecessor};
use node_io::testing::SimulatedDirectory;

use super::decisions::{Reachable, decide, parse, proposal, text_of};
use super::{Pair, id, member, probe, replaced_by, successor};

const OLD: ClusterId = ClusterId::new(0xa);

fn restore() -> Lineage {
    let mut restore = proposal(2, "host-1:1");
    restore.restore_federation(OLD, [(ClusterId::new(5), "host-5:1".into())]);
    restore
}

fn shard(cluster: u64, number: u64, federation: ClusterId) -> Peers {
    let peers = member(cluster, number);
    peers.set_federation(federation, Vec::new());
    peers
}

#[test]
fn a_shard_that_was_recovered_after_the_backup_stops_whatever_its_rank() {
    let dial = |from: &Peers, to: &Peers| drop(Pair::dial(&mut Dialer::new(from, Some(id(2))), to));
    let ranks = [
        "last 1 1\n",
        "last 9 9\n",
        "grown\ncreated 1\n",
        "grown\ncreated 9\n",
    ];
    let start = |cluster, lineage: &Lineage, rank| {
        let decided = decide(lineage, Some(Intent::Successor), "");
        let peers = super::node(cluster, 1);
        peers.set_lineage(parse(&(text_of(&decided) + rank)));
        peers.set_members([1, 2].map(id));
        peers
    };
    let mut recovery = proposal(3, "host-1:1");
    recovery.stay_in_federation(OLD);

    for (first, second) in ranks
        .into_iter()
        .flat_map(|first| ranks.map(|second| (first, second)))
    {
        for meet in [probe as fn(&Peers, &Peers), dial] {
            for from in 0..2 {
                let both = [start(2, &restore(), first), start(3, &recovery, second)];
                meet(&both[from], &both[1 - from]);
                assert_eq!(
                    both.each_ref().map(replaced_by),
                    [None, Some(2)],
                    "{first} {second} {from}"
                );
            }
        }
    }
}

#[test]
fn an_added_shard_is_stopped_only_by_a_successor_of_its_own_federation() {
    for (intent, federation, expected) in [
        (Intent::Successor, OLD, Some(2)),
        (Intent::Successor, ClusterId::new(0xb), None),
        (Intent::Copy, OLD, None),
    ] {
        let restored = successor(2, (1, 9), decide(&restore(), Some(intent), "host-9:1"));
        let added = shard(7, 1, federation);
        probe(&added, &restored);
        assert_eq!([&restored, &added].map(replaced_by), [None, expected]);
    }
}

#[test]
fn a_copy_cannot_begin_at_the_address_of_another_old_shard() {
    let claim = Claim::new(Some(Intent::Copy), ["host-5:1".into()]);
    let decided = restore().decide(&claim, &mut Reachable(&[]));
    assert_matches!(decided, Err(Objection::OriginalAddress { .. }));
}

#[test]
fn another_old_shard_prevents_the_first_start_and_a_promotion() {
    let claim = Claim::new(Some(Intent::Successor), []);
    for lineage in [restore(), decide(&restore(), None, "host-9:1")] {
        let stored = parse(&text_of(&lineage));
        let beside = |peers| stored.decide(&claim, &mut Reachable(slice::from_ref(&peers)));
        // As it was backed up, and as it was recovered since.
        for old in [member(5, 5), shard(6, 5, OLD)] {
            assert_matches!(beside(old), Err(Objection::Running { .. }));
        }
        assert!(beside(shard(6, 5, ClusterId::new(0xb))).is_ok());
    }
}

#[test]
fn a_restored_shard_still_replaces_the_old_federation_after_its_own_recovery() {
    let mut directory = SimulatedDirectory::new();
    decide(&restore(), Some(Intent::Successor), "")
        .store(&mut directory)
        .unwrap();
    let restored = Predecessor {
        cluster: ClusterId::new(2),
        addresses: Vec::new(),
        last: (2, 6),
    };
    let mut recovery = Lineage::propose(Some(restored)).assign(ClusterId::new(3), None);
    recovery.inherit(&mut directory);
    let added = shard(7, 1, OLD);
    probe(
        &added,
        &successor(3, (1, 1), decide(&recovery, Some(Intent::Successor), "")),
    );
    assert_eq!(replaced_by(&added), Some(3));
}

#[test]
fn a_federation_keeps_its_lines_and_its_place_in_a_greeting() {
    let text = "cluster 0000000000000002\nlast 0 0\ncreated 0000000000000064\nas successor\n\
                within 000000000000000b\nfrom 000000000000000a\nneighbour 0000000000000005 host-5:1\n";
    assert_eq!(text_of(&parse(text)), text);

    let hello = super::Connection::probe(super::Instant::now(), &shard(1, 1, OLD), super::remote());
    let release = node_io::RELEASE.to_le_bytes();
    let end = [&[13][..], &[0; 11], &[0xa, 0, 0, 0, 0, 0, 0, 0], &release].concat();
    assert!(hello.poll_output().ends_with(&end));
}
