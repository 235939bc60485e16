//! A program for one protocol: all that the kit can do with it, in words.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::crash::{self, Finding};
use crate::forks::Explorer;
use crate::law::{self, Fault, Judge, NO_PANIC, laws};
use crate::process::Process;
use crate::search::explore::{End, Limits, explore};
use crate::search::small::{Bounds, Small};
use crate::storm::{self, Options, Storm};
use crate::story::{self, Story};
use crate::{graphs, hostile};

/// Seeds within which a law has to notice its fault.
const NOTICED_WITHIN: u64 = 10_000;

/// A model-checking configuration: its name, its cluster and its bounds.
#[doc(alias = "Model")]
pub type SmallWorld<P> = (
    &'static str,
    (usize, <P as Process>::Plan),
    Bounds<<P as Process>::Wish>,
);

/// A subcommand: one check or tool, for any protocol.
#[doc(alias = "Subcommand")]
#[derive(Subcommand, Clone, Debug)]
pub enum Word {
    /// Lists the laws, each with the fault that it has to notice.
    Laws,
    /// Chance decides what happens, one history for each seed.
    Storms(Seeds),
    /// Each law notices its fault when it judges alone.
    Faults,
    /// Storms, copied and run on in many ways where something new happens.
    Forks {
        /// Things that happen.
        #[arg(long, default_value_t = 1_000_000)]
        events: u64,
    },
    /// Every state of small worlds.
    Search {
        /// Only worlds whose name begins like this.
        #[arg(long)]
        world: Option<String>,
    },
    /// Hosts crash wherever something is being written.
    CrashPoints(Seeds),
    /// One honest member among liars.
    Hostile(Seeds),
    /// Every way in which links can be there or not.
    Graphs(Seeds),
    /// The story of a seed, as short as it can be if it breaks a law.
    Story {
        /// Which seed.
        #[arg(long)]
        seed: u64,
        /// What is broken on purpose.
        #[arg(long, default_value = "none")]
        fault: String,
        /// All that was decided, not the shortest story.
        #[arg(long)]
        whole: bool,
    },
    /// Plays a story: is the law that it expects still broken?
    Replay {
        /// The file with the story.
        file: PathBuf,
    },
    /// Leaves out of a story whatever is not needed to break its law.
    Shrink {
        /// The file with the story.
        file: PathBuf,
    },
    /// Draws what happens in a story.
    Draw {
        /// The file with the story.
        file: PathBuf,
        /// How it is written.
        #[arg(long, value_enum, default_value_t = Format::Text)]
        format: Format,
    },
}

/// How a picture is written.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Format {
    /// For the terminal.
    Text,
    /// For a page or a talk.
    Svg,
    /// A log with vector clocks.
    Shiviz,
}

/// Which seeds.
#[derive(Args, Clone, Copy, Debug)]
pub struct Seeds {
    /// How many; each word has a number of its own that takes seconds.
    #[arg(long)]
    pub seeds: Option<u64>,
    /// The first one.
    #[arg(long, default_value_t = 1)]
    pub first: u64,
    /// Begin no further one after so many seconds.
    #[arg(long)]
    pub seconds: Option<u64>,
}

#[derive(Parser)]
struct Command {
    /// Without a word everything is done for some seconds.
    #[command(subcommand)]
    word: Option<Word>,
}

/// The `main` of a program for one protocol.
pub fn prove<P: Process, J: Judge<P>>(small: Vec<SmallWorld<P>>) -> ExitCode {
    let all = Seeds {
        seeds: None,
        first: 1,
        seconds: None,
    };
    let words = match Command::parse().word {
        Some(word) => vec![word],
        None => vec![
            Word::Storms(all),
            Word::Faults,
            Word::Forks { events: 1_000_000 },
            Word::Search { world: None },
            Word::CrashPoints(all),
            Word::Hostile(all),
            Word::Graphs(all),
        ],
    };
    // What panics is told as a finding.
    std::panic::set_hook(Box::new(|_| {}));
    for word in words {
        match run::<P, J>(&word, &small) {
            Ok(words) => println!("{}", words.trim_end()),
            Err(words) => {
                println!("{}", words.trim_end());
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

/// Does what one word says; gives what there is to say about it.
///
/// # Errors
///
/// What went wrong, in words.
pub fn run<P: Process, J: Judge<P>>(
    word: &Word,
    small: &[SmallWorld<P>],
) -> Result<String, String> {
    let began = Instant::now();
    let said = match word {
        Word::Laws => return Ok(law::table(&laws::<P, J>())),
        Word::Storms(seeds) => storms::<P, J>(seeds),
        Word::Faults => faults::<P, J>(),
        Word::Forks { events } => forks::<P, J>(*events),
        Word::Search { world } => search::<P, J>(world.as_deref(), small),
        Word::CrashPoints(seeds) => {
            let points = each(seeds, 20, |seed| {
                crash::everywhere::<P, J>(seed, Fault::None)
            });
            points.map(|(seeds, points)| format!("{points} crash points in {seeds} histories"))
        }
        Word::Hostile(seeds) => {
            let lies = each(seeds, 1_000, |seed| {
                hostile::episode::<P, J>(seed).map(|()| 1)
            });
            lies.map(|(episodes, _)| format!("{episodes} episodes among liars"))
        }
        Word::Graphs(seeds) => {
            let graphs = each(seeds, 4, graphs::every::<P, J>);
            graphs.map(|(_, graphs)| format!("{graphs} link graphs"))
        }
        Word::Story { seed, fault, whole } => return tell::<P, J>(*seed, fault, *whole),
        Word::Replay { file } => return replay::<P, J>(read::<P>(file, small)?),
        Word::Shrink { file } => {
            let (story, group) = read::<P>(file, small)?;
            return Ok(story.shrink::<P, J>(&group)?.to_string());
        }
        Word::Draw { file, format } => {
            let (story, group) = read::<P>(file, small)?;
            let law = story.expected::<P, J>()?;
            let law = laws::<P, J>().into_iter().find(|it| Some(it.name) == law);
            let title = law.map_or(file.display().to_string(), |law| law.says.into());
            let diagram = story.draw::<P, J>(&title, group)?;
            return Ok(match format {
                Format::Text => diagram.text(),
                Format::Svg => diagram.svg(),
                Format::Shiviz => diagram.shiviz(),
            });
        }
    };
    said.map(|words| format!("{words}, {} ms", began.elapsed().as_millis()))
}

/// A story and its group.
type Told<P> = (Story<<P as Process>::Wish>, (usize, <P as Process>::Plan));

fn read<P: Process>(file: &Path, small: &[SmallWorld<P>]) -> Result<Told<P>, String> {
    let wrong = |error: String| format!("{}: {error}", file.display());
    let text = fs::read_to_string(file).map_err(|error| wrong(error.to_string()))?;
    let story: Story<P::Wish> = text.parse().map_err(wrong)?;
    let group = match &story.world {
        None => Some(story.group::<P>()),
        Some(name) => {
            let world = small.iter().find(|(known, ..)| known == name);
            world.map(|(_, group, _)| group.clone())
        }
    };
    let group = group.ok_or_else(|| wrong("there is no small world of that name".into()))?;
    Ok((story, group))
}

/// Tries one seed after the other; gives how many there were, and the sum of what they give.
fn each<W: serde::Serialize + Clone>(
    seeds: &Seeds,
    usual: u64,
    mut try_seed: impl FnMut(u64) -> Result<u64, Box<Finding<W>>>,
) -> Result<(u64, u64), String> {
    let began = Instant::now();
    let (mut tried, mut sum) = (0, 0);
    for seed in (seeds.first..).take(seeds.seeds.unwrap_or(usual) as usize) {
        let limit = seeds.seconds.map(Duration::from_secs);
        if limit.is_some_and(|limit| began.elapsed() >= limit) {
            break;
        }
        sum += try_seed(seed).map_err(|finding| {
            let Finding { breach, story } = *finding;
            format!("FAILED seed {seed}: {breach}\n\n{story}")
        })?;
        tried += 1;
    }
    Ok((tried, sum))
}

fn storms<P: Process, J: Judge<P>>(seeds: &Seeds) -> Result<String, String> {
    let began = Instant::now();
    let mut cases: Vec<(&str, u64)> = J::cases().iter().map(|case| (*case, 0)).collect();
    let (mut events, mut looks) = (0, 0);
    let (tried, _) = each::<P::Wish>(seeds, 10_000, |seed| {
        let history = storm::run::<P, J>(seed, Options::default());
        if let Some(breach) = history.breach {
            let story = short::<P, J>(seed, Fault::None).unwrap_or_else(|_| Story::new(seed));
            // The short story may say it with other numbers.
            let told = story.play::<P, J>(story.group::<P>());
            let breach = told.ok().flatten().unwrap_or(breach);
            return Err(Box::new(Finding { breach, story }));
        }
        (events, looks) = (events + history.events, looks + history.court.looks);
        for (case, times) in history.court.met() {
            match cases.iter_mut().find(|(known, _)| known == case) {
                Some((_, count)) => *count += times,
                None => cases.push((case, *times)),
            }
        }
        Ok(0)
    })?;
    let mut words = String::new();
    for (case, times) in &cases {
        _ = writeln!(words, "{times:>12}  {case}");
    }
    let missing: Vec<&str> = cases
        .iter()
        .filter(|case| case.1 == 0)
        .map(|case| case.0)
        .collect();
    if tried >= 1_000 && !missing.is_empty() {
        return Err(format!(
            "{words}FAILED: never happened: {}",
            missing.join(", ")
        ));
    }
    let speed = events as f64 / began.elapsed().as_secs_f64() / 1e6;
    _ = write!(
        words,
        "{tried} storms, {events} events ({speed:.1} million a second), {looks} judgements"
    );
    Ok(words)
}

/// The shortest story of a seed that breaks a law.
fn short<P: Process, J: Judge<P>>(seed: u64, fault: Fault) -> Result<Story<P::Wish>, String> {
    let story = whole::<P, J>(seed, fault)?;
    story.shrink::<P, J>(&story.group::<P>())
}

fn whole<P: Process, J: Judge<P>>(seed: u64, fault: Fault) -> Result<Story<P::Wish>, String> {
    let options = Options {
        fault,
        keeps_story: true,
        ..Options::default()
    };
    let history = storm::run::<P, J>(seed, options);
    let story = history.story;
    story.ok_or_else(|| format!("seed {seed} panics, and its story is lost"))
}

fn faults<P: Process, J: Judge<P>>() -> Result<String, String> {
    let mut words = String::new();
    for law in laws::<P, J>() {
        if law.name == NO_PANIC.name {
            continue;
        }
        let seed = noticed::<P, J>(&law, NOTICED_WITHIN).ok_or_else(|| {
            let fault = law.seeded.name();
            format!("{words}FAILED: {} does not notice `{fault}`", law.name)
        })?;
        _ = writeln!(
            words,
            "{} notices `{}` with seed {seed}",
            law.name,
            law.seeded.name()
        );
    }
    Ok(words + "each law notices its fault when it judges alone")
}

/// The first seed with which a law notices its fault when it judges alone.
pub fn noticed<P: Process, J: Judge<P>>(law: &crate::Law, seeds: u64) -> Option<u64> {
    let options = Options {
        fault: law.seeded,
        only: Some(law.name),
        keeps_story: false,
    };
    (1..=seeds).find(|seed| storm::run::<P, J>(*seed, options).breach.is_some())
}

fn forks<P: Process, J: Judge<P>>(events: u64) -> Result<String, String> {
    let mut explorer = Explorer::<Storm<P, J>>::new(1, Options::default(), true);
    while explorer.explored().events < events && explorer.run() {}
    let explored = explorer.explored();
    if let Some((path, breach)) = &explored.finding {
        return Err(format!("FAILED on path {path}: {breach}"));
    }
    let (runs, (situations, pairs)) = (explored.runs, explored.novelty);
    Ok(format!(
        "{runs} runs with forks, {situations} situations, {pairs} pairs of them"
    ))
}

fn search<P: Process, J: Judge<P>>(
    name: Option<&str>,
    small: &[SmallWorld<P>],
) -> Result<String, String> {
    if small.is_empty() {
        return Ok("no small worlds to search".into());
    }
    let mut words = String::new();
    let is_meant = |known: &str| name.is_none_or(|name| known.starts_with(name));
    for (name, group, bounds) in small.iter().filter(|(known, ..)| is_meant(known)) {
        let limits = Limits {
            keeps_parents: true,
            ..Limits::default()
        };
        let report = explore(
            &mut Small::<P, J>::new(group.clone(), bounds.clone()),
            &limits,
        );
        let (states, depth) = (report.states, report.depth);
        let speed = states as f64 / report.time.as_secs_f64() / 1e3;
        match report.end {
            End::Closed => {
                _ = writeln!(
                    words,
                    "{name}: all {states} states, depth {depth} ({speed:.0} thousand a second)"
                );
            }
            End::Stopped(limit) => {
                _ = writeln!(words, "{name}: {states} states, then the limit of {limit}")
            }
            End::Caught(caught) => {
                let law = caught.invariant;
                let mut story = bounds.story(&caught)?;
                story.world = Some((*name).into());
                let story = story.shrink::<P, J>(group).unwrap_or(story);
                return Err(format!("{words}FAILED {name}: {law}\n\n{story}"));
            }
        }
    }
    Ok(words + "small worlds searched")
}

fn tell<P: Process, J: Judge<P>>(seed: u64, fault: &str, is_whole: bool) -> Result<String, String> {
    let fault = story::fault::<P, J>(fault)?;
    let story = whole::<P, J>(seed, fault)?;
    if is_whole || story.expect.is_none() {
        return Ok(story.to_string());
    }
    Ok(story.shrink::<P, J>(&story.group::<P>())?.to_string())
}

fn replay<P: Process, J: Judge<P>>((story, group): Told<P>) -> Result<String, String> {
    let breach = story.play::<P, J>(group)?;
    let found = breach.as_ref().map(|breach| breach.law);
    let said = breach.map_or("no law is broken".into(), |breach| breach.to_string());
    match story.expected::<P, J>()? {
        expected if found == expected => Ok(said),
        None => Err(format!("FAILED: {said}")),
        Some(law) => Err(format!("FAILED: {said}, but the story expects {law}")),
    }
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Command>("proof-kit");
}
