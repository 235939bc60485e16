//! Data directories in each format that was ever written: the current program reads all of them
//! and keeps paying. `tests/specimens/README.md` says how they were made.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use treasury::MEMBERS;

use crate::support::{Member, Treasury, copy};

/// Payee, amount and result. The snapshots hold the first four, the journals the others.
const PAYMENTS: [(u8, u32, &str); 6] = [
    (0, 300, "released"),
    (1, 200, "released"),
    (2, 600, "refused"),
    (3, 1, "released"),
    (2, 150, "released"),
    (0, 40, "released"),
];

#[test]
fn released_directories_keep_their_ledgers_and_take_more_payments() {
    let root = continue_from("tests/specimens");
    let secret = root.path().join("member-0/secret");
    assert!(fs::read(&secret).unwrap().starts_with(b"node-io secret"));
    let mode = fs::metadata(secret).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn directories_with_numbered_records_keep_their_ledgers_and_take_more_payments() {
    continue_from("tests/specimens/numbered");
}

fn continue_from(fixtures: &str) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join(fixtures);
    for name in (0..MEMBERS).map(|me| format!("member-{me}")) {
        copy(&fixtures.join(&name), &root.path().join(&name));
    }
    let mut treasury = Treasury::start(root.path());
    treasury.assert_ledgers(6, [340, 200, 150, 1]);
    treasury.pay(7, (1, 310, "refused"));
    treasury.pay(8, (1, 300, "released"));
    treasury.pay(9, (3, 9, "released"));
    treasury.assert_ledgers(9, [340, 500, 150, 10]);
    drop(treasury);
    Treasury::start(root.path()).assert_ledgers(9, [340, 500, 150, 10]);
    root
}

#[test]
#[ignore = "writes the fixtures, which only the commit that introduces their format may do"]
fn fixtures_are_written() {
    let to = PathBuf::from(env::var_os("SPECIMENS").expect("where to write them"));
    let mut treasury = Treasury::start(&to);
    for (number, payment) in (1..).zip(PAYMENTS) {
        treasury.pay(number, payment);
    }
    treasury.assert_ledgers(6, [340, 200, 150, 1]);
    treasury.members.iter_mut().for_each(Member::shut_down);
}
