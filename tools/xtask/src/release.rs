//! `cargo xtask release VERSION`: checks that the checkout can be published, and packages its
//! libraries and `quorate` as they are. RELEASING.md has the steps.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use toml::Table;

use crate::outside;
use crate::tools::{self, Context, Scratch};
use crate::workspace::{self, Package};

const PLACEHOLDER: &str = "OWNER/REPOSITORY";
/// All packages have the version of the workspace.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The command; without arguments it is the CI step.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    match arguments {
        [] => return outside::release_step(context),
        [version] if version == VERSION => {}
        _ => bail!("the checkout has version {VERSION}; name that, or change it in Cargo.toml"),
    }
    let published = workspace::published(context)?;
    for member in &published {
        let repository = member.metadata["repository"].as_str();
        ensure_publishable(&context.root, repository.unwrap_or(PLACEHOLDER), VERSION)?;
    }
    package(&mut context.cargo(&["package", "--no-verify"]), &published)?;
    println!(
        "{} packages of version {VERSION} are ready, and nothing is published yet. Next:\n  \
         cargo publish --workspace --dry-run",
        published.len()
    );
    Ok(())
}

/// The step `lowest-versions`. Cargo keeps any version in a user's lock file that a manifest
/// allows. Only the packages are checked, so that no server raises a version.
pub(crate) fn lowest_versions(context: &Context) -> Result<()> {
    let scratch = Scratch::new("lowest-versions")?;
    let libraries = workspace::libraries(context)?;
    let words = [
        "package",
        "--no-verify",
        "--exclude-lockfile",
        "--allow-dirty",
    ];
    package(&mut context.cargo(&words), &libraries)?;
    unpack_as_workspace(context, &context.target, &libraries, scratch.path())?;
    let mut cargo = context.cargo(&["check", "--workspace", "--all-features"]);
    cargo.args(["-Zdirect-minimal-versions", "-Zavoid-dev-deps"]);
    cargo.env("RUSTC_BOOTSTRAP", "1");
    cargo.env("CARGO_TARGET_DIR", context.target.join("lowest-versions"));
    context.run(cargo.current_dir(scratch.path()))
}

/// Runs this `cargo package` for these members.
pub(crate) fn package(cargo: &mut Command, members: &[Package]) -> Result<()> {
    let (success, output) = tools::capture(cargo.args(workspace::selection(members)))?;
    ensure!(
        success && !output.contains("manifest has no"),
        "`{}` failed or lacks something:\n{output}",
        tools::line(cargo)
    );
    Ok(())
}

/// The name of a library's archive without `.crate`, and of the folder in it.
pub(crate) fn stem(library: &Package) -> String {
    format!("{}-{VERSION}", library.name)
}

/// Unpacks a library that [`package`] has put into the build folder `target`.
pub(crate) fn unpack(context: &Context, target: &Path, library: &Package, to: &Path) -> Result<()> {
    let archive = target.join(format!("package/{}.crate", stem(library)));
    fs::create_dir_all(to)?;
    // With the archive's fixed times, cargo would reuse the build of other sources.
    let mut tar = Command::new("tar");
    context.run(tar.arg("-xzmf").arg(archive).current_dir(to))
}

/// Unpacks the libraries as the members of a workspace, in which they find each other.
pub(crate) fn unpack_as_workspace(
    context: &Context,
    target: &Path,
    libraries: &[Package],
    to: &Path,
) -> Result<()> {
    let mut patches = Table::new();
    for library in libraries {
        unpack(context, target, library, to)?;
        let path = toml::toml! { path = (stem(library)) };
        patches.insert(library.name.clone(), path.into());
    }
    let manifest = toml::toml! {
        [workspace]
        resolver = "3"
        members = (Vec::from_iter(libraries.iter().map(stem)))
        [patch]
        crates-io = patches
    };
    Ok(fs::write(to.join("Cargo.toml"), manifest.to_string())?)
}

fn git(root: &Path, words: &[&str]) -> Result<String> {
    let (success, output) = tools::capture(Command::new("git").args(words).current_dir(root))?;
    ensure!(success, "`git {}` failed: {output}", words.join(" "));
    Ok(output.trim_end().to_owned())
}

/// A published package cannot be changed, so it must have the sources and the address that it
/// names.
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

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: &str = "https://example.org/quorate";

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

    /// On crates.io, most of the libraries' own names belong to other projects.
    #[test]
    fn quorate_and_the_libraries_are_published_and_each_library_has_the_prefix_and_keeps_its_name()
    {
        let context = Context::for_tests();
        let libraries = workspace::libraries(&context).unwrap();
        for package in workspace::packages(&context).unwrap() {
            let (name, folder) = (&package.name, &package.folder);
            let is_library = libraries.iter().any(|it| it.name == *name);
            let is_published = is_library || name == workspace::PUBLISHED_PROGRAM;
            assert_eq!(
                package.metadata["publish"].is_null(),
                is_published,
                "{name}"
            );
            if is_library {
                assert_eq!(*name, workspace::package_name(folder));
                let used_as = workspace::crate_name(folder).replace('-', "_");
                assert_eq!(package.library_name(), used_as);
                let settings = &package.metadata["metadata"]["docs"]["rs"];
                assert_eq!(settings["all-features"], true, "{name}");
            }
        }
    }

    #[test]
    fn version_of_the_component_for_esp_idf_is_that_of_the_packages() {
        let component = Context::for_tests().read("raft-c/idf_component.yml");
        assert!(
            component
                .unwrap()
                .contains(&format!("version: {VERSION:?}"))
        );
    }
}
