//! Instruction counts of the core crates on a Cortex-M, measured by a firmware in QEMU.

use anyhow::{Context as _, Result, ensure};

use super::mirror::Mirror;
use super::page::{Table, figure};
use crate::boards;
use crate::sysroot::{CORTEX_M0, CORTEX_M4, Sysroot};
use crate::tools::Context;

const PROGRAM: &str = "instructions";
/// Makes every emulated instruction take the same time, so that a timer counts them.
const COUNTED: [&str; 3] = ["--", "-icount", "shift=10"];
const MEANING: &str = "\
Executed instructions, which are not cycles. An entry and a change are counted from the request to the answer, each node with all
that a driver calls after each input, frames and all; a write counts as done when it is offered. The last column is of a build
for speed, with `opt-level = 3`. A dash means that the group does not fit into the RAM of that board.
`examples/firmware/instructions` does it.";
/// Heading, processor, `opt-level`.
const COLUMNS: [(&str, &str, &str); 3] = [
    ("Cortex-M0", CORTEX_M0, "s"),
    ("Cortex-M4F", CORTEX_M4, "s"),
    ("for speed", CORTEX_M4, "3"),
];

/// Runs the firmware on both boards and puts its lines side by side.
///
/// # Errors
///
/// It does not build, or found something else than it expected.
pub(super) fn measure(context: &Context, sysroot: &Sysroot) -> Result<Table> {
    let mirror = Mirror::new(context, PROGRAM, &[PROGRAM])?;
    let config = context
        .root
        .join(boards::FIRMWARE)
        .join(".cargo/config.toml");
    let headings = COLUMNS.map(|(heading, ..)| heading);
    let headings = ["crate", "operation"].into_iter().chain(headings);
    let mut rows = vec![headings.map(str::to_owned).collect::<Vec<_>>()];
    for (heading, target, level) in COLUMNS {
        let cargo = |word| {
            let words = [word, "--release", "--quiet", "-p", PROGRAM];
            let mut cargo = mirror.cargo(context, sysroot, &words);
            cargo.arg("--config").arg(&config);
            cargo.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", level);
            cargo.args(["--target", target]);
            cargo
        };
        context.run(&mut cargo("build"))?;
        let (code, output) = boards::emulated(cargo("run").args(COUNTED), boards::HANG)?;
        ensure!(code == Some(0), "{heading}: ended with {code:?}:\n{output}");
        for (index, line) in output.lines().enumerate() {
            let (operation, count) = line.rsplit_once(" | ").with_context(|| line.to_owned())?;
            let count = match count {
                "-" => count.to_owned(),
                _ => figure(count.parse()?),
            };
            match rows.get_mut(index + 1) {
                Some(row) => row.push(count),
                None => {
                    let mut row: Vec<_> = operation.split(" | ").map(str::to_owned).collect();
                    row.push(count);
                    rows.push(row);
                }
            }
        }
    }
    ensure!(rows.len() > 1, "nothing was counted");
    ensure!(
        rows.iter().all(|row| row.len() == rows[0].len()),
        "the boards counted different things"
    );
    Ok(Table {
        heading: "Instructions",
        meaning: MEANING,
        rows,
    })
}
