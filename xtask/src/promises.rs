//! What programs elsewhere rest on: `cargo xtask promises`.
//!
//! `xtask/promises` lists everything public that the first release offers, a line for each item. Whatever stands there has
//! to stand in the list of today as well. Deprecated items count as there, new ones are no break, and a corrected result is
//! none either. The lists need no history of the repository. What is promised of command lines stands there too, and is
//! compared by a test in each program. The examples in the documentation of that release are run besides.
//!
//! `cargo-semver-checks` looks at less (it does not compare the types of arguments), and installing it takes longer than
//! any gate.

mod control;
mod examples;
mod surface;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};

use crate::gates;
use crate::tools::{Context, skip};

/// The crates that others use.
const CRATES: [&str; 10] = [
    "quorum",
    "clocks",
    "hashring",
    "raft-core",
    "paxos-core",
    "flashlog",
    "device",
    "transports",
    "resp",
    SIMULATOR,
];
/// Of this one only what its documentation and `learn/lab` tell others to use.
const SIMULATOR: &str = "simulator";
const SIMULATOR_MODULES: [&str; 5] = [
    "simulator::contract",
    "simulator::linear",
    "simulator::stage",
    "simulator::world::clock",
    "simulator::world::random",
];
/// What `simulator` offers of another crate, and under which name.
const KIT: &str = "proof-kit";
const OFFERED_AGAIN: [(&str, &str); 3] = [
    ("proof_kit::linear", "simulator::linear"),
    ("proof_kit::clock", "simulator::world::clock"),
    ("proof_kit::random", "simulator::world::random"),
];
const LISTS: &str = "xtask/promises";
/// The test that programs have, and `xtask/promises/commands.rs` does.
const COMMAND_LINES: &str = "command_line_is_as_promised";
const USAGE: &str = "`cargo xtask promises` compares, `--write` adds what is new, before a release";

/// The gate.
pub(crate) fn gate(context: &Context) -> Result<()> {
    let offers = offers(context)?;
    control::run()?;
    let mut count = 0;
    let mut broken = Vec::new();
    for (name, offered) in &offers {
        let promised = promised(context, name)?;
        count += promised.len();
        broken.extend(missing(&promised, offered));
    }
    for line in &broken {
        println!("   {line}");
    }
    ensure!(
        broken.is_empty(),
        "{} public items are not what {LISTS} promises: keep the old one, deprecate it, and add the better one beside it",
        broken.len()
    );
    println!(
        "   {count} public items of {} crates are as promised",
        CRATES.len()
    );
    examples::run(context)
}

/// The command; without arguments it is the gate.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    match arguments {
        [] => gate(context),
        [write] if write == "--write" => write_lists(context),
        _ => bail!(USAGE),
    }
}

/// Adds what is new. What is promised already stays as it is.
fn write_lists(context: &Context) -> Result<()> {
    for (name, mut offered) in offers(context)? {
        let promised = promised(context, name).unwrap_or_default();
        let broken = missing(&promised, &offered);
        ensure!(
            broken.is_empty(),
            "{name} breaks promises: {}",
            broken.join("; ")
        );
        offered.extend(promised);
        let lines: Vec<String> = offered.into_iter().collect();
        fs::create_dir_all(context.root.join(LISTS))?;
        fs::write(list(context, name), lines.join("\n") + "\n")?;
    }
    // Command lines are compared by a test in each program.
    let features = gates::linkable_features(context)?;
    let words = ["test", "--features", &features, "--bins", COMMAND_LINES];
    context.run(context.cargo(&words).env("WRITE_PROMISES", "1"))?;
    println!("   {LISTS} is written");
    Ok(())
}

fn list(context: &Context, name: &str) -> PathBuf {
    context.root.join(LISTS).join(format!("{name}.txt"))
}

fn promised(context: &Context, name: &str) -> Result<BTreeSet<String>> {
    context.needs_file(&format!("{LISTS}/{name}.txt"))?;
    let text = fs::read_to_string(list(context, name))?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// What each crate offers now, with all its features.
fn offers(context: &Context) -> Result<Vec<(&'static str, BTreeSet<String>)>> {
    let target = context.target.join("promises");
    let mut cargo = context.cargo(&["doc", "--no-deps", "--lib", "--all-features"]);
    cargo
        .args(
            CRATES
                .into_iter()
                .chain([KIT])
                .flat_map(|name| ["-p", name]),
        )
        .env("CARGO_TARGET_DIR", &target)
        .env("RUSTDOCFLAGS", "-Zunstable-options --output-format=json")
        // Only so does a released compiler write descriptions for programs.
        .env("RUSTC_BOOTSTRAP", "1");
    context.run(&mut cargo)?;
    let described = |name: &str| {
        let file = format!("doc/{}.json", name.replace('-', "_"));
        read(&target.join(file))
    };
    let offers = CRATES.into_iter().map(|name| {
        let mut lines = described(name)?;
        if name == SIMULATOR {
            // A module that is not offered again has no line that begins with its name there.
            let is_offered = |name: &str| lines.contains(&format!("pub use {name}"));
            let names = OFFERED_AGAIN.into_iter();
            let names: Vec<_> = names.filter(|(_, name)| is_offered(name)).collect();
            lines.extend(described(KIT)?);
            lines = lines.iter().map(|line| renamed(line, &names)).collect();
        }
        lines.extend(features(context, name)?);
        lines.retain(|line| name != SIMULATOR || is_of(&SIMULATOR_MODULES, line));
        Ok((name, lines))
    });
    offers.collect()
}

/// The line with the second name of each pair in place of the first.
fn renamed(line: &str, names: &[(&str, &str)]) -> String {
    names
        .iter()
        .fold(line.to_owned(), |line, (from, to)| line.replace(from, to))
}

/// Whether a line is about an item in one of these modules, which others may merely mention.
fn is_of(modules: &[&str], line: &str) -> bool {
    let owner = match line.starts_with("impl") {
        true => line.split(" for ").last().unwrap_or(line),
        false => line,
    };
    let path = owner.find("simulator::").map(|at| &owner[at..]);
    path.is_some_and(|path| modules.iter().any(|module| path.starts_with(module)))
}

/// A line for each feature of a crate, and for each that is there without being asked for.
fn features(context: &Context, name: &str) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    let manifest = folder(&context.root, name) + "/Cargo.toml";
    for (feature, on) in gates::features(&fs::read_to_string(context.root.join(manifest))?) {
        if feature == "default" {
            let names = on.split('"').skip(1).step_by(2);
            lines.extend(names.map(|name| format!("feature {name} by default")));
        } else {
            lines.push(format!("feature {feature}"));
        }
    }
    Ok(lines)
}

/// Some crates stand at the root, the others among the examples.
fn folder(root: &Path, name: &str) -> String {
    match root.join(name).exists() {
        true => name.to_owned(),
        false => format!("examples/{name}"),
    }
}

fn read(description: &Path) -> Result<BTreeSet<String>> {
    let format = surface::format(description)?;
    if format != surface::FORMAT {
        return skip(format!(
            "this compiler describes crates in format {format}, and xtask reads {}; take the compiler of `rust-version` in \
             Cargo.toml, or another version of public-api",
            surface::FORMAT
        ));
    }
    surface::lines(description)
}

/// A line without what no program can name: the private fields that a derived `defmt::Format` asks about, and the file in which a type of
/// another crate stands.
fn public(line: &str) -> String {
    let is_derived = line.starts_with("impl") && line.contains("defmt::traits::Format for ");
    let line = match line.split_once(" where ") {
        Some((head, _)) if is_derived => head,
        _ => line,
    };
    line.replace("raft_core::durable::", "raft_core::types::")
}

/// Promised lines that are there no more. A function that became `const` can do all that it did.
fn missing(promised: &BTreeSet<String>, offered: &BTreeSet<String>) -> Vec<String> {
    let offered: BTreeSet<String> = offered.iter().map(|line| public(line)).collect();
    let is_there = |line: &&String| {
        let line = public(line);
        offered.contains(&line) || offered.contains(&line.replacen("pub fn ", "pub const fn ", 1))
    };
    let missing = promised.iter().filter(|line| !is_there(line));
    missing.cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn item_is_of_the_module_that_has_it() {
        let modules = ["simulator::stage"];
        for (line, is_meant) in [
            (
                "pub fn simulator::stage::Stage::new() -> simulator::World",
                true,
            ),
            (
                "pub fn simulator::World::stage() -> simulator::stage::Stage",
                false,
            ),
            ("impl core::clone::Clone for simulator::stage::Stage", true),
            (
                "impl core::convert::From<simulator::stage::Stage> for simulator::World",
                false,
            ),
        ] {
            assert_eq!(is_of(&modules, line), is_meant, "{line}");
        }
    }
}
