//! `Folder`, on real files.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;

use harness::bytes::Bytes;
use harness::journal_histories::small_options;
use node_io::journal::{Batch, Recovery};
use node_io::testing::SimulatedDirectory;
use node_io::{Directory, Folder, Journal, file};

use crate::seeds::{each_seed, noise};

#[test]
fn a_directory_stays_locked_until_its_last_clone_is_dropped() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("cluster/n1");
    let clone = Folder::open(&path).unwrap().clone();
    let error = Folder::open(&path).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ResourceBusy);
    assert!(error.to_string().contains(path.to_str().unwrap()));
    drop(clone);
    assert_eq!(Folder::open(&path).unwrap().path(), path);
}

#[test]
#[cfg(unix)]
fn a_starting_child_process_does_not_keep_the_directory_locked() {
    let directory = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        let children = scope.spawn(|| {
            for _ in 0..200 {
                std::process::Command::new("true").status().unwrap();
            }
        });
        while !children.is_finished() {
            drop(Folder::open(directory.path()).unwrap());
        }
    });
}

#[test]
fn an_unlocked_folder_creates_nothing_and_excludes_no_process() {
    let root = tempfile::tempdir().unwrap();
    let mut unlocked = Folder::unlocked(root.path());
    assert!(unlocked.names().unwrap().is_empty());
    let _locked = Folder::open(root.path()).unwrap();
    file::store(&mut unlocked, "backup", b"a").unwrap();
    assert!(Folder::unlocked("").len("Cargo.toml").unwrap().is_some());
}

#[test]
#[cfg(unix)]
fn only_the_owner_can_read_the_files_of_a_private_folder() {
    use std::os::unix::fs::PermissionsExt as _;
    let root = tempfile::tempdir().unwrap();
    let mut folder = Folder::open(root.path()).unwrap().private().clone();
    let left = root.path().join("old.tmp");
    fs::write(&left, "left by a crash").unwrap();
    fs::set_permissions(left, fs::Permissions::from_mode(0o666)).unwrap();
    for name in ["new", "old"] {
        file::store(&mut folder, name, b"secret").unwrap();
        let mode = fs::metadata(root.path().join(name))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}

#[test]
fn a_file_that_a_clone_has_renamed_is_not_written_again() {
    let root = tempfile::tempdir().unwrap();
    let mut folder = Folder::open(root.path()).unwrap();
    folder.write("draft", 0, b"first").unwrap();
    file::publish(&mut folder.clone(), "draft", "final").unwrap();
    folder.write("draft", 0, b"second").unwrap();
    assert_eq!(fs::read(root.path().join("final")).unwrap(), b"first");
    assert_eq!(fs::read(root.path().join("draft")).unwrap(), b"second");
}

#[test]
fn publishing_a_missing_file_keeps_the_good_one() {
    let root = tempfile::tempdir().unwrap();
    let mut folder = Folder::open(root.path()).unwrap();
    file::replace(&mut folder, "final", b"good").unwrap();
    file::publish(&mut folder, "missing", "final").unwrap_err();
    assert_eq!(file::read(&mut folder, "final").unwrap().unwrap(), b"good");
}

#[test]
fn the_simulated_directory_behaves_as_a_real_one() {
    each_seed(10, |seed| {
        let root = tempfile::tempdir().unwrap();
        let (mut real, mut simulated) = (Folder::unlocked(root.path()), SimulatedDirectory::new());
        for choices in noise(seed, 500).chunks(5) {
            let call = |directory: &mut dyn Directory| {
                let mut bytes = Bytes::new(choices);
                let [name, other] = [(); 2].map(|()| ["a", "b", "c"][bytes.below(3)]);
                let offset = [0, 0, 3, 5000][bytes.below(4)];
                let mut data = vec![choices[0]; 1 + bytes.below(99)];
                let called = match bytes.below(7) {
                    0..=2 => directory.write(name, offset, &data),
                    3 => directory.read(name, offset, &mut data),
                    4 => directory.rename(name, other),
                    5 => directory.remove(name),
                    _ if directory.len(name).unwrap().is_some() => directory.sync(name),
                    _ => directory.sync_names(),
                };
                called.map(|()| data).map_err(|error| error.kind())
            };
            assert_eq!(call(&mut real), call(&mut simulated));
            let read = |name: String| (name.clone(), fs::read(root.path().join(name)).unwrap());
            let files: BTreeMap<_, _> = real.names().unwrap().into_iter().map(read).collect();
            assert!(files == simulated.files());
        }
    });
}

#[test]
fn a_journal_on_real_files_rolls_recycles_and_restarts() {
    let root = tempfile::tempdir().unwrap();
    let (mut model, mut expected) = (Vec::new(), Recovery::Created);
    for round in 0..6 {
        let (folder, mut shown) = (Folder::open(root.path()).unwrap(), Vec::new());
        let (mut journal, found) = Journal::open(folder, small_options(), |_, record| {
            shown.push(record.bytes.to_vec());
        })
        .unwrap();
        assert!(found == expected && shown == model, "round {round}");
        let mut reader = journal.clone();
        for index in 0..8 {
            let (record, mut batch) =
                (noise(round * 8 + index, 900 * index as usize), Batch::new());
            batch.push(0, &[&record]);
            let position = journal.append(&mut batch).unwrap();
            let read = reader.read(position).unwrap();
            assert!(read.records().next().unwrap().bytes == record);
            if index == 5 {
                journal.drop_before(position).unwrap();
                model.clear();
            }
            model.push(record);
        }
        expected = Recovery::Crashed;
        if round % 2 == 0 {
            journal.close().unwrap();
            expected = Recovery::Closed;
        }
    }
    assert!(!root.path().join("segment-0000000001").exists());
}

#[test]
#[cfg(unix)]
fn new_directories_are_private_and_existing_ones_are_closed_to_other_users() {
    use std::os::unix::fs::PermissionsExt as _;
    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    let mode = |name| fs::metadata(path(name)).unwrap().permissions().mode() & 0o777;
    fs::create_dir(path("empty")).unwrap();
    fs::create_dir(path("old")).unwrap();
    fs::write(path("old/lock"), "").unwrap();
    for (name, mode) in [("old", 0o755), ("old/lock", 0o644)] {
        fs::set_permissions(path(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    // A new file shows which of the group's rights the umask allows.
    fs::write(path("model"), "").unwrap();

    for name in ["new", "empty", "old"] {
        Folder::open(path(name))
            .unwrap()
            .write("data", 0, b"1")
            .unwrap();
    }
    Folder::unlocked(path("old"))
        .write("backup", 0, b"1")
        .unwrap();
    assert_eq!(mode("new"), 0o700);
    assert_eq!(
        ["new/data", "empty/data", "old/backup"].map(mode),
        [0o600; 3]
    );
    assert_eq!(mode("old"), 0o750);
    assert_eq!(mode("old/data"), mode("model") & 0o640);
}

#[test]
#[cfg(unix)]
fn in_a_shared_directory_only_the_files_that_the_node_writes_are_closed() {
    use std::os::unix::fs::PermissionsExt as _;
    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    let mode = |name| fs::metadata(path(name)).unwrap().permissions().mode() & 0o7777;
    fs::create_dir(path("shared")).unwrap();
    fs::write(path("shared/data"), "").unwrap();
    fs::write(path("shared/foreign"), "").unwrap();
    let names = ["shared", "shared/foreign", "shared/data"];
    for (name, mode) in names.into_iter().zip([0o1777, 0o644, 0o644]) {
        fs::set_permissions(path(name), fs::Permissions::from_mode(mode)).unwrap();
    }

    let mut folder = Folder::open(path("shared")).unwrap();
    folder.write("data", 0, b"secret").unwrap();
    assert_eq!(names.map(mode), [0o1777, 0o644, 0o640]);
}

#[test]
#[cfg(unix)]
fn a_private_file_begins_empty_and_only_its_owner_can_read_it() {
    use std::os::unix::fs::MetadataExt as _;
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("backup");
    for _ in 0..2 {
        let created = node_io::private::create_file(&path)
            .unwrap()
            .metadata()
            .unwrap();
        assert_eq!((created.len(), created.mode() & 0o777), (0, 0o600));
        fs::write(&path, "old").unwrap();
    }
}

#[test]
#[cfg(unix)]
fn a_path_that_is_no_directory_is_not_taken_for_an_empty_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut folder = Folder::unlocked(file.path());
    assert_eq!(
        folder.len("vote").unwrap_err().kind(),
        ErrorKind::NotADirectory
    );
    assert_eq!(
        folder.sync("vote").unwrap_err().kind(),
        ErrorKind::NotADirectory
    );
    assert!(Folder::open(file.path()).is_err());
}

#[test]
fn a_text_file_may_have_4_mib() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(4 << 20).unwrap();
    assert_eq!(node_io::text::read(file.path()).unwrap().len(), 4 << 20);
}
