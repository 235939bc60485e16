//! The steps on a kernel's network and through power cuts. docs/real-processes.md describes them,
//! and the harness is in `tools/test-support/machines`.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::ignored;
use crate::tools::{self, Context};
use crate::unit::{self, Tiers};

/// The steps `mishaps` and `deploy` build the same programs.
const PROGRAMS: [&str; 9] = [
    "kv",
    "mesh",
    "cache",
    "files",
    "service-kv",
    "service-redb",
    "service-locks",
    "service-counters",
    "quorate",
];
/// Programs, and their Debian packages.
const TOOLS: [(&str, &str); 5] = [
    ("cc", "gcc"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("openssl", "openssl"),
    ("python3", "python3"),
];
const NAMESPACES: &str =
    "--map-root-user --net --mount --pid --mount-proc --fork nft add table inet faults";

/// Runs the cases that the harness has for the step of this name.
pub(crate) fn step(context: &Context, name: &str) -> Result<()> {
    for (program, package) in TOOLS {
        tools::program(program, package)?;
    }
    if !tools::succeeds(Command::new("unshare").args(NAMESPACES.split(' '))) {
        return tools::skip(format!("`unshare {NAMESPACES}` has to work"));
    }
    unit::build_programs(context, &PROGRAMS)?;

    let mut harness = Command::new("python3");
    harness
        .arg("-B")
        .arg(context.root.join("tools/test-support/machines/run.py"))
        .arg(name)
        .env("PROGRAMS", context.target.join("debug"));
    context.stream(&mut harness)?;

    // The servers use only TCP, so the libraries' own test programs have the cases for UDP.
    if name == "network" {
        for selection in ignored::MACHINES_OFF {
            let names = tools::passed_tests(&mut selection.command(context, Tiers::Slow)?)?;
            ensure!(!names.is_empty(), "no test {:?} ran", selection.filters);
            names.iter().for_each(|name| println!("   passed {name}"));
        }
    }
    Ok(())
}
