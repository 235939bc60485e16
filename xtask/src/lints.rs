//! The gates `clippy` and `doc`: what the compiler's tools warn of. Both check the crates in the same way, so that happens once.

use std::process::Command;

use anyhow::Result;

use crate::gates::{self, CORE_CRATES};
use crate::museum::hash;
use crate::tools::{self, Context, Scratch};
use crate::unit;

/// What the core crates must not do outside their tests: panic, or convert a number to a type that may not hold it.
/// An exception is `#[expect(clippy::name, reason = "...")]` where it stands.
const CORE_LINTS: [&str; 11] = [
    "clippy::allow_attributes_without_reason",
    "clippy::cast_possible_truncation",
    "clippy::cast_possible_wrap",
    "clippy::cast_sign_loss",
    "clippy::expect_used",
    "clippy::float_arithmetic",
    "clippy::indexing_slicing",
    "clippy::panic",
    "clippy::string_slice",
    "clippy::unreachable",
    "clippy::unwrap_used",
];

/// Stands before the compiler, as `cargo clippy` has it. That can only give the same lints to all crates.
const CLIPPY: &str = r#"#!/usr/bin/env bash
more=
case "$CARGO_PKG_NAME $*" in
  *" --test "*) ;;
  LIBRARIES) more="LINTS" ;;
esac
exec clippy-driver "$@" -Dwarnings $more
"#;

/// Gives all warnings, and writes no pages. The variable is for rustdoc alone: cargo would build much anew because of it.
const RUSTDOC: &str =
    "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc -Zunstable-options --check \"$@\"\n";

pub(crate) fn clippy(context: &Context) -> Result<()> {
    let check = |words: &[&str]| cargo(context, &[&["check"], words].concat());
    context.run(&mut check(&["--all-targets", "--all-features"])?)?;
    context.run(&mut check(&["-p", "conformance"])?)?;
    // With their default features; all others but the core crates would be the same once more.
    context.run(&mut check(&["--lib", "-p", "raft-driver", "-p", "device"])?)?;
    context.run(check(&["--lib", "--no-default-features"])?.args(gates::packages()))
}

/// With private items: what is wrong without them is a warning with them too.
pub(crate) fn doc(context: &Context) -> Result<()> {
    let scratch = Scratch::new("doc")?;
    let rustdoc = scratch.script("rustdoc", RUSTDOC)?;
    // Apart, because a program may have the name of its library. With an example, cargo takes the features of `--all-targets`.
    for targets in ["--bins", "--lib"] {
        let mut cargo = cargo(context, &["doc", "--no-deps", "--all-features", targets])?;
        cargo.args(["--document-private-items", "--example", unit::SMALL_EXAMPLE]);
        cargo.env("RUSTDOC", &rustdoc);
        context.run(cargo.env("RUSTDOCFLAGS", "-D warnings"))?;
    }
    Ok(())
}

/// `cargo` that has clippy check the crates of the workspace.
fn cargo(context: &Context, words: &[&str]) -> Result<Command> {
    // Cargo keeps what it has checked under the path of the script, so other lints need another name.
    let script = script();
    let path = context.target.join(format!("clippy-{:x}", hash([&script])));
    if !path.exists() {
        tools::script(&path, &script)?;
    }
    let mut cargo = context.cargo(words);
    cargo.env("RUSTC_WORKSPACE_WRAPPER", path);
    Ok(cargo)
}

fn script() -> String {
    let libraries = CORE_CRATES.map(|name| format!(r#""{name} "*/src/lib.rs*"#));
    let lints = CORE_LINTS.map(|lint| format!("-D{lint}"));
    CLIPPY
        .replace("LIBRARIES", &libraries.join(" | "))
        .replace("LINTS", &lints.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_core_crates_outside_their_tests_must_not_panic() {
        let scratch = Scratch::new("lints").unwrap();
        scratch.write("clippy", &script()).unwrap();
        let said = |package: &str, more: &[&str], text: &str| {
            scratch.write("some/src/lib.rs", text).unwrap();
            let mut clippy = Command::new("bash");
            clippy.args([
                "clippy",
                "some/src/lib.rs",
                "--crate-type=lib",
                "--emit=metadata",
            ]);
            clippy.args(more).env("CARGO_PKG_NAME", package);
            let (success, output) = tools::capture(clippy.current_dir(scratch.path())).unwrap();
            (!success).then_some(output)
        };
        let panics = "pub fn first(bytes: &[u8]) -> u8 { bytes[0] }";
        for name in CORE_CRATES {
            assert!(
                said(name, &[], panics)
                    .unwrap()
                    .contains("indexing_slicing")
            );
        }
        assert_eq!(said("quorum", &["--test", "-O"], panics), None);
        assert_eq!(said("kv", &[], panics), None);
        let warns = "pub fn one() -> u8 { return 1; }";
        assert!(said("kv", &[], warns).unwrap().contains("needless_return"));
    }
}
