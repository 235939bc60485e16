//! Puts the packages of the libraries into a local registry, and checks what is in them.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use super::User;
use crate::release;
use crate::workspace::{Package, published};

const LICENSES: [&str; 2] = ["LICENSE-MIT", "LICENSE-APACHE"];
/// A workspace of the unpacked packages.
pub(super) const WORKSPACE: &str = "packages";
const CRATES: &str = "registry/crates";
/// Projects below the folder with this configuration see only the crates in its folder `crates`.
const CONFIGURATION: &str =
    "[source]\ncrates-io.replace-with = \"local\"\nlocal.directory = \"crates\"\n";

/// Makes all packages, and unpacks the libraries beside their dependencies for the projects below
/// `registry`. `options` are for `cargo package`.
pub(super) fn install(user: &User, options: &[&str]) -> Result<()> {
    let (context, libraries) = (user.context, &user.libraries);
    let [target, workspace, crates] = ["target", WORKSPACE, CRATES].map(|it| user.path(it));
    let mut cargo = user.cargo(&["package"], &user.checkout());
    release::package(cargo.args(options), &published(context)?)?;
    release::unpack_as_workspace(context, &target, libraries, &workspace)?;
    let lock = user.checkout().join("Cargo.lock");
    fs::copy(lock, workspace.join("Cargo.lock"))?;
    context.run(user.cargo(&["vendor"], &workspace).arg(&crates))?;
    user.scratch
        .write("registry/.cargo/config.toml", CONFIGURATION)?;
    let mut findings = Vec::new();
    for library in libraries {
        release::unpack(context, &target, library, &crates)?;
        let checksums = unpacked(user, library).join(".cargo-checksum.json");
        fs::write(checksums, r#"{"files":{}}"#)?;
        let all = lacks(user, library)?.into_iter();
        findings.extend(all.map(|finding| format!("{}: {finding}", library.name)));
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

/// Where [`install`] has put a library.
pub(super) fn unpacked(user: &User, library: &Package) -> PathBuf {
    user.path(CRATES).join(release::stem(library))
}

/// The features and licences that an unpacked package lacks.
fn lacks(user: &User, library: &Package) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    for feature in ["defmt", "serde"] {
        if library.is_no_std && !library.features.contains_key(feature) {
            findings.push(format!("it is no_std and lacks the feature {feature}"));
        }
    }
    for license in LICENSES {
        let text = fs::read(unpacked(user, library).join(license)).ok();
        if text != Some(fs::read(user.checkout().join(license))?) {
            findings.push(format!("{license} is missing or another one"));
        }
    }
    Ok(findings)
}
