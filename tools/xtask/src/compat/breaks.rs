//! The list of the programs that we break on purpose. Its first lines explain an entry.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

pub(super) const LIST: &str = "tools/xtask/promises/breaks.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Breaks {
    #[serde(default, rename = "break")]
    entries: Vec<Break>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Break {
    changelog: String,
    library: String,
    gone: String,
    #[serde(default)]
    edits: Vec<Edit>,
    #[serde(default)]
    removed: Vec<Removed>,
}

/// Replaces every occurrence of a text.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Edit {
    file: String,
    old: String,
    new: String,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Removed {
    /// A file or a folder.
    Path(String),
    /// The text from the only `from` up to the next `until`, which stays.
    Passage {
        file: String,
        from: String,
        until: String,
    },
}

impl Breaks {
    pub(super) fn parse(list: &str) -> Result<Self> {
        toml::from_str(list).context(LIST)
    }

    /// Each break stands in the changelog, above the section of the previous release.
    pub(super) fn check_changelog(&self, changelog: &str, previous: usize) -> Result<()> {
        let heading = format!("\n## Release {previous}\n");
        let (news, _) = changelog
            .split_once(&heading)
            .with_context(|| format!("the changelog lacks {heading:?}"))?;
        let unwrapped = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
        self.for_each(|entry| {
            let words = unwrapped(&entry.changelog);
            ensure!(
                !words.is_empty() && unwrapped(news).contains(&words),
                "the changelog does not say this after release {previous}"
            );
            Ok(())
        })
    }

    /// Each break has really happened. `sources` gives a library in the release and in the checkout.
    pub(super) fn check_gone(&self, sources: impl Fn(&str) -> Result<[String; 2]>) -> Result<()> {
        self.for_each(|Break { library, gone, .. }| {
            let [released, today] = sources(library)?;
            ensure!(released.contains(gone), "{library} never had {gone:?}");
            ensure!(!today.contains(gone), "{library} still has {gone:?}");
            Ok(())
        })
    }

    /// Applies the upgrade steps to a copy of the release, and deletes what is listed as removed.
    pub(super) fn apply(&self, root: &Path) -> Result<()> {
        self.for_each(|Break { edits, removed, .. }| {
            ensure!(edits.len() + removed.len() > 0, "it names no program");
            edits.iter().try_for_each(|edit| edit.apply(root))?;
            removed.iter().try_for_each(|removed| removed.apply(root))
        })
    }

    fn for_each(&self, work: impl Fn(&Break) -> Result<()>) -> Result<()> {
        self.entries.iter().try_for_each(|entry| {
            work(entry).with_context(|| format!("the entry {:?} of {LIST}", entry.changelog))
        })
    }
}

impl Edit {
    fn apply(&self, root: &Path) -> Result<()> {
        let Self { file, old, new } = self;
        let text = fs::read_to_string(root.join(file)).context(file.clone())?;
        ensure!(text.contains(old), "{file} lacks {old:?}");
        Ok(fs::write(root.join(file), text.replace(old, new))?)
    }
}

impl Removed {
    fn apply(&self, root: &Path) -> Result<()> {
        match self {
            Self::Path(path) if root.join(path).is_dir() => fs::remove_dir_all(root.join(path))?,
            Self::Path(path) => fs::remove_file(root.join(path)).context(path.clone())?,
            Self::Passage { file, from, until } => {
                let text = fs::read_to_string(root.join(file)).context(file.clone())?;
                let (before, rest) = text
                    .split_once(from)
                    .filter(|(_, rest)| !rest.contains(from))
                    .with_context(|| format!("{file} must have {from:?} once"))?;
                let (_, after) = rest
                    .split_once(until)
                    .with_context(|| format!("{file} lacks {until:?} after {from:?}"))?;
                fs::write(root.join(file), [before, until, after].concat())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::Scratch;

    const PROGRAM: &str = "one(); old(); two(); old(); three();";

    fn entry(programs: &str) -> Breaks {
        let head = "[[break]]\nchangelog = 'Call `new`.'\nlibrary = 'a'\ngone = 'fn old'\n";
        Breaks::parse(&format!("{head}{programs}")).unwrap()
    }

    fn applied(name: &str, programs: &str) -> Result<String> {
        let scratch = Scratch::new(name)?;
        scratch.write("a.rs", PROGRAM)?;
        entry(programs).apply(scratch.path())?;
        Ok(fs::read_to_string(scratch.path().join("a.rs")).unwrap_or_default())
    }

    #[test]
    fn steps_are_applied_and_what_is_removed_goes() {
        for (programs, expected) in [
            (
                "edits = [{ file = 'a.rs', old = 'old', new = 'new' }]",
                "one(); new(); two(); new(); three();",
            ),
            (
                "removed = [{ file = 'a.rs', from = 'two', until = 'three' }]",
                "one(); old(); three();",
            ),
            ("removed = ['a.rs']", ""),
        ] {
            assert_eq!(applied("breaks-applied", programs).unwrap(), expected);
        }
    }

    #[test]
    fn entry_that_matches_nothing_fails() {
        for programs in [
            "",
            "edits = [{ file = 'a.rs', old = 'absent', new = '' }]",
            "edits = [{ file = 'b.rs', old = 'old', new = '' }]",
            "removed = ['b.rs']",
            "removed = [{ file = 'a.rs', from = 'old', until = 'three' }]",
            "removed = [{ file = 'a.rs', from = 'two', until = 'one' }]",
        ] {
            assert!(applied("breaks-stale", programs).is_err(), "{programs}");
        }
    }

    #[test]
    fn entry_fails_unless_its_subject_was_there_and_is_gone() {
        let check = |sources: [&str; 2]| entry("").check_gone(|_| Ok(sources.map(String::from)));
        check(["fn old", "fn new"]).unwrap();
        assert!(check(["fn old", "fn old"]).is_err());
        assert!(check(["fn new", "fn new"]).is_err());
    }

    #[test]
    fn step_must_stand_in_the_changelog_of_the_coming_release() {
        let changelog = "## Release 3\n- Call\n  `new`.\n\n## Release 2\n- Other.\n";
        entry("").check_changelog(changelog, 2).unwrap();
        let released = format!("## Release 4\n\n{changelog}");
        assert!(entry("").check_changelog(&released, 3).is_err());
    }
}
