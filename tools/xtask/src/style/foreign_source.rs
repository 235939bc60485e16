//! No crate compiles source files of another one, because cargo cannot see such a dependency.
//!
//! The ways to do so are `#[path]`, `include!`, the path of a target in a manifest, and a symbolic
//! link. Code that several crates need for their tests belongs in `tools/test-support/`.

use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::Result;

use super::{File, numbered};
use crate::source;
use crate::tools::Context;

/// A symbolic link to a Rust file or a directory.
pub(super) struct Link {
    /// Relative to the root of the repository.
    path: String,
    /// As the link stores it.
    target: PathBuf,
}

/// The links of the repository through which source files can be reached.
pub(super) fn links(context: &Context) -> Result<Vec<Link>> {
    let link = |path: String| {
        let absolute = context.root.join(&path);
        let target = fs::read_link(&absolute).ok()?;
        (path.ends_with(".rs") || absolute.is_dir()).then_some(Link { path, target })
    };
    Ok(context.files()?.into_iter().filter_map(link).collect())
}

/// Finds every reference to source code that leaves its crate.
pub(super) fn check(files: &[File], links: &[Link]) -> Vec<String> {
    let crates: Vec<&Path> = files
        .iter()
        .filter(|file| file.path.ends_with("Cargo.toml") && file.text.contains("[package]"))
        .filter_map(|file| Path::new(&file.path).parent())
        .collect();
    let crate_of = |path: &Path| {
        let around = crates.iter().filter(|home| path.starts_with(home));
        around.max_by_key(|home| home.as_os_str().len()).copied()
    };
    let leaves = |from: &str, target: &Path| {
        let target = resolve(Path::new(from), target);
        let home = crate_of(Path::new(from));
        home.is_some() && home != target.as_deref().and_then(crate_of)
    };
    let finding =
        |place: &str, target: &Path| format!("{place}: {} is outside this crate", target.display());
    let mut findings = Vec::new();
    for file in files {
        for (line, reference) in references(file) {
            let (from, target) = match reference {
                Reference::FromFile(target) => (file.path.clone(), target),
                Reference::FromManifest(target) => {
                    let home = crate_of(Path::new(&file.path)).unwrap_or(Path::new(""));
                    (format!("{}/Cargo.toml", home.display()), target)
                }
            };
            if leaves(&from, Path::new(target)) {
                findings.push(finding(&format!("{}:{line}", file.path), Path::new(target)));
            }
        }
    }
    let leaving = links.iter().filter(|link| leaves(&link.path, &link.target));
    findings.extend(leaving.map(|link| finding(&link.path, &link.target)));
    findings
}

/// The path of a source file, and what it is relative to.
enum Reference<'a> {
    FromFile(&'a str),
    FromManifest(&'a str),
}

/// The source files that a file names, each with its line number.
fn references(file: &File) -> Vec<(usize, Reference<'_>)> {
    if file.path.ends_with(".rs") {
        return references_in_rust(&file.text);
    }
    if !file.path.ends_with("Cargo.toml") {
        return Vec::new();
    }
    let targets = numbered(&file.text).filter_map(|(number, line)| {
        let value = line.split('"').nth(1)?;
        let is_target = !line.starts_with('#') && value.ends_with(".rs");
        is_target.then_some((number, Reference::FromManifest(value)))
    });
    targets.collect()
}

fn references_in_rust(text: &str) -> Vec<(usize, Reference<'_>)> {
    let mut found = Vec::new();
    // The code since the last `;` or `]`, without white space, comments and literals.
    let mut before = String::new();
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let is_name = |c: char| c.is_alphanumeric() || c == '_';
        let read = &text[..text.len() - rest.len()];
        let length = source::text_length(rest, read.ends_with(is_name));
        let (token, after) = rest.split_at(length.max(c.len_utf8()));
        rest = after;
        if length == 0 {
            match c {
                ';' | ']' => before.clear(),
                _ => before.extend(token.split_whitespace()),
            }
        } else if let Some(literal) = token.split('"').nth(1).filter(|_| c != '/') {
            let reference = reference(&before, literal);
            found.extend(reference.map(|it| (read.matches('\n').count() + 1, it)));
        }
    }
    found
}

/// What a string literal refers to, given the code before it.
fn reference<'a>(before: &str, literal: &'a str) -> Option<Reference<'a>> {
    let is_path = before.contains("#[") && before.ends_with("path=");
    if is_path || before.ends_with("include!(") {
        return Some(Reference::FromFile(literal));
    }
    // As in `include!(concat!(env!("CARGO_MANIFEST_DIR"), "/../other/src/a.rs"))`.
    let joined = literal.strip_prefix('/');
    let joined = joined.filter(|_| before.contains("include!(concat!("));
    joined.map(Reference::FromManifest)
}

/// Where a path that stands in the file `from` leads; `None` if that is outside the repository.
fn resolve(from: &Path, target: &Path) -> Option<PathBuf> {
    let mut resolved = from.parent()?.to_owned();
    for component in target.components() {
        match component {
            Component::Normal(name) => resolved.push(name),
            Component::CurDir => {}
            Component::ParentDir => resolved.pop().then_some(())?,
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    fn findings(more: Option<File>, links: &[Link]) -> Vec<String> {
        let manifests = ["a", "a/inner", "ab"].map(|home| format!("{home}/Cargo.toml"));
        let files = manifests.iter().map(|path| file(path, "[package]\n"));
        check(&files.chain(more).collect::<Vec<_>>(), links)
    }

    fn in_test(code: &str) -> Vec<String> {
        findings(Some(file("a/tests/all.rs", code)), &[])
    }

    #[test]
    fn source_of_another_crate_is_found() {
        assert_eq!(
            in_test("// Ü\n#[path = \"../../ab/src/x.rs\"]\nmod x;\n"),
            ["a/tests/all.rs:2: ../../ab/src/x.rs is outside this crate"]
        );
        for code in [
            "#[cfg_attr(\n    unix,\n    path = \"../../ab/x.rs\"\n)]\nmod x;",
            "#[path = r\"../inner/src/x.rs\"] mod x;",
            "#[path = \"../../shared.rs\"] mod x;",
            "#[path = \"../../../a/x.rs\"] mod x;",
            "#[path = \"/a/x.rs\"] mod x;",
            "include!(\"../../ab/x.rs\");",
            "include!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/../ab/x.rs\"));",
        ] {
            assert_eq!(in_test(code).len(), 1, "{code}");
        }
    }

    #[test]
    fn own_source_data_comments_and_strings_are_accepted() {
        for code in [
            "#[path = \"../examples/x.rs\"] mod x;",
            "include!(concat!(env!(\"OUT_DIR\"), \"/x.rs\"));",
            "const PAGE: &str = include_str!(\"../../docs/page.md\");",
            "// #[path = \"../../ab/x.rs\"]\n",
            "const A: &str = r#\"#[path = \"../../ab/x.rs\"]\"#;",
            "#[test]\nfn f() { let path = \"../../ab/x.rs\"; }",
        ] {
            assert_eq!(in_test(code), [""; 0], "{code}");
        }
    }

    #[test]
    fn target_in_another_crate_is_found() {
        let manifest = "[package]\n[[bin]]\npath = \"src/x.rs\"\n[[bin]]\npath = \"../a/x.rs\"\n";
        assert_eq!(
            findings(Some(file("c/Cargo.toml", manifest)), &[]),
            ["c/Cargo.toml:5: ../a/x.rs is outside this crate"]
        );
    }

    #[test]
    fn link_out_of_a_crate_is_found() {
        let links = [
            ("a/src/x.rs", "../../ab/src/x.rs"),
            ("a/src/y.rs", "../tests/y.rs"),
            ("examples/a", "../a"),
        ];
        let links = links.map(|(path, target)| Link {
            path: path.into(),
            target: target.into(),
        });
        assert_eq!(
            findings(None, &links),
            ["a/src/x.rs: ../../ab/src/x.rs is outside this crate"]
        );
    }
}
