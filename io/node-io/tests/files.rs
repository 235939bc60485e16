//! Checksummed files and the node's identity.

use std::assert_matches;

use harness::journal_histories::Damage;
use node_io::testing::SimulatedDirectory;
use node_io::{ClusterId, Error, Identity, NodeId, file};

use crate::seeds::{each_fault, each_seed, noise};

fn identity(program: &str, cluster: Option<u64>, node: u64) -> Identity {
    let mut identity = Identity::new(program, NodeId::new(node)).unwrap();
    identity.cluster = cluster.map(ClusterId::new);
    identity
}

#[test]
fn a_fault_at_any_operation_leaves_the_old_or_the_new_file() {
    let (old, new) = (noise(1, 9000), noise(2, 5000));
    let mut directory = SimulatedDirectory::new();
    file::store(&mut directory, "vote", &old).unwrap();
    let mut outcomes = [0, 0];
    let work = |directory: &mut SimulatedDirectory| file::store(directory, "vote", &new).is_ok();
    each_fault(&directory, work, |directory, is_done| {
        each_seed(20, |seed| {
            let mut directory = directory.fork();
            directory.power_cycle(seed);
            let found = file::load(&mut directory, "vote").unwrap().unwrap();
            assert!(found == new || (found == old && !is_done));
            outcomes[usize::from(found == new)] += u32::from(!is_done);
        });
    });
    assert!(outcomes[0] > 0 && outcomes[1] > 0, "{outcomes:?}");
}

#[test]
fn an_identity_that_a_restart_has_shown_survives_a_power_cut() {
    let work = |directory: &mut SimulatedDirectory| identity("kv", None, 1).open(directory).is_ok();
    each_fault(&SimulatedDirectory::new(), work, |directory, _| {
        each_seed(20, |seed| {
            let mut directory = directory.fork();
            let shown = identity("kv", None, 1).open(&mut directory).unwrap();
            directory.power_cycle(seed);
            assert_eq!(Identity::load(&mut directory).unwrap(), Some(shown));
        });
    });
}

#[test]
fn every_flipped_bit_and_every_cut_of_a_checked_file_is_refused() {
    let mut whole = SimulatedDirectory::new();
    identity("kv", Some(7), 1).store(&mut whole).unwrap();
    let len = whole.files()["identity"].len();
    let flips = (0..len * 8).map(Damage::Flip);
    for damage in flips
        .chain((0..len).map(Damage::Truncate))
        .chain([Damage::Zero(0)])
    {
        let mut directory = whole.fork();
        damage.inflict(&directory, "identity");
        let files = directory.files();
        let error = identity("kv", Some(7), 1).open(&mut directory).unwrap_err();
        let is_refused = matches!(error, Error::Damaged { .. } | Error::NewerFormat { .. });
        assert!(is_refused && error.to_string().starts_with("identity "));
        assert_eq!(directory.files(), files);
    }
}

#[test]
fn a_checked_file_under_another_name_is_refused() {
    let mut directory = SimulatedDirectory::new();
    assert_eq!(file::load(&mut directory, "term").unwrap(), None);
    file::store(&mut directory, "vote", b"").unwrap();
    assert_eq!(file::load(&mut directory, "vote").unwrap().unwrap(), b"");
    directory.put("term", &directory.files()["vote"]);
    let loaded = file::load(&mut directory, "term");
    assert_matches!(loaded, Err(Error::Damaged { .. }));
}

#[test]
fn a_full_disk_keeps_the_old_file() {
    for capacity in (0..5000).step_by(500) {
        let mut directory = SimulatedDirectory::new();
        file::store(&mut directory, "vote", b"old").unwrap();
        let files = directory.files();
        directory.set_capacity(Some(capacity));
        let stored = file::store(&mut directory, "vote", &[1; 5000]);
        assert!(stored.unwrap_err().is_full());
        assert_eq!(directory.files(), files);
    }
}

#[test]
fn a_directory_of_another_program_cluster_or_node_is_refused_with_both_names() {
    let mut directory = SimulatedDirectory::new();
    let stored = identity("kv", Some(0xa), 1).open(&mut directory).unwrap();
    let files = directory.files();
    for (wanted, name) in [
        (identity("mesh", None, 1), "mesh node 1"),
        (identity("kv", None, 2), "kv node 2"),
        (
            identity("kv", Some(0xb), 1),
            "kv node 1 of cluster 000000000000000b",
        ),
    ] {
        let text = wanted.open(&mut directory).unwrap_err().to_string();
        let both = format!("belongs to kv node 1 of cluster 000000000000000a, not to {name};");
        assert!(text.contains(&both), "{text}");
    }
    for cluster in [None, Some(0xa)] {
        let opened = identity("kv", cluster, 1).open(&mut directory);
        assert_eq!(opened.unwrap(), stored);
    }
    assert_eq!(directory.files(), files);
}

#[test]
fn a_newer_or_incomplete_identity_is_refused() {
    let mut directory = SimulatedDirectory::new();
    directory.put("identity", b"node-io identity 2\nanything");
    let opened = identity("kv", None, 1).open(&mut directory);
    assert_matches!(opened, Err(Error::NewerFormat { version: 2, .. }));
    file::store(&mut directory, "identity", b"program kv\ncluster none\n").unwrap();
    let opened = identity("kv", None, 1).open(&mut directory);
    assert_matches!(opened, Err(Error::Damaged { .. }));
}

#[test]
fn a_program_name_that_could_not_be_read_back_is_not_stored() {
    for name in ["", "kv\nnode 2", &"a".repeat(33)] {
        let mut directory = SimulatedDirectory::new();
        let stored = identity(name, None, 1).store(&mut directory);
        assert_matches!(stored, Err(Error::Misuse(_)));
        assert!(directory.files().is_empty());
    }
}

#[test]
fn the_cluster_of_a_later_start_is_stored() {
    let mut directory = SimulatedDirectory::new();
    let mut identity = Identity::new("test", NodeId::new(1)).unwrap();
    identity.clone().open(&mut directory).unwrap();
    identity.cluster = Some(ClusterId::new(7));
    assert_eq!(identity.clone().open(&mut directory).unwrap(), identity);
    assert_eq!(Identity::load(&mut directory).unwrap(), Some(identity));
}
