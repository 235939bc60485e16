//! A copy of a template outside the repository, and the images that are built from it.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::FOLDER;
use crate::sysroot::Sysroot;
use crate::tools::{self, Context, Scratch};

/// The folder that a README's first commands make.
pub(super) struct TemplateCopy<'a> {
    context: &'a Context,
    sysroot: Sysroot,
    scratch: Scratch,
}

impl<'a> TemplateCopy<'a> {
    pub(super) fn new(context: &'a Context, name: &str, commands: &str) -> Result<Self> {
        let copy = Self {
            context,
            sysroot: Sysroot::prepare(context)?,
            scratch: Scratch::new(&format!("template-{name}"))?,
        };
        copy.scratch
            .write(".cargo/config.toml", &copy.sysroot.config())?;
        // All copies share their compiled dependencies.
        context.build_folder("templates")?;
        let mut shell = copy.shell(&format!("{commands}\nln -s \"$CARGO_TARGET_DIR\" target"));
        context.run(shell.env("CHIP", name).current_dir(copy.scratch.path()))?;
        Ok(copy)
    }

    /// Builds with the compiler's own libraries from now on, which include `alloc`.
    pub(super) fn allow_alloc(&self) -> Result<()> {
        self.sysroot.needs_alloc()?;
        Ok(fs::remove_file(
            self.scratch.path().join(".cargo/config.toml"),
        )?)
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.scratch.path().join("lamp").join(file)
    }

    fn shell(&self, commands: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-ec", commands]).current_dir(self.path(""));
        for (name, value) in self.sysroot.cargo(self.context, &[]).get_envs() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        shell.env("QUORATE", &self.context.root);
        shell.env("CARGO_TARGET_DIR", self.context.target.join("templates"));
        shell.env("CARGO_PROFILE_RELEASE_DEBUG", "0");
        shell.env("CARGO_TERM_COLOR", "never");
        for name in ["GROUP_KEY_FILE", "RELEASE", "SEED"] {
            shell.env_remove(name);
        }
        shell
    }

    /// Runs commands that must succeed without a compiler's warning, and returns their output.
    pub(super) fn run(&self, commands: &str) -> Result<String> {
        let (success, log) = tools::capture(&mut self.shell(commands))?;
        // This is how cargo sums up a crate's warnings.
        let is_clean = success && !log.contains(") generated ");
        ensure!(is_clean, "`{commands}` has errors or warnings:\n{log}");
        Ok(log)
    }

    pub(super) fn expect_failure(&self, commands: &str, message: &str) -> Result<()> {
        let (success, log) = tools::capture(&mut self.shell(commands))?;
        let has_failed = !success && log.contains(message);
        ensure!(
            has_failed,
            "`{commands}` does not fail with {message:?}:\n{log}"
        );
        Ok(())
    }

    /// Does `work` while a text in a file is replaced.
    pub(super) fn with_edit(
        &self,
        [file, old, new]: [&str; 3],
        work: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let original = fs::read_to_string(self.path(file))?;
        ensure!(
            original.matches(old).count() == 1,
            "{file} must have {old:?} once"
        );
        fs::write(self.path(file), original.replace(old, new))?;
        work().with_context(|| format!("with {new:?} for {old:?} in {file}"))?;
        Ok(fs::write(self.path(file), original)?)
    }
}

/// The README's block of commands that has `text`, without those that need the network or a board.
pub(super) fn commands(readme: &str, text: &str) -> Result<String> {
    let starts = readme.split("```sh\n").skip(1);
    let mut blocks = starts.filter_map(|start| start.split("```").next());
    let block = blocks.find(|block| block.contains(text));
    let lines = block
        .with_context(|| format!("no block has {text:?}"))?
        .lines();
    let skipped = ["rustup ", "pip install", "cargo install", "cargo run"];
    let lines = lines.filter(|line| !skipped.iter().any(|word| line.contains(word)));
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

/// The folder with the images of a template. Each takes a build with LTO, so `build` fills it only
/// if the compiler, the template, a library that it names or the `recipe` has changed.
pub(super) fn images(
    copy: &TemplateCopy<'_>,
    name: &str,
    recipe: impl Hash,
    build: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let context = copy.context;
    let packages = copy.run("cargo tree --quiet --prefix none --format '{p} {f}'")?;
    let packages = packages.replace(&*copy.scratch.path().to_string_lossy(), "");
    let mut hasher = DefaultHasher::new();
    (copy.sysroot.version()?, recipe, &packages).hash(&mut hasher);
    let mut files = context.files()?;
    files.sort();
    for file in files {
        let is_in_library = file
            .split_once("/src/")
            .is_some_and(|(library, _)| packages.contains(&format!("/{library})")));
        let is_in_template = file.starts_with(&format!("{FOLDER}/{name}/"));
        if (is_in_library || is_in_template) && !file.ends_with(".md") && !file.contains("/tests/")
        {
            fs::read(context.root.join(file)).ok().hash(&mut hasher);
        }
    }

    let folder = context.build_folder(&format!("templates/images/{name}"))?;
    let stamp = folder.join(format!("{:016x}.stamp", hasher.finish()));
    if !stamp.exists() {
        println!("   building the images of {name}, which takes some minutes");
        fs::remove_dir_all(&folder)?;
        fs::create_dir(&folder)?;
        build(&folder)?;
        fs::write(stamp, "")?;
    }
    Ok(folder)
}
