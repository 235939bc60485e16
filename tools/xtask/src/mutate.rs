//! Mutation testing of a crate with its own tests: `cargo xtask mutate`.
//!
//! A build for each mutant would take days. So the mutants share [one build](build), and a mutant
//! runs only [the tests that reach it](suite). All work is done in a copy of the workspace, so an
//! interrupted run leaves no mutant behind. A survivor fails the command unless [`PAGE`] names it.

mod build;
mod generated;
mod hand_written;
mod suite;

use anyhow::{Context as _, Result, bail, ensure};

use crate::mutation::Mutant;
use crate::steps::{CENTRAL_CRATES, DRIVER_CRATES};
use crate::tools::{self, Context};
use crate::workspace::{self, crate_name, without_prefix};
use build::{Build, package_of};
use suite::{Suite, Verdict};

pub(crate) use hand_written::packages as hand_written_packages;

const USAGE: &str = "cargo xtask mutate [CRATE]... [--seed N] [--second] [--shard I/N] \
                     [--only TEXT]... [--list] [--hand-written]";
const PAGE: &str = "tools/xtask/surviving-mutants.md";

/// The files of `cargo xtask mutants`.
const CENTRAL_FILES: [&str; 18] = [
    "quorum/src/joint.rs",
    "quorum/src/majority.rs",
    "quorum/src/outcome.rs",
    "clocks/src/timer.rs",
    "raft-core/src/durable.rs",
    "raft-core/src/slot.rs",
    "raft-core/src/window.rs",
    "raft-core/src/window/search.rs",
    "raft-core/src/node/command.rs",
    "raft-core/src/node/election.rs",
    "raft-core/src/node/follower.rs",
    "raft-core/src/node/handle.rs",
    "raft-core/src/node/leader.rs",
    "raft-core/src/node/membership.rs",
    "raft-core/src/node/poll.rs",
    "raft-core/src/node/restore.rs",
    "raft-core/src/node/snapshot.rs",
    "raft-core/src/node/timeout.rs",
];

/// What the command line asks for.
#[derive(PartialEq, Debug, Default)]
struct Arguments {
    packages: Vec<String>,
    seed: u64,
    /// Draws from the other end of the seed's order, so that two samples share no mutant.
    is_second: bool,
    /// Every N-th mutant, in place of a sample.
    shard: Option<(u64, u64)>,
    /// The mutants whose names contain one of these texts, in place of a sample.
    only: Vec<String>,
    lists: bool,
    is_hand_written: bool,
}

impl Arguments {
    fn parse(words: &[String]) -> Result<Self> {
        let mut arguments = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || {
                let value = words.next();
                value.with_context(|| format!("{word} needs a value; {USAGE}"))
            };
            match word.as_str() {
                "--seed" => arguments.seed = value()?.parse().context("--seed needs a number")?,
                "--second" => arguments.is_second = true,
                "--shard" => arguments.shard = Some(tools::shard(value()?)?),
                "--only" => arguments.only.push(value()?.clone()),
                "--list" => arguments.lists = true,
                "--hand-written" => arguments.is_hand_written = true,
                flag if flag.starts_with('-') => bail!("{flag}? {USAGE}"),
                name => arguments.packages.push(without_prefix(name).to_owned()),
            }
        }
        Ok(arguments)
    }

    /// The mutants of a package that `--shard` and `--only` leave.
    fn select(&self, mutants: &[Mutant], package: &str) -> Vec<Mutant> {
        let (part, parts) = self.shard.unwrap_or((0, 1));
        let is_named = |mutant: &Mutant| {
            let names = [&mutant.name, &generated::without_place(&mutant.name)];
            let is_in_name = |text: &String| names.iter().any(|name| name.contains(text));
            self.only.is_empty() || self.only.iter().any(is_in_name)
        };
        let own = mutants.iter().filter(|it| package_of(it) == package);
        (0..)
            .zip(own)
            .filter(|(index, mutant)| index % parts == part && is_named(mutant))
            .map(|(_, mutant)| mutant.clone())
            .collect()
    }

    /// How many mutants that compile are drawn from a package.
    fn sample_size(&self, package: &str) -> usize {
        if self.shard.is_some() || !self.only.is_empty() {
            usize::MAX
        } else if CENTRAL_CRATES.contains(&package) {
            60
        } else {
            30
        }
    }
}

/// `cargo xtask mutate`.
pub(crate) fn main(context: &Context, words: &[String]) -> Result<()> {
    let mut arguments = Arguments::parse(words)?;
    if arguments.is_hand_written {
        return hand_written::verify(context, &arguments);
    }
    if arguments.packages.is_empty() {
        let measured = CENTRAL_CRATES.into_iter().chain(DRIVER_CRATES);
        arguments
            .packages
            .extend(measured.map(|folder| crate_name(folder).to_owned()));
    }
    measure(context, &arguments, &[])
}

/// `cargo xtask mutants`: all mutants of the files with Raft's rules.
pub(crate) fn central_files(context: &Context, words: &[String]) -> Result<()> {
    let mut arguments = Arguments::parse(words)?;
    ensure!(
        arguments.packages.is_empty() && !arguments.is_hand_written,
        "cargo xtask mutants [--shard I/N] [--only TEXT]... [--list]"
    );
    arguments.shard.get_or_insert((0, 1));
    arguments.packages = ["quorum", "clocks", "raft-core"].map(String::from).into();
    measure(context, &arguments, &CENTRAL_FILES)
}

fn measure(context: &Context, arguments: &Arguments, files: &[&str]) -> Result<()> {
    let members = workspace::packages(context)?;
    let all = generated::list(context, &members, &arguments.packages, files)?;
    let mut sample = Vec::new();
    for package in &arguments.packages {
        let mut order = generated::shuffled(arguments.select(&all, package), arguments.seed);
        if arguments.is_second {
            order.reverse();
        }
        let wanted = arguments.sample_size(package);
        let drawn = build::first_that_compile(context, &members, &order, wanted)?;
        println!("   {package}: {} of {} mutants", drawn.len(), order.len());
        sample.extend(drawn);
    }
    ensure!(
        !sample.is_empty() || arguments.only.is_empty(),
        "no mutant that compiles is called {:?}",
        arguments.only
    );
    if arguments.lists {
        for mutant in &sample {
            println!("{}", mutant.name);
        }
        return Ok(());
    }

    let page = context.read(PAGE)?;
    let build = Build::new(context, &members, &sample)?;
    let mut table = String::from(HEADING);
    let mut unexplained = 0;
    for package in &arguments.packages {
        let mutants = Vec::from_iter(sample.iter().filter(|it| package_of(it) == package));
        if !mutants.is_empty() {
            let tally = test(&build, package, &mutants, &page)?;
            table += &tally.row(package);
            unexplained += tally.unexplained;
        }
    }
    println!("\n{table}");
    ensure!(
        unexplained == 0,
        "{unexplained} survivors need a test, or a reason in {PAGE}"
    );
    Ok(())
}

/// Runs a package's tests against its mutants.
fn test(build: &Build, package: &str, mutants: &[&Mutant], page: &str) -> Result<Tally> {
    println!("== {package}");
    let mut tests = build.tests(package, &["--tests"])?;
    tests.push(build.doctests(package)?);
    let suite = Suite::control(tests, &build.logs())?;
    let mut tally = Tally::default();
    let (shared, apart): (Vec<&Mutant>, _) = mutants.iter().partition(|mutant| {
        let is_unreached = suite.reaching(mutant.number).is_empty();
        build.can_select(mutant) && !(is_unreached && build.may_change_constant(mutant))
    });
    let trials = shared
        .iter()
        .map(|it| (it.number, suite.reaching(it.number)));
    for (mutant, verdict) in shared.iter().zip(suite.judge(trials)?) {
        tally.add(&mutant.name, &verdict, page);
    }
    for mutant in apart {
        let judge = |targets| -> Result<Verdict> {
            let built = build.tests(package, &[targets])?;
            let tests = suite.select(|test| built.iter().any(|it| it.name == test.name));
            Ok(suite.judge([(mutant.number, tests)])?.remove(0))
        };
        // The unit tests build faster than the others.
        let verdict = build.with_applied(mutant, || match judge("--lib")? {
            Verdict::Survives => judge("--tests"),
            caught => Ok(caught),
        });
        match verdict {
            Err(error) if build::is_rejection(&error) => {
                println!("   {}: breaks a constant, and does not count", mutant.name);
            }
            verdict => tally.add(&mutant.name, &verdict?, page),
        }
    }
    Ok(tally)
}

const HEADING: &str = "crate               fail  hang  explained  unexplained\n";

/// What became of the mutants of one package.
#[derive(Debug, Default)]
struct Tally {
    failures: u32,
    hangs: u32,
    explained: u32,
    unexplained: u32,
}

impl Tally {
    fn add(&mut self, mutant: &str, verdict: &Verdict, page: &str) {
        let (count, remark) = match verdict {
            Verdict::Fails(_) => (&mut self.failures, ""),
            Verdict::Hangs(_) => (&mut self.hangs, ""),
            Verdict::Survives if generated::is_explained(page, mutant) => (&mut self.explained, ""),
            Verdict::Survives => (&mut self.unexplained, ", UNEXPLAINED"),
        };
        *count += 1;
        println!("   {mutant}: {verdict}{remark}");
    }

    fn row(&self, package: &str) -> String {
        format!(
            "{package:<18} {:>5} {:>5} {:>10} {:>12}\n",
            self.failures, self.hangs, self.explained, self.unexplained
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Arguments::parse(&words)
    }

    #[test]
    fn released_flags_are_taken() {
        let arguments = parse("raft-core --shard 1/4 --only commit --only vote --list").unwrap();
        assert_eq!(arguments.packages, ["raft-core"]);
        assert_eq!((arguments.shard, arguments.lists), (Some((1, 4)), true));
        assert_eq!(arguments.only, ["commit", "vote"]);
        assert!(parse("mesh --hand-written").unwrap().is_hand_written);
        for wrong in ["--shard", "--shard 4/4", "--seed x", "--sample"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_the_compiler_can_take_a_mutant_out_of_the_sample() {
        let is_rejection = |text: &str| build::is_rejection(&anyhow::anyhow!("{text}"));
        assert!(is_rejection("error[E0080]: attempt to compute `1 - 2`"));
        assert!(!is_rejection("error: No space left on device"));
    }

    /// cargo-mutants says nothing about a file that was renamed.
    #[test]
    fn named_files_exist() {
        let root = Context::for_tests().root;
        for file in CENTRAL_FILES.into_iter().chain([PAGE]) {
            assert!(root.join(file).exists(), "{file}");
        }
    }

    #[test]
    fn hangs_and_explained_survivors_are_counted_separately() {
        let mut tally = Tally::default();
        for (mutant, verdict) in [
            ("known", Verdict::Fails("a".into())),
            ("new", Verdict::Hangs("a".into())),
            ("known", Verdict::Survives),
            ("new", Verdict::Survives),
            ("newer", Verdict::Survives),
        ] {
            tally.add(mutant, &verdict, "- `known`: changes nothing.");
        }
        let row = tally.row("a");
        assert_eq!(row.len(), HEADING.len());
        assert_eq!(
            Vec::from_iter(row.split_whitespace()),
            ["a", "1", "1", "1", "2"]
        );
    }
}
