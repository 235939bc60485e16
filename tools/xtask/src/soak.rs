//! The soak test of all crates: `cargo xtask soak --hours H [--shard I/N]`. docs/testing.md lists
//! what runs and what does not.
//!
//! The work is an endless sequence of slices, each with seeds of its own. Shard I of N takes every
//! N-th slice, so shards need no coordination. Each slice leaves its output in a file, and a slice
//! whose file exists is not run again, so an interrupted run resumes. The report adds up the files.

mod simulator;
pub(crate) mod stations;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use crate::fuzz::crash;
use crate::tools::{self, Context, Scratch};
use stations::{Slice, Station};

const USAGE: &str = "cargo xtask soak --hours H [--shard I/N] [--station NAME] [--out DIRECTORY]";

/// A command that runs this long is killed, and counts as a finding.
const HUNG: Duration = Duration::from_secs(3600);

/// What the command line asks for.
#[derive(Debug, PartialEq, Default)]
struct Arguments {
    seconds: u64,
    shard: u64,
    shards: u64,
    /// These alone; all if there is none.
    stations: Vec<String>,
    out: Option<PathBuf>,
}

impl Arguments {
    fn parse(words: &[String], names: &[&str]) -> Result<Self> {
        let mut arguments = Arguments {
            shards: 1,
            ..Arguments::default()
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let value = words
                .next()
                .with_context(|| format!("{word} needs a value; {USAGE}"))?;
            match word.as_str() {
                "--hours" => {
                    let hours: f64 = value
                        .parse()
                        .with_context(|| format!("--hours takes a number, not {value}"))?;
                    ensure!(
                        (0.0..=10_000.0).contains(&hours),
                        "--hours takes 0 to 10000, not {value}"
                    );
                    arguments.seconds = (hours * 3600.0) as u64;
                }
                "--shard" => {
                    (arguments.shard, arguments.shards) = tools::shard(value)?;
                }
                "--station" => {
                    let is_known = names.contains(&value.as_str());
                    ensure!(
                        is_known,
                        "unknown station {value}; choose from {}",
                        names.join(", ")
                    );
                    arguments.stations.push(value.clone());
                }
                "--out" => arguments.out = Some(value.into()),
                _ => bail!("unknown option {word}; {USAGE}"),
            }
        }
        ensure!(arguments.seconds > 0, "--hours is required; {USAGE}");
        Ok(arguments)
    }
}

/// Runs a shard of a soak test; an error if a slice found something.
pub(crate) fn main(context: &Context, words: &[String]) -> Result<()> {
    let mut stations = stations::all(context)?;
    let names: Vec<&str> = stations.iter().map(|it| it.name.as_str()).collect();
    let arguments = Arguments::parse(words, &names)?;
    stations.retain(|it| arguments.stations.is_empty() || arguments.stations.contains(&it.name));
    let commit = commit(context)?;
    let out = match &arguments.out {
        Some(out) => context.root.join(out),
        None => context.target.join("campaign").join(&commit),
    };
    fs::create_dir_all(&out)?;
    let mut soak = Soak {
        context,
        head: format!("# commit: {commit}\n# machine: {}\n", machine()),
        commit,
        out,
        left: arguments.seconds,
        findings: 0,
    };
    soak.run(&stations, &arguments)?;
    println!(
        "the report: cargo run --release -p quorate-simulator -- report {}",
        soak.out.display()
    );
    ensure!(
        soak.findings == 0,
        "{} slices found something",
        soak.findings
    );
    Ok(())
}

struct Soak<'c> {
    context: &'c Context,
    commit: String,
    head: String,
    out: PathBuf,
    /// Seconds of work.
    left: u64,
    findings: usize,
}

impl Soak<'_> {
    /// One slice of each station, then the next one of each, while there is time and there are slices.
    fn run(&mut self, stations: &[Station], arguments: &Arguments) -> Result<()> {
        for round in 0.. {
            let number = round * arguments.shards + arguments.shard;
            let mut is_idle = true;
            for (index, station) in stations.iter().enumerate() {
                if self.left == 0 {
                    if round == 0 {
                        let rest =
                            Vec::from_iter(stations[index..].iter().map(|it| it.name.as_str()));
                        println!("no time was left for these stations: {}", rest.join(", "));
                    }
                    return Ok(());
                }
                if let Some(slice) = (station.slice)(self.context, number)? {
                    ensure!(
                        commit(self.context)? == self.commit,
                        "the code has changed during the soak test; run it in a checkout that is not edited"
                    );
                    is_idle = false;
                    self.slice(&station.name, number, slice)?;
                }
            }
            if is_idle {
                return Ok(());
            }
        }
        Ok(())
    }

    fn slice(&mut self, name: &str, number: u64, slice: Slice) -> Result<()> {
        let path = self.out.join(format!("{name}-{number:05}.txt"));
        if let Ok(text) = fs::read_to_string(&path) {
            self.count(&text);
            return Ok(());
        }
        let began = Instant::now();
        let (status, output) = carry_out(slice.commands)?;
        let seconds = began.elapsed().as_secs().max(1);
        let text = format!(
            "{}# station: {name}\n# command: {}\n# seconds: {seconds}\n# status: {status}\n\n\
             figure soak slices 1 sum\nfigure soak seconds {seconds} sum\n{output}",
            self.head, slice.line
        );
        // Write and rename, so that a partial file never counts as a finished slice.
        let half = path.with_extension("half");
        fs::write(&half, &text)?;
        fs::rename(&half, &path)?;
        println!("{name} {number}: {status}, {seconds} s");
        self.count(&text);
        Ok(())
    }

    fn count(&mut self, text: &str) {
        let head = |name| head(text, name).unwrap_or_default();
        self.left = self
            .left
            .saturating_sub(head("seconds").parse().unwrap_or(0));
        self.findings += usize::from(head("status") != "sound");
    }
}

fn head<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let lines = text.lines().map_while(|line| line.strip_prefix("# "));
    let mut heads = lines.filter_map(|line| line.split_once(": "));
    heads
        .find(|(found, _)| *found == name)
        .map(|(_, value)| value)
}

/// Runs the commands of a slice. If there are several they must print the same last line that starts with `hash`.
fn carry_out(commands: Vec<Command>) -> Result<(String, String)> {
    let (mut status, mut all) = ("sound".to_owned(), String::new());
    let mut hashes = Vec::new();
    for mut command in commands {
        let (success, output) = watch(&mut command, HUNG)?;
        if !success {
            status = "a finding".into();
        }
        let hash = output.lines().rev().find(|line| line.starts_with("hash"));
        hashes.push(hash.map(str::to_owned));
        all += &output;
        all.extend(output.lines().filter_map(figure));
        all.extend(output.lines().filter_map(crash::replay_advice));
    }
    hashes.dedup();
    if hashes.len() > 1 {
        status = "two hashes".into();
    }
    Ok((status, all))
}

/// Runs a command, and returns whether it succeeded and its output. That goes through a file, because
/// a process that the command leaves behind would keep a pipe open.
fn watch(command: &mut Command, limit: Duration) -> Result<(bool, String)> {
    let scratch = Scratch::new(&format!("soak-{:?}", std::thread::current().id()))?;
    let path = scratch.path().join("output");
    let file = fs::File::create(&path)?;
    let code = tools::guarded(command.stdout(file.try_clone()?).stderr(file), limit);
    let output = String::from_utf8_lossy_owned(fs::read(path)?);
    Ok(match code {
        Ok(code) => (code == Some(0), output),
        Err(error) => (false, format!("{output}\n{error:#}\n")),
    })
}

/// A count that the test runner or libFuzzer has printed, as a line that the report adds up.
fn figure(line: &str) -> Option<String> {
    let counts = [
        ("test result: ok.", "tests"),
        ("stat::number_of_executed_units:", "inputs"),
    ];
    counts.into_iter().find_map(|(prefix, name)| {
        let count = line.strip_prefix(prefix)?.split_whitespace().next()?;
        Some(format!("\nfigure tests {name} {count} sum\n"))
    })
}

/// The commit, marked if the working tree has changes.
fn commit(context: &Context) -> Result<String> {
    let git = |arguments: &[&str]| tools::capture(&mut context.git(arguments));
    let (success, commit) = git(&["rev-parse", "--short=12", "HEAD"])?;
    ensure!(
        success,
        "a soak test records its commit; run it in a git repository: {commit}"
    );
    let (_, changes) = git(&["status", "--porcelain"])?;
    let mark = if changes.trim().is_empty() {
        ""
    } else {
        "-changed"
    };
    Ok(format!("{}{mark}", commit.trim()))
}

/// The CPU model and the number of cores.
fn machine() -> String {
    let info = fs::read_to_string(Path::new("/proc/cpuinfo")).unwrap_or_default();
    let mut models = info.lines().filter(|line| line.starts_with("model name"));
    let model = models.next().and_then(|line| line.split_once(": "));
    let model = model.map_or("unknown processor", |(_, model)| model);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    format!("{model}, {cores} cores")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Arguments::parse(&words, &["histories"])
    }

    #[test]
    fn arguments_are_checked() {
        let sound = parse("--hours 0.5 --shard 1/4").unwrap();
        assert_eq!((sound.seconds, sound.shard, sound.shards), (1800, 1, 4));
        let station = "histories";
        let sound = parse(&format!("--hours 1 --station {station} --out there")).unwrap();
        assert_eq!(
            (&sound.stations[..], sound.out),
            (&[station.to_owned()][..], Some("there".into()))
        );
        for wrong in [
            "--hours",
            "--hours x",
            "--hours -1",
            "--shard 0/2",
            "--hours 1 --shard 2/2",
            "--hours 1 --station nowhere",
            "--what 1",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn heads_end_where_the_output_begins() {
        let text = "# commit: abc\n# status: sound\n\n# status: other\n";
        assert_eq!(head(text, "status"), Some("sound"));
        assert_eq!(head(text, "seconds"), None);
    }

    #[test]
    fn passed_tests_and_fuzzed_inputs_are_counted() {
        let lines = [
            "test result: ok. 7 passed; 0 failed",
            "stat::number_of_executed_units: 90",
        ];
        let (_, output) = carry_out(lines.map(echo).into()).unwrap();
        assert!(output.contains("\nfigure tests tests 7 sum\n"), "{output}");
        assert!(
            output.contains("\nfigure tests inputs 90 sum\n"),
            "{output}"
        );
    }

    #[test]
    fn a_hung_command_is_a_finding() {
        let (success, output) = watch(Command::new("sleep").arg("600"), Duration::ZERO).unwrap();
        assert!(!success && output.contains("hung"), "{output}");
    }

    fn echo(words: &str) -> Command {
        let mut command = Command::new("echo");
        command.arg(words);
        command
    }

    #[test]
    fn a_slice_whose_commands_disagree_is_a_finding() {
        let agreeing = carry_out(vec![echo("hash 1"), echo("hash 1")]).unwrap();
        assert_eq!(agreeing.0, "sound");
        let disagreeing = carry_out(vec![echo("hash 1"), echo("hash 2")]).unwrap();
        assert_eq!(disagreeing.0, "two hashes");
        let failing = carry_out(vec![Command::new("false")]).unwrap();
        assert_eq!(failing.0, "a finding");
    }
}
