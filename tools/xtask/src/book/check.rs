//! Finds broken links, pages to which no link leads, Rust blocks that no test compiles, and
//! installations that ignore a lock file.

use std::collections::BTreeSet;

use super::{Files, files_in, is_page, markdown};

const FRONT_PAGE: &str = "README.md";

const GUIDE_TESTS: &str = "tools/test-support/manual/tests/pages.rs";

/// How many Rust blocks of a page are neither doctests nor part of [`GUIDE_TESTS`].
fn other_blocks(page: &str) -> usize {
    match page {
        // examples/own-loop/tests/raft.rs and drivers/raft-driver/tests/lines.rs compare those of
        // these two with programs that CI builds.
        "README.md" => 2,
        "drivers/raft-driver/README.md" => 1,
        // The step `templates` links its program for RTIC.
        "docs/hardware.md" => 1,
        _ => 0,
    }
}

pub(super) fn findings(files: &Files) -> Vec<String> {
    let (mut findings, reached) = (Vec::new(), reached_pages(files));
    for (page, text) in files {
        let mut report = |what: String| findings.push(format!("{page}: {what}"));
        let is_shown = |line: &&str| is_page(page) || line.starts_with("//!");
        for line in text.lines().filter(is_shown).filter(is_unlocked) {
            report(format!("add --locked to `{line}`"));
        }
        if !is_page(page) || text.is_empty() {
            continue;
        }
        if !reached.contains(page) && !page.contains("/tests/") {
            report(format!("no link leads to it from {FRONT_PAGE}"));
        }
        for link in markdown::links(text) {
            let exists =
                |path: &String| files.contains_key(path) || !files_in(files, path).is_empty();
            let Some(path) = link.resolve(page).filter(exists) else {
                report(format!("{} does not exist", link.path));
                continue;
            };
            let target = files.get(&path).or(files.get(&format!("{path}/README.md")));
            if let Some(anchor) = link.anchor
                && !target.is_some_and(|text| markdown::anchors(text).contains(anchor))
            {
                report(format!("{path} has no heading #{anchor}"));
            }
        }
        if untested_blocks(files, page) > other_blocks(page) {
            report(format!(
                "a Rust block is not compiled; make it a doctest, or use {GUIDE_TESTS}"
            ));
        }
    }
    findings
}

/// The pages that a reader finds by following links. A link to a folder shows its README.
fn reached_pages(files: &Files) -> BTreeSet<String> {
    let (mut reached, mut waiting) = (BTreeSet::new(), vec![FRONT_PAGE.to_owned()]);
    while let Some(page) = waiting.pop() {
        if let Some(text) = files.get(&page).filter(|_| is_page(&page))
            && reached.insert(page.clone())
        {
            let links = markdown::links(text);
            let paths = links.iter().filter_map(|link| link.resolve(&page));
            waiting.extend(paths.flat_map(|path| [format!("{path}/README.md"), path]));
        }
    }
    reached
}

/// Whether a line installs a program with the newest versions of its dependencies, which may need
/// a newer compiler than the reader has.
fn is_unlocked(line: &&str) -> bool {
    let mut commands = line.split("cargo install ").skip(1);
    commands.any(|arguments| !arguments.contains("--locked"))
}

fn untested_blocks(files: &Files, page: &str) -> usize {
    let (folder, name) = page.rsplit_once('/').unwrap_or(("", page));
    let is_included = if folder == "docs" {
        let program = format!("\"/{}\"", name.replace(".md", ".rs"));
        files
            .get(GUIDE_TESTS)
            .is_some_and(|it| it.contains(&program))
    } else {
        let sources = files_in(files, &format!("{folder}/src"));
        let mut lines = sources.iter().flat_map(|path| files[*path].lines());
        lines.any(|line| line.contains("doc = include_str!") && line.contains(name))
    };
    let fences = files[page]
        .lines()
        .filter(|line| line.trim_start().starts_with("```rust"));
    fences
        .filter(|fence| !is_included || fence.contains("ignore"))
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings of a sound repository in which one file has this text.
    fn with(path: &str, text: &str) -> String {
        let files = [
            (FRONT_PAGE, "- [A](docs/a.md)\n- [B](b)\n"),
            ("docs/a.md", "```rust\n```\n"),
            (GUIDE_TESTS, "\"/a.rs\""),
            (
                "b/README.md",
                "# Why `B`?\r\n# Why B\n```rust\n# hidden\n```\n",
            ),
            ("b/src/lib.rs", "#[doc = include_str!(\"../README.md\")]"),
            (path, text),
        ];
        findings(&files.map(|(path, text)| (path.into(), text.into())).into()).join("\n")
    }

    #[test]
    fn links_to_folders_headings_and_other_sites_pass_and_code_is_no_link() {
        let page = "# A\n[a](#a) [b](../b#why-b) [`b`](../b/README.md#why-b-1) [c](../b/src/)\n\
                    [d](https://example.org) `e\n[0](f)`\n```text\n[g](h)\n```\n";
        assert_eq!(with("docs/a.md", page), "");
    }

    #[test]
    fn each_kind_of_mistake_is_found() {
        for (path, text, finding) in [
            ("docs/a.md", "![a](gone.svg)", "gone.svg does not exist"),
            ("docs/a.md", "[a](../../b)", "../../b does not exist"),
            ("docs/a.md", "[a](../b#hidden)", "no heading #hidden"),
            ("docs/a.md", "cargo install b", "add --locked"),
            ("docs/new.md", "[Itself](new.md)", "docs/new.md: no link"),
            (GUIDE_TESTS, "", "docs/a.md: a Rust block"),
            ("b/src/lib.rs", "", "b/README.md: a Rust block"),
            ("b/README.md", "```rust,ignore\n```", "a Rust block"),
        ] {
            assert!(with(path, text).contains(finding), "{finding}");
        }
    }
}
