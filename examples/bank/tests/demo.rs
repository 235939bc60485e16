//! Real processes.

use std::process::{Command, Stdio};

use bank::audit::TOTAL;

#[slow]
#[test]
fn demonstration_keeps_every_promise() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bank"));
    let output = command.args(["demo", "--quick"]).stdin(Stdio::null());
    let output = output.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{errors}");
    let sum = format!("All accounts together hold {TOTAL}, the same as at the beginning.");
    assert!(text.contains(&sum), "{text}");
    let is_narrow = |line: &str| line.chars().count() <= 80;
    assert!(text.lines().all(is_narrow), "{text}");
}
