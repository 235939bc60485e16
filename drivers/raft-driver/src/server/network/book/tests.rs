//! Which address is tried next, how many are remembered, and the file.

use std::fs;

use super::*;

const LISTED: NodeId = NodeId::new(2);

fn open() -> (Book, BookFile, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let listed = [(LISTED, "listed:1".into())].into();
    let folder = Folder::unlocked(directory.path());
    let (book, file) = Book::open(NodeId::new(1), listed, folder).unwrap();
    (book, file, directory)
}

#[test]
fn addresses_are_tried_in_turn_from_the_one_that_has_connected() {
    let (mut book, ..) = open();
    let replicated = [(LISTED, "added:1".into())].into();
    assert!(book.set_replicated(&replicated));
    assert!(!book.set_replicated(&replicated));
    let next = |book: &mut Book| [(); 3].map(|()| book.next_address(LISTED).unwrap());
    assert_eq!(next(&mut book), ["added:1", "listed:1", "added:1"]);
    book.note(LISTED, "moved:1".into());
    assert_eq!(next(&mut book), ["moved:1", "added:1", "listed:1"]);
    book.set_replicated(&SortedMap::new());
    assert_eq!(book.address(LISTED).unwrap(), "moved:1");

    assert!(book.contradicts(LISTED, "moved:1") && !book.contradicts(LISTED, "listed:1"));
    assert!(!book.contradicts(NodeId::new(3), "moved:1"));
}

#[test]
fn a_member_that_is_listed_without_an_address_is_looked_up() {
    let (mut book, ..) = open();
    let unknown = NodeId::new(3);
    book.set_replicated(&[(LISTED, String::new()), (unknown, String::new())].into());
    assert_eq!(book.address(LISTED).unwrap(), "listed:1");
    assert!(book.lookup_request(unknown).is_some());
}

#[test]
fn at_most_64_lookups_are_open_and_64_answers_are_stored() {
    let (mut book, ..) = open();
    let answer = |book: &mut Book, node| {
        book.handle_lookup(&encode(LOOKUP_RESPONSE, node, "found:1"));
        book.address(node).is_some()
    };
    let nodes: Vec<_> = (100..165).map(NodeId::new).collect();
    for node in &nodes {
        let (_, asked) = book.lookup_request(*node).unwrap();
        assert_eq!(Vec::from_iter(asked), [LISTED]);
    }
    assert!(!answer(&mut book, nodes[63]) && answer(&mut book, nodes[64]));
    for node in &nodes[..64] {
        assert!(book.lookup_request(*node).is_some() && answer(&mut book, *node));
    }
    assert_eq!(book.text().lines().count(), 64);
    assert!(
        [NodeId::new(1), LISTED]
            .iter()
            .all(|known| book.lookup_request(*known).is_none())
    );
}

#[test]
fn a_failed_write_is_repeated_and_a_successful_one_is_not() {
    let (_, mut file, directory) = open();
    let path = directory.path().join(FILE);
    let mut update = || {
        file.update("3 host:1\n".into());
        file.wait();
        fs::read_to_string(&path).ok()
    };
    fs::create_dir(&path).unwrap();
    assert_eq!(update(), None);
    fs::remove_dir(&path).unwrap();
    assert_eq!(update().unwrap(), "3 host:1\n");
    fs::remove_file(&path).unwrap();
    assert_eq!(update(), None);
}
