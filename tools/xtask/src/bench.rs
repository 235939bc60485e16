//! The CI step `bench`: the benchmarks build, and their charts match their tables.

use anyhow::{Result, ensure};

use crate::tools::{self, Context};

const CHARTS: &str = "charts::";

/// `bench` is not a default member, because it depends on the libraries that it compares with.
/// Those change the features of shared crates, so it is built apart, and without optimisation.
pub(crate) fn step(context: &Context) -> Result<()> {
    let mut cargo = context.cargo(&["test", "--release", "-p", "bench", "--bin", "bench", CHARTS]);
    cargo.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0");
    cargo.env("CARGO_TARGET_DIR", context.target.join("bench-unoptimised"));
    let passed = tools::passed_tests(&mut cargo)?;
    ensure!(!passed.is_empty(), "bench has no test `{CHARTS}`");
    Ok(())
}
