//! How updates reach a host's copy of the catalog, and how its stream stays short.

use std::assert_matches;

use super::*;

fn catalog(cluster: u64, version: u64) -> Catalog {
    let mut catalog = Catalog::new(cluster, [(1, ("host-1:1".into(), 5))].into());
    catalog.version = version;
    catalog
}

fn whole(cluster: u64, version: u64) -> Update {
    Update::Whole(Box::new(catalog(cluster, version)))
}

/// Commands that only raise the version.
fn commands(after: u64, count: usize) -> Update {
    Update::Commands(after, vec![Command::Destroy("none".into()); count])
}

/// Stores an update, and returns the write.
fn store(view: &mut View, update: Update) -> Commit {
    let before = view.version();
    let mut commit = Commit::default();
    view.receive(update);
    view.write(&mut commit);
    assert_eq!(view.version(), before, "it is not durable yet");
    assert_eq!(view.handle_written().unwrap().is_none(), commit.is_empty());
    commit
}

#[test]
fn only_what_is_new_and_follows_without_a_gap_is_stored() {
    let mut view = View::default();
    for (update, version) in [
        (commands(0, 1), 0),
        (whole(7, 3), 3),
        (whole(7, 3), 3),
        (whole(7, 2), 3),
        (whole(8, 9), 3),
        (commands(4, 1), 3),
        (commands(1, 2), 3),
        (commands(2, 3), 5),
        (commands(5, 1), 6),
        (whole(7, 9), 9),
    ] {
        let is_new = version > view.version();
        assert_eq!(store(&mut view, update).records.len(), usize::from(is_new));
        assert_eq!(view.version(), version);
    }
}

#[test]
fn a_host_that_lacks_more_than_1024_commands_gets_the_whole_catalog() {
    let mut view = View::default();
    store(&mut view, whole(7, 1));
    store(&mut view, commands(1, 1025));
    assert!(view.since(1026).is_none());
    assert_matches!(view.since(1025), Some(Update::Commands(1025, sent)) if sent.len() == 1);
    assert_matches!(view.since(2), Some(Update::Commands(2, sent)) if sent.len() == 1024);
    assert_matches!(view.since(1), Some(Update::Whole(sent)) if sent.version == 1026);
}

#[test]
fn more_than_16_kib_of_commands_are_replaced_by_the_catalog() {
    let mut view = View::default();
    store(&mut view, whole(7, 1));
    for version in 1..=40 {
        let command = Command::Destroy("x".repeat(1016));
        let mut records = store(&mut view, Update::Commands(version, vec![command])).records;
        let (_, bytes, replaces) = records.pop().unwrap();
        assert_eq!((bytes.len(), replaces), (1024, false));

        let compacted = postcard::to_vec(&(0_u64, Some(whole(7, version)))).unwrap();
        let expected = [18, 35]
            .contains(&version)
            .then_some((STREAM, compacted, true));
        assert_eq!(records, Vec::from_iter(expected), "{version}");
    }
}

#[test]
fn a_gap_in_the_stored_commands_is_damage() {
    let mut view = View {
        writing: vec![whole(7, 1), commands(2, 1)],
        ..View::default()
    };
    let error = view.handle_written().unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert!(error.to_string().ends_with("a change of it is missing"));
}

#[test]
fn a_snapshot_of_the_catalog_supersedes_the_updates_in_the_feed() {
    let feed = Arc::new(Mutex::new(vec![commands(1, 1)]));
    let mut state = State(catalog(7, 2), Arc::clone(&feed));
    state.restore(catalog(7, 9)).unwrap();
    assert_eq!(state.freeze(), catalog(7, 9));
    assert_matches!(&lock(&feed)[..], [Update::Whole(fed)] if **fed == catalog(7, 9));
}
