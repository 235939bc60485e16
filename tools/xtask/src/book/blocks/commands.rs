//! Checks every shell block without executing it: its syntax, and that the packages, targets,
//! features, subcommands and flags that it names exist.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::book::{self, Files, files_in, markdown};
use crate::tools::{self, Context};
use crate::workspace::{self, Package};

/// The programs of the members that CI tests have to be built.
pub(crate) fn check_commands(context: &Context) -> Result<()> {
    let (known, mut findings) = (Known::new(context)?, Vec::new());
    for (page, text) in book::pages(&known.files) {
        for block in markdown::blocks(text) {
            if ["sh", "bash", "console"].contains(&block.language)
                && let Err(error) = known.check(&block.code)
            {
                findings.push(format!("{page}:{}: {error:#}", block.line));
            }
        }
    }
    ensure!(findings.is_empty(), "\n{}", findings.join("\n"));
    Ok(())
}

struct Known<'a> {
    context: &'a Context,
    files: Files,
    packages: Vec<Package>,
    built: Vec<Package>,
}

impl<'a> Known<'a> {
    fn new(context: &'a Context) -> Result<Self> {
        Ok(Self {
            context,
            files: book::read(context)?,
            packages: workspace::packages(context)?,
            built: workspace::tested(context)?,
        })
    }

    fn check(&self, code: &str) -> Result<()> {
        let (is_valid, said) = tools::capture(Command::new("bash").args(["-n", "-c", code]))?;
        ensure!(is_valid, "{said}");
        let code = code.replace("\\\n", " ");
        for command in code.split(['\n', ';', '&', '|']) {
            let is_prefix = |word: &&str| {
                word.contains('=') || ["do", "then", "else", "until", "exec"].contains(word)
            };
            let words: Vec<_> = command.split_whitespace().skip_while(is_prefix).collect();
            match &words[..] {
                ["cargo", "xtask", words @ ..] => self.xtask(words)?,
                ["cargo", words @ ..] => self.cargo(words)?,
                [path, words @ ..] => {
                    self.program(path.rsplit(['/', '$']).next().unwrap_or(path), words)?;
                }
                [] => {}
            }
        }
        Ok(())
    }

    fn xtask(&self, words: &[&str]) -> Result<()> {
        if let Some(&word) = words.iter().find(|word| !word.starts_with('-')) {
            let is_command = crate::COMMANDS.iter().any(|it| it.word == word);
            ensure!(
                is_command || crate::chosen(&[word.into()]).is_some(),
                "xtask has no {word}"
            );
        }
        self.program("xtask", words)
    }

    fn cargo(&self, words: &[&str]) -> Result<()> {
        let mut halves = words.splitn(2, |word| *word == "--");
        let (mut packages, mut program) = (Vec::from_iter(&self.packages), None);
        for &[option, value] in halves.next().unwrap_or_default().array_windows() {
            let exists = match option {
                "-p" if self.is_in_another_workspace(value) => return Ok(()),
                "-p" => {
                    program = program.or(Some(workspace::without_prefix(value)));
                    packages = self.packages.iter().filter(|it| it.name == value).collect();
                    !packages.is_empty()
                }
                // A template's page builds the template's own program.
                "--bin" if program.is_none() && self.is_in_another_workspace(value) => {
                    return Ok(());
                }
                "--bin" | "--example" | "--test" => {
                    program = Some(value);
                    let targets = packages
                        .iter()
                        .filter_map(|it| it.metadata["targets"].as_array());
                    targets
                        .flatten()
                        .any(|it| it["name"] == value && it["kind"][0] == option[2..])
                }
                "--features" if program.is_some() => value
                    .split(',')
                    .all(|name| packages.iter().any(|it| it.features.contains_key(name))),
                "--profile" => self.files["Cargo.toml"].contains(&format!("[profile.{value}]")),
                _ => true,
            };
            ensure!(exists, "there is no {option} {value}");
        }
        match (words, program) {
            (["run", ..], Some(name)) => self.program(name, halves.next().unwrap_or_default()),
            _ => Ok(()),
        }
    }

    fn is_in_another_workspace(&self, package: &str) -> bool {
        let line = format!("[package]\nname = \"{package}\"");
        let exists = self
            .files
            .iter()
            .any(|(path, text)| path.ends_with("Cargo.toml") && text.contains(&line));
        exists && self.packages.iter().all(|it| it.name != package)
    }

    /// Looks for the flags of one of our programs in its `--help`, or in its sources if CI has not
    /// built it or it has no parser.
    fn program(&self, name: &str, words: &[&str]) -> Result<()> {
        let Some(package) = self
            .packages
            .iter()
            .find(|it| it.programs.iter().any(|it| it == name))
        else {
            return Ok(());
        };
        let is_built = self.built.iter().any(|it| it.name == package.name);
        let is_in_name = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '-';
        let (text, dashes) = if is_built && package.depends_on("clap") {
            // The directory before a subcommand of `quorate` may end in a variable, as `n$n` does.
            let is_subcommand = |word: &&&str| {
                !word.starts_with(['-', '$']) && word.chars().all(|it| is_in_name(it) || it == '$')
            };
            let mut help = Command::new(self.context.target.join("debug").join(name));
            help.args(words.iter().take_while(is_subcommand))
                .arg("--help");
            let (exists, text) = tools::capture(&mut help)?;
            ensure!(exists, "{text}");
            (text, "--")
        } else {
            let sources = files_in(&self.files, &format!("{}/src", package.folder));
            let sources = sources
                .iter()
                .map(|path| self.files[*path].replace("--", " "));
            (sources.collect::<String>().replace('_', "-"), "")
        };
        let parts = words
            .iter()
            .flat_map(|word| word.split(|it| !is_in_name(it)));
        for flag in parts.filter_map(|part| part.strip_prefix("--")) {
            let mut names = text.split(|it| !is_in_name(it));
            let found = names.find(|it| it.strip_prefix(dashes) == Some(flag));
            found.with_context(|| format!("{name} has no --{flag} there"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::Scratch;

    #[test]
    fn the_program_of_a_template_is_known() {
        let context = Context::for_tests();
        let known = Known::new(&context).unwrap();
        known.check("cargo build --bin lamp").unwrap();
        for wrong in ["cargo build --bin gone", "cargo build -p kv --bin lamp"] {
            assert!(known.check(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn wrong_names_are_found_and_nothing_is_executed() {
        let scratch = Scratch::new("block-commands").unwrap();
        // `echo` stands in for kv, whose help then lists no flag but `--help`.
        std::fs::create_dir(scratch.path().join("debug")).unwrap();
        for (name, program) in [("debug/kv", "/bin/echo"), ("debug/mesh", "/usr/bin/false")] {
            std::os::unix::fs::symlink(program, scratch.path().join(name)).unwrap();
        }
        let mut context = Context::for_tests();
        context.target = scratch.path().into();
        let known = Known::new(&context).unwrap();
        let sound = "kv serve --help\ncargo xtask soak --hours 2\ncargo run -p suite\nexit 1";
        known.check(sound).unwrap();
        for wrong in [
            "for n in 1 2; do",
            "A=1 cargo test -p gone",
            "cargo run -p kv --example lock",
            "cargo build -p quorate-clocks --features gone",
            "cargo build --profile gone",
            "cargo xtask gone",
            "cargo run --bin kv -- serve \\\n --gone",
            "if true; then $kv serve --hel; fi",
            "target/release/mesh gone",
            "cargo run -p bench -- --no-such-option",
        ] {
            assert!(known.check(wrong).is_err(), "{wrong}");
        }
    }
}
