//! Version 1 of each stored format stays readable. See `specimens/README.md`.

use std::fs;
use std::path::Path;

use node_io::journal::{BLOCK_BYTES, Batch, Options, Recovery};
use node_io::snapshot::{Reader, Writer};
use node_io::testing::SimulatedDirectory;
use node_io::{ClusterId, Identity, Journal, NodeId, file};

fn identity() -> Identity {
    let mut identity = Identity::new("fixture", NodeId::new(3)).unwrap();
    (identity.cluster, identity.incarnation) = (Some(ClusterId::new(0xc1)), 0xfeed);
    identity
}

/// It ends in the second block.
fn snapshot() -> Vec<u8> {
    b"snapshot".repeat(8200)
}

fn options() -> Options {
    let mut options = Options::new();
    (options.segment_bytes, options.reserve_bytes) = (4 * BLOCK_BYTES, 0);
    options
}

fn fixture() -> SimulatedDirectory {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens/storage-1");
    let directory = SimulatedDirectory::new();
    for entry in fs::read_dir(path).unwrap().map(Result::unwrap) {
        let bytes = fs::read(entry.path()).unwrap();
        directory.put(entry.file_name().to_str().unwrap(), &bytes);
    }
    directory
}

#[test]
fn version_1_of_each_storage_format_opens_whole() {
    let mut directory = fixture();
    assert_eq!(Identity::load(&mut directory).unwrap(), Some(identity()));
    assert_eq!(file::load(&mut directory, "vote").unwrap().unwrap(), b"7\n");
    let mut reader = Reader::open(&mut directory, "snapshot").unwrap();
    let mut bytes = vec![0; reader.size() as usize];
    reader.read_at(&mut directory, 0, &mut bytes).unwrap();
    assert!(bytes == snapshot());
    let mut records = Vec::new();
    let (_, found) = Journal::open(directory, options(), |_, record| {
        records.push((record.stream, record.bytes.to_vec()));
    })
    .unwrap();
    let expected = [(1, b"base".to_vec()), (2, Vec::new()), (3, vec![3; 5000])];
    assert!(found == Recovery::Closed && records == expected);
}

#[test]
#[ignore = "writes the fixtures into the empty directory that SPECIMENS names"]
fn storage_fixtures_are_written() {
    let mut directory = SimulatedDirectory::new();
    identity().store(&mut directory).unwrap();
    file::store(&mut directory, "vote", b"7\n").unwrap();
    let mut writer = Writer::new("snapshot.tmp");
    writer.write(&mut directory, &snapshot()).unwrap();
    writer.finish(&mut directory, "snapshot").unwrap();
    let open = || {
        Journal::open(directory.clone(), options(), |_, _| {})
            .unwrap()
            .0
    };
    let (mut journal, mut batch) = (open(), Batch::new());
    batch.push(0, &[b"replaced"]);
    journal.append(&mut batch).unwrap();
    batch.push(1, &[b"base"]);
    journal.replace(&mut batch).unwrap();
    batch.push(2, &[]);
    batch.push(3, &[&[3; 5000]]);
    journal.append(&mut batch).unwrap();
    // A start after a crash stores the last batch a second time.
    open().close().unwrap();
    let path = std::env::var("SPECIMENS").unwrap();
    for (name, bytes) in directory.files() {
        fs::write(Path::new(&path).join(name), bytes).unwrap();
    }
}
