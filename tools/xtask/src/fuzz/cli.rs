//! `cargo xtask fuzz` with arguments: lists the targets, fuzzes one, or replays an input.

use std::io::{self, Write as _};
use std::path::{self, Path};
use std::process::Command;

use anyhow::{Context as _, Result, bail};

use super::{crash, targets};
use crate::tools::Context;

const USAGE: &str = "usage: cargo xtask fuzz TARGET [--seconds N | --replay FILE]
       cargo xtask fuzz --list";
const SECONDS_DEFAULT: i32 = 60;
/// An input that runs for this many seconds is a hang. libFuzzer's default is 20 minutes.
const INPUT_TIMEOUT: &str = "-timeout=60";

pub(crate) fn main(context: &Context, words: &[String]) -> Result<()> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["--list"] => print(&targets::list(context)?.join("\n")),
        [.., "--help" | "-h"] => print(USAGE),
        [flag, ..] if flag.starts_with('-') => bail!("{USAGE}"),
        [target] => fuzz(context, target, SECONDS_DEFAULT),
        [target, "--seconds", seconds] => fuzz(context, target, parse_seconds(seconds)?),
        [target, "--replay", file] => replay(context, target, Path::new(file)),
        _ => bail!("{USAGE}"),
    }
}

/// One write, so that a reader such as `head` cannot close the pipe halfway.
fn print(text: &str) -> Result<()> {
    Ok(io::stdout().write_all(format!("{text}\n").as_bytes())?)
}

/// libFuzzer reads a C `int`, and would never stop with one below 1.
fn parse_seconds(text: &str) -> Result<i32> {
    match text.parse() {
        Ok(seconds @ 1..) => Ok(seconds),
        _ => bail!(
            "--seconds takes a whole number from 1 to {}, not {text}",
            i32::MAX
        ),
    }
}

fn fuzz(context: &Context, target: &str, seconds: i32) -> Result<()> {
    let mut fuzzer = program(context, target)?;
    let found = format!("fuzz/corpus-work/{target}");
    fuzzer.args(super::prepare_folders(context, target, &found)?);
    // Naming each newly covered function needs a sanitizer's symbolizer.
    fuzzer.args([&format!("-max_total_time={seconds}"), "-print_funcs=0"]);
    crash::watch(&mut fuzzer, io::stderr())?;
    println!("{target}: no failure in {seconds} s. The next run continues from {found}.");
    Ok(())
}

fn replay(context: &Context, target: &str, file: &Path) -> Result<()> {
    // The command that a failure prints has a path from the root, and must work in any folder.
    let input = [file.to_owned(), context.root.join(file)]
        .into_iter()
        .find(|path| path.is_file())
        .with_context(|| format!("--replay takes a file, and {} is not one", file.display()))?;
    context.stream(program(context, target)?.arg(path::absolute(input)?))?;
    println!("{target}: {} passes.", file.display());
    Ok(())
}

/// Builds a target with only the features that it requires, and runs it.
fn program(context: &Context, target: &str) -> Result<Command> {
    targets::ensure_exists(&context.root, target)?;
    super::ensure_compiler()?;
    let mut run = super::instrumented(context, "run");
    run.args(targets::minimal_flags(context, target)?);
    run.args(["--bin", target, "--", INPUT_TIMEOUT]);
    Ok(run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_arguments_are_refused_with_advice() {
        for (line, advice) in [
            ("raft_mesages", "cargo xtask fuzz --list"),
            (
                "raft_mesages --replay Cargo.toml",
                "cargo xtask fuzz --list",
            ),
            ("raft_messages --seconds 0", "a whole number from 1"),
            ("raft_messages --seconds -1", "a whole number from 1"),
            ("raft_messages --seconds 1m", "a whole number from 1"),
            (
                "raft_messages --seconds 2147483648",
                "a whole number from 1",
            ),
            ("raft_messages --replay missing", "takes a file"),
            ("raft_messages --replay fuzz", "takes a file"),
            ("raft_messages --seconds", USAGE),
            ("raft_messages 60", USAGE),
            ("--seconds 60", USAGE),
        ] {
            let words: Vec<String> = line.split(' ').map(String::from).collect();
            let error = main(&Context::for_tests(), &words).unwrap_err();
            assert!(error.to_string().contains(advice), "{line}: {error}");
        }
    }
}
