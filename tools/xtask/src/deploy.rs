//! The CI step `deploy`: runs what the compose files, manifests and units say, as processes.

use std::process::Command;

use anyhow::Result;

use crate::tools::{self, Context};
use crate::{install, unit};

const PYTHON: [&str; 1] = ["pyyaml==6.0.3"];
/// It only parses the compose files, which needs no container engine.
const COMPOSE: &str = "docker-compose=5.5.1";
/// Programs, and their Debian packages.
const TOOLS: [(&str, &str); 8] = [
    ("bwrap", "bubblewrap"),
    ("curl", "curl"),
    ("ip", "iproute2"),
    ("openssl", "openssl"),
    ("pgrep", "procps"),
    ("redis-cli", "redis-tools"),
    ("systemd-analyze", "systemd"),
    ("tini", "tini"),
];
const NAMESPACES: &str = "--map-root-user --net --mount --pid --mount-proc --fork \
                          ip link add name bridge0 type bridge";

pub(crate) fn step(context: &Context) -> Result<()> {
    for (program, package) in TOOLS {
        tools::program(program, package)?;
    }
    if !tools::succeeds(Command::new("unshare").args(NAMESPACES.split(' '))) {
        return tools::skip(format!("`unshare {NAMESPACES}` has to work"));
    }
    let home = context.build_folder("deploy")?;
    let python = install::python(&home, &PYTHON, "import yaml")?;
    let compose = install::pinned(&home, COMPOSE, "docker-compose")?;
    let programs = ["kv", "mesh", "cache", "files", "quorate", "service-kv"];
    unit::build_programs(context, &programs)?;
    let mut scenarios = Command::new(python);
    scenarios
        .arg("-B")
        .arg(context.root.join("deploy/tests/scenarios.py"))
        .env("PROGRAMS", context.target.join("debug"))
        .env("COMPOSE", compose);
    context.stream(&mut scenarios)
}
