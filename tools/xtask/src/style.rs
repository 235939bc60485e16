//! The rules of the repository that neither the compiler nor clippy checks.
//!
//! A comment `// style: why` on the same line or the line above suppresses a finding in code, and
//! tells the reader the reason.

mod advice;
mod example_loops;
mod extremes;
mod foreign_source;
mod guarantees;
mod length;
mod no_panic;
mod secrets;
mod seeds;
mod selections;
mod sockets;
mod unrun_tests;

use anyhow::{Result, bail};

use crate::ignored;
use crate::mutation;
use crate::source;
use crate::steps::CORE_CRATES;
use crate::tools::Context;
use crate::workspace;

const BIBLIOGRAPHY: &str = "docs/papers.md";

/// What a core crate must state at its root.
const CORE_ATTRIBUTES: [&str; 2] = ["#![forbid(unsafe_code)]", "#![no_std]"];

/// What core crates must not use outside tests, and why. Conversions need types, so clippy checks
/// them.
///
/// Clippy denies the calls that panic too, but does not see them in the body of a macro or in code
/// for another CPU. Without `extern crate`, `#![no_std]` rules out all of `std` and `alloc`.
const BANNED: [(&str, &str); 11] = [
    (".unwrap(", "can panic"),
    ("::unwrap", "can panic"),
    (".expect(", "can panic"),
    ("::expect", "can panic"),
    ("panic!", "panics"),
    ("todo!", "panics"),
    ("unimplemented!", "panics"),
    ("unreachable!", "can panic"),
    (
        "extern crate",
        "the core crates are no_std and do not allocate",
    ),
    ("f32", "floats differ between processors"),
    ("f64", "floats differ between processors"),
];

/// Machine-specific directories, split in two so that this file does not break its own rule.
const MACHINE_PATHS: [&str; 3] = [
    concat!("/ho", "me/"),
    concat!("/ro", "ot/"),
    concat!("/Us", "ers/"),
];

/// A text file of the repository, its path relative to the root.
struct File {
    path: String,
    text: String,
}

pub(crate) fn step(context: &Context) -> Result<()> {
    let mut files = Vec::new();
    for path in context.files()? {
        // Binary files, and files deleted but not yet committed, have no text to check.
        if let Ok(text) = context.read(&path) {
            files.push(File { path, text });
        }
    }
    let mut findings = check(&files);
    let libraries = workspace::libraries(context)?;
    let no_std = libraries.iter().filter(|library| library.is_no_std);
    let no_std: Vec<_> = no_std.map(|library| library.folder.as_str()).collect();
    findings.extend(no_panic::check(&files, &no_std));
    findings.extend(extremes::check(&files, &CORE_CRATES));
    findings.extend(advice::check(&files));
    findings.extend(example_loops::check(&files));
    findings.extend(guarantees::check(&files)?);
    findings.extend(secrets::check(&files));
    findings.extend(seeds::check(&files));
    findings.extend(selections::check(&files)?);
    findings.extend(sockets::check(&files));
    findings.extend(unrun_tests::check(&files, &ignored::selections()));
    findings.extend(foreign_source::check(
        &files,
        &foreign_source::links(context)?,
    ));
    findings.extend(mutation::misfits(context)?);
    for note in files.iter().filter_map(length::note) {
        println!("   {note}");
    }
    for finding in &findings {
        println!("   {finding}");
    }
    if !findings.is_empty() {
        bail!("{} findings", findings.len());
    }
    println!("   {} files", files.len());
    Ok(())
}

fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files {
        machine_paths(file, &mut findings);
    }
    core_attributes(files, &mut findings);
    banned_words(files, &mut findings);
    citations(files, &mut findings);
    forgotten_tests(files, &mut findings);
    findings
}

/// Where one program holds a crate's tests, a file that it does not name is never compiled.
fn forgotten_tests(files: &[File], findings: &mut Vec<String>) {
    for file in files {
        let Some((home, name)) = file.path.split_once("/tests/") else {
            continue;
        };
        let all = text_of(files, &format!("{home}/tests/all.rs"));
        let Some(name) = name
            .strip_suffix(".rs")
            .filter(|name| !all.is_empty() && !name.contains('/') && *name != "all")
        else {
            continue;
        };
        let is_alone =
            text_of(files, &format!("{home}/Cargo.toml")).contains(&format!("name = \"{name}\""));
        if !is_alone && !all.contains(&format!("mod {name};")) {
            findings.push(format!("{}: no test program has it", file.path));
        }
    }
}

fn machine_paths(file: &File, findings: &mut Vec<String>) {
    for (number, line) in numbered(&file.text) {
        for path in MACHINE_PATHS {
            // In `docs/home/page.md` the directory is the repository's own.
            let starts = |at: usize| {
                !line[..at].ends_with(|c: char| c.is_alphanumeric() || "._-})".contains(c))
            };
            if line.match_indices(path).any(|(at, _)| starts(at)) {
                findings.push(format!(
                    "{}:{number}: {path} is a path of one machine",
                    file.path
                ));
            }
        }
    }
}

fn core_attributes(files: &[File], findings: &mut Vec<String>) {
    for folder in CORE_CRATES {
        let path = format!("{folder}/src/lib.rs");
        let text = text_of(files, &path);
        for attribute in CORE_ATTRIBUTES {
            if !text.lines().any(|line| line.trim() == attribute) {
                findings.push(format!("{path}: {attribute} is missing"));
            }
        }
    }
}

fn banned_words(files: &[File], findings: &mut Vec<String>) {
    for folder in CORE_CRATES {
        let directory = format!("{folder}/src/");
        let sources: Vec<&File> = files
            .iter()
            .filter(|file| file.path.starts_with(&directory) && file.path.ends_with(".rs"))
            .collect();
        let test_modules = test_modules(sources.iter().copied());
        for file in sources {
            if !is_in_any(&file.path, &test_modules) {
                banned_words_in(file, findings);
            }
        }
    }
}

/// The paths, without extension, of the test modules that have files of their own.
fn test_modules<'a>(files: impl IntoIterator<Item = &'a File>) -> Vec<String> {
    let paths = |file: &'a File| {
        let names = source::test_modules(&file.text).into_iter();
        names.map(|name| module_path(&file.path, name))
    };
    files.into_iter().flat_map(paths).collect()
}

pub(crate) fn is_in_any(path: &str, modules: &[String]) -> bool {
    let mut rests = modules
        .iter()
        .filter_map(|module| path.strip_prefix(module));
    rests.any(|rest| rest == ".rs" || rest.starts_with('/'))
}

fn banned_words_in(file: &File, findings: &mut Vec<String>) {
    let code = source::without_tests(&source::without_text(&file.text));
    let mut accepted_above = false;
    for ((number, line), original) in numbered(&code).zip(file.text.lines()) {
        let accepted = original.contains("// style: ");
        if !accepted && !accepted_above {
            for (word, reason) in BANNED {
                if contains_word(line, word) {
                    findings.push(format!(
                        "{}:{number}: `{}`: {reason}",
                        file.path,
                        word.trim()
                    ));
                }
            }
        }
        accepted_above = accepted && original.trim_start().starts_with("//");
    }
}

/// The path without extension of a module declared in a file: `a/lib.rs` and `b` give `a/b`, `a/c.rs` gives `a/c/b`.
pub(crate) fn module_path(file: &str, module: &str) -> String {
    let stem = file.trim_suffix(".rs");
    let directory = stem
        .strip_suffix("/lib")
        .or_else(|| stem.strip_suffix("/main"))
        .or_else(|| stem.strip_suffix("/mod"))
        .unwrap_or(stem);
    format!("{directory}/{module}")
}

fn citations(files: &[File], findings: &mut Vec<String>) {
    let bibliography = text_of(files, BIBLIOGRAPHY);
    // The tests of this module cite what does not exist.
    let cites = |file: &&File| {
        file.path.ends_with(".md")
            || (file.path.ends_with(".rs") && !file.path.starts_with("tools/xtask/"))
    };
    for file in files.iter().filter(cites) {
        for (number, line) in numbered(&file.text) {
            for key in cited_keys(line) {
                if !contains_word(bibliography, key) {
                    findings.push(format!(
                        "{}:{number}: [{key}] is not in {BIBLIOGRAPHY}",
                        file.path
                    ));
                }
            }
        }
    }
}

/// The keys of citations of the form `[Key §section]`.
fn cited_keys(line: &str) -> impl Iterator<Item = &str> {
    line.split('[').skip(1).filter_map(|rest| {
        let (key, _) = rest.split_once(" §")?;
        (!key.is_empty() && key.chars().all(char::is_alphanumeric)).then_some(key)
    })
}

/// Whether `word` occurs other than as part of a longer identifier.
fn contains_word(line: &str, word: &str) -> bool {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        let cut_before = word.starts_with(is_name) && line[..at].ends_with(is_name);
        let cut_after = word.ends_with(is_name) && line[at + word.len()..].starts_with(is_name);
        !cut_before && !cut_after
    })
}

/// The text of a file, which is empty if the file does not exist.
fn text_of<'a>(files: &'a [File], path: &str) -> &'a str {
    let file = files.iter().find(|file| file.path == path);
    file.map_or("", |file| &file.text)
}

fn numbered(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines()
        .enumerate()
        .map(|(index, line)| (index + 1, line))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD_ROOT: &str = "#![no_std]\n#![forbid(unsafe_code)]\n//! A crate [Ongaro14 §3.8].\n";

    /// A repository without findings.
    fn good() -> Vec<File> {
        let mut files = vec![
            file("docs/papers.md", "## Ongaro14\n"),
            file("README.md", "# Title\n"),
        ];
        files.extend(CORE_CRATES.map(|name| file(&format!("{name}/src/lib.rs"), GOOD_ROOT)));
        files
    }

    pub(super) fn file(path: &str, text: &str) -> File {
        File {
            path: path.to_owned(),
            text: text.to_owned(),
        }
    }

    /// The findings of the good repository plus one file.
    pub(super) fn with(path: &str, text: &str) -> Vec<String> {
        let mut files = good();
        files.retain(|file| file.path != path);
        files.push(file(path, text));
        check(&files)
    }

    #[test]
    fn good_repository_has_no_findings() {
        assert_eq!(check(&good()), [""; 0]);
    }

    #[test]
    fn missing_core_attribute_is_found() {
        let findings = with("clocks/src/lib.rs", "#![no_std]\n");
        assert_eq!(
            findings,
            ["clocks/src/lib.rs: #![forbid(unsafe_code)] is missing"]
        );
        let findings = with(
            "clocks/src/lib.rs",
            "#![cfg_attr(not(test), no_std)]\n#![forbid(unsafe_code)]\n",
        );
        assert_eq!(findings, ["clocks/src/lib.rs: #![no_std] is missing"]);
    }

    #[test]
    fn every_banned_word_is_found() {
        for (word, reason) in BANNED {
            let findings = with(
                "quorum/src/a.rs",
                &format!("fn f() {{\n    x{word}; {word}\n}}\n"),
            );
            assert_eq!(
                findings,
                [format!("quorum/src/a.rs:2: `{}`: {reason}", word.trim())]
            );
        }
    }

    #[test]
    fn banned_word_is_free_in_text_tests_and_other_crates() {
        assert_eq!(
            with(
                "quorum/src/a.rs",
                "// panic!\nconst A: &str = \"f32\";\n/* todo! */\n"
            ),
            [""; 0]
        );
        assert_eq!(
            with(
                "quorum/src/a.rs",
                "#[cfg(test)]\nmod tests {\n    fn f() { panic!() }\n}\n"
            ),
            [""; 0]
        );
        assert_eq!(with("quorum/tests/a.rs", "fn f() { panic!() }\n"), [""; 0]);
        assert_eq!(
            with("tools/bench/src/a.rs", "fn f() { panic!() }\n"),
            [""; 0]
        );
    }

    #[test]
    fn banned_word_after_a_test_module_is_found() {
        let code = "#[cfg(test)]\nmod tests {\n    fn f() { panic!() }\n}\nfn g() { panic!() }\n";
        assert_eq!(
            with("quorum/src/a.rs", code),
            ["quorum/src/a.rs:5: `panic!`: panics"]
        );
    }

    #[test]
    fn test_module_in_a_file_of_its_own_is_free() {
        let mut files = good();
        files.push(file("quorum/src/a.rs", "#[cfg(test)]\nmod model;\n"));
        files.push(file("quorum/src/a/model.rs", "fn f() { panic!() }\n"));
        assert_eq!(check(&files), [""; 0]);
        files.push(file("quorum/src/model.rs", "fn f() { panic!() }\n"));
        assert_eq!(check(&files), ["quorum/src/model.rs:1: `panic!`: panics"]);
    }

    #[test]
    fn banned_word_can_be_accepted_with_a_reason() {
        assert_eq!(
            with(
                "quorum/src/a.rs",
                "const N: T = f32::MAX; // style: a test\n"
            ),
            [""; 0]
        );
        assert_eq!(
            with(
                "quorum/src/a.rs",
                "// style: a test\nconst N: T = f32::MAX;\n"
            ),
            [""; 0]
        );
        let two = "const N: T = f32::MAX; // style: a test\nconst O: T = f32::MAX;\n";
        assert_eq!(
            with("quorum/src/a.rs", two),
            ["quorum/src/a.rs:2: `f32`: floats differ between processors"]
        );
    }

    #[test]
    fn longer_names_are_not_the_banned_word() {
        assert_eq!(
            with(
                "quorum/src/a.rs",
                "fn f() { x.unwrap_or(0); x::expected(); dont_panic!(); }\n"
            ),
            [""; 0]
        );
        assert_eq!(
            with(
                "quorum/src/a.rs",
                "#[expect(dead_code)]\nfn f(xf32: u8) {}\n"
            ),
            [""; 0]
        );
    }

    #[test]
    fn unknown_citation_is_found() {
        let findings = with(
            "tools/bench/src/a.rs",
            "//! [Ongaro14 §3.8] and [Lamport98 §2.1]\n",
        );
        assert_eq!(
            findings,
            ["tools/bench/src/a.rs:1: [Lamport98] is not in docs/papers.md"]
        );
        assert_eq!(
            with("CHANGELOG.md", "[Ongaro1 §3]\n"),
            ["CHANGELOG.md:1: [Ongaro1] is not in docs/papers.md"]
        );
    }

    #[test]
    fn test_that_no_program_has_is_found() {
        let mut files = good();
        files.push(file("tools/bench/tests/all.rs", "mod named;\n"));
        files.push(file(
            "tools/bench/Cargo.toml",
            "[[test]]\nname = \"alone\"\n",
        ));
        for name in ["named", "alone", "deeper/part", "forgotten"] {
            files.push(file(&format!("tools/bench/tests/{name}.rs"), ""));
        }
        assert_eq!(
            check(&files),
            ["tools/bench/tests/forgotten.rs: no test program has it"]
        );
    }

    #[test]
    fn machine_path_is_found() {
        for path in MACHINE_PATHS {
            let findings = with(
                "CHANGELOG.md",
                &format!("Run {path}x or see docs{path}page.md.\n"),
            );
            assert_eq!(
                findings,
                [format!("CHANGELOG.md:1: {path} is a path of one machine")]
            );
        }
        assert_eq!(
            with(
                "CHANGELOG.md",
                &format!("see docs{}page.md\n", MACHINE_PATHS[0])
            ),
            [""; 0]
        );
    }
}
