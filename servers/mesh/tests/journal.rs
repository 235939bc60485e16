//! What a crash and a bad disk leave of a journal.

use std::fs;
use std::path::Path;

use mesh::journal::Journal;

fn open(directory: &Path) -> anyhow::Result<(Journal, String)> {
    let mut text = String::new();
    let journal = Journal::open(directory, |frames| {
        text += str::from_utf8(frames)?;
        Ok(())
    })?;
    Ok((journal, text))
}

/// Stores each word as a batch. Returns the file without its zeros, and where the last batch begins.
fn write(directory: &Path, words: &[&str]) -> (Vec<u8>, usize) {
    let (mut journal, mut last) = (open(directory).unwrap().0, 0);
    for word in words {
        last = journal.written() as usize;
        journal.push(word.as_bytes());
        journal.sync().unwrap();
    }
    let mut file = fs::read(directory.join("journal-1")).unwrap();
    file.truncate(journal.written() as usize);
    (file, last)
}

#[test]
fn a_torn_last_batch_is_dropped_and_the_journal_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let (file, last) = write(directory.path(), &["one ", "two"]);
    for (len, zeros) in (last..file.len()).zip([0, 40].into_iter().cycle()) {
        let torn = [&file[..len], &vec![0; zeros]].concat();
        fs::write(directory.path().join("journal-1"), torn).unwrap();
        write(directory.path(), &["3"]);
        assert_eq!(open(directory.path()).unwrap().1, "one 3", "{len}");
    }
}

#[test]
fn damage_before_the_last_batch_is_refused_and_the_file_is_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal-1");
    let (file, last) = write(directory.path(), &["one ", "two"]);
    for place in 0..last {
        let mut damaged = file.clone();
        damaged[place] ^= 0x40;
        fs::write(&path, &damaged).unwrap();
        assert!(open(directory.path()).is_err(), "{place}");
        assert_eq!(fs::read(&path).unwrap(), damaged);
    }
}

#[test]
fn a_crash_while_the_journal_is_rewritten_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &["old "]);
    let (mut journal, _) = open(directory.path()).unwrap();
    journal.begin_file().unwrap();
    journal.push(b"new");
    journal.sync().unwrap();
    drop(journal);
    let (mut journal, text) = open(directory.path()).unwrap();
    assert_eq!(text, "old new");
    journal.drop_older_files().unwrap();
    drop(journal);
    assert_eq!(open(directory.path()).unwrap().1, "new");
}

#[test]
fn a_starting_child_process_kept_the_directory_locked() {
    let directory = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        let children = scope.spawn(|| {
            for _ in 0..200 {
                std::process::Command::new("true").status().unwrap();
            }
        });
        while !children.is_finished() {
            drop(open(directory.path()).unwrap());
        }
    });
}
