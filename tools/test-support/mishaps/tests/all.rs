//! The harness passes a sound program, and fails stand-ins that have planted bugs.

#![cfg(target_os = "linux")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

/// Runs a row against a script that stands in for the service. The script gets the real service as
/// `$SERVICE` and the data directory as `$2`. Returns the exit code and the output of the harness.
fn run(row: &str, script: &str) -> (Option<i32>, String) {
    let scratch = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let stand_in = scratch.path().join("service-kv");
    fs::write(&stand_in, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(&stand_in, fs::Permissions::from_mode(0o755)).unwrap();
    let mut harness = Command::new(env!("CARGO_BIN_EXE_mishaps"));
    harness
        .args([row, "service-kv", "--programs"])
        .arg(scratch.path());
    let service = Path::new(harness.get_program()).with_file_name("service-kv");
    harness.env("SERVICE", service);
    let output = harness.env("TMPDIR", scratch.path()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code(), text.unwrap())
}

#[test]
#[ignore = "needs service-kv, which the step `mishaps` builds"]
fn a_stand_in_that_is_sound_passes() {
    let (code, output) = run("sigkill", r#"exec "$SERVICE" "$@""#);
    assert_eq!(code, Some(0), "{output}");
    assert!(output.contains("1 passed"), "{output}");
}

#[test]
#[ignore = "needs service-kv, which the step `mishaps` builds"]
fn a_stand_in_that_forgets_its_data_at_each_start_fails() {
    let (code, output) = run("sigkill", r#"rm -rf "${2:?}"; exec "$SERVICE" "$@""#);
    assert_eq!(code, Some(1), "{output}");
    assert!(
        output.contains("acknowledged writes, first number"),
        "{output}"
    );
    assert!(output.contains("replay: cargo xtask mishaps sigkill service-kv"));
}

#[test]
#[ignore = "needs service-kv, which the step `mishaps` builds"]
fn a_stand_in_that_stops_without_a_cure_fails() {
    let script = r#"case "$*" in *--join*) echo "in use by another process" >&2; exit 1; esac
        exec "$SERVICE" "$@""#;
    let (code, output) = run("same-directory", script);
    assert_eq!(code, Some(1), "{output}");
    assert!(
        output.contains("without naming both cause and cure"),
        "{output}"
    );
}

#[test]
fn a_missing_program_is_skipped_and_does_not_pass() {
    let empty = tempfile::tempdir().unwrap();
    let mut harness = Command::new(env!("CARGO_BIN_EXE_mishaps"));
    harness
        .args(["sigkill", "mesh", "--programs"])
        .arg(empty.path());
    let output = harness.output().unwrap();
    assert_eq!(output.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&output.stdout).contains("SKIPPED"));
}
