//! Puts the packages of a release into a local registry, and checks what is in them.
//!
//! `cargo package` also works in the checkout. There a dependency on one of our crates becomes only
//! a name and a version, and on crates.io those belong to other crates (`raft-core` 0.1.0, for
//! example). So each such dependency also asks for the feature [`MARKER`], which those crates lack,
//! and cargo refuses them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::{User, VERSION};
use crate::release::{self, MARKER, Release};
use crate::tools;
use crate::workspace::Package;

const LICENSES: [&str; 2] = ["LICENSE-MIT", "LICENSE-APACHE"];
/// Not the checkout's version, so that a manifest which keeps that one fails.
const RELEASE_VERSION: &str = "0.1.999";
/// Projects below the folder with this configuration see only the crates in its folder `crates`.
const CONFIGURATION: &str =
    "[source]\ncrates-io.replace-with = \"local\"\nlocal.directory = \"crates\"\n";

/// Makes a release, and unpacks it beside its dependencies for the projects below `registry`.
/// `options` are for `cargo package`.
pub(super) fn install(user: &User, options: &[&str]) -> Result<()> {
    Release::new(&user.repository, RELEASE_VERSION)?.stage()?;
    let stage = release::folder(&user.repository);
    let crates = user.scratch.path().join("registry/crates");
    user.context
        .run(user.cargo(&["vendor"], &stage).arg(&crates))?;
    release::package(user.cargo(&["package"], &stage).args(options))?;
    user.scratch
        .write("registry/.cargo/config.toml", CONFIGURATION)?;
    let mut findings = Vec::new();
    for library in &user.libraries {
        unpack(user, &stem(library), &crates)?;
        let all = manifest_findings(library, &user.libraries).into_iter();
        let all = all.chain(file_findings(user, library)?);
        findings.extend(all.map(|finding| format!("{}: {finding}", library.name)));
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

/// Where [`install`] has put a library.
pub(super) fn unpacked(user: &User, library: &Package) -> PathBuf {
    let crates = user.scratch.path().join("registry/crates");
    crates.join(stem(library))
}

fn stem(library: &Package) -> String {
    format!("{}-{RELEASE_VERSION}", release::package_name(&library.name))
}

/// Unpacks the file `STEM.crate` into a directory source.
fn unpack(user: &User, stem: &str, crates: &Path) -> Result<()> {
    let archive = user
        .scratch
        .path()
        .join(format!("target/package/{stem}.crate"));
    user.context
        .run(user.command("tar", &["-xzf"], crates).arg(archive))?;
    let checksums = crates.join(stem).join(".cargo-checksum.json");
    Ok(fs::write(checksums, r#"{"files":{}}"#)?)
}

fn manifest_findings(library: &Package, libraries: &[Package]) -> Vec<String> {
    let mut findings = Vec::new();
    if library.metadata["metadata"]["docs"]["rs"]["all-features"] != true {
        findings.push("[package.metadata.docs.rs] lacks `all-features = true`".to_owned());
    }
    if !library.features.contains_key(MARKER) {
        findings.push(format!("it lacks the feature {MARKER}"));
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

/// What an unpacked package lacks: licences, and a README that needs no checkout.
fn file_findings(user: &User, library: &Package) -> Result<Vec<String>> {
    let package = unpacked(user, library);
    let mut findings = Vec::new();
    for license in LICENSES {
        let text = fs::read(package.join(license)).ok();
        if text != Some(fs::read(user.checkout().join(license))?) {
            findings.push(format!("{license} is missing or another one"));
        }
    }
    if fs::read_to_string(package.join("README.md"))?.contains("QUORATE") {
        findings.push("its README names QUORATE outside the usual `cargo add` line".to_owned());
    }
    Ok(findings)
}

/// The negative control: with a registry that has another `clocks` of our version, a package of the
/// checkout that depends on `clocks` does not resolve.
pub(super) fn namesake_is_refused(user: &User) -> Result<()> {
    let write = |path: &str, text: &str| user.scratch.write(&format!("namesake/{path}"), text);
    let project = user.empty_program("namesake", "namesake")?;
    let mut manifest = fs::read_to_string(project.join("Cargo.toml"))?;
    manifest += &format!("[dependencies]\nresilience-core = {VERSION:?}\n");
    write("Cargo.toml", &manifest)?;
    write(".cargo/config.toml", CONFIGURATION)?;
    let namesake = format!("[package]\nname = \"clocks\"\nversion = {VERSION:?}\n");
    write("crates/clocks/Cargo.toml", &namesake)?;
    write("crates/clocks/src/lib.rs", "")?;
    write("crates/clocks/.cargo-checksum.json", r#"{"files":{}}"#)?;
    let mut cargo = user.cargo(&["package", "-p", "resilience-core"], &user.checkout());
    user.context
        .run(cargo.args(["--no-verify", "--exclude-lockfile"]))?;
    unpack(
        user,
        &format!("resilience-core-{VERSION}"),
        &project.join("crates"),
    )?;
    let (success, output) = tools::capture(&mut user.cargo(&["generate-lockfile"], &project))?;
    ensure!(
        !success && output.contains(MARKER),
        "another crate named clocks was not refused for lack of {MARKER}:\n{output}"
    );
    Ok(())
}
