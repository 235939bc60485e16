//! The stations of a soak test. Each is an endless or finite sequence of slices.
//!
//! Each library and server gets a station as soon as it is a member of the workspace, and each fuzz
//! target and column of the mishap table runs as soon as it exists.

use std::process::Command;

use anyhow::{Result, ensure};

use super::simulator;
use crate::ignored::{self, Selection};
use crate::tools::Context;
use crate::unit::{self, Tiers};
use crate::workspace::{self, Package};
use crate::{fuzz, mishaps, mutate, steps, upgrade};

/// Builds what the slice with this number needs. `None` means that there are no more slices.
type Prepare = dyn Fn(&Context, u64) -> Result<Option<Slice>>;

/// A kind of check.
pub(super) struct Station {
    pub(super) name: String,
    pub(super) slice: Box<Prepare>,
}

impl Station {
    pub(super) fn new(
        name: &str,
        slice: impl Fn(&Context, u64) -> Result<Option<Slice>> + 'static,
    ) -> Self {
        Self {
            name: name.to_owned(),
            slice: Box::new(slice),
        }
    }
}

/// One run.
pub(super) struct Slice {
    /// The command that repeats it.
    pub(super) line: String,
    /// If they print hashes, these must agree.
    pub(super) commands: Vec<Command>,
}

/// The folders whose packages have no random tests.
pub(crate) const NOT_SOAKED: [&str; 4] = [
    "learn/",
    "tools/bench",
    "tools/test-support/",
    "tools/xtask",
];
const FUZZ_SECONDS_PER_TARGET: u64 = 15;
const FAULT_TEST_SECONDS: u64 = 60;
const KV_SEEDS_PER_SLICE: u64 = 500;

/// All stations, in the order of a round.
pub(super) fn all(context: &Context) -> Result<Vec<Station>> {
    let mut stations = vec![
        fault_test("storm", &["--protocol raft", "--protocol paxos"]),
        fault_test("shards", &["--shards 3"]),
        Station::new("kv-simulation", kv_simulation),
    ];
    for package in workspace::packages(context)?.into_iter().filter(is_soaked) {
        let name = workspace::without_prefix(&package.name).to_owned();
        let slice = move |context: &Context, number| tests(context, &package, number).map(Some);
        stations.push(Station::new(&name, slice));
    }
    stations.push(Station::new("fuzz", fuzzing));
    stations.push(Station::new("mishaps", |context, _| {
        Ok(Some(Slice {
            line: "cargo xtask mishaps all".into(),
            commands: vec![mishaps::command(context, &["all".into()])?],
        }))
    }));
    stations.push(Station::new("upgrade", upgrades));
    stations.push(Station::new("long", |context, number| {
        let can_run = |step: &&&str| !context.ci || **step != steps::NOT_HOSTED;
        let step = steps::LONG.iter().filter(can_run).nth(number.try_into()?);
        Ok(step.map(|step| xtask(context, &[step])))
    }));
    stations.push(Station::new("mutants", |context, number| {
        let packages = mutate::hand_written_packages(context)?;
        let package = packages.get(usize::try_from(number)?);
        Ok(package.map(|name| xtask(context, &["mutate", "--hand-written", name])))
    }));
    for step in ["proof", "c-api"] {
        stations.push(Station::new(step, move |context, number| {
            let mut slice = xtask(context, &[step]);
            slice.line = format!("SOAK={} {}", number + 1, slice.line);
            slice.commands[0].env("SOAK", (number + 1).to_string());
            Ok(Some(slice))
        }));
    }
    stations.push(Station::new("models", models));
    stations.push(Station::new("schedules", schedules));
    stations.extend(simulator::stations());
    Ok(stations)
}

fn is_soaked(package: &Package) -> bool {
    let is_in = |folder: &&str| package.folder.starts_with(folder);
    package.name == "chains" || !NOT_SOAKED.iter().any(is_in)
}

/// `kv storm` with each of these options.
fn fault_test(name: &str, options: &'static [&str]) -> Station {
    Station::new(name, move |context, number| {
        context.run(&mut context.cargo(&["build", "--release", "-p", "kv"]))?;
        let words = format!("storm --seconds {FAULT_TEST_SECONDS} --seed {}", 1 + number);
        let command = |options: &&str| {
            let mut command = Command::new(context.target.join("release/kv"));
            command.args(words.split(' ')).args(options.split(' '));
            command.env("RUST_LOG", "warn");
            command
        };
        Ok(Some(Slice {
            line: format!("kv {words} {}", options.join(&format!("; kv {words} "))),
            commands: options.iter().map(command).collect(),
        }))
    })
}

/// New seeds of kv's simulation, optimised.
fn kv_simulation(context: &Context, number: u64) -> Result<Option<Slice>> {
    let words = ["test", "--profile=checked", "-p", "kv", "--lib"];
    let first = (number + 1) * KV_SEEDS_PER_SLICE;
    let mut commands = unit::test_programs(&mut context.cargo(&words), |_| true)?;
    for command in &mut commands {
        command.args(unit::KV_SEEDS).env("SEED", first.to_string());
        command.env("SEEDS", KV_SEEDS_PER_SLICE.to_string());
    }
    let line = format!(
        "SEED={first} SEEDS={KV_SEEDS_PER_SLICE} cargo {} -- {}",
        words.join(" "),
        unit::KV_SEEDS.join(" ")
    );
    Ok(Some(Slice { line, commands }))
}

/// A package's tests, with the seeds that `harness::soak` gives to this slice.
fn tests(context: &Context, package: &Package, number: u64) -> Result<Slice> {
    let mut commands = test_programs(context, &package.folder)?;
    for command in &mut commands {
        command.args(["--skip", unit::COMPILER_TEST]);
        command.env("SOAK", number.to_string());
    }
    let line = format!(
        "SOAK={number} cargo test {} -p {} --all-features --lib --test '*'",
        unit::with_slow_tests(package).join(" "),
        package.name
    );
    Ok(Slice { line, commands })
}

/// The rolling upgrades from the previous release, in one order of the nodes for each slice.
fn upgrades(context: &Context, number: u64) -> Result<Option<Slice>> {
    let order = upgrade::ALL.split(' ').cycle().nth(number.try_into()?);
    Ok(order.map(|order| xtask(context, &["upgrade", order])))
}

fn xtask(context: &Context, words: &[&str]) -> Slice {
    Slice {
        line: format!("cargo xtask {}", words.join(" ")),
        commands: vec![context.cargo(&[&["xtask"], words].concat())],
    }
}

/// Two slices, so that two shards share the work.
fn models(context: &Context, number: u64) -> Result<Option<Slice>> {
    let numbered = (0..).zip(ignored::MODELS);
    let half = numbered.filter_map(|(index, model)| (index % 2 == number).then_some(model));
    ignored_tests(context, half)
}

/// Millions of random schedules of atomic commit, and then of locks.
fn schedules(context: &Context, number: u64) -> Result<Option<Slice>> {
    ignored_tests(
        context,
        ignored::SCHEDULES.get(usize::try_from(number)?).copied(),
    )
}

/// A slice with these tests of libraries, if there are any.
fn ignored_tests(
    context: &Context,
    selections: impl IntoIterator<Item = Selection>,
) -> Result<Option<Slice>> {
    let (mut lines, mut commands) = (Vec::new(), Vec::new());
    for Selection {
        folder,
        target,
        filters,
    } in selections
    {
        lines.push(format!(
            "cargo test-all {} --all-features {target} -- --ignored {}",
            workspace::package_flag(folder),
            filters.join(" ")
        ));
        for mut command in test_programs(context, folder)? {
            command.args(filters).args(["--ignored", "--nocapture"]);
            commands.push(command);
        }
    }
    let line = lines.join("; ");
    Ok((!commands.is_empty()).then_some(Slice { line, commands }))
}

/// The test programs of the package in a folder, also those that a plain `cargo test` leaves out.
fn test_programs(context: &Context, folder: &str) -> Result<Vec<Command>> {
    let words = ["test", "--lib", "--bins", "--test=*"];
    let mut cargo = unit::optimised(context, Tiers::QuickAndSlow, &words)?;
    let manifest = context.root.join(folder).join("Cargo.toml");
    ensure!(manifest.exists(), "{folder} has no package");
    unit::test_programs(&mut cargo, |artifact| {
        artifact["manifest_path"].as_str() == manifest.to_str()
    })
}

/// Every target. The inputs that one slice finds are the corpus of the next.
fn fuzzing(context: &Context, number: u64) -> Result<Option<Slice>> {
    fuzz::build_all(context)?;
    let options = format!(
        "-max_total_time={FUZZ_SECONDS_PER_TARGET} -seed={}",
        2 + number
    );
    let mut commands = Vec::new();
    for target in fuzz::targets::names(&context.root)? {
        let mut command =
            fuzz::command(context, &target, &format!("fuzz/corpus-work/soak/{target}"))?;
        command.args(options.split(' '));
        command.args(["-verbosity=0", "-print_final_stats=1"]);
        commands.push(command);
    }
    let line = format!("each target in fuzz/fuzz_targets, with {options}");
    Ok(Some(Slice { line, commands }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_that_would_be_skipped_on_a_git_host_is_soaked_only_elsewhere() {
        let mut context = Context::for_tests();
        let stations = all(&context).unwrap();
        let long = stations.iter().find(|it| it.name == "long").unwrap();
        for is_hosted in [false, true] {
            context.ci = is_hosted;
            let mut slices = (0..).map_while(|number| (long.slice)(&context, number).unwrap());
            let is_soaked = slices.any(|it| it.line.ends_with(steps::NOT_HOSTED));
            assert_eq!(is_soaked, !is_hosted);
        }
    }

    #[test]
    fn every_library_and_server_has_a_station_with_a_name_of_its_own() {
        let context = Context::for_tests();
        let names = Vec::from_iter(all(&context).unwrap().into_iter().map(|it| it.name));
        let libraries = workspace::libraries(&context).unwrap();
        let released = "histories reference explore search coverage hostile hostile-checked traitor \
                        crash-points topologies paxos linear determinism storm";
        let wanted = libraries.iter().map(|it| workspace::crate_name(&it.folder));
        for name in wanted
            .chain(["kv", "files", "mesh", "cache"])
            .chain(released.split(' '))
        {
            assert_eq!(names.iter().filter(|it| *it == name).count(), 1, "{name}");
        }
    }
}
