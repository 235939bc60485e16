//! Mutation testing of a crate with its own tests: `cargo xtask mutate`. It is no CI step.
//!
//! cargo-mutants builds and tests every N-th of its mutants, so a sample is unbiased and the same
//! code gives the same sample. A survivor fails the command unless docs/data/mutants.txt names it.
//! All work is done in a copy of the workspace, so an interrupted run leaves no mutant behind.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

use crate::mutants::{PAGE, install, is_explained};
use crate::mutation::{Copy, by_test};
use crate::tools::{self, Context};
use crate::unit;

const USAGE: &str = "cargo xtask mutate [CRATE]... [--shard I/N] [--list] [--hand-written]";

/// The largest sample of one crate, unless `--shard` chooses another.
const SAMPLE_MAX: u64 = 100;

/// What is mutated in one crate, and which tests run.
#[derive(PartialEq, Debug)]
struct Subject {
    name: &'static str,
    /// Globs below `src/`.
    files: &'static [&'static str],
    /// Cargo's selection of test programs.
    tests: &'static [&'static str],
}

const fn whole(name: &'static str) -> Subject {
    Subject {
        name,
        files: &["**/*.rs"],
        tests: &["--lib", "--test=*"],
    }
}

const SUBJECTS: [Subject; 14] = [
    whole("pbft-core"),
    whole("coordination-core"),
    whole("replication-core"),
    whole("membership-core"),
    whole("resilience-core"),
    Subject {
        files: &[
            "admission.rs",
            "admission/leader.rs",
            "book.rs",
            "clients.rs",
            "node.rs",
            "node/*.rs",
        ],
        ..whole("raft-driver")
    },
    Subject {
        name: "raft-core",
        files: &[
            "node/fast_path.rs",
            "wire/fast_path.rs",
            "read.rs",
            "read/*.rs",
            "node/read.rs",
            "node/rounds.rs",
            "node/transfer.rs",
            "node/witness.rs",
        ],
        // The others test types, allocations and threads.
        tests: &["--lib", "--test=all"],
    },
    whole("node-io"),
    whole("flashlog"),
    whole("links"),
    whole("replication-driver"),
    Subject {
        files: &["egalitarian.rs", "egalitarian/*.rs"],
        ..whole("paxos-core")
    },
    Subject {
        // Most of its tests are those of raft-driver.
        tests: &["--package=raft-driver", "--test=on_paxos"],
        ..whole("paxos-driver")
    },
    Subject {
        // Its other files are tested in C, by the step `c-api`.
        files: &["node.rs"],
        ..whole("raft-c")
    },
];

/// Files without protocol, and one that is not compiled when all features are on.
const FILES_LEFT_OUT: [&str; 2] = ["serde.rs", "no_admission.rs"];

/// The texts of errors and logs.
const MUTANTS_LEFT_OUT: &str = r"::(fmt|format)\b";

/// What the command line asks for.
#[derive(PartialEq, Debug, Default)]
struct Arguments {
    subjects: Vec<&'static Subject>,
    shard: Option<(u64, u64)>,
    lists: bool,
    is_hand_written: bool,
    /// Those of `--hand-written`, which need not be among the [`SUBJECTS`].
    crates: Vec<String>,
}

impl Arguments {
    fn parse(words: &[String]) -> Result<Self> {
        let mut arguments = Self {
            is_hand_written: words.iter().any(|word| word == "--hand-written"),
            ..Self::default()
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--shard" => {
                    let value = words.next().map_or("", String::as_str);
                    arguments.shard = Some(tools::shard(value)?);
                }
                "--list" => arguments.lists = true,
                "--hand-written" => {}
                name if arguments.is_hand_written => arguments.crates.push(name.to_owned()),
                name => match SUBJECTS.iter().find(|subject| subject.name == name) {
                    Some(subject) => arguments.subjects.push(subject),
                    None => {
                        let names = SUBJECTS.map(|subject| subject.name).join(", ");
                        bail!("{name}? {USAGE}\nThe crates are {names}.");
                    }
                },
            }
        }
        ensure!(
            !arguments.is_hand_written || (arguments.shard.is_none() && !arguments.lists),
            "--hand-written takes only crates; {USAGE}"
        );
        if arguments.subjects.is_empty() && !arguments.is_hand_written {
            arguments.subjects.extend(&SUBJECTS);
        }
        Ok(arguments)
    }
}

/// The command.
pub(crate) fn main(context: &Context, words: &[String]) -> Result<()> {
    let arguments = Arguments::parse(words)?;
    let copy = Copy::make(context, "mutate", &[])?;
    if arguments.is_hand_written {
        let crates: Vec<&str> = arguments.crates.iter().map(String::as_str).collect();
        return by_test::verify(context, &copy, &crates);
    }
    install(context)?;
    let page = context.read(PAGE)?;
    let mut rows = Vec::new();
    let mut unexplained = 0;
    for subject in arguments.subjects {
        let flags = unit::with_slow_tests(context, subject.name)?;
        let mutants = || cargo_mutants(context, &copy, subject, &flags);
        let all = list(&mut mutants())?.lines().count() as u64;
        ensure!(all > 0, "{} has no mutants", subject.name);
        let (part, parts) = arguments.shard.unwrap_or((0, all.div_ceil(SAMPLE_MAX)));
        ensure!(part < all, "{} has only {all} mutants", subject.name);
        let shard = format!("{part}/{parts}");
        println!("== {}: shard {shard} of {all} mutants", subject.name);
        let mut sample = mutants();
        sample.args(["--sharding", "round-robin", "--shard", &shard]);
        if arguments.lists {
            print!("{}", list(&mut sample)?);
            continue;
        }
        let tally = run(&mut sample, &copy.home().join(subject.name), &page)?;
        for name in &tally.unexplained {
            println!("   survives, UNEXPLAINED: {name}");
        }
        unexplained += tally.unexplained.len();
        rows.push(tally.row(subject.name, &shard));
    }
    if !rows.is_empty() {
        println!("\n{HEADING}\n{}", rows.join("\n"));
    }
    ensure!(
        unexplained == 0,
        "{unexplained} survivors need a test, or a reason in {PAGE}"
    );
    Ok(())
}

fn cargo_mutants(context: &Context, copy: &Copy, subject: &Subject, flags: &[&str]) -> Command {
    let mut cargo = copy.debug_cargo(context, &["mutants", "--in-place", "--colors=never"]);
    cargo.args(["--package", subject.name, "--all-features", "--no-shuffle"]);
    cargo.args(["--exclude-re", MUTANTS_LEFT_OUT]);
    for file in subject.files {
        cargo.arg(format!("--file={}/src/{file}", subject.name));
    }
    cargo.args(FILES_LEFT_OUT.map(|file| format!("--exclude={file}")));
    let tests = subject.tests.iter().chain(flags);
    cargo.args(tests.map(|it| format!("--cargo-arg={it}")));
    cargo
}

/// The names of the mutants, one on each line.
fn list(cargo: &mut Command) -> Result<String> {
    let output = cargo.arg("--list").stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "`{}` failed", tools::line(cargo));
    Ok(String::from_utf8(output.stdout)?)
}

/// Tests the sample. The logs and diffs of cargo-mutants stay below `output`.
fn run(cargo: &mut Command, output: &Path, page: &str) -> Result<Tally> {
    fs::create_dir_all(output)?;
    cargo.arg("--output").arg(output).stdin(Stdio::null());
    let status = cargo.status()?;
    // 2 and 3 report survivors and timeouts. With any other failure nothing was measured.
    ensure!(
        matches!(status.code(), Some(0 | 2 | 3)),
        "`{}` failed ({status})",
        tools::line(cargo)
    );
    Tally::read(&output.join("mutants.out"), page)
}

const HEADING: &str =
    "crate                shard  caught  timeout  missed  explained  unviable    share";

/// What became of the mutants of one sample.
#[derive(PartialEq, Debug)]
struct Tally {
    caught: usize,
    timeouts: usize,
    missed: usize,
    unviable: usize,
    /// The missed ones that the page does not name.
    unexplained: Vec<String>,
}

impl Tally {
    fn read(directory: &Path, page: &str) -> Result<Self> {
        let names = |file: &str| -> Result<Vec<String>> {
            let path = directory.join(file);
            let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
            Ok(text.lines().map(str::to_owned).collect())
        };
        let mut survivors = names("missed.txt")?;
        let missed = survivors.len();
        survivors.retain(|name| !is_explained(page, name));
        Ok(Self {
            caught: names("caught.txt")?.len(),
            timeouts: names("timeout.txt")?.len(),
            missed,
            unviable: names("unviable.txt")?.len(),
            unexplained: survivors,
        })
    }

    /// The share is that of the mutants that compile and do not pass the tests, rounded down.
    fn row(&self, name: &str, shard: &str) -> String {
        let Self {
            caught,
            timeouts,
            missed,
            unviable,
            ..
        } = self;
        let explained = missed - self.unexplained.len();
        let share = (1_000 * (caught + timeouts)).checked_div(caught + timeouts + missed);
        let share = share.map_or("-".into(), |it| format!("{}.{} %", it / 10, it % 10));
        format!(
            "{name:<18} {shard:>7} {caught:>7} {timeouts:>8} {missed:>7} {explained:>10} {unviable:>9} {share:>8}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::Scratch;

    fn parse(line: &str) -> Result<Arguments> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Arguments::parse(&words)
    }

    #[test]
    fn arguments_choose_one_crate_or_all() {
        assert_eq!(parse("").unwrap().subjects.len(), SUBJECTS.len());
        let one = parse("raft-core --shard 1/4 --list").unwrap();
        assert_eq!(one.subjects, [&SUBJECTS[6]]);
        assert_eq!((one.shard, one.lists), (Some((1, 4)), true));
        for wrong in ["raft", "--shard", "--shard 4/4", "--hand-written --list"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn hand_written_mutants_of_a_server_can_be_chosen() {
        assert_eq!(parse("mesh --hand-written").unwrap().crates, ["mesh"]);
    }

    /// cargo-mutants says nothing about a file that was renamed.
    #[test]
    fn named_files_exist() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for Subject { name, files, .. } in SUBJECTS {
            for file in files {
                let fixed = file.split('*').next().unwrap();
                let path = root.join(name).join("src").join(fixed);
                assert!(path.exists(), "{}", path.display());
            }
        }
    }

    #[test]
    fn only_a_survivor_that_the_page_names_is_explained() {
        let scratch = Scratch::new("tally").unwrap();
        let missed = "a.rs:3:1: replace < with <= in f\na.rs:9:1: replace < with <= in f2\n";
        for (file, text) in [
            ("caught.txt", "a\nb\nc\n"),
            ("timeout.txt", "d\n"),
            ("missed.txt", missed),
            ("unviable.txt", ""),
        ] {
            scratch.write(file, text).unwrap();
        }
        let page = "- `a.rs: replace < with <= in f`: the two are never equal.";
        let tally = Tally::read(scratch.path(), page).unwrap();
        assert_eq!(tally.unexplained, ["a.rs:9:1: replace < with <= in f2"]);
        let row = tally.row("a", "0/2");
        assert_eq!(row.len(), HEADING.len());
        let cells: Vec<&str> = row.split_whitespace().collect();
        assert_eq!(cells, ["a", "0/2", "3", "1", "2", "1", "0", "66.6", "%"]);
    }
}
