//! Checks that no [piece](super::memory) can panic or has an unbounded stack, without measuring it.
//!
//! Most of the time for a small piece goes into loading `core`. So the pieces of a crate become the
//! modules of one program here, which links only if none of them has a path to a panic.
//!
//! The stack analysis then reads that program. It assumes that an indirect call can reach each
//! function whose address any piece in the program takes.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, anyhow, ensure};

use super::memory::{self, CAN_PANIC, HANDLER, HEAD, NOTHING, RECURSIVE, TABLE};
use super::package::{Package, WITHOUT_DEFAULTS};
use super::pieces::{CRITICAL_SECTION, Piece, pieces};
use super::program::Functions;
use crate::sysroot::{CORTEX_M0, Sysroot};
use crate::tools::Context;

const CONTROL: &str = "control";

/// The negative control of the stack analysis. It is the last piece of each program, so it needs no
/// build of its own.
const UNBOUNDED: Piece = Piece {
    functions: &[RECURSIVE],
    ..NOTHING
};

/// # Errors
///
/// A piece does not build for the Cortex-M0, can panic there, or has an unbounded stack.
pub(super) fn check(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let package = Package::new(context, sysroot)?;
    let link = |programs: &BTreeMap<&str, Vec<&Piece>>, is_bare: bool| {
        let mut arguments = Vec::from_iter(is_bare.then(|| WITHOUT_DEFAULTS.to_owned()));
        for (name, pieces) in programs {
            package.write(&format!("all-of-{name}"), &program(pieces))?;
            arguments.push(format!("--bin=all-of-{name}"));
        }
        package.build(&[CORTEX_M0], &arguments)
    };

    for is_bare in [true, false] {
        let mut programs = BTreeMap::<_, Vec<_>>::new();
        for piece in pieces().filter(|piece| piece.is_bare == is_bare) {
            programs.entry(piece.package).or_default().push(piece);
        }
        let (success, output) = link(&programs, is_bare)?;
        ensure!(
            success,
            "{output}\nA piece does not build, or can panic. `cargo xtask size-report` names it."
        );
        for (name, pieces) in &programs {
            check_stacks(
                &package.linked(CORTEX_M0, &format!("all-of-{name}")),
                pieces,
            )?;
        }
    }
    println!("   all stacks are bounded; negative control: a recursive function is refused");
    let control = BTreeMap::from([(CONTROL, vec![&NOTHING, &CAN_PANIC])]);
    memory::check_control(link(&control, false)?)
}

/// Fails unless the stack of each function of `pieces` has a bound, and that of [`UNBOUNDED`] has
/// none.
fn check_stacks(program: &Path, pieces: &[&Piece]) -> Result<()> {
    let (functions, mut listed) = Functions::read(program, TABLE)?;
    let control = listed.pop();
    let names: Vec<_> = pieces.iter().flat_map(|piece| piece.functions).collect();
    let program = program.display();
    ensure!(
        listed.len() == names.len(),
        "{program}: functions are missing"
    );
    ensure!(
        control.is_some_and(|address| functions.depth(address).is_err()),
        "{program}: a recursive function got a bound, so the check is vacuous"
    );
    for (name, address) in names.iter().zip(listed) {
        let unbounded = |why| anyhow!("{program}: the stack of {name} has no bound: {why}");
        functions.depth(address).map_err(unbounded)?;
    }
    Ok(())
}

/// The pieces' symbols stay within their modules, and the program exports each of them once. Only
/// their tables of functions keep a name, which sorts in the order of the pieces.
fn program(pieces: &[&Piece]) -> String {
    let (mut modules, mut calls) = (String::new(), String::new());
    for (index, piece) in pieces.iter().chain([&&UNBOUNDED]).enumerate() {
        let table = format!("static {TABLE}:");
        let named = format!("#[unsafe(export_name = \"{TABLE}_{index:03}\")] {table}");
        let items = piece.items().replace("#[unsafe(no_mangle)]", "");
        let items = items.replace(&table, &named);
        modules += &format!("mod piece_{index} {{\n{items}pub fn start() {{ _start() }}\n}}\n");
        calls += &format!("piece_{index}::start();\n");
    }
    let start = format!("#[unsafe(no_mangle)]\nextern \"C\" fn _start() {{\n{calls}}}");
    format!("{HEAD}use core::hint::black_box;\n{modules}{start}\n{CRITICAL_SECTION}\n{HANDLER}")
}
