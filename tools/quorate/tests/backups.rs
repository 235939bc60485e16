//! Backups of a node: their paths, their streams, and what an interrupted one leaves.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, chown, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{env, fs, io};

use loopback::Process;
use raft_driver::server::Intent;
use tempfile::tempdir;

use crate::support::*;

const OUTGOING: &str = "outgoing-backup";

/// The counter of a cluster that begins with this backup.
fn restored(backup: &Path) -> u64 {
    let directory = tempdir().unwrap();
    let copy = builder(1, directory.path())
        .listen(address())
        .intent(Intent::Copy);
    let copy = copy.restore(backup, Counter::default()).unwrap();
    copy.read(|counter| counter.0).wait().unwrap()
}

#[test]
fn a_backup_goes_to_a_path_relative_to_the_caller_or_to_the_standard_output() {
    let root = tempdir().unwrap();
    let data = &root.path().join("data");
    let _node = single_node(data, 7);

    let printed = success(
        command(data, "backup file")
            .current_dir(&root)
            .output()
            .unwrap(),
    );
    let file = root.path().join("file").canonicalize().unwrap();
    assert_eq!(
        String::from_utf8(printed).unwrap(),
        format!("wrote the backup {}\n", file.display())
    );
    assert_eq!(restored(&file), 7);

    let streamed = root.path().join("streamed");
    fs::write(
        &streamed,
        success(command(data, "backup -").output().unwrap()),
    )
    .unwrap();
    assert_eq!(restored(&streamed), 7);
    assert!(!data.join(OUTGOING).exists());

    let missing = command(data, "backup missing/file")
        .current_dir(&root)
        .output();
    assert_failure(&missing.unwrap(), 1, "the backup was not written");
}

#[test]
fn a_backup_replaces_a_regular_file_and_no_pipe_link_or_file_of_the_node() {
    let root = tempdir().unwrap();
    let at = |name| root.path().join(name);
    let _node = single_node(&at("data"), 7);
    let back_up = |words: &str| {
        let mut call = command(&at("data"), &format!("backup {words}"));
        call.current_dir(&root).output().unwrap()
    };
    fs::write(at("file"), "old").unwrap();
    symlink("file", at("link")).unwrap();
    success(Command::new("mkfifo").arg(at("pipe")).output().unwrap());

    symlink(".", at("loop")).unwrap();
    for words in ["pipe", "link", "loop", "pipe --by-node", "link --by-node"] {
        assert_failure(&back_up(words), 1, "use `backup -`");
    }
    for words in ["data/lock", "data/new", "data"] {
        assert_failure(&back_up(words), 1, "in the directory of a node");
    }
    assert_failure(&back_up("."), 1, "not of a directory");
    assert!(at("link").is_symlink() && at("pipe").metadata().unwrap().file_type().is_fifo());
    assert_eq!(fs::read(at("file")).unwrap(), b"old");

    for words in ["file", "file --by-node"] {
        success(back_up(words));
        assert_eq!((restored(&at("file")), mode(&at("file"))), (7, 0o600));
    }
    assert_eq!(names(root.path()), ["data", "file", "link", "loop", "pipe"]);
}

#[test]
fn root_gives_a_backup_the_owner_of_the_data_directory() {
    let root = tempdir().unwrap();
    let (data, saved) = (&root.path().join("data"), &root.path().join("saved"));
    let _host = single_host(data, &["a"]);
    // Any other user cannot give the directory away, and keeps the files.
    let _ = chown(data, Some(12345), Some(54321));
    succeeds(data, &format!("backup {}", saved.display()));

    let owner = |path: &Path| path.metadata().map(|it| (it.uid(), it.gid())).unwrap();
    assert_eq!((owner(saved), mode(saved)), (owner(data), 0o700));
    for name in ["a.counter.backup", "host-1.groups"] {
        let file = &saved.join(name);
        assert_eq!((owner(file), mode(file)), (owner(data), 0o600));
    }
}

#[test]
fn a_stream_that_cannot_be_written_fails() {
    let root = tempdir().unwrap();
    let _node = single_node(root.path(), 7);
    let (reader, writer) = io::pipe().unwrap();
    drop(reader);
    // A child that another test is starting may hold a copy of the reader for a moment.
    wait_until(|| io::Write::write(&mut &writer, b"x").is_err());
    let output = command(root.path(), "backup -").stdout(writer).output();
    assert_failure(&output.unwrap(), 1, "incomplete");
    wait_until(|| !root.path().join(OUTGOING).exists());
}

#[test]
fn the_files_of_a_killed_backup_go_with_the_next_backup_and_the_next_start() {
    // The test runs itself as the node that is killed, whose backups never end.
    if let Some(data) = env::var_os("KILLED_NODE") {
        let _node = single_node(data.as_ref(), 7);
        READS_HANG.store(true, Ordering::Relaxed);
        eprintln!("backups hang");
        io::stdin().read_line(&mut String::new()).unwrap();
        std::process::exit(0);
    }
    let (root, backups) = (tempdir().unwrap(), tempdir().unwrap());
    let (data, other) = (&root.path().join("data"), &root.path().join("other"));
    let mut itself = Command::new(env::current_exe().unwrap());
    itself.args(["the_files_of_a_killed_backup", "--nocapture"]);
    itself.stderr(Stdio::piped());
    let mut node = Process::spawn_piped(itself.env("KILLED_NODE", data)).unwrap();
    node.await_log(&["backups hang"], Duration::from_secs(120))
        .unwrap();
    let back_up = |directory, name: &str| {
        let mut call = command(directory, &format!("backup {name}"));
        call.current_dir(&backups).stdout(Stdio::piped());
        call.stderr(Stdio::piped()).spawn().unwrap()
    };

    let to_file = back_up(data, "monday --by-node");
    wait_until(|| names(backups.path()).concat().contains(".check."));
    let partial = names(backups.path()).remove(0);
    let to_stream = back_up(data, "-");
    wait_until(|| data.join(OUTGOING).exists());
    fails(data, "backup -", 1, "another backup");

    // The file of a backup that still runs is left alone, however long that takes.
    age(&backups.path().join(&partial));
    let _other = single_node(other, 1);
    success(back_up(other, "other").wait_with_output().unwrap());
    assert_eq!(names(backups.path()), [&partial, "other"]);

    node.crash();
    for call in [to_file, to_stream] {
        assert_failure(&call.wait_with_output().unwrap(), 4, "before it answered");
    }
    fails(data, "status", 3, "its node has ended");

    let _node = single_node(data, 0);
    assert!(!data.join(OUTGOING).exists());
    success(back_up(data, "tuesday").wait_with_output().unwrap());
    assert_eq!(names(backups.path()), ["other", "tuesday"]);
}
