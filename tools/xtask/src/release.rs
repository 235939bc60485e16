//! `cargo xtask release VERSION`: packages every library as `quorate-NAME`.
//!
//! On crates.io most of our names belong to other crates. So the libraries are copied into a
//! workspace of their own, with other package names and the same library names, in which a
//! maintainer runs `cargo publish --workspace`. RELEASING.md has the steps.

mod manifest;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use crate::book::markdown;
use crate::outside;
use crate::tools::{self, Context, Scratch};
use crate::workspace::{self, Package};

const PLACEHOLDER: &str = "OWNER/REPOSITORY";
/// An empty feature of every library, which other crates of the same names lack.
pub(crate) const MARKER: &str = "_quorate";
/// What a README says before its first dependency line.
const CHECKOUT_NOTE: &str = "With `QUORATE` set to the path of your checkout:\n\n";

/// The libraries of one commit, with the version of their packages.
pub(crate) struct Release<'a> {
    context: &'a Context,
    libraries: Vec<Package>,
    version: &'a str,
    repository: String,
    commit: String,
}

/// The command; without arguments it is the CI step.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let version = match arguments {
        [] => return outside::release_step(context),
        [version] if is_version(version) => version,
        _ => bail!("`cargo xtask release VERSION` takes one version, such as 0.1.1 or 0.1.1-rc.1"),
    };
    // First, so that a refusal leaves no earlier release there to be published by mistake.
    let stage = folder(context);
    if stage.exists() {
        fs::remove_dir_all(&stage)?;
    }
    let release = Release::new(context, version)?;
    ensure_publishable(&context.root, &release.repository, version)?;
    release.stage()?;
    context.run(context.cargo(&["fetch"]).current_dir(&stage))?;
    package(
        context
            .cargo(&["package", "--no-verify"])
            .current_dir(&stage),
    )?;
    println!(
        "{} packages of version {version} are ready, and nothing is published yet. Next:\n  \
         cargo publish --workspace --dry-run --manifest-path {}",
        release.libraries.len(),
        stage.join("Cargo.toml").display()
    );
    Ok(())
}

/// The step `lowest-versions`. Cargo keeps any version in a user's lock file that a manifest
/// allows. The workspace of a release has only the libraries, so no server raises a version there.
pub(crate) fn lowest_versions(context: &Context) -> Result<()> {
    let scratch = Scratch::new("lowest-versions")?;
    let copy = Context {
        root: context.root.clone(),
        target: scratch.path().to_owned(),
        ..*context
    };
    Release::new(&copy, env!("CARGO_PKG_VERSION"))?.stage()?;
    let stage = folder(&copy);
    fs::remove_file(stage.join("Cargo.lock"))?;
    let mut cargo = context.cargo(&["check", "--workspace", "--all-features"]);
    cargo.args(["-Zdirect-minimal-versions", "-Zavoid-dev-deps"]);
    cargo.env("RUSTC_BOOTSTRAP", "1");
    cargo.env("CARGO_TARGET_DIR", context.target.join("lowest-versions"));
    context.run(cargo.current_dir(stage))
}

/// The workspace from which the packages are published.
pub(crate) fn folder(context: &Context) -> PathBuf {
    context.target.join("publish")
}

/// The name of a library in a registry.
pub(crate) fn package_name(name: &str) -> String {
    format!("quorate-{name}")
}

/// How a page tells `cargo add` to take a library from a checkout.
pub(crate) fn path_option(library: &Package) -> String {
    format!("--path \"$QUORATE/{}\"", library.folder)
}

/// Runs this `cargo package` for the whole workspace. Its dependencies must have been downloaded.
pub(crate) fn package(cargo: &mut Command) -> Result<()> {
    let (success, output) = tools::capture(cargo.args(["--workspace", "--offline"]))?;
    ensure!(
        success && !output.contains("manifest has no"),
        "`{}` failed or lacks something:\n{output}",
        tools::line(cargo)
    );
    Ok(())
}

/// Cargo checks the rest of the syntax.
fn is_version(text: &str) -> bool {
    let numbers = text.split_once('-').map_or(text, |(numbers, _)| numbers);
    let is_number = |part: &str| part.parse::<u64>().is_ok_and(|it| it.to_string() == part);
    numbers.split('.').count() == 3 && numbers.split('.').all(is_number)
}

fn git(root: &Path, words: &[&str]) -> Result<String> {
    let (success, output) = tools::capture(Command::new("git").args(words).current_dir(root))?;
    ensure!(success, "`git {}` failed: {output}", words.join(" "));
    Ok(output.trim_end().to_owned())
}

/// A published package cannot be changed, so it must have the sources and the address that it names.
fn ensure_publishable(root: &Path, repository: &str, version: &str) -> Result<()> {
    ensure!(
        !repository.contains(PLACEHOLDER),
        "`repository` in Cargo.toml is still {repository}; set the project's address, and commit it"
    );
    let changes = git(root, &["status", "--porcelain", "--untracked-files=all"])?;
    ensure!(
        changes.is_empty(),
        "a release is made from a commit; commit or remove these changes:\n{changes}"
    );
    let tag = format!("v{version}");
    ensure!(
        git(root, &["tag", "--list", &tag])?
            == git(root, &["tag", "--list", &tag, "--points-at", "HEAD"])?,
        "the tag {tag} names another commit; check it out, or choose the next version"
    );
    Ok(())
}

impl<'a> Release<'a> {
    pub(crate) fn new(context: &'a Context, version: &'a str) -> Result<Self> {
        let libraries = workspace::libraries(context)?;
        let mut addresses = libraries.iter().map(|it| &it.metadata["repository"]);
        let repository = addresses.find_map(|address| address.as_str());
        let repository = repository.context("Cargo.toml has no `repository`")?;
        let repository = repository.trim_end_matches('/').trim_end_matches(".git");
        Ok(Self {
            repository: repository.to_owned(),
            commit: git(&context.root, &["rev-parse", "HEAD"])?,
            context,
            libraries,
            version,
        })
    }

    /// Writes the workspace in [`folder`].
    pub(crate) fn stage(&self) -> Result<()> {
        let (root, stage) = (&self.context.root, folder(self.context));
        let write = |path: &str, bytes: &[u8]| tools::write(&stage.join(path), bytes);
        let read = |path: &str| self.context.read(path).context(path.to_owned());
        write(
            "Cargo.toml",
            self.workspace(&read("Cargo.toml")?)?.as_bytes(),
        )?;
        write("Cargo.lock", read("Cargo.lock")?.as_bytes())?;
        let files = self.context.files()?;
        for library in &self.libraries {
            let prefix = format!("{}/", library.folder);
            let mut examples = String::new();
            for path in &files {
                let Some(name) = path.strip_prefix(&prefix) else {
                    continue;
                };
                if name.starts_with("examples/") && name.ends_with(".rs") {
                    examples += &read(path)?;
                }
                match name.rsplit_once('.') {
                    _ if name.starts_with("tests/") => {}
                    Some((_, "md")) => write(path, self.page(path, &read(path)?).as_bytes())?,
                    Some((_, "rs")) => write(path, self.for_registry(&read(path)?).as_bytes())?,
                    // This also replaces the links to the licences with their texts.
                    _ => write(path, &fs::read(root.join(path))?)?,
                }
            }
            let path = format!("{prefix}Cargo.toml");
            let manifest = self.library(library, &read(&path)?, &examples);
            write(&path, manifest.context(path.clone())?.as_bytes())?;
        }
        Ok(())
    }

    /// Makes the `cargo add` lines of a text name the packages, which need no [`MARKER`].
    fn for_registry(&self, text: &str) -> String {
        let text = text
            .replace(CHECKOUT_NOTE, "")
            .replace(&format!(" --features {MARKER}"), "")
            .replace(&format!(",{MARKER}"), "");
        self.libraries.iter().fold(text, |text, library| {
            text.replace(&path_option(library), &package_name(&library.name))
        })
    }

    /// A registry shows a README without the files around it, so its links lead to the repository.
    fn page(&self, path: &str, text: &str) -> String {
        let (repository, commit) = (&self.repository, &self.commit);
        let mut page = text.to_owned();
        for link in markdown::links(text).iter().rev() {
            if let Some(target) = link.resolve(path).filter(|_| !link.path.is_empty()) {
                let is_picture = target.ends_with(".svg") || target.ends_with(".png");
                let view = if is_picture { "raw" } else { "blob" };
                let range = link.offset..link.offset + link.path.len();
                page.replace_range(range, &format!("{repository}/{view}/{commit}/{target}"));
            }
        }
        if path.ends_with("/README.md") {
            page += &format!(
                "\n---\n\nThe package of each Quorate crate has the prefix `quorate-`, and its library has none. \
                 Paths and `-p` options on this page refer to [the repository]({repository}/tree/{commit}).\n"
            );
        }
        self.for_registry(&page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: &str = "https://example.org/quorate";

    #[test]
    fn version_has_three_numbers_and_may_have_a_suffix() {
        assert!(is_version("0.1.10") && is_version("1.0.0-rc.1"));
        for wrong in ["", "0.1", "v0.1.1", "0.01.1", "0.1.1.1", "--help"] {
            assert!(!is_version(wrong), "{wrong}");
        }
    }

    #[test]
    fn placeholder_uncommitted_file_and_tag_of_another_commit_are_refused() {
        let scratch = Scratch::new("publishable").unwrap();
        let run = |line: &str| {
            let settings = "-c user.name=ci -c user.email=ci@localhost -c commit.gpgsign=false";
            let words: Vec<_> = settings.split(' ').chain(line.split(' ')).collect();
            git(scratch.path(), &words).unwrap();
        };
        let check = |address, version| ensure_publishable(scratch.path(), address, version);
        let refusal = |address| check(address, "0.1.1").unwrap_err().to_string();
        run("init");
        run("commit --allow-empty --message first");
        run("tag --no-sign v0.1.1");
        check(ADDRESS, "0.1.1").unwrap();
        assert!(refusal(PLACEHOLDER).contains("set the project's address"));
        scratch.write("new.rs", "").unwrap();
        assert!(refusal(ADDRESS).contains("new.rs"));
        run("add new.rs");
        run("commit --message second");
        assert!(refusal(ADDRESS).contains("another commit"));
        check(ADDRESS, "0.1.2").unwrap();
    }

    fn example(context: &Context) -> Release<'_> {
        Release {
            context,
            libraries: workspace::libraries(context).unwrap(),
            version: "0.1.1",
            repository: ADDRESS.into(),
            commit: "c0".into(),
        }
    }

    #[test]
    fn every_package_keeps_its_settings_for_docs_rs() {
        let context = Context::for_tests();
        let release = example(&context);
        assert!(!release.libraries.is_empty());
        for library in &release.libraries {
            let path = format!("{}/Cargo.toml", library.folder);
            let text = release.library(library, &context.read(&path).unwrap(), "");
            let manifest: toml::Table = text.unwrap().parse().unwrap();
            let settings = &manifest["package"]["metadata"]["docs"]["rs"];
            assert_eq!(settings["all-features"].as_bool(), Some(true), "{path}");
        }
    }

    #[test]
    fn readmes_of_packages_need_no_checkout() {
        let context = Context::for_tests();
        let release = example(&context);
        for library in &release.libraries {
            let path = format!("{}/README.md", library.folder);
            let page = release.page(&path, &context.read(&path).unwrap());
            assert!(!page.contains("QUORATE"), "{path}");
        }
    }

    #[test]
    fn page_names_packages_and_links_to_the_commit() {
        let context = Context::for_tests();
        let release = example(&context);
        let text = format!(
            "{CHECKOUT_NOTE}cargo add --path \"$QUORATE/io/resp\" -F a,{MARKER}\n\
             [a](#a) [b](../b.md#c) ![d](d.svg) [e](https://example.com)\n"
        );
        let expected = format!(
            "cargo add quorate-resp -F a\n\
             [a](#a) [b]({ADDRESS}/blob/c0/b.md#c) ![d]({ADDRESS}/raw/c0/a/d.svg) [e](https://example.com)\n"
        );
        assert_eq!(release.page("a/WIRE.md", &text), expected);
    }
}
