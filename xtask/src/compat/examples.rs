//! Runs the examples in each release's documentation against today's crates.
//!
//! `cargo test --doc` builds today's crates and starts rustdoc on their sources. A script that
//! stands in for rustdoc passes the released sources instead.

use anyhow::{Context as _, Result, ensure};

use crate::tools::{self, Context, Scratch};
use crate::upgrade::{self, RELEASES};
use crate::workspace::Package;

/// How many examples each of [`RELEASES`] has. A release does not change, so another number means
/// that a crate was skipped.
const EXAMPLES: [usize; RELEASES.len()] = [152, 206, 274, 277, 279, 283, 305, 305];

/// Crates without a case were not released as libraries, and are skipped.
const RUSTDOC: &str = r#"#!/bin/sh
for word; do
  shift
  case $word in
CASES
    */src/lib.rs) exit ;;
  esac
  set -- "$@" "$word"
done
exec rustdoc "$@"
"#;

pub(super) fn run(context: &Context, libraries: &[Package]) -> Result<()> {
    for (release, expected) in RELEASES.into_iter().zip(EXAMPLES) {
        let scratch = Scratch::new("examples")?;
        let released = scratch.path().join("released");
        upgrade::extract(context, release, &released)?;
        let case = |Package { name, folder, .. }: &Package| {
            let folders = [name.clone(), format!("examples/{name}")];
            let then = folders.iter().find(|it| released.join(it).exists())?;
            Some(format!(
                "    {folder}/src/lib.rs) word=$RELEASED/{then}/src/lib.rs ;;"
            ))
        };
        let cases: Vec<_> = libraries.iter().filter_map(case).collect();
        let rustdoc = scratch.script("rustdoc", &RUSTDOC.replace("CASES", &cases.join("\n")))?;
        let mut cargo = context.cargo(&["test", "--doc"]);
        cargo.env("RUSTDOC", rustdoc).env("RELEASED", released);
        let names = tools::passed_tests(&mut cargo)
            .with_context(|| format!("an example of {release:.8} fails"))?;
        let passed = names.iter().filter(|it| it.contains("/released/")).count();
        ensure!(
            passed == expected,
            "{passed} examples of {release:.8} ran, of {expected}: {names:#?}"
        );
        println!("   the {expected} examples of {release:.8} run");
    }
    Ok(())
}
