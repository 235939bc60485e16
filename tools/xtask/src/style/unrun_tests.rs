//! A step or a soak station runs every test that is marked `#[ignore]` or `#[long]`, unless the
//! test only writes fixtures.
//!
//! A test's program and name are derived from its file's path, so nothing has to be compiled.

use super::{File, numbered, text_of};
use crate::ignored::Selection;
use crate::source;
use crate::unit::LONG_TARGETS;

/// The files in `tests/` that take their neighbours as modules.
const ROOTS: [&str; 3] = ["all", "on_paxos", "nodes"];
/// kv's macro that declares each test in the modules `raft` and `paxos`.
const FOR_BOTH: &str = "for_both! {";

#[derive(Clone, Copy, PartialEq)]
enum Mark {
    Ignore,
    Long,
}

struct Test<'a> {
    path: &'a str,
    line: usize,
    mark: Mark,
    /// The flag with which cargo selects its program.
    target: String,
    /// With its modules, as the program lists it.
    name: String,
}

impl Test<'_> {
    fn is_ignored_in(&self, selection: &Selection) -> bool {
        self.mark == Mark::Ignore
            && self.path.starts_with(selection.folder)
            && self.target == selection.target
    }

    fn is_selected_by(&self, selection: &Selection) -> bool {
        let matches = |filter: &&str| self.name.contains(filter);
        self.is_ignored_in(selection)
            && (selection.filters.is_empty() || selection.filters.iter().any(matches))
    }
}

pub(super) fn check(files: &[File], selections: &[Selection]) -> Vec<String> {
    let has_marks = |file: &&File| {
        file.path.ends_with(".rs")
            && (file.text.contains("ignore") || file.text.contains("#[long]"))
    };
    let marked = files.iter().filter(has_marks);
    let tests: Vec<_> = marked.flat_map(|file| marked_tests(files, file)).collect();
    let mut findings = Vec::new();
    for test in &tests {
        let advice = match test.mark {
            Mark::Ignore if selections.iter().any(|it| test.is_selected_by(it)) => continue,
            Mark::Long if LONG_TARGETS.contains(&test.target.as_str()) => continue,
            Mark::Ignore => "mark it `#[long]`, or select it in tools/xtask/src/ignored.rs",
            Mark::Long => "add its program to `LONG_TARGETS` in tools/xtask/src/unit.rs",
        };
        findings.push(format!(
            "{}:{}: no step runs `{}`; {advice}",
            test.path, test.line, test.name
        ));
    }
    // A test program passes if a filter matches nothing.
    for selection in selections {
        for filter in selection.filters {
            let matches =
                |test: &Test<'_>| test.is_ignored_in(selection) && test.name.contains(filter);
            if !tests.iter().any(matches) {
                findings.push(format!(
                    "xtask: the filter `{filter}` selects no ignored test"
                ));
            }
        }
    }
    findings
}

/// The tests of a file that need a step.
fn marked_tests<'a>(files: &[File], file: &'a File) -> Vec<Test<'a>> {
    let code = source::without_text(&file.text);
    let (code, original) = (
        Vec::from_iter(code.lines()),
        Vec::from_iter(file.text.lines()),
    );
    let mut tests = Vec::new();
    for (line, text) in numbered(&file.text) {
        let (above, rest) = code.split_at(line - 1);
        let Some(mark) = rest.first().and_then(|it| mark(it)) else {
            continue;
        };
        let function = function_name(rest);
        let writes_fixtures = function.ends_with("_written")
            && (text.contains("fixture") || text.contains("specimen"));
        let nearby = &original[line.saturating_sub(2)..line];
        if writes_fixtures || nearby.iter().any(|it| it.contains("// style: ")) {
            continue;
        }
        let (target, outer) = place(files, &file.path);
        for inner in inline_modules(above, indentation(text)) {
            tests.push(Test {
                path: &file.path,
                line,
                mark,
                target: target.clone(),
                name: format!("{outer}{inner}{function}"),
            });
        }
    }
    tests
}

fn mark(line: &str) -> Option<Mark> {
    if line.contains("#[ignore") || (line.contains("#[cfg_attr(") && line.contains(", ignore")) {
        Some(Mark::Ignore)
    } else {
        line.contains("#[long]").then_some(Mark::Long)
    }
}

/// The first name after the attributes with which these lines begin.
fn function_name<'a>(lines: &[&'a str]) -> &'a str {
    lines
        .iter()
        .filter_map(|line| line.rsplit(']').next())
        .flat_map(|code| code.split([' ', '(', ';']))
        .find(|word| !["", "async", "fn"].contains(word))
        .unwrap_or_default()
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// The modules that are open after these lines, as `a::b::`, for each copy of a test.
fn inline_modules(above: &[&str], mut depth: usize) -> Vec<String> {
    let mut paths = vec![String::new()];
    for line in above.iter().rev().filter(|line| line.ends_with('{')) {
        if indentation(line) >= depth {
            continue;
        }
        depth = indentation(line);
        if line.ends_with(FOR_BOTH) {
            paths = vec!["raft::".into(), "paxos::".into()];
        } else if let [.., "mod", name, "{"] = Vec::from_iter(line.split(' '))[..] {
            for path in &mut paths {
                *path = format!("{name}::{path}");
            }
        }
    }
    paths
}

/// The flag that selects a file's test program, and the file's module in it, as `a::b::`.
fn place(files: &[File], path: &str) -> (String, String) {
    let path = path.trim_end_matches(".rs");
    if let Some((home, inside)) = path.split_once("/src/") {
        return match inside.strip_prefix("bin/") {
            Some(inside) => ("--bins".into(), module(split_first(inside).1)),
            None if text_of(files, &format!("{home}/src/lib.rs")).is_empty() => {
                ("--bins".into(), module(inside))
            }
            None => ("--lib".into(), module(inside)),
        };
    }
    let (home, inside) = path.split_once("/tests/").unwrap_or_default();
    let (first, rest) = split_first(inside);
    let declares_it = |root: &&str| {
        text_of(files, &format!("{home}/tests/{root}.rs")).contains(&format!("mod {first};"))
    };
    let (root, inside) = match ROOTS.into_iter().find(declares_it) {
        Some(root) => (root, inside),
        None => (first, rest),
    };
    let name = declared_name(text_of(files, &format!("{home}/Cargo.toml")), root);
    (
        format!("--test={}", name.as_deref().unwrap_or(root)),
        module(inside),
    )
}

fn split_first(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

fn module(path: &str) -> String {
    path.split('/')
        .filter(|name| !["", "lib", "main", "mod"].contains(name))
        .flat_map(|name| [name, "::"])
        .collect()
}

/// The name that a manifest gives to the program in `tests/ROOT.rs`.
fn declared_name(manifest: &str, root: &str) -> Option<String> {
    let manifest: toml::Table = manifest.parse().ok()?;
    let path = toml::Value::from(format!("tests/{root}.rs"));
    let programs = manifest.get("test")?.as_array()?;
    let program = programs.iter().find(|it| it.get("path") == Some(&path))?;
    Some(program.get("name")?.as_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    const PLANTED: &str = "#[test]\n#[ignore = \"cargo xtask clients\"]\nfn planted() {}\n";
    const UNRUN: &str = "a/tests/part.rs:2: no step runs `part::planted`";

    /// The findings for a module of the program `all`, without their advice.
    fn findings(text: &str, selections: &[Selection]) -> Vec<String> {
        let files = [
            file("a/tests/all.rs", "mod part;\n"),
            file("a/tests/part.rs", text),
        ];
        let without_advice = |it: &String| it.split(';').next().unwrap().to_owned();
        check(&files, selections)
            .iter()
            .map(without_advice)
            .collect()
    }

    #[test]
    fn ignored_test_needs_a_selection_of_its_package_program_and_name() {
        let with =
            |folder, target, filters| findings(PLANTED, &[Selection::new(folder, target, filters)]);
        assert_eq!(findings(PLANTED, &[]), [UNRUN]);
        assert_eq!(with("a", "--test=all", &[]), [""; 0]);
        assert_eq!(with("a", "--test=all", &["part::pl"]), [""; 0]);
        assert_eq!(with("b", "--test=all", &[]), [UNRUN]);
        assert_eq!(with("a", "--test=part", &[]), [UNRUN]);
        assert_eq!(
            with("a", "--test=all", &["gone"]),
            [UNRUN, "xtask: the filter `gone` selects no ignored test"]
        );
    }

    #[test]
    fn test_for_both_protocols_needs_a_step_for_each() {
        let text =
            "mod shut {\n}\nmod open {\n    for_both! {\n        #[ignore] planted;\n    }\n}\n";
        assert_eq!(
            findings(text, &[Selection::new("a", "--test=all", &["raft::"])]),
            ["a/tests/part.rs:5: no step runs `part::open::paxos::planted`"]
        );
    }

    #[test]
    fn writer_of_fixtures_says_so_in_its_name_and_its_reason() {
        let count = |reason: &str, name: &str| {
            findings(
                &format!("#[ignore = {reason:?}]\nasync fn {name}() {{}}\n"),
                &[],
            )
            .len()
        };
        assert_eq!(count("writes fixtures", "logs_are_written"), 0);
        assert_eq!(count("takes minutes", "logs_are_written"), 1);
        assert_eq!(count("needs fixtures", "logs_are_read"), 1);
    }

    #[test]
    fn long_test_must_be_in_a_program_of_its_step() {
        let mut files = vec![file(
            "a/tests/all.rs",
            "#[long]\n#[test]\nfn planted() {}\n",
        )];
        assert_eq!(check(&files, &[]), [""; 0]);
        files.push(file(
            "a/Cargo.toml",
            "[[test]]\nname = \"other\"\npath = \"tests/all.rs\"\n",
        ));
        assert_eq!(check(&files, &[]).len(), 1);
    }
}
