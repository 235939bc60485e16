//! Packages every library, and checks what is in the packages.
//!
//! In a package, a dependency on one of our crates is only a name and a version, and on crates.io
//! those belong to other crates (`raft-core` 0.1.0, for example). So each such dependency also asks
//! for the feature [`MARKER`], which those crates lack, and cargo refuses them.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::{User, VERSION, readme};
use crate::tools;
use crate::workspace::{self, Package};

const MARKER: &str = "_quorate";
const LICENSES: [&str; 2] = ["LICENSE-MIT", "LICENSE-APACHE"];

pub(super) fn check(user: &User) -> Result<()> {
    let mut cargo = user.cargo(&["package"], &user.checkout());
    cargo.args(workspace::selection(&user.libraries));
    let (success, output) = tools::capture(&mut cargo)?;
    ensure!(
        success && !output.contains("manifest has no"),
        "`{}` failed or lacks something:\n{output}",
        tools::line(&cargo)
    );
    let mut findings = Vec::new();
    for library in &user.libraries {
        let all = manifest_findings(library, &user.libraries).into_iter();
        let all = all.chain(file_findings(user, library)?);
        findings.extend(all.map(|finding| format!("{}: {finding}", library.name)));
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    namesake_is_refused(user)
}

fn manifest_findings(library: &Package, libraries: &[Package]) -> Vec<String> {
    let mut findings = Vec::new();
    if library.metadata["metadata"]["docs"]["rs"]["all-features"] != true {
        findings.push("[package.metadata.docs.rs] lacks `all-features = true`".to_owned());
    }
    for feature in ["defmt", "serde"] {
        if library.is_no_std && !library.features.contains_key(feature) {
            findings.push(format!("it is no_std and lacks the feature {feature}"));
        }
    }
    let dependencies = library.metadata["dependencies"].as_array();
    for dependency in dependencies.into_iter().flatten() {
        let name = &dependency["name"];
        // A dev-dependency without a version is left out of the package.
        let is_packaged = dependency["req"] != "*";
        let is_ours = libraries.iter().any(|it| *name == it.name);
        let features = dependency["features"].as_array();
        let is_marked = features.is_some_and(|all| all.iter().any(|it| it == MARKER));
        if is_ours && is_packaged && !is_marked {
            findings.push(format!("its dependency {name} lacks the feature {MARKER}"));
        }
    }
    findings
}

/// What an unpacked package lacks: licences, and files that its pages link to.
fn file_findings(user: &User, library: &Package) -> Result<Vec<String>> {
    let package = user.packaged(library);
    let mut findings = Vec::new();
    for license in LICENSES {
        let text = fs::read(package.join(license)).ok();
        if text != Some(fs::read(user.checkout().join(license))?) {
            findings.push(format!("{license} is missing or another one"));
        }
    }
    let folder = format!("{}/", library.folder);
    for path in user.context.files()? {
        let page = path.strip_prefix(&folder);
        let Some(page) = page.filter(|page| page.ends_with(".md")) else {
            continue;
        };
        // Not every page is part of the package.
        let Ok(text) = fs::read_to_string(package.join(page)) else {
            continue;
        };
        let directory = Path::new(page).parent().unwrap_or(Path::new(""));
        for link in readme::links(&text) {
            if link.contains("..") || !package.join(directory).join(link).exists() {
                findings.push(format!(
                    "{page} links to {link}, which is not in the package"
                ));
            }
        }
    }
    Ok(findings)
}

/// The negative control: with a registry that has another `clocks` of our version, a package that
/// depends on `clocks` does not resolve.
fn namesake_is_refused(user: &User) -> Result<()> {
    let write = |path: &str, text: &str| user.scratch.write(&format!("namesake/{path}"), text);
    let project = user.empty_program("namesake", "namesake")?;
    let mut manifest = fs::read_to_string(project.join("Cargo.toml"))?;
    manifest += &format!(
        "[dependencies]\nresilience-core.path = \"../target/package/resilience-core-{VERSION}\"\n"
    );
    write("Cargo.toml", &manifest)?;
    write(
        ".cargo/config.toml",
        "[source]\ncrates-io.replace-with = \"other\"\nother.directory = \"registry\"\n",
    )?;
    let namesake = format!("[package]\nname = \"clocks\"\nversion = {VERSION:?}\n");
    write("registry/clocks/Cargo.toml", &namesake)?;
    write("registry/clocks/src/lib.rs", "")?;
    write("registry/clocks/.cargo-checksum.json", r#"{"files":{}}"#)?;
    let (success, output) = tools::capture(&mut user.cargo(&["generate-lockfile"], &project))?;
    ensure!(
        !success && output.contains(MARKER),
        "another crate named clocks was not refused for lack of {MARKER}:\n{output}"
    );
    Ok(())
}
