//! The copy of the workspace that holds all mutants, and the programs built from it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::compose::{apply, compose};
use super::findings::{Subject, hash};
use super::mutant::Mutant;
use crate::steps::CORE_CRATES;
use crate::tools::{self, Context};
use crate::unit::Tiers;
use crate::workspace;

/// The environment variable that selects a process's mutant.
pub(crate) const SELECTOR: &str = "MUSEUM_MUTANT";

/// The environment variable that names a file, to which a process appends the mutants that it reaches.
pub(crate) const REACHED: &str = "MUSEUM_REACHED";

/// The module added to each mutated crate. It exists only in the copy, because a core crate must
/// not read the environment.
const SELECTOR_MODULE: &str = include_str!("selector.rs.in");

/// The files that declare the selector. Some test programs include source files with `#[path]`.
const ROOTS: [&str; 3] = ["/src/lib.rs", "/tests/all.rs", "/tests/properties/main.rs"];

/// Separate workspaces, which are not copied.
const LEFT_OUT: [&str; 3] = ["fuzz/", "examples/firmware/", ".ci/"];

/// Test programs that look at types and threads, not at the protocol.
const TESTS_LEFT_OUT: [&str; 2] = ["ui-", "loom_"];

/// Core crates that have no mutants, and whose tests all need features. Their dev-dependencies
/// switch those features on, so their tests would run for every mutant.
const CRATES_LEFT_OUT: [&str; 2] = [
    "algorithms/coordination-core",
    "algorithms/replication-core",
];

/// The copy.
pub(crate) struct Copy {
    home: PathBuf,
    source: PathBuf,
    target: PathBuf,
    subject: Subject,
    /// The folders of the mutated crates.
    crates: BTreeSet<String>,
}

impl Copy {
    /// Makes the copy, or brings it up to date: a file that stays the same is left alone, so that
    /// little has to be built again.
    pub(crate) fn make(context: &Context, name: &str, mutants: &[Mutant]) -> Result<Self> {
        let home = context.target.join(name);
        let mut copy = Copy {
            source: home.join("source"),
            // Third-party dependencies are built once for all copies.
            target: context.target.join("museum/build"),
            home,
            crates: BTreeSet::new(),
            subject: Subject {
                protocol: 0,
                tests: 0,
            },
        };
        let mutated: BTreeSet<&str> = mutants
            .iter()
            .flat_map(|mutant| &mutant.edits)
            .map(|edit| edit.file.as_str())
            .collect();
        copy.crates = mutated
            .iter()
            .filter_map(|path| path.split_once("/src/"))
            .map(|(folder, _)| folder.to_owned())
            .collect();
        let mut kept = BTreeSet::new();
        let (mut protocol, mut tests) = (Vec::new(), Vec::new());
        for path in tracked(context)? {
            // A file that was deleted and not committed yet.
            let Ok(bytes) = fs::read(context.root.join(&path)) else {
                continue;
            };
            let is_in = |folder| {
                let folders = CORE_CRATES.map(|name| format!("{name}/{folder}/"));
                folders.iter().any(|folder| path.starts_with(folder))
            };
            if is_in("src") {
                protocol.push(bytes.clone());
            }
            if is_in("tests") || path.starts_with("tools/test-support/") {
                tests.push(bytes.clone());
            }
            if !mutated.contains(path.as_str()) && copy.crate_of_root(&path).is_none() {
                copy.put(&path, &bytes, &mut kept)?;
                continue;
            }
            let text = String::from_utf8(bytes).with_context(|| path.clone())?;
            let text = copy.with_selector(&path, compose(&path, &text, mutants)?);
            copy.put(&path, text.as_bytes(), &mut kept)?;
        }
        for name in &copy.crates {
            let path = format!("{name}/src/museum_selector.rs");
            copy.put(&path, SELECTOR_MODULE.as_bytes(), &mut kept)?;
        }
        for path in &mutated {
            ensure!(
                kept.contains(*path),
                "{path} has mutants and does not exist"
            );
        }
        remove_others(&copy.source, &copy.source, &kept)?;
        ensure!(
            !protocol.is_empty() && !tests.is_empty(),
            "the core crates have no sources or no tests"
        );
        copy.subject = Subject {
            protocol: hash(&protocol),
            tests: hash(&tests),
        };
        Ok(copy)
    }

    /// The folder of the mutated crate, if this is one of its [`ROOTS`].
    fn crate_of_root(&self, path: &str) -> Option<&String> {
        let folder = ROOTS.iter().find_map(|root| path.strip_suffix(root))?;
        self.crates.get(folder)
    }

    /// Declares the selector in the root of a mutated crate. Its unstable features let a `const fn`
    /// select a mutant.
    fn with_selector(&self, path: &str, text: String) -> String {
        let Some(folder) = self.crate_of_root(path) else {
            return text;
        };
        let module = self.source.join(folder).join("src/museum_selector.rs");
        let features = "#![feature(core_intrinsics, const_eval_select)]";
        format!("{features} {text}\n#[path = {module:?}]\nmod museum_selector;\n")
    }

    /// Runs `work` while the mutant is applied without a selector, which needs a build of its own.
    pub(crate) fn with_applied<T>(
        &self,
        context: &Context,
        mutant: &Mutant,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let mut saved = Vec::new();
        for file in BTreeSet::from_iter(mutant.edits.iter().map(|edit| &edit.file)) {
            let path = self.source.join(file);
            saved.push((path.clone(), fs::read(&path)?));
            let text = apply(file, &context.read(file)?, mutant);
            fs::write(path, self.with_selector(file, text))?;
        }
        let result = work();
        for (path, bytes) in saved {
            fs::write(path, bytes)?;
        }
        result
    }

    /// The directory of its sources.
    pub(crate) fn source(&self) -> &Path {
        &self.source
    }

    /// The directory that holds the copy and its cached results.
    pub(crate) fn home(&self) -> &Path {
        &self.home
    }

    /// The hashes that identify its sources.
    pub(crate) const fn subject(&self) -> Subject {
        self.subject
    }

    fn put(&self, path: &str, bytes: &[u8], kept: &mut BTreeSet<String>) -> Result<()> {
        let to = self.source.join(path);
        kept.insert(path.to_owned());
        if fs::read(&to).is_ok_and(|old| old == bytes) {
            return Ok(());
        }
        tools::write(&to, bytes)
    }

    /// Cargo in the copy, with the dev profile and the compiler wrapper of CI.
    pub(crate) fn debug_cargo(&self, context: &Context, arguments: &[&str]) -> Command {
        let mut cargo = context.cargo(arguments);
        cargo
            .current_dir(&self.source)
            .env("CARGO_TARGET_DIR", self.home.join("build"))
            .env(
                "RUSTC_WORKSPACE_WRAPPER",
                context.root.join(".cargo/ci-rustc"),
            )
            .env("RUSTC_BOOTSTRAP", "1")
            .env("RUSTFLAGS", "--cap-lints=allow");
        cargo
    }

    fn cargo(&self, arguments: &[&str]) -> Command {
        let mut cargo = Command::new("cargo");
        cargo
            .args(arguments)
            .current_dir(&self.source)
            .env("CARGO_TARGET_DIR", &self.target)
            // With every check on.
            .env("CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS", "true")
            .env("CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS", "true")
            .env("RUSTC_BOOTSTRAP", "1")
            .env("RUSTFLAGS", "-Awarnings");
        // Trials take seconds, so full optimisation would cost more time than it saves.
        for (setting, value) in [("LTO", "off"), ("CODEGEN_UNITS", "16"), ("DEBUG", "0")] {
            cargo.env(format!("CARGO_PROFILE_RELEASE_{setting}"), value);
        }
        cargo
    }

    /// Builds the simulator with all mutants in it.
    pub(crate) fn simulator(&self, context: &Context) -> Result<PathBuf> {
        context.run(&mut self.cargo(&["build", "--release", "-p", "quorate-simulator"]))?;
        Ok(self.built_simulator())
    }

    /// The same for a few short trials: it builds faster and runs slower.
    pub(crate) fn quick_simulator(&self, context: &Context) -> Result<PathBuf> {
        let mut cargo = self.cargo(&["build", "--release", "-p", "quorate-simulator"]);
        cargo.args(["--config", r#"profile.release.package."*".opt-level=0"#]);
        context.run(cargo.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "s"))?;
        Ok(self.built_simulator())
    }

    /// The path of the built simulator.
    pub(crate) fn built_simulator(&self) -> PathBuf {
        self.target.join("release/simulator")
    }

    /// Builds the tests of the core crates, and names their programs.
    pub(crate) fn tests(&self) -> Result<Vec<PathBuf>> {
        let mut cargo = self.cargo(&["test", "--release", "--no-run", "--lib", "--tests"]);
        let crates = CORE_CRATES
            .into_iter()
            .filter(|name| !CRATES_LEFT_OUT.contains(name));
        cargo.args(crates.map(workspace::package_flag));
        cargo.arg(Tiers::QuickAndSlow.flag());
        let output = tools::output(&mut cargo, "the tests of the copy do not build")?;
        let programs = output
            .lines()
            .filter(|line| line.trim_start().starts_with("Executable "))
            .filter_map(|line| line.rsplit_once('(')?.1.strip_suffix(')'))
            .map(|path| self.source.join(path))
            .filter(|path| {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                !TESTS_LEFT_OUT
                    .iter()
                    .any(|left_out| name.starts_with(left_out))
            });
        let programs: Vec<PathBuf> = programs.collect();
        ensure!(!programs.is_empty(), "no test programs:\n{output}");
        Ok(programs)
    }
}

/// Every file of the repository that git knows or would add.
fn tracked(context: &Context) -> Result<Vec<String>> {
    let paths = context.files()?;
    let is_in = |path: &String| !LEFT_OUT.iter().any(|left_out| path.starts_with(left_out));
    Ok(paths.into_iter().filter(is_in).collect())
}

/// Removes files that an earlier copy had.
fn remove_others(root: &Path, directory: &Path, kept: &BTreeSet<String>) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_others(root, &path, kept)?;
        } else {
            let relative = path.strip_prefix(root)?.to_string_lossy().into_owned();
            if !kept.contains(&relative) {
                fs::remove_file(&path)?;
            }
        }
    }
    Ok(())
}
