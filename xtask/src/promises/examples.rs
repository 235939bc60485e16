//! The examples in the documentation of the first release: programs of that day, which today's crates have to run.
//!
//! Cargo builds today's crates and has rustdoc run the examples in their sources. Here it is given the released sources instead.

use anyhow::{Result, ensure};

use super::{CRATES, folder};
use crate::gates;
use crate::tools::{self, Context, Scratch};
use crate::upgrade;

/// How many the release has.
const EXAMPLES: usize = 152;

/// Stands for rustdoc. Crates are named by paths below the repository, and may have stood elsewhere in the release.
/// The other crates promise nothing, and the gate `unit` has run their examples.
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

pub(super) fn run(context: &Context) -> Result<()> {
    let scratch = Scratch::new("examples")?;
    let released = scratch.path().join("released");
    upgrade::extract(context, &released)?;
    let cases = CRATES.map(|name| {
        let [now, then] = [&context.root, &released].map(|root| folder(root, name));
        format!("    {now}/src/lib.rs) word=$RELEASED/{then}/src/lib.rs ;;")
    });
    let rustdoc = scratch.script("rustdoc", &RUSTDOC.replace("CASES", &cases.join("\n")))?;
    // With the features of the gate `unit`, which has built the crates.
    let features = gates::linkable_features(context)?;
    let mut cargo = context.cargo(&["test", "--doc", "--features", &features]);
    cargo.env("RUSTDOC", rustdoc).env("RELEASED", released);
    let (success, output) = tools::capture(&mut cargo)?;
    ensure!(success, "an example of the first release fails:\n{output}");
    // The release does not change, so fewer mean that a crate was passed over.
    let is_passed = |line: &&str| line.contains("/released/") && line.ends_with(" ... ok");
    let passed = output.lines().filter(is_passed).count();
    ensure!(
        passed == EXAMPLES,
        "{passed} examples of the first release ran, of {EXAMPLES}:\n{output}"
    );
    println!("   the {EXAMPLES} examples of the first release run");
    Ok(())
}
