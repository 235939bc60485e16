//! Checks that no [piece](super::memory) can panic, without measuring any.
//!
//! Most of the time for a small piece goes into loading `core`. So the pieces of a crate become the
//! modules of one program here, which links only if none of them has a path to a panic.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::memory::{self, CAN_PANIC, HANDLER, HEAD};
use super::package::{Package, WITHOUT_DEFAULTS};
use super::pieces::{CRITICAL_SECTION, Piece, pieces};
use crate::sysroot::{CORTEX_M0, Sysroot};
use crate::tools::Context;

const CONTROL: &str = "control";

/// # Errors
///
/// A piece does not build for the Cortex-M0, or can panic there.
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
    }
    let control = BTreeMap::from([(CONTROL, vec![&memory::NOTHING, &CAN_PANIC])]);
    memory::check_control(link(&control, false)?)
}

/// The pieces' symbols stay within their modules, and the program exports each of them once.
fn program(pieces: &[&Piece]) -> String {
    let (mut modules, mut calls) = (String::new(), String::new());
    for (index, piece) in pieces.iter().enumerate() {
        let items = piece.items().replace("#[unsafe(no_mangle)]", "");
        modules += &format!("mod piece_{index} {{\n{items}pub fn start() {{ _start() }}\n}}\n");
        calls += &format!("piece_{index}::start();\n");
    }
    let start = format!("#[unsafe(no_mangle)]\nextern \"C\" fn _start() {{\n{calls}}}");
    format!("{HEAD}use core::hint::black_box;\n{modules}{start}\n{CRITICAL_SECTION}\n{HANDLER}")
}
