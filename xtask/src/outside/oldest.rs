//! The step `oldest-compiler`: a user whose cargo and rustc have the libraries' `rust-version`.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::{Source, User, VERSION, program};
use crate::oldest_compiler::Promise;
use crate::release::{self, Release};
use crate::tools::{self, Context};
use crate::{install, workspace};

pub(crate) fn step(context: &Context) -> Result<()> {
    let promise = Promise::read(context)?;
    let version = &promise.version;
    let cargo = install::pinned(&context.target, &format!("rust={version}"), "cargo")?;
    let mut user = User::new(context)?;
    user.toolchain = cargo.parent().map(Path::to_owned);
    for tool in ["cargo", "rustc"] {
        let mut ask = user.command(tool, &["--version"], &user.checkout());
        let answer = tools::output(&mut ask, "it does not run")?;
        ensure!(
            answer.contains(&format!("{tool} {version}.")),
            "the step would use another compiler than Rust {version}: {answer}"
        );
    }

    let features = Vec::from_iter(promise.features());
    for options in [&["--no-default-features".to_owned()][..], &[], &features] {
        let mut cargo = user.cargo(&["build", "--locked"], &user.checkout());
        cargo.args(workspace::selection(&promise.libraries));
        context.run(cargo.args(options).env("RUSTFLAGS", "-Dwarnings"))?;
    }
    let count = promise.libraries.len();
    println!(
        "   Rust {version} builds {count} libraries without warnings, also with their features"
    );

    examples(&user, &promise)?;
    println!("   it accepts their examples");
    lowest_indirect_versions(&user)?;
    println!("   it accepts the drivers with the lowest versions of all that they depend on");

    user.front_page_shows_the_driver()?;
    for library in &promise.libraries {
        // Without our lock file, so cargo chooses the versions as it does in a new project.
        let name = program(&library.name);
        let project = user.empty_program(&name, &name)?;
        user.follow_readme(library, Source::Checkout, &name)
            .with_context(|| format!("{}/README.md", library.folder))?;
        context.run(&mut user.cargo(&["build"], &project))?;
    }
    println!("   it builds the README's map, and each library's first example, as new projects");
    Ok(())
}

/// In the checkout, examples are built with the dependencies of the tests, which need a newer
/// compiler. A release keeps only those that the examples use.
fn examples(user: &User, promise: &Promise) -> Result<()> {
    Release::new(&user.repository, VERSION)?.stage()?;
    let stage = release::folder(&user.repository);
    let mut cargo = user.cargo(&["check", "--examples", "--all-features"], &stage);
    for library in &promise.libraries {
        if stage.join(&library.folder).join("examples").exists() {
            cargo.args(["-p", &release::package_name(&library.name)]);
        }
    }
    user.context.run(&mut cargo)
}

/// A user's lock file may hold any version that the manifests allow, also of an indirect dependency.
/// The step `lowest-versions` lowers only the direct ones.
fn lowest_indirect_versions(user: &User) -> Result<()> {
    let project = user.empty_program("lowest", "lowest")?;
    for driver in ["raft-driver", "paxos-driver"] {
        let mut add = user.cargo(&["add", "--features=std", "--path"], &project);
        user.context.run(add.arg(user.checkout().join(driver)))?;
    }
    for command in ["generate-lockfile", "check"] {
        let mut cargo = user.cargo(&[command, "-Zminimal-versions"], &project);
        user.context.run(cargo.env("RUSTC_BOOTSTRAP", "1"))?;
    }
    Ok(())
}
