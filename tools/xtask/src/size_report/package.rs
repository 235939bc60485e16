//! The temporary package in which programs of [pieces](super::pieces) are linked.

use std::path::PathBuf;

use anyhow::Result;

use super::mirror::Mirror;
use crate::sysroot::{self, Sysroot};
use crate::tools::{self, Context};

/// The compiler flag that a minimal build adds to leave out optional code.
const LEFT_OUT: &str = ", '--cfg=raft_core_no_lanes'";

/// The argument of cargo for the pieces that are built without the default features.
pub(super) const WITHOUT_DEFAULTS: &str = "--no-default-features";

const MANIFEST: &str = r#"[package]
name = "pieces"
edition = "2024"
[dependencies]
quorum = { package = "quorate-quorum", path = "../quorum" }
clocks = { package = "quorate-clocks", path = "../clocks", default-features = false }
hashring = { package = "quorate-hashring", path = "../hashring", optional = true }
membership-core = { package = "quorate-membership-core", path = "../algorithms/membership-core", optional = true }
resilience-core = { package = "quorate-resilience-core", path = "../algorithms/resilience-core", optional = true, features = ["atomic"] }
coordination-core = { package = "quorate-coordination-core", path = "../algorithms/coordination-core", optional = true, features = ["lock", "paxos", "saga", "election", "deadlock"] }
replication-core = { package = "quorate-replication-core", path = "../algorithms/replication-core", optional = true, features = ["crdt", "reconcile", "quorum_register", "chain", "causal"] }
raft-core = { package = "quorate-raft-core", path = "../raft-core", features = ["status"], default-features = false }
paxos-core = { package = "quorate-paxos-core", path = "../paxos-core", optional = true, features = ["egalitarian"] }
paxos-driver = { package = "quorate-paxos-driver", path = "../drivers/paxos-driver", optional = true, features = ["flash"] }
pbft-core = { package = "quorate-pbft-core", path = "../algorithms/pbft-core", optional = true }
pbft-driver = { package = "quorate-pbft-driver", path = "../drivers/pbft-driver", optional = true }
raft-driver = { package = "quorate-raft-driver", path = "../drivers/raft-driver", features = ["flash"], default-features = false }
flashlog = { package = "quorate-flashlog", path = "../io/flashlog" }
links = { package = "quorate-links", path = "../io/links", optional = true, features = ["fragments", "sealed"] }
replication-driver = { package = "quorate-replication-driver", path = "../drivers/replication-driver", optional = true }
chains = { path = "../learn/chains", optional = true }
embedded-storage = "0.3"
[features]
# Only Raft is measured without these, so the others are not built a second time.
default = [
  "raft-core/default", "raft-driver/default",
  "clocks/lamport", "clocks/vector", "clocks/version", "clocks/itc", "clocks/hybrid", "clocks/bounded", "clocks/sync", "clocks/atomic", "clocks/trace",
  "hashring", "membership-core", "resilience-core", "coordination-core", "replication-core", "paxos-core", "paxos-driver", "pbft-core", "pbft-driver", "links", "replication-driver", "chains",
]
"#;

/// A package that depends on all measured crates, in a [`Mirror`] of the workspace.
pub(super) struct Package<'a> {
    context: &'a Context,
    sysroot: &'a Sysroot,
    mirror: Mirror,
}

impl<'a> Package<'a> {
    /// Creates the package without any program.
    pub(super) fn new(context: &'a Context, sysroot: &'a Sysroot) -> Result<Self> {
        let mirror = Mirror::new(context, "pieces", &["pieces"])?;
        mirror.0.write("pieces/Cargo.toml", MANIFEST)?;
        Ok(Self {
            context,
            sysroot,
            mirror,
        })
    }

    /// Adds the program `name`, or replaces its source.
    pub(super) fn write(&self, name: &str, source: &str) -> Result<()> {
        let path = format!("pieces/src/bin/{name}.rs");
        self.mirror.0.write(&path, source)
    }

    /// Returns whether all programs can be linked, and what the compiler said.
    pub(super) fn build(&self, targets: &[&str], arguments: &[String]) -> Result<(bool, String)> {
        let words = ["build", "--release", "-p", "pieces", "--keep-going"];
        let mut cargo = self.mirror.cargo(self.context, self.sysroot, &words);
        cargo.args(arguments);
        cargo.args(targets.iter().flat_map(|target| ["--target", target]));
        // Emitting frame sizes needs an unstable compiler flag.
        let mut flags = "'-Zemit-stack-sizes', '-Clink-arg=--emit-relocs'".to_owned();
        if arguments.iter().any(|it| it == WITHOUT_DEFAULTS) {
            flags += LEFT_OUT;
        }
        cargo.arg("--config");
        cargo.arg(format!("target.'cfg(not(unix))'.rustflags=[{flags}]"));
        cargo.env("RUSTC_BOOTSTRAP", "1");
        tools::capture(&mut cargo)
    }

    /// The file that the last build of the program `name` has linked.
    pub(super) fn linked(&self, target: &str, name: &str) -> PathBuf {
        sysroot::programs(self.context, target).join(name)
    }
}
