//! How `mesh demo` finds the program `kv`. The mock of kv fails with its own path in the message.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");

fn mock(name: &str) -> PathBuf {
    Path::new(PACKAGE).join("tests/mocks").join(name)
}

/// A target directory with only `debug/mesh`, and its demo with an empty environment.
fn demo() -> (TempDir, Command) {
    let target = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mesh = target.path().join("debug/mesh");
    fs::create_dir(target.path().join("debug")).unwrap();
    fs::hard_link(env!("CARGO_BIN_EXE_mesh"), &mesh).unwrap();
    let mut command = Command::new(mesh);
    command.args(["demo", "--seconds", "1"]).env_clear();
    (target, command)
}

/// The standard error of a demo that fails.
fn failure(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn without_kv_the_demo_shows_mesh_and_says_how_to_get_kv() {
    let (_target, mut command) = demo();
    // The cargo of another package is not asked to build anything.
    command.env("CARGO", mock("cargo"));
    command.env("CARGO_MANIFEST_DIR", mock("unrelated"));
    let output = command.env("PATH", mock("unrelated")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains("--kv PROGRAM"), "{text}");
    assert!(
        text.ends_with("No acknowledged write was lost.\n"),
        "{text}"
    );
}

#[test]
fn the_option_is_not_replaced_by_a_kv_beside_mesh() {
    let (target, mut command) = demo();
    symlink(mock("ours/kv"), target.path().join("debug/kv")).unwrap();
    let error = failure(command.arg("--kv").arg(target.path().join("missing")));
    assert!(error.contains("there is no program"), "{error}");
}

#[test]
fn kv_is_found_on_the_path_behind_an_unrelated_program() {
    let (_target, mut command) = demo();
    let path = std::env::join_paths([mock("unrelated"), mock("ours")]).unwrap();
    let error = failure(command.env("PATH", path));
    let expected = format!("mock kv at {}", mock("ours/kv").display());
    assert!(error.contains(&expected), "{error}");
}

#[test]
fn cargo_run_builds_kv_beside_mesh_and_prefers_it_to_the_path() {
    let (target, mut command) = demo();
    command.env("CARGO", mock("cargo"));
    command.env("CARGO_MANIFEST_DIR", PACKAGE);
    command.env("CARGO_PKG_NAME", "mesh");
    let error = failure(command.env("PATH", mock("ours")));
    let build = "mock cargo build --bin kv --profile dev ";
    assert!(error.contains(build), "{error}");
    let built = target.path().canonicalize().unwrap().join("debug/kv");
    let expected = format!("mock kv at {}", built.display());
    assert!(error.contains(&expected), "{error}");
}
