//! The gate `unit`: every test that cargo runs, and how its programs are built.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::gates::linkable_features;
use crate::tools::{Context, Scratch};

/// Of `raft-core`, which has tools for tests.
pub(crate) const SMALL_EXAMPLE: &str = "append_header";

/// Stands before the compiler. Cargo optimises a crate and its tests alike, and for many tests that takes longer than they run.
///
/// Not `sh`, which drops variables with a hyphen in their names, such as `CARGO_BIN_EXE_tokio-udp`.
const BEFORE_RUSTC: &str = r#"#!/usr/bin/env bash
more=
case "$*" in
  */src/lib.rs*" --test "* | */src/main.rs*" --test "*)
    # The crate once more, with tests that take moments.
    more=-Copt-level=0 ;;
  *" --test "*)
    # Many short tests. Inlining alone makes them fast enough, and takes half the time of the optimiser.
    case $CARGO_PKG_NAME in
      quorum | clocks | hashring | raft-core | resilience-core | coordination-core | replication-core | proof-kit)
        more="-Copt-level=0 -Ccodegen-units=1"
        more+=" -Cpasses=always-inline,function(sroa,simplifycfg),cgscc(inline,function(sroa,early-cse,simplifycfg)),globaldce" ;;
    esac ;;
  *" simulator/examples/"* | *" raft-driver/examples/"*)
    # They only have to build.
    more=-Copt-level=0 ;;
  */src/lib.rs*)
    # What the long tests spend their time in: in one piece, all of it can be inlined.
    case $CARGO_PKG_NAME in
      quorum | clocks | raft-core | raft-driver | paxos-core | pbft-core | flashlog | simulator) more=-Ccodegen-units=1 ;;
    esac ;;
esac
exec $USUAL_WRAPPER "$@" $more
"#;

/// The first run is for core crates alone: built together, other members would switch features on. Those whose features only add
/// an interface of others (`serde`, `defmt`) would be the same once more.
pub(crate) fn gate(context: &Context) -> Result<()> {
    let scratch = Scratch::new("unit")?;
    let wrapper = scratch.script("before-rustc", BEFORE_RUSTC)?;
    let usual = std::env::var_os("RUSTC_WRAPPER").unwrap_or_default();
    let test = |words: &[&str]| {
        let mut cargo = context.cargo(&["test"]);
        cargo.env("RUSTC_WRAPPER", &wrapper);
        context.stream(cargo.env("USUAL_WRAPPER", &usual).args(words))
    };
    // What must not compile does not depend on features, and is tried below.
    let bare = "--no-default-features -p clocks -p raft-core -- --skip promises_cannot_be_forged";
    test(&bare.split(' ').collect::<Vec<_>>())?;
    without_parts(context)?;
    test(&["--features", &linkable_features(context)?])
}

/// Groups of `raft-core` without the parts that flags of the compiler leave out.
fn without_parts(context: &Context) -> Result<()> {
    let program = context.target.join("without-parts");
    let mut cargo = context.cargo(&["rustc", "-p", "raft-core", "--lib", "--profile", "test"]);
    cargo.args(["--no-default-features", "--", "-Copt-level=0"]);
    let parts = ["lanes", "events", "transfer", "lending"];
    cargo.args(parts.map(|part| format!("--cfg=raft_core_no_{part}")));
    context.run(cargo.arg(format!("--emit=link={}", program.display())))?;
    context.stream(Command::new(program).arg("group_works_with_a_part"))
}

/// A program of the workspace, built as the [`gate`] builds it.
///
/// Cargo makes nearly everything once more for another choice of packages, because they ask for other features. What tests ask
/// for counts only where something of theirs is built, so a small example is built as well.
pub(crate) fn program(context: &Context, name: &str) -> Result<PathBuf> {
    let features = linkable_features(context)?;
    let words = ["build", "--features", &features, "--bin", name];
    let mut cargo = context.cargo(&words);
    context.run(cargo.args(["--example", SMALL_EXAMPLE]))?;
    Ok(context.target.join("debug").join(name))
}
