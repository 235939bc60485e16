//! The demo as people run it. It fails by itself if a ledger differs from what the clerk was told.

mod refusals;
mod stored;
mod support;

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};

fn demo(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_treasury"));
    command.arg("demo").args(arguments).output().unwrap()
}

/// The rows of the three honest members.
fn rows(liar: &str, lie: &str) -> Vec<Vec<String>> {
    let output = demo(&["--liar", liar, "--lie", lie]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    let table = text
        .lines()
        .skip_while(|line| !line.starts_with("member   vault"));
    let rows: Vec<Vec<String>> = table
        .skip(1)
        .take(3)
        .map(|row| row.split_whitespace().map(String::from).collect())
        .collect();
    assert_eq!(rows.len(), 3, "{text}");
    for row in &rows {
        assert!(
            row[0] != liar && row[1..6] == ["50", "360", "370", "220", "0"],
            "{text}"
        );
    }
    rows
}

#[test]
fn a_primary_that_lies_is_replaced_and_all_honest_ledgers_are_the_same() {
    for lie in ["two-faced", "Thief", "silent"] {
        assert!(rows("0", lie).iter().all(|row| row[6] != "0"), "{lie}");
    }
}

#[test]
fn a_backup_that_lies_changes_no_ledger() {
    for (liar, lie) in [("1", "two-faced"), ("3", "thief")] {
        rows(liar, lie);
    }
}

/// Member 3 is killed and restarted half-way, so it needs its peers' answers twice.
#[test]
fn a_member_that_accuses_all_others_of_lost_state_stops_none() {
    rows("1", "accuser");
}

#[test]
fn an_interrupted_demo_removes_the_secrets_of_its_members() {
    for signal in ["-INT", "-TERM", "-HUP"] {
        let directory = tempfile::tempdir().unwrap();
        let files = || directory.path().read_dir().unwrap().count();
        let mut demo = Command::new(env!("CARGO_BIN_EXE_treasury"))
            .args(["demo", "--payments", "10000"])
            .env("TMPDIR", directory.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // The first line comes when all members have started.
        let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines();
        lines.next().unwrap().unwrap();
        assert_eq!(files(), 1);
        let kill = format!("kill {signal} {}", demo.id());
        assert!(
            Command::new("sh")
                .args(["-c", &kill])
                .status()
                .unwrap()
                .success()
        );
        lines.for_each(drop);
        let output = demo.wait_with_output().unwrap();
        assert_eq!((output.status.code(), files()), (Some(1), 0), "{signal}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("interrupted"));
    }
}

#[test]
fn a_liar_that_is_no_member_is_refused() {
    let output = demo(&["--liar", "4"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--liar"));
}
