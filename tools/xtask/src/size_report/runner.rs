//! What raft-driver's async runner adds to a node on a Cortex-M4F, and that it links no panic.
//!
//! A future panics if it is polled after it has finished, so these programs cannot be pieces, which
//! link only without any panic. Instead their calls are read from the machine code, and every chain
//! that reaches the panic handler must pass through that one panic.

use std::path::Path;

use anyhow::{Result, anyhow, ensure};

use super::mirror::Mirror;
use super::page::{Table, figure};
use super::program::{Functions, Size};
use crate::small_build;
use crate::sysroot::{CORTEX_M4, Sysroot};
use crate::tools::Context;

const MEANING: &str = "\
Bytes on a Cortex-M4F, of whole programs with a state of one byte and the default sizes and features. All execute and read, and
the runners also remove a member and transfer leadership. Their drivers do nothing. The stack is an upper bound: the longest
chain of calls, where a pointer may lead to any callback that is not in the chain yet. Starting replays the journal, builds the
node and seals the link. The executor, the drivers and the link's constructor are not counted. No program links a panic, except
the compiler's own for polling a finished future. `cargo xtask size-report --runner` measures only this table.

The last two rows are the [small build](../../docs/sizing.md#the-small-build). In the other rows of `raft-c`, CMake would also leave out what C cannot call.";

const MANIFEST: &str = r#"[package]
name = "runners"
edition = "2024"
[dependencies]
raft-driver = { package = "quorate-raft-driver", path = "../drivers/raft-driver", features = ["runner"] }
links = { package = "quorate-links", path = "../io/links", features = ["can"] }
raft-c = { package = "quorate-raft-c", path = "../raft-c" }
serde.workspace = true
"#;

/// The most flash that the first runner may take. `--write` refuses more, so growth is a decision.
/// It has a margin of about 2 %, so that a small fix does not have to save bytes elsewhere.
const BUDGET_BYTES: u64 = 123_000;
/// The most that the first program of raft-c may add to that runner.
const C_BUDGET_BYTES: u64 = 3_456;

/// The name of each row, and what its program does. The others are compared with the first.
const PROGRAMS: [(&str, &str); 4] = [
    ("`Node` on `Flash`, without a link", "node()"),
    (
        "runner on `BlockingFlash`, sealed datagram radio",
        "block_on(runner(BlockingFlash(Stub, RANGE), radio))",
    ),
    (
        "runner on `BlockingFlash`, sealed CAN",
        "block_on(runner(BlockingFlash(Stub, RANGE), can))",
    ),
    (
        "runner on `AsyncFlash`, sealed CAN",
        "block_on(runner(AsyncFlash(Stub, RANGE), can))",
    ),
];
/// The rows of raft-c, and the functions that each adds to the one before.
const C_PROGRAMS: [(&str, &str); 2] = [
    (
        "`raft-c`, sealed datagrams",
        "init poll receive execute read peek remove_member transfer_leadership",
    ),
    (
        "`raft-c` with all its functions and error texts",
        "preset cancel status next_any_event confirm_update stop_comparing retire_old_key \
         forget deinit strerror event_text",
    ),
];
/// The negative control: a future with another panic.
const CAN_PANIC: &str = "block_on(async { eventually(black_box(&[0][..])).await[1] })";
/// The number of the first program of raft-c.
const C_FIRST: usize = PROGRAMS.len() + 1;

// Parts of the names of functions that are never inlined.
const PANIC_HANDLER: &str = "rust_begin_unwind";
const FINISHED_FUTURE: &str = "panic_const_async_fn_resumed";
const LINK_CONSTRUCTOR: &str = "4make";
/// Replaying, building and serving. No function of one phase calls one of another.
const PHASES: [&[&str]; 3] = [
    &["6Replay"],
    &["9uninit_in", "9resume_in", "6new_in", "3run4seal"],
    &["4turn", "7network4take"],
];

/// Links every program and reads its sizes.
///
/// # Errors
///
/// A program does not build, can panic, or has a stack without a limit.
pub(super) fn measure(context: &Context, sysroot: &Sysroot) -> Result<Table> {
    let mirror = Mirror::new(context, "runners", &["runners"])?;
    mirror.0.write("runners/Cargo.toml", MANIFEST)?;
    let bodies = PROGRAMS.map(|(_, body)| body);
    for (index, body) in bodies.iter().chain([&CAN_PANIC]).enumerate() {
        let program = include_str!("runner.rs.in").replace("BODY", body);
        let path = format!("runners/src/bin/runner-{index}.rs");
        mirror.0.write(&path, &program)?;
    }
    let mut names = String::new();
    for (index, (_, added)) in C_PROGRAMS.iter().enumerate() {
        names.extend(added.split(' ').map(|name| format!("quorate_{name} ")));
        let program = include_str!("raft_c.rs.in").replace("NAMES", &names);
        let path = format!("runners/src/bin/runner-{}.rs", C_FIRST + index);
        mirror.0.write(&path, &program)?;
    }
    let build = |words: &[&str]| {
        let mut cargo = mirror.cargo(context, sysroot, &["build", "--release", "-p", "runners"]);
        let flags = "'-Zemit-stack-sizes', '-Clink-arg=--emit-relocs'";
        cargo.args(words).args(["--target", CORTEX_M4, "--config"]);
        cargo.arg(format!("target.'cfg(not(unix))'.rustflags=[{flags}]"));
        cargo.envs([("QUORATE_STATE_BYTES", "1"), ("QUORATE_COMMAND_BYTES", "1")]);
        context.run(cargo.env("RUSTC_BOOTSTRAP", "1"))
    };
    build(&[])?;

    let directory = context.target.join("bare-metal").join(CORTEX_M4);
    let path = |index: usize| directory.join(format!("release/runner-{index}"));
    let read = |index| -> Result<_> {
        let (functions, listed) = Functions::read(&path(index), "FUNCTIONS")?;
        let entry = *listed.first().ok_or(anyhow!("no function is listed"))?;
        let panic = functions.chain(entry, PANIC_HANDLER, FINISHED_FUTURE);
        Ok((functions, entry, panic))
    };
    ensure!(
        read(PROGRAMS.len())?.2.is_some(),
        "the panic of the negative control was not found"
    );
    let columns = ["program", "flash", "added", "stack to start", "to serve"];
    let mut rows = vec![columns.map(str::to_owned).to_vec()];
    let node = Size::of(&path(0))?.flash;
    for (index, (name, _)) in PROGRAMS.iter().enumerate() {
        let (functions, entry, panic) = read(index)?;
        ensure!(panic.is_none(), "{name} can panic: {panic:#?}");
        let flash = Size::of(&path(index))?.flash;
        let mut row = vec![
            name.to_string(),
            figure(flash),
            figure(flash.saturating_sub(node)),
        ];
        let stack = |phase: usize| {
            let mut others = PHASES.to_vec();
            others[phase] = &[LINK_CONSTRUCTOR];
            let depth = functions.depth_without(entry, &others.concat());
            depth.map(u64::from).map_err(|why| anyhow!("{name}: {why}"))
        };
        row.extend(match index {
            // The table of the pieces has the node's.
            0 => ["-", "-"].map(str::to_owned),
            _ => [stack(0)?.max(stack(1)?), stack(2)?].map(figure),
        });
        rows.push(row);
    }
    let flash = Size::of(&path(1))?.flash;
    ensure!(
        flash <= BUDGET_BYTES,
        "the runner takes {flash} bytes of flash, and its budget is {BUDGET_BYTES}"
    );
    for (index, (name, _)) in C_PROGRAMS.iter().enumerate() {
        rows.push(c_row(name, &path(C_FIRST + index), node)?);
    }
    let added = Size::of(&path(C_FIRST))?.flash.saturating_sub(flash);
    ensure!(
        added <= C_BUDGET_BYTES,
        "raft-c adds {added} bytes of flash to the runner, and its budget is {C_BUDGET_BYTES}"
    );

    let switch = context.root.join(small_build::SWITCH);
    let last = C_FIRST + C_PROGRAMS.len() - 1;
    let only = format!("--bin=runner-{last}");
    build(&[
        "--config",
        &switch.to_string_lossy(),
        "--bin=runner-1",
        &only,
    ])?;
    for (name, index) in [
        ("small build: the runner with the radio", 1),
        ("small build: `raft-c` with all its functions", last),
    ] {
        let (functions, entries) = Functions::read(&path(index), "FUNCTIONS")?;
        for entry in entries {
            let panic = functions.chain(entry, PANIC_HANDLER, FINISHED_FUTURE);
            ensure!(panic.is_none(), "{name} can panic: {panic:#?}");
        }
        let flash = figure(Size::of(&path(index))?.flash);
        rows.push([name, &flash, "-", "-", "-"].map(str::to_owned).to_vec());
    }
    println!("   the runner links no panic but that of a finished future; the control does");
    Ok(Table {
        heading: "The async runner",
        meaning: MEANING,
        rows,
    })
}

/// A row of raft-c, each of whose functions is an entry. `node` is the flash of the first row.
fn c_row(name: &str, program: &Path, node: u64) -> Result<Vec<String>> {
    let (functions, entries) = Functions::read(program, "FUNCTIONS")?;
    let mut depths = [0; PHASES.len()];
    for entry in entries {
        let panic = functions.chain(entry, PANIC_HANDLER, FINISHED_FUTURE);
        ensure!(panic.is_none(), "{name} can panic: {panic:#?}");
        for (phase, deepest) in depths.iter_mut().enumerate() {
            let mut others = PHASES.to_vec();
            others.remove(phase);
            let depth = functions.depth_without(entry, &others.concat());
            *deepest = u64::from(depth.map_err(|why| anyhow!("{name}: {why}"))?).max(*deepest);
        }
    }
    let flash = Size::of(program)?.flash;
    let [replay, build, serve] = depths;
    let figures = [flash, flash.saturating_sub(node), replay.max(build), serve].map(figure);
    Ok([name.to_owned()].into_iter().chain(figures).collect())
}
