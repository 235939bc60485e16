//! Recordings of one release, replayed by another.

use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use raft_driver::server::{Context, InMemory, SnapshotReader, StateMachine};
use raft_driver::testing::{DifferenceKind, record, replay, replay_by};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::account::Account;
use super::fields::{Anonymous, Extended, Renamed, SetIfAbsent, User, set};
use crate::common::assert_says;

const AMOUNTS: [i64; 3] = [5000, -100, -800];

fn recorded<S>(commands: &[S::Command]) -> TempDir
where
    S: StateMachine<Command: Debug, Answer: Debug> + Default,
{
    let directory = tempfile::tempdir().unwrap();
    assert!(record(&directory, "1.0", S::default, commands).unwrap());
    directory
}

#[track_caller]
fn assert_finds<S>(directory: impl AsRef<Path>, kind: DifferenceKind, applied: usize, text: &str)
where
    S: StateMachine<Answer: PartialEq + Debug> + Default + PartialEq + Debug,
{
    let difference = replay(directory, S::default).unwrap_err();
    assert_eq!(
        (difference.kind, difference.applied),
        (kind, applied),
        "{difference}"
    );
    assert_says(difference, text);
}

#[test]
fn the_first_command_with_another_answer_is_named() {
    let directory = recorded::<Account<0>>(&AMOUNTS);
    record(&directory, "2.0", Account::<1>::default, &AMOUNTS).unwrap();
    replay(&directory, Account::<2>::default).unwrap();

    let text = "1.0.recording\", at commands[2], which is -800, this program gives another answer";
    assert_finds::<Account<1, false>>(&directory, DifferenceKind::ChangedRule, 3, text);
    assert_finds::<Account<0>>(&directory, DifferenceKind::Recording, 0, "has version 1");
}

/// `Account<0>` with another name for its balance, and a count of its withdrawals.
#[derive(Default, Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Counted<const FROM_VERSION: u8, const VERSION: u8 = 1> {
    cents: i64,
    withdrawals: u64,
}

impl<const FROM_VERSION: u8, const V: u8> InMemory for Counted<FROM_VERSION, V> {
    type Command = i64;
    type Answer = (bool, u8);
    const VERSION: u8 = V;

    fn apply(&mut self, amount: i64, context: &Context) -> (bool, u8) {
        self.withdrawals += u64::from(amount < 0 && context.version >= FROM_VERSION);
        self.cents += if amount >= -100 { amount } else { 0 };
        (amount >= -100, context.version)
    }

    fn upgrade(mut snapshot: SnapshotReader) -> std::io::Result<Self> {
        let Account::<0> { balance } = snapshot.value()?;
        Ok(Counted {
            cents: balance,
            withdrawals: 0,
        })
    }
}

#[test]
fn the_first_command_with_another_effect_is_named() {
    let directory = recorded::<Account<0>>(&AMOUNTS);
    replay(&directory, Counted::<1>::default).unwrap();
    let text = "which is -100, the recorded snapshot gives one state";
    assert_finds::<Counted<0>>(&directory, DifferenceKind::ChangedRule, 2, text);

    replay_by(&directory, Counted::<0>::default, |it| it.cents).unwrap();
    replay_by(&directory, Counted::<0>::default, |it| it.withdrawals).unwrap_err();
}

#[test]
fn the_first_lost_field_is_named() {
    let directory = recorded::<User>(&[set()]);
    replay(&directory, Extended::default).unwrap();
    replay(&directory, Anonymous::default).unwrap();
    let text = "ignores the field `mail` of `Renamed` in the recorded snapshot";
    assert_finds::<Renamed>(&directory, DifferenceKind::LostField, 1, text);

    let commands = [false, true].map(|if_absent| SetIfAbsent {
        address: String::new(),
        if_absent,
    });
    let text = "ignores the field `if_absent` of `Set` in the recorded command";
    assert_finds::<User>(
        recorded::<Extended>(&commands),
        DifferenceKind::LostField,
        2,
        text,
    );
}

/// Keeps its commands as they are.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct List<T>(Vec<T>);

impl<T> Default for List<T> {
    fn default() -> Self {
        List(Vec::new())
    }
}

impl<T: Clone + Serialize + serde::de::DeserializeOwned + Send + 'static> InMemory for List<T> {
    type Command = T;
    type Answer = ();

    fn apply(&mut self, item: T, _: &Context) {
        self.0.push(item);
    }
}

#[test]
fn a_lost_field_of_a_tagged_type_is_named_and_an_alias_is_not() {
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged<T> {
        User(T),
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Aliased {
        #[serde(alias = "mail")]
        email: Option<String>,
    }

    let users = ["{}", r#"{"mail": "a@example.org"}"#];
    let users = users.map(|json| Tagged::User(serde_json::from_str::<User>(json).unwrap()));
    let directory = recorded::<List<Tagged<User>>>(&users);
    replay(&directory, List::<Tagged<User>>::default).unwrap();
    replay(&directory, List::<Tagged<Aliased>>::default).unwrap();
    let text = "ignores the field `mail` of `";
    assert_finds::<List<Tagged<Renamed>>>(&directory, DifferenceKind::LostField, 2, text);

    let directory = recorded::<List<User>>(&users.map(|Tagged::User(user)| user));
    replay(&directory, List::<Anonymous>::default).unwrap();
}

#[test]
fn flattening_a_struct_with_bytes_changes_nothing() {
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Upload<B> {
        bytes: B,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Flattened<B> {
        #[serde(flatten)]
        upload: Upload<B>,
    }

    let directory = recorded::<List<Upload<Vec<u8>>>>(&[Upload { bytes: vec![1, 2] }]);
    replay(&directory, List::<Flattened<Vec<u8>>>::default).unwrap();
    // A `CString` reads a byte string and a sequence, as the types of `serde_bytes` do.
    replay(&directory, List::<Flattened<std::ffi::CString>>::default).unwrap();
}

#[test]
fn a_command_or_a_snapshot_that_cannot_be_decoded_is_named() {
    let directory = recorded::<Account<0>>(&AMOUNTS);
    let text = "which is 5000, this program cannot read the recorded command";
    assert_finds::<User>(&directory, DifferenceKind::Unreadable, 1, text);
    let text = "before the first command, this program cannot read the recorded snapshot";
    assert_finds::<Counted<1, 0>>(&directory, DifferenceKind::Unreadable, 0, text);
}

#[test]
fn a_recording_is_never_replaced_and_other_files_are_left_alone() {
    let directory = recorded::<Account<0>>(&AMOUNTS);
    let file = directory.path().join("1.0.recording");
    let bytes = fs::read(&file).unwrap();
    assert!(!record(&directory, "1.0", Account::<1>::default, &[1]).unwrap());
    assert_eq!(fs::read(&file).unwrap(), bytes);
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);

    for other in ["README.md", ".DS_Store", "._1.0.recording"] {
        fs::write(directory.path().join(other), "text").unwrap();
    }
    replay(&directory, Account::<0>::default).unwrap();
    for name in ["", "../up", ".hidden"] {
        let refused = record(&directory, name, Account::<0>::default, &[]).unwrap_err();
        assert_says(refused, "cannot name a file");
    }
    let refused = record(&directory, "2.0", Account::<0>::default, &[]).unwrap_err();
    assert_says(refused, "at least one command");
}

#[test]
fn a_replay_fails_without_a_whole_recording() {
    let directory = recorded::<Account<0>>(&AMOUNTS);
    let file = directory.path().join("1.0.recording");
    let assert_refused =
        |path: &Path, text| assert_finds::<Account<0>>(path, DifferenceKind::Recording, 0, text);

    let bytes = fs::read(&file).unwrap();
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped, &bytes[..at]] {
            fs::write(&file, damaged).unwrap();
            assert_refused(directory.path(), "is damaged");
        }
    }
    fs::remove_file(&file).unwrap();
    assert_refused(directory.path(), "has no file");
    assert_refused(&file, "cannot be read");
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens/recordings")
}

#[test]
fn the_stored_recording_is_replayed_and_keeps_its_bytes() {
    replay(fixtures(), Account::<1>::default).unwrap();
    assert_finds::<Account<1, false>>(fixtures(), DifferenceKind::ChangedRule, 3, "-800");

    let read = |directory: &Path| fs::read(directory.join("1.0.recording")).unwrap();
    assert_eq!(
        read(recorded::<Account<0>>(&AMOUNTS).path()),
        read(&fixtures())
    );
}

raft_only! {
    #[test]
    #[ignore = "writes the fixtures, which never change"]
    fn recording_fixture_is_written() {
        let to = crate::common::new_fixtures().join("recordings");
        record(to, "1.0", Account::<0>::default, &AMOUNTS).unwrap();
    }
}
