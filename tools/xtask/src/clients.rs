//! Runs popular client libraries against a kv group, and checks that their locks and jobs survive
//! while leaders are killed.
//!
//! `servers/kv/tests/clients` has a short script for each language. The libraries are installed
//! once, below the build output, in pinned versions so that a new release cannot fail the step.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::book::blocks;
use crate::tools::{self, Context};
use crate::unit::{self, Tiers};
use crate::{ignored, install};

const SCRIPTS: &str = "servers/kv/tests/clients";
const PYTHON: [&str; 8] = [
    "celery==5.7.0",
    "kombu==5.7.0",
    "packaging==26.3",
    "rq==3.1.0",
    "django==5.2.20",
    "redis==8.2.1",
    "limits==5.8.0",
    "throttled-py==3.5.0",
];
const NODE: [&str; 6] = [
    "bullmq@6.9.14",
    "ioredis@6.2.0",
    "redis@6.4.0",
    "redlock@4.2.0",
    "redis-semaphore@6.0.0",
    "rate-limiter-flexible@11.10.0",
];
/// The source of `kv import`.
const VALKEY: &str = "valkey-server=9.1.0";
const RUST: &str = "[package]\nname = \"everyday\"\nedition = \"2024\"\n[workspace]\n[dependencies]\n\
    redis = { version = \"=1.8.5\", default-features = false, features = [\"cluster\"] }\n\
    [profile.dev]\ndebug = false\n[[bin]]\nname = \"everyday\"\n";

/// The step.
pub(crate) fn step(context: &Context) -> Result<()> {
    let home = context.build_folder("clients")?;
    let scripts = context.root.join(SCRIPTS);
    let script = |name: &str| scripts.join(name).display().to_string();
    let probe = "import celery, django, limits, redis, rq, throttled";
    let interpreter = install::python(&home, &PYTHON, probe)?;
    let python = interpreter.display();
    let probe = "require('bullmq'), require('ioredis'), require('redis'), require('redlock')";
    let modules = install::node(&home, &NODE, probe)?;
    cache(context, &interpreter)?;
    tools::program("redis-benchmark", "redis-tools")?;
    let valkey = install::pinned(&home, VALKEY, "valkey-server")?;
    let rust = rust(context, &home, &script("everyday.rs"))?;
    let commands = [
        format!("{python} {}", script("everyday.py")),
        format!("node {}", script("everyday.js")),
        rust,
    ];

    let mut cargo = ignored::CLIENTS.command(context, Tiers::Slow)?;
    cargo.arg("--nocapture");
    cargo.env("KV_VALKEY", &valkey);
    let locks = format!(
        "{python} {}\nnode {}",
        script("locks.py"),
        script("locks.js")
    );
    cargo.env("KV_LOCKS", locks);
    let failover = [
        format!("{python} {}", script("failover.py")),
        format!("node {}", script("failover.js")),
    ];
    cargo.env("KV_FAILOVER", failover.join("\n"));
    let lost_jobs = format!("{python} -B {}", script("lost_jobs.py"));
    cargo.env("KV_LOST_JOBS", lost_jobs);
    cargo.env("KV_CLIENTS", commands.join("\n"));
    context.stream(cargo.env("NODE_PATH", &modules))?;
    // That test has built kv.
    let variables = [
        ("PYTHON", &*interpreter),
        ("NODE_PATH", &*modules),
        ("VALKEY", &*valkey),
    ];
    blocks::run(context, "clients", &variables)?;
    compare_with_redis(context)
}

/// Checks kv's replies, and the recorded ones, against the version of Redis that kv follows.
fn compare_with_redis(context: &Context) -> Result<()> {
    tools::program("redis-server", "redis-server")?;
    let (_, version) = tools::capture(Command::new("redis-server").arg("--version"))?;
    if !version.contains(" v=7.0.") {
        return tools::skip(
            "the clients work, but replies are compared with redis-server 7.0; put it on the PATH",
        );
    }
    context.stream(&mut ignored::REDIS.command(context, Tiers::Slow)?)
}

/// The default cache calls of redis-py and Django, against two nodes of cache.
fn cache(context: &Context, python: &Path) -> Result<()> {
    unit::build_programs(context, &["cache"])?;
    let mut script = Command::new(python);
    script.arg(context.root.join("servers/cache/tests/clients.py"));
    context.run(script.arg(context.target.join("debug/cache")))
}

/// A separate project, because nothing else needs the Rust client's dependencies.
fn rust(context: &Context, home: &Path, script: &str) -> Result<String> {
    let source = home.join("rust");
    tools::write(
        &source.join("Cargo.toml"),
        format!("{RUST}path = {script:?}\n"),
    )?;
    let mut cargo = context.cargo(&["build"]);
    context.run(cargo.current_dir(&source).env("CARGO_TARGET_DIR", home))?;
    Ok(home.join("debug/everyday").display().to_string())
}
