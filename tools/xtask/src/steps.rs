//! The CI steps: each has a name, a description and a function.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::sysroot::{self, Sysroot};
use crate::tools::{self, Context, Scratch};
use crate::unit::{self, Tiers, program};
use crate::workspace::{self, Package};
use crate::{
    bench, big_endian, boards, book, c_api, clients, compat, counts, course, coverage, deny,
    deploy, fuzz, ignored, lints, machines, mishaps, monitoring, mutation, other_systems, outside,
    playground, proof, release, s3_clients, scripts, simulate, size_report, style, templates,
    upgrade, usable, workflows,
};

/// One check of the repository.
pub(crate) struct Step {
    pub(crate) word: &'static str,
    pub(crate) what: &'static str,
    pub(crate) run: fn(&Context) -> Result<()>,
}

/// Every step, cheap ones first.
pub(crate) const STEPS: &[Step] = &[
    Step {
        word: "fmt",
        what: "the code is formatted",
        run: fmt,
    },
    Step {
        word: "style",
        what: "the rules that no other tool checks",
        run: style::step,
    },
    Step {
        word: "clippy",
        what: "no warnings, with all features",
        run: lints::clippy,
    },
    Step {
        word: "portability",
        what: "type checks for Windows, macOS, more CPUs and fewer features; the demo runs under Wine",
        run: portability,
    },
    Step {
        word: "unit",
        what: "`cargo test`, with all features",
        run: unit::step,
    },
    Step {
        word: "integration",
        what: "the tests marked `#[slow]`, and those of the examples, the servers and the tools",
        run: unit::integration,
    },
    Step {
        word: "slow-tests",
        what: "the tests marked `#[long]`, and those that need the machine for themselves",
        run: unit::long,
    },
    Step {
        word: "counts",
        what: "a command of raft-driver and a SET of kv cost at most 5 % more than tools/bench/README.md says",
        run: counts::step,
    },
    // It only waits, so it runs while the other lanes still have work.
    Step {
        word: "ntp",
        what: "the NTP client recovers a known error from a real server",
        run: ntp,
    },
    Step {
        word: "on-paxos",
        what: "raft-driver's tests, on paxos-driver",
        run: unit::on_paxos,
    },
    Step {
        word: "features",
        what: "the tests of clocks, hashring and raft-core without their optional parts, and of the small build",
        run: unit::without_features,
    },
    Step {
        word: "upgrade",
        what: "rolling upgrades of the servers and the drivers from the previous release lose no write",
        run: upgrade::step,
    },
    Step {
        word: "full-stop",
        what: "the same programs have all data after a full stop from any release, and too old peers are refused",
        run: upgrade::full_stop,
    },
    Step {
        word: "chaos",
        what: "kv stays linearizable under two faults at a time",
        run: chaos,
    },
    Step {
        word: "kv-simulation",
        what: "deterministic simulation of kv, with Raft and with Paxos",
        run: unit::kv_simulation,
    },
    Step {
        word: "files",
        what: "the tests of the file store",
        run: unit::files,
    },
    Step {
        word: "s3-clients",
        what: "five S3 clients and a browser do their everyday work with the file store",
        run: s3_clients::step,
    },
    Step {
        word: "mishaps",
        what: "servers lose no write after operators' mishaps: a part of tools/test-support/mishaps/table.md, chosen by the commit",
        run: mishaps::step,
    },
    Step {
        word: "deploy",
        what: "the commands and probes of the compose files, manifests and systemd units work, as processes",
        run: deploy::step,
    },
    Step {
        word: "network",
        what: "the servers outlast partitions, vanished machines and a failing name server on a kernel's network",
        run: |context| machines::step(context, "network"),
    },
    Step {
        word: "network-long",
        what: "the same with more programs, shards, slow links and packet loss",
        run: |context| machines::step(context, "network-long"),
    },
    Step {
        word: "power-cuts",
        what: "real processes lose no acknowledged write when all that they have not synced is dropped or torn",
        run: |context| machines::step(context, "power-cuts"),
    },
    Step {
        word: "power-cuts-long",
        what: "the same with more programs, and during init, join, backup, restore and recovery",
        run: |context| machines::step(context, "power-cuts-long"),
    },
    Step {
        word: "grpc",
        what: "the gRPC example has no warnings, and survives the mishaps of identity",
        run: grpc,
    },
    Step {
        word: "clients",
        what: "client libraries for Python, JavaScript and Rust do their everyday work with kv servers",
        run: clients::step,
    },
    Step {
        word: "scripts",
        what: "Python and JavaScript files pass ruff, mypy and eslint",
        run: scripts::step,
    },
    Step {
        word: "deny",
        what: "dependencies have accepted licences and sources, and no unexplained duplicates",
        run: deny::step,
    },
    Step {
        word: "workflows",
        what: "the workflows for GitHub Actions pass actionlint",
        run: workflows::step,
    },
    Step {
        word: "monitoring",
        what: "promtool accepts the dashboard's queries, and the alert rules pass their tests",
        run: monitoring::step,
    },
    Step {
        word: "course",
        what: "the commands of the course and the manual work",
        run: course::step,
    },
    Step {
        word: "doc",
        what: "the documentation has no warnings",
        run: lints::doc,
    },
    Step {
        word: "book",
        what: "links work, no page or code block is forgotten, shell blocks suit zsh, and mdBook builds the manual",
        run: book::step,
    },
    Step {
        word: "usable",
        what: "every library re-exports what its API mentions, and the types of no_std ones have defmt",
        run: usable::step,
    },
    Step {
        word: "compat",
        what: "the previous release's manual, examples, doctests, C header and command lines work with today's code",
        run: compat::step,
    },
    Step {
        word: "compat-long",
        what: "so do its firmware templates and its gRPC example",
        run: compat::long_step,
    },
    Step {
        word: "bench",
        what: "the benchmarks build, and the charts match their tables",
        run: bench::step,
    },
    Step {
        word: "release",
        what: "the README's board builds, and its map and a no_std program run, with a release's packages, from a local registry",
        run: outside::release_step,
    },
    Step {
        word: "lowest-versions",
        what: "every library compiles with the lowest versions that it declares of its dependencies",
        run: release::lowest_versions,
    },
    Step {
        word: "bare-metal",
        what: "the core crates compile without alloc, cannot panic and have bounded stacks",
        run: bare_metal,
    },
    Step {
        word: "templates",
        what: "the firmware templates build outside the repository, and run on emulated chips",
        run: templates::step,
    },
    Step {
        word: "big-endian",
        what: "bytes and answers are the same on a 32-bit big-endian CPU",
        run: big_endian::step,
    },
    Step {
        word: "boards",
        what: "the core crates run on six CPUs in QEMU, with the sizes and instruction counts of tools/xtask/size-report.md",
        run: boards::step,
    },
    Step {
        word: "c-api",
        what: "raft-c builds with CMake, and its C tests and the manual's program pass under the sanitizers",
        run: c_api::step,
    },
    Step {
        word: "c-samples",
        what: "raft-c's samples build with the SDKs in FREERTOS_PATH and IDF_PATH, and survive kills",
        run: c_api::samples::step,
    },
    Step {
        word: "playground",
        what: "the playground works in a browser, with the same histories as a native build",
        run: playground::step,
    },
    Step {
        word: "simulate",
        what: "deterministic simulation and model checking of Raft, Paxos and the driver",
        run: simulate::short,
    },
    Step {
        word: "simulate-long",
        what: "the same with more seeds and larger models",
        run: simulate::long,
    },
    Step {
        word: "proof",
        what: "the Lean proofs of Raft and Multi-Paxos hold, and their models allow what simulated nodes do",
        run: proof::step,
    },
    Step {
        word: "mutation",
        what: "mutation testing: the simulator still catches the hand-written mutants that it catches quickly",
        run: mutation::step,
    },
    Step {
        word: "coverage",
        what: "line coverage of the five central crates, node-io and raft-driver, by their tests",
        run: coverage::step,
    },
    Step {
        word: "loom",
        what: "what threads and interrupt handlers share, in every interleaving",
        run: loom,
    },
    Step {
        word: "corpora",
        what: "every fuzz target passes its committed inputs",
        run: fuzz::replay,
    },
    Step {
        word: "fuzz",
        what: "the committed corpora, then some new inputs",
        run: fuzz::step,
    },
    Step {
        word: "package",
        what: "every library packages, and its README's first example runs outside the repository",
        run: outside::step,
    },
];

/// The steps that do not fit into the time of `.ci/run`. docs/testing.md lists them.
pub(crate) const LONG: &[&str] = &[
    "portability",
    "slow-tests",
    "features",
    "full-stop",
    "s3-clients",
    "network-long",
    "power-cuts-long",
    "grpc",
    "clients",
    "course",
    "doc",
    "usable",
    "compat-long",
    "bench",
    "release",
    "lowest-versions",
    "templates",
    "big-endian",
    "boards",
    "c-samples",
    "playground",
    "simulate-long",
    "mutation",
    "coverage",
    "fuzz",
    "package",
];

/// The step that needs SDKs which neither xtask nor a workflow installs. It would fail on a git
/// host, where nothing may be skipped.
pub(crate) const NOT_HOSTED: &str = "c-samples";

/// The folders of the crates that promise `no_std`, no allocation, no panic and no unsafe code.
pub(crate) const CORE_CRATES: [&str; 10] = [
    "quorum",
    "clocks",
    "hashring",
    "algorithms/membership-core",
    "algorithms/resilience-core",
    "algorithms/coordination-core",
    "algorithms/replication-core",
    "raft-core",
    "paxos-core",
    "algorithms/pbft-core",
];

/// The folders of the five crates of `cargo test-core`.
pub(crate) const CENTRAL_CRATES: [&str; 5] =
    ["raft-core", "paxos-core", "clocks", "quorum", "hashring"];

/// The folders of the crates whose coverage and mutants are measured beside the central ones.
pub(crate) const DRIVER_CRATES: [&str; 2] = ["io/node-io", "drivers/raft-driver"];

/// The crates of async firmware. They are also checked for the Cortex-M4, where most of it runs.
const ASYNC_CRATES: [&str; 3] = ["links", "raft-driver", "replication-driver"];

const GRPC: &str = "examples/grpc";

/// Workspaces of their own, in which cargo has to be called separately.
const OTHER_WORKSPACES: [&str; 4] = ["examples/firmware", GRPC, templates::FOLDER, "fuzz"];

/// What threads and interrupt handlers share, in every interleaving.
const LOOM: &str = "-p quorate-raft-core -p quorate-clocks -p quorate-resilience-core -p quorate-transports \
                    --features status,atomic,_loom --test loom_*";

fn fmt(context: &Context) -> Result<()> {
    context.run(&mut context.cargo(&["fmt", "--all", "--check"]))?;
    for workspace in OTHER_WORKSPACES {
        // Without `--all`, which would also take the crates above once more.
        let mut cargo = context.cargo(&["fmt", "--check"]);
        context.run(cargo.current_dir(context.root.join(workspace)))?;
    }
    // Their roots are packages, so the others have to be named.
    let mut cargo = context.cargo(&["fmt", "--check", "-plamp-esp32c3", "-plamp-esp32c3-logic"]);
    context.run(cargo.current_dir(context.root.join(templates::ESP32C3)))?;
    let mut cargo = context.cargo(&["fmt", "--check"]);
    cargo.args(["-plamp", "-plamp-layout", "-plamp-logic", "-plamp-tool"]);
    context.run(cargo.current_dir(context.root.join(templates::PRODUCT)))
}

/// `kv storm` runs for hours if told to. The step `course` runs it with shards.
fn chaos(context: &Context) -> Result<()> {
    let kv = program(context, "kv")?;
    for line in [
        "storm --seconds 20 --protocol raft",
        "storm --seconds 20 --protocol paxos",
    ] {
        let mut storm = Command::new(&kv);
        storm.args(line.split(' '));
        context.stream(storm.env("RUST_LOG", "warn"))?;
    }
    context.stream(&mut ignored::STORM.command(context, Tiers::Slow)?)
}

fn grpc(context: &Context) -> Result<()> {
    let cargo = |line: &str| {
        let mut cargo = context.cargo(&Vec::from_iter(line.split(' ')));
        cargo.current_dir(context.root.join(GRPC));
        cargo.env("CARGO_TARGET_DIR", context.target.join("grpc"));
        cargo
    };
    context.run(&mut cargo("clippy --locked --all-targets -- -Dwarnings"))?;
    context.stream(&mut cargo("test --locked"))
}

fn bare_metal(context: &Context) -> Result<()> {
    let targets = [sysroot::CORTEX_M0, sysroot::CORTEX_M4];
    let sysroot = Sysroot::prepare_for(context, &targets)?;
    let _reserved = Sysroot::reserve(context)?;
    let mut libraries = no_std_libraries(context)?;
    // Its library has the front page's board.
    libraries.push(workspace::find(context, "own-loop")?);
    compile_without_alloc(context, &sysroot, &[sysroot::CORTEX_M0], &libraries)?;
    alloc_is_absent(context, &sysroot, &targets)?;
    size_report::check_safety(context, &sysroot)
}

fn portability(context: &Context) -> Result<()> {
    lints::other_configurations(context)?;
    let sysroot = Sysroot::prepare(context)?;
    let reserved = Sysroot::reserve(context)?;
    let mut libraries = no_std_libraries(context)?;
    compile_without_alloc(context, &sysroot, &sysroot::KINDS, &libraries)?;
    alloc_is_absent(context, &sysroot, &sysroot::KINDS)?;
    let of_firmware = ASYNC_CRATES.map(|name| workspace::find(context, name));
    let of_firmware: Vec<_> = of_firmware.into_iter().collect::<Result<_>>()?;
    compile_without_alloc(context, &sysroot, &[sysroot::CORTEX_M4], &of_firmware)?;
    // Features only add code, so without them the most limited CPU is enough.
    let mut poorest = sysroot.cargo(context, &["check", "--release", "--no-default-features"]);
    poorest.args(["--target", sysroot::CORTEX_M0]);
    // raft-c would turn on features of the crates below it.
    let c_api = workspace::find(context, "raft-c")?;
    libraries.retain(|library| library.name != c_api.name);
    context.run(poorest.args(workspace::selection(&libraries)))?;
    drop(reserved);
    // It comes last, because it is skipped where rustup cannot add targets.
    other_systems::check(context)
}

fn no_std_libraries(context: &Context) -> Result<Vec<Package>> {
    let mut libraries = workspace::libraries(context)?;
    libraries.retain(|library| library.is_no_std);
    ensure!(!libraries.is_empty(), "no library declares `no_std`");
    Ok(libraries)
}

/// Checks these `no_std` libraries with every feature that does not need `std`.
fn compile_without_alloc(
    context: &Context,
    sysroot: &Sysroot,
    targets: &[&str],
    libraries: &[Package],
) -> Result<()> {
    let features = libraries.iter().flat_map(|library| {
        let turns_on_std = |name: &str| library.features[name].iter().any(|it| it == "std");
        let is_bare = move |name: &&String| *name != "std" && !turns_on_std(name);
        let features = library.features.keys().filter(is_bare);
        features.map(|feature| format!("--features={}/{feature}", library.name))
    });
    // Missing dependencies show before code generation, so a check proves as much as a build.
    // `--release` lets the firmware reuse the macros built here, where its features are the same.
    let mut cargo = sysroot.cargo(context, &["check", "--release", "--lib"]);
    cargo.args(features).args(workspace::selection(libraries));
    context.run(cargo.args(targets.iter().flat_map(|target| ["--target", target])))?;
    println!(
        "   {} no_std libraries compile without alloc for {}",
        libraries.len(),
        targets.join(", ")
    );
    Ok(())
}

/// The negative control: unless a crate that wants `alloc` fails, the builds above prove nothing.
fn alloc_is_absent(context: &Context, sysroot: &Sysroot, targets: &[&str]) -> Result<()> {
    let scratch = Scratch::with_library("wants-alloc", "#![no_std]\nextern crate alloc;\n")?;
    for target in targets {
        let mut cargo = sysroot.cargo(context, &["check", "--target", target]);
        let (success, output) = tools::capture(cargo.current_dir(scratch.path()))?;
        ensure!(
            !success,
            "{target}: a crate that uses alloc compiles, so the check is vacuous"
        );
        ensure!(
            output.contains("E0463"),
            "{target}: the negative control failed for another reason:\n{output}"
        );
    }
    println!("   negative control: `extern crate alloc` does not compile (E0463)");
    Ok(())
}

fn ntp(context: &Context) -> Result<()> {
    tools::program("chronyd", "chrony")?;
    context.stream(&mut ignored::NTP.command(context, Tiers::Slow)?)
}

/// Its own target directory, since the flag rebuilds every dependency.
fn loom(context: &Context) -> Result<()> {
    let mut cargo = context.cargo(&["test"]);
    cargo.args(unit::OPTIMISED);
    cargo
        .args(LOOM.split(' '))
        .env("RUSTFLAGS", "--cfg quorate_loom");
    context.stream(cargo.env("CARGO_TARGET_DIR", context.target.join("loom")))
}
