//! Puts the blocks into the scripts that name them, and finds the blocks that nothing covers.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};

use crate::book::markdown::{self, Block};
use crate::book::{Files, files_in, pages};

pub(super) const FOLDER: &str = "tools/test-support/manual/blocks";
/// The crates' tests compare the blocks of these kinds in docs/WIRE.md with what they encode.
const FORMATS: [&str; 5] = ["wire", "paxos", "egalitarian", "swim", "reconcile"];

#[derive(Default)]
pub(in crate::book) struct Plan {
    pub(super) scripts: Vec<Script>,
    pub(in crate::book) findings: Vec<String>,
    /// `PAGE:LINE` of each block that a directive names.
    covered: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Script {
    /// Its path in [`FOLDER`].
    pub(super) name: String,
    pub(super) code: String,
    /// It needs the package registry, so it gets no network namespace.
    pub(super) is_online: bool,
    page: String,
    /// They apply to the next block.
    replacements: Vec<(String, String)>,
}

impl Plan {
    pub(in crate::book) fn new(files: &Files) -> Self {
        let mut plan = Self::default();
        for path in files_in(files, FOLDER) {
            let mut script = Script {
                name: path[FOLDER.len() + 1..].into(),
                ..Script::default()
            };
            for (number, line) in (1..).zip(files[path].lines()) {
                match script.push(files, line) {
                    Ok(place) => plan.covered.extend(place),
                    Err(error) => plan.findings.push(format!("{path}:{number}: {error}")),
                }
            }
            plan.scripts.push(script);
        }
        plan
    }

    /// What keeps blocks from being tested. `libraries` has the libraries' READMEs.
    pub(in crate::book) fn gaps(&self, files: &Files, libraries: &[String]) -> Vec<String> {
        let mut gaps = Vec::new();
        for Script { name, code, .. } in &self.scripts {
            let step = name.split('/').next().unwrap_or_default();
            let call = format!("blocks::run(context, \"{step}\"");
            let source = files.get(&format!("tools/xtask/src/{step}.rs"));
            if code.contains("\nBLOCK=") && !source.is_some_and(|it| it.contains(&call)) {
                gaps.push(format!("{FOLDER}/{name}: no CI step calls `{call}, ..)`"));
            }
        }
        for (page, text) in pages(files) {
            let blocks = markdown::blocks(text);
            // The step `package` runs these lines.
            let is_added = |line: &str| line.starts_with("cargo add ");
            let first = blocks.iter().find(|it| it.code.lines().any(is_added));
            let packaged =
                first.filter(|it| libraries.contains(page) && it.code.lines().all(is_added));
            for block in blocks.iter().filter(|it| needs_script(page, it)) {
                let place = format!("{page}:{}", block.line);
                if !self.covered.contains(&place) && packaged != Some(block) {
                    gaps.push(format!(
                        "{place}: nothing covers this block; add @run, @save or @skip in {FOLDER}"
                    ));
                }
            }
        }
        gaps
    }
}

fn needs_script(page: &str, block: &Block) -> bool {
    match block.language {
        "rust" => false,
        // Text is output or a drawing, unless it begins like a Redis command.
        "text" => {
            let capitals = block.code.bytes().take_while(u8::is_ascii_uppercase);
            page.starts_with("servers/") && capitals.count() >= 3
        }
        language => page != "docs/WIRE.md" || !FORMATS.contains(&language),
    }
}

impl Script {
    /// Takes the next line, and returns the place of the block that it names.
    fn push(&mut self, files: &Files, line: &str) -> Result<Option<String>> {
        let (directive, rest) = line.split_once(' ').unwrap_or((line, ""));
        let halves = |middle| {
            rest.split_once(middle)
                .with_context(|| format!("{middle:?} is missing"))
        };
        match directive {
            "@page" => self.page = rest.into(),
            "@online" => self.is_online = true,
            "@replace" => {
                let (old, new) = halves(" => ")?;
                self.replacements.push((old.into(), new.into()));
            }
            "@run" => {
                let (place, code) = self.block(files, rest)?;
                self.code += &format!("\nBLOCK={place}\n{code}");
                return Ok(Some(place));
            }
            "@save" => {
                let (file, text) = halves(" ")?;
                let (place, code) = self.block(files, text)?;
                self.code += &format!("\nBLOCK={place}\ncat >> {file} <<'@end'\n{code}@end\n");
                return Ok(Some(place));
            }
            "@skip" => {
                let (text, reason) = halves(" => ")?;
                ensure!(!reason.trim().is_empty(), "the reason is missing");
                return Ok(Some(self.block(files, text)?.0));
            }
            _ if line.starts_with('@') => bail!("{directive} is no directive"),
            _ => self.code += &format!("{line}\n"),
        }
        Ok(None)
    }

    /// The place and the code of the page's only block that is this text, or else contains it.
    fn block(&mut self, files: &Files, text: &str) -> Result<(String, String)> {
        let (page, replacements) = (&self.page, std::mem::take(&mut self.replacements));
        let source = files
            .get(page)
            .with_context(|| format!("there is no page {page:?}"))?;
        let mut blocks = markdown::blocks(source);
        blocks.retain(|block| needs_script(page, block) && block.code.contains(text));
        let is_whole = |block: &Block| block.code.trim_end() == text;
        if blocks.iter().any(is_whole) {
            blocks.retain(is_whole);
        }
        let [block] = &blocks[..] else {
            bail!(
                "{} blocks of {page} contain {text:?}, and one should",
                blocks.len()
            );
        };
        let (place, mut code) = (format!("{page}:{}", block.line), block.code.clone());
        for (old, new) in replacements {
            ensure!(code.contains(&old), "{place} has no {old:?} to replace");
            code = code.replace(&old, &new);
        }
        Ok((place, code))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn files(page: &str, script: &str) -> Files {
        Files::from([
            ("a.md".into(), page.into()),
            (format!("{FOLDER}/b/c.sh"), format!("@page a.md\n{script}")),
            (
                "tools/xtask/src/b.rs".into(),
                "blocks::run(context, \"b\"".into(),
            ),
        ])
    }

    pub(in crate::book) fn plan(page: &str, script: &str) -> Plan {
        Plan::new(&files(page, script))
    }

    fn findings(files: &Files) -> String {
        let plan = Plan::new(files);
        [plan.gaps(files, &[]), plan.findings].concat().join("\n")
    }

    #[test]
    fn a_block_that_is_a_part_of_another_is_named_by_its_whole_text() {
        let page = "```sh\nls\n```\n```sh\nls -l\n```\n";
        assert_eq!(findings(&files(page, "@run ls\n@run -l")), "");
    }

    #[test]
    fn uncovered_blocks_and_stale_directives_are_found() {
        let page =
            "```console\n$ echo one\nthree\n```\n  ```toml\n  two = 2\n  ```\n```text\n```\n";
        let mut sound = files(page, "@run one\n@save file two");
        assert_eq!(findings(&sound), "");
        sound.remove("tools/xtask/src/b.rs");
        assert!(findings(&sound).contains("no CI step"));
        for (script, finding) in [
            ("@run one", "a.md:5: nothing covers"),
            ("@run three", "0 blocks"),
            ("@run o", "2 blocks"),
            ("@skip two => ", "reason is missing"),
            ("@replace x => y\n@run one", "no \"x\" to replace"),
            ("@page gone.md\n@run one", "no page"),
            ("@rnu one", "no directive"),
        ] {
            assert!(findings(&files(page, script)).contains(finding), "{script}");
        }
    }
}
