//! Data directories that release 2 wrote: the current code reads all of them and keeps writing to
//! them. `tests/specimens/README.md` says how they were made.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use mesh::frame::Bytes;
use mesh::node::Node;
use mesh::value::{Answer, Operation};

use crate::node::{catch_up, id, open, perform};
use crate::processes::{start, talk};

/// Node 9 has a higher id than fits the short form of a string's state.
const PAIR: [u8; 2] = [1, 9];

pub(crate) fn unpack() -> tempfile::TempDir {
    unpack_archive("nodes.tar.gz")
}

pub(crate) fn unpack_archive(name: &str) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/specimens")
        .join(name);
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive).arg("-C").arg(root.path());
    assert!(tar.status().unwrap().success());
    root
}

/// Without optimisation a set needs more stack than a test's thread has. The server runs on the
/// main thread, which has 8 MiB.
pub(crate) fn with_main_stack(test: fn()) {
    let thread = std::thread::Builder::new().stack_size(8 << 20).spawn(test);
    thread.unwrap().join().unwrap();
}

fn set(value: &str) -> Operation<'_> {
    Operation::Set(Bytes(value.as_bytes()))
}

fn members(words: &str) -> Vec<Bytes<'_>> {
    words.split(' ').map(|it| Bytes(it.as_bytes())).collect()
}

/// The strings of an answer, sorted.
fn read(node: &mut Node, key: &str, operation: Operation<'_>) -> String {
    let (Answer::List(mut values) | Answer::Set(mut values)) = perform(node, key, operation) else {
        panic!("{key} has another type");
    };
    values.sort();
    String::from_utf8(values.join(&b' ')).unwrap()
}

/// Connects the nodes, and returns the number of records that their repair sends.
fn repair(one: &mut Node, other: &mut Node) -> usize {
    one.sync().and(other.sync()).unwrap();
    let records = catch_up(one, other);
    one.sync().and(other.sync()).unwrap();
    one.disconnect(other.id);
    other.disconnect(one.id);
    records
}

#[tokio::test]
async fn the_program_serves_a_released_directory() {
    let root = unpack();
    let mut cluster = start(1).await;
    cluster.kill(0).await.unwrap();
    fs::remove_dir_all(cluster.directory(0)).unwrap();
    fs::rename(root.path().join("alone/1"), cluster.directory(0)).unwrap();
    cluster.restart(0).await.unwrap();
    let script = "
        DBSIZE -> :5
        MGET text count recounted retyped -> second -4294967291 2 word
        SMEMBERS set -> a c
        EXISTS gone-text gone-count gone-set -> :0
        SET text third -> +OK
        INCR count -> :-4294967290
        INCR gone-count -> :1
        SADD gone-set z -> :1
        SREM set a -> :1";
    talk(&cluster, 0, script).await;
    cluster.kill(0).await.unwrap();
    cluster.restart(0).await.unwrap();
    let script = "
        DBSIZE -> :7
        MGET text count recounted retyped gone-count -> third -4294967290 2 word 1
        SMEMBERS set -> c
        SMEMBERS gone-set -> z";
    talk(&cluster, 0, script).await;
}

#[test]
fn released_directories_keep_their_conflicts_and_their_roster() {
    with_main_stack(|| {
        let root = unpack();
        let mut nodes = PAIR.map(|number| open(root.path(), number));
        for node in &mut nodes {
            // The key `mixed` has two records.
            assert_eq!(node.store.live(), 7);
            assert_eq!(read(node, "text", Operation::Siblings), "east west");
            assert_eq!(read(node, "count", Operation::Siblings), "-4294967281");
            assert_eq!(read(node, "recounted", Operation::Siblings), "2");
            assert_eq!(read(node, "retyped", Operation::Siblings), "word");
            assert_eq!(read(node, "mixed", Operation::Siblings), "1 word");
            assert_eq!(read(node, "set", Operation::Members), "c d");
            let roster = node.meta.roster.0.iter();
            let roster = roster.map(|(id, it)| (id.number(), it.address.clone(), it.is_removed));
            let address = (0, "nowhere:1".to_owned());
            let expected = [(1, false), (2, true), (9, false)];
            assert!(roster.eq(expected.map(|(id, is_removed)| (id, address.clone(), is_removed))));
        }
        // The incarnations were stored too, or the nodes would refuse each other.
        let [one, other] = &mut nodes;
        assert_eq!(repair(one, other), 0);
        perform(other, "text", set("one"));
        assert!(repair(one, other) > 0);
        drop(nodes);
        let mut one = open(root.path(), 1);
        assert_eq!(read(&mut one, "text", Operation::Siblings), "one");
    });
}

#[test]
fn released_deletions_win_over_a_stale_copy() {
    with_main_stack(|| {
        let root = unpack();
        let [mut one, mut stale] = [1, 2].map(|number| open(root.path(), number));
        let keys = ["gone-text", "gone-count", "gone-set"];
        let exist = |node: &mut Node| keys.map(|key| perform(node, key, Operation::Exists));
        assert_eq!(exist(&mut stale), [1; 3].map(Answer::Integer));
        repair(&mut one, &mut stale);
        assert_eq!(exist(&mut one), [0; 3].map(Answer::Integer));
    });
}

fn write_values(node: &mut Node) {
    for (key, operation) in [
        ("text", set("first")),
        ("text", set("second")),
        ("count", Operation::Add(5)),
        ("count", Operation::Add(-(1 << 32))),
        ("recounted", Operation::Add(7)),
        ("recounted", Operation::Delete),
        ("recounted", Operation::Add(2)),
        ("set", Operation::Insert(members("a b c"))),
        ("set", Operation::Remove(members("b"))),
        ("retyped", Operation::Insert(members("x"))),
        ("retyped", set("word")),
        ("gone-text", set("x")),
        ("gone-count", Operation::Add(3)),
        ("gone-set", Operation::Insert(members("x y"))),
    ] {
        perform(node, key, operation);
        node.sync().unwrap();
    }
}

fn delete_values(node: &mut Node) {
    for key in ["gone-text", "gone-count", "gone-set"] {
        perform(node, key, Operation::Delete);
    }
    node.sync().unwrap();
}

#[test]
#[ignore = "writes the fixtures, which only release 2 may do"]
fn fixtures_are_written() {
    with_main_stack(|| {
        let root = tempfile::tempdir().unwrap();
        let mut alone = open(&root.path().join("alone"), 1);
        write_values(&mut alone);
        delete_values(&mut alone);

        let [mut west, mut stale, mut east] = [1, 2, 9].map(|number| open(root.path(), number));
        write_values(&mut west);
        repair(&mut west, &mut stale);
        repair(&mut west, &mut east);
        west.remove(id(2)).unwrap();
        delete_values(&mut west);
        perform(&mut west, "text", set("west"));
        perform(&mut east, "text", set("east"));
        perform(&mut west, "set", Operation::Remove(members("a c")));
        perform(&mut east, "set", Operation::Insert(members("c d")));
        perform(&mut east, "count", Operation::Add(10));
        perform(&mut west, "mixed", set("word"));
        perform(&mut east, "mixed", Operation::Add(1));
        repair(&mut west, &mut east);

        let to = PathBuf::from(std::env::var_os("SPECIMENS").expect("where to write them"));
        let mut shell = Command::new("sh");
        shell.args(["-c", "tar -cf - alone 1 2 9 | gzip -9n > \"$0\""]);
        shell.arg(to.join("nodes.tar.gz")).current_dir(root.path());
        assert!(shell.status().unwrap().success());
    });
}
