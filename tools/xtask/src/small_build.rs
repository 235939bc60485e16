//! Tests the runner and the journal in the small build.
//!
//! The switch changes raft-core, so everything above that crate is compiled again. A package with
//! only the dependencies that these tests need keeps that short.

use anyhow::Result;

use crate::tools::{Context, Scratch};

/// The cargo configuration that selects the small build.
pub(crate) const SWITCH: &str = "drivers/raft-driver/small.toml";

const MANIFEST: &str = r#"[package]
name = "small-build"
edition = "2024"
[workspace]
[dependencies]
embedded-storage = "0.3"
flashlog = { package = "quorate-flashlog", path = "ROOT/io/flashlog" }
harness = { path = "ROOT/tools/test-support/harness", features = ["technician"] }
heapless = { version = "0.9", features = ["serde"] }
raft-driver = { package = "quorate-raft-driver", path = "ROOT/drivers/raft-driver", features = ["runner"] }
serde = { version = "1", default-features = false, features = ["alloc", "derive"] }
test-tiers = { path = "ROOT/tools/test-support/test-tiers", features = ["quick", "slow"] }
[[test]]
name = "journal"
path = "ROOT/io/flashlog/tests/small.rs"
[[test]]
name = "runner"
path = "ROOT/drivers/raft-driver/tests/small.rs"
[profile.dev]
debug = false
incremental = false
# The cipher is compiled here, and takes most of a simulation's time.
package.quorate-links.opt-level = 2
package.poly1305.opt-level = 2
package.crc.opt-level = 2
"#;

pub(crate) fn test(context: &Context) -> Result<()> {
    let scratch = Scratch::new("small-build")?;
    let root = context.root.display().to_string();
    scratch.write("Cargo.toml", &MANIFEST.replace("ROOT", &root))?;
    scratch.lock(context)?;
    let mut cargo = context.cargo(&["test", "--config"]);
    cargo.arg(context.root.join(SWITCH));
    cargo.args(["--", "--include-ignored"]);
    cargo.env("CARGO_TARGET_DIR", context.target.join("small-build"));
    context.stream(cargo.current_dir(scratch.path()))
}
