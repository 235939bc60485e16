//! Turns libFuzzer's report of a failing input into the command that replays it.

use std::io::{self, BufRead as _, BufReader, Write};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};

use crate::tools;

/// libFuzzer saves failing inputs here, in a folder for each target.
pub(super) const ARTIFACTS: &str = "fuzz/artifacts/";

/// How to replay the failing input that this line of libFuzzer's output names, if it names one.
pub(crate) fn replay_advice(line: &str) -> Option<String> {
    let (_, path) = line.trim_end().split_once("Test unit written to ")?;
    let (target, file) = path.strip_prefix(ARTIFACTS)?.split_once('/')?;
    // libFuzzer also saves slow inputs, which are no failures.
    if file.starts_with("slow-unit-") {
        return None;
    }
    Some(format!(
        "\n{target} failed. Replay the input with:\n\n    cargo xtask fuzz {target} --replay {path}\n"
    ))
}

/// Runs a fuzzer, and copies its standard error to `log`. The error says how to replay a failure.
pub(super) fn watch(fuzzer: &mut Command, mut log: impl Write) -> Result<()> {
    let command_line = tools::line(fuzzer);
    let child = fuzzer.stdin(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut child = child.with_context(|| format!("cannot start `{command_line}`"))?;
    let output = BufReader::new(child.stderr.take().context("no pipe")?);

    let mut advice = None;
    let copied: io::Result<()> = output.split(b'\n').try_for_each(|line| {
        let line = String::from_utf8_lossy_owned(line?);
        if let Some(found) = replay_advice(&line) {
            advice = Some(found);
        }
        writeln!(log, "{line}")
    });
    let status = child.wait()?;
    copied?;

    match advice {
        Some(advice) => bail!("{advice}"),
        None if status.success() => Ok(()),
        None => bail!("`{command_line}` failed ({status})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Watches a stand-in for libFuzzer, which reports a saved file and exits.
    fn watch_saving(file: &str, exit_code: u8) -> Result<()> {
        let folder = "fuzz/artifacts/raft_messages/";
        let report = format!("artifact_prefix='{folder}'; Test unit written to {folder}{file}");
        let mut fuzzer = Command::new("sh");
        fuzzer.args(["-c", &format!("echo \"$REPORT\" >&2; exit {exit_code}")]);
        let mut log = Vec::new();
        let result = watch(fuzzer.env("REPORT", &report), &mut log);
        assert_eq!(String::from_utf8(log).unwrap(), report + "\n");
        result
    }

    #[test]
    fn failure_prints_the_command_that_replays_it() {
        for file in ["crash-1f", "timeout-2e", "oom-3d"] {
            let error = watch_saving(file, 77).unwrap_err().to_string();
            let replay = "cargo xtask fuzz raft_messages --replay fuzz/artifacts/raft_messages";
            assert!(error.ends_with(&format!("{replay}/{file}\n")), "{error}");
        }
    }

    #[test]
    fn slow_input_is_no_failure_and_hides_none() {
        watch_saving("slow-unit-4c", 0).unwrap();
        let error = watch_saving("slow-unit-4c", 1).unwrap_err().to_string();
        assert!(error.ends_with("failed (exit status: 1)"), "{error}");
    }
}
