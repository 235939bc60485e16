//! Measures the flash, RAM and stack that the core crates use, and checks that they cannot panic.
//!
//! A *piece* is a program that only references a list of functions, linked with dead code removed.
//! Its cost is its size minus that of an empty program: code, constants and compiler builtins.
//!
//! The panic handler calls an undefined symbol. So a piece links only if the compiler has removed
//! every path to a panic, which proves that its functions cannot panic for any arguments.
//!
//! The stack size is that of the deepest call chain from one of the functions, read from the
//! machine code. Recursion and indirect calls have no bound and are refused. Interrupts are not
//! included.

use std::iter;

use anyhow::{Result, anyhow, ensure};

use super::function;
use super::package::{Package, WITHOUT_DEFAULTS};
use super::page::{Table, figure};
use super::pieces::{Piece, piece, pieces};
use super::program::{Functions, Size};
use crate::sysroot::{CORTEX_M0, CORTEX_M4, Sysroot};
use crate::tools::Context;

const TARGETS: [&str; 2] = [CORTEX_M0, CORTEX_M4];
const MEANING: &str = "\
Bytes. RAM is the state itself, on the target where it takes more. Flash is the code and the constants of all functions in a
row, helpers for 64-bit arithmetic included: those that one usually needs, and in a row of their own the rest. Stack is what a
call takes at most, with all that it calls; the last column says which call. None of the functions can panic, whatever its
arguments: `tools/xtask/src/size_report/pieces` lists them.";
/// The list of functions in a program.
pub(super) const TABLE: &str = "FUNCTIONS";

/// A program consists of this text, the [`ITEMS`] and the [`HANDLER`].
pub(super) const HEAD: &str = "#![no_std]\n#![no_main]\n#![allow(unused_imports, dead_code)]\n";

const ITEMS: &str = r#"use PACKAGE::*;
use core::hint::black_box;
use core::sync::atomic::AtomicU8;

/// As functions in the list may call it.
type State = TYPE;
ITEMS

/// As much memory as the state takes.
static STATE: [AtomicU8; size_of::<TYPE>()] = [const { AtomicU8::new(0) }; size_of::<TYPE>()];

struct Function(*const ());
// SAFETY: nobody calls it.
unsafe impl Sync for Function {}

#[unsafe(no_mangle)]
static FUNCTIONS: [Function; COUNT] = [LISTED];

#[unsafe(no_mangle)]
extern "C" fn _start() {
    black_box((&STATE, &FUNCTIONS));
}
"#;

pub(super) const HANDLER: &str = r#"
unsafe extern "C" {
    fn a_panic_is_reachable() -> !;
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    // SAFETY: there is no such function, so there is no such call.
    unsafe { a_panic_is_reachable() }
}
"#;

/// The empty program, which is the baseline for all pieces.
pub(super) const NOTHING: Piece = piece("core", "u8", &[]);

/// The negative control: this piece must fail to link.
pub(super) const CAN_PANIC: Piece = Piece {
    functions: &["(|bytes| bytes[3]) as fn(&[u8]) -> u8"],
    ..NOTHING
};

/// A function that calls itself.
pub(super) const RECURSIVE: &str = "{ fn again(byte: u8) -> u8 { black_box(if black_box(byte) == 0 { 0 } else { again(byte) }) } again }";

/// The control for the stack analysis: a frame of at least 1,000 bytes, and two functions with
/// unbounded stacks, all of which it must recognise.
const DEPTHS: Piece = Piece {
    functions: &[
        "(|byte| black_box([byte; 1_000])[0]) as fn(u8) -> u8",
        RECURSIVE,
        "(|call| black_box(call())) as fn(fn() -> u8) -> u8",
    ],
    ..NOTHING
};

/// Links every piece for the [`TARGETS`], and reads its sizes.
///
/// # Errors
///
/// A piece does not build, can panic, or has a stack without a limit.
pub(super) fn measure(context: &Context, sysroot: &Sysroot) -> Result<Table> {
    let package = Package::new(context, sysroot)?;
    for (index, piece) in [NOTHING, DEPTHS].iter().chain(pieces()).enumerate() {
        package.write(&name(index), &piece.program())?;
    }
    let bare = (2..)
        .zip(pieces())
        .filter(|(_, piece)| piece.is_bare)
        .map(|(index, _)| format!("--bin=piece-{index}"));
    let bare: Vec<_> = iter::once(WITHOUT_DEFAULTS.into()).chain(bare).collect();
    for arguments in [&[][..], &bare] {
        let (success, output) = package.build(&TARGETS, arguments)?;
        let has_failed = |index: &u32| output.contains(&format!("(bin \"piece-{index}\") due to"));
        let failed = (2..).zip(pieces()).filter(|(index, _)| has_failed(index));
        let failed: Vec<_> = failed.map(|(_, piece)| piece.state).collect();
        ensure!(
            success,
            "{output}\nThese do not build, or can panic: {failed:?}"
        );
    }

    for target in TARGETS {
        let (functions, listed) = Functions::read(&package.linked(target, &name(1)), TABLE)?;
        let depths: Vec<_> = listed.iter().map(|at| functions.depth(*at)).collect();
        ensure!(
            matches!(depths[..], [Ok(1_000..1_100), Err(_), Err(_)]),
            "{target}: the stack is misread: {depths:?}"
        );
    }
    let columns = [
        "crate",
        "piece",
        "RAM",
        "Cortex-M0: flash",
        "stack",
        "Cortex-M4F: flash",
        "stack",
        "deepest call",
    ];
    let mut rows = vec![columns.map(str::to_owned).to_vec()];
    for (index, piece) in (2..).zip(pieces()) {
        let [small, large] = TARGETS.map(|target| piece.price(&package, target, index));
        let (small, large) = (small?, large?);
        let mut row = vec![
            piece.package.to_owned(),
            format!("`{}`{}", piece.state, piece.note),
        ];
        row.push(figure(small.ram.max(large.ram)));
        row.extend([small.flash, small.stack, large.flash, large.stack].map(figure));
        row.push(format!("`{}`", small.deepest));
        rows.push(row);
    }

    package.write(&name(0), &CAN_PANIC.program())?;
    check_control(package.build(&TARGETS, &[])?)?;
    Ok(Table {
        heading: "Memory",
        meaning: MEANING,
        rows,
    })
}

/// Fails unless the build with [`CAN_PANIC`] has failed for its panic.
pub(super) fn check_control((success, output): (bool, String)) -> Result<()> {
    ensure!(
        !success,
        "a function that can panic was linked, so the check is vacuous"
    );
    ensure!(
        output.contains("a_panic_is_reachable"),
        "the negative control failed for another reason:\n{output}"
    );
    println!(
        "   none of {} pieces can panic; negative control: what can does not link",
        pieces().count()
    );
    Ok(())
}

/// What a piece takes, in bytes.
#[derive(Clone, Copy)]
struct Price {
    flash: u64,
    ram: u64,
    stack: u64,
    /// The function that takes most of the stack.
    deepest: &'static str,
}

impl Piece {
    fn program(&self) -> String {
        format!("{HEAD}{}{HANDLER}", self.items())
    }

    pub(super) fn items(&self) -> String {
        let value = |function: &&str| match function::method(function) {
            Some(_) => format!("<{}>::{function}", self.state),
            None => function.to_string(),
        };
        let listed = self.functions.iter().map(value);
        let listed: String = listed
            .map(|function| format!("Function({function} as *const ()),"))
            .collect();
        ITEMS
            .replace("PACKAGE", &self.package.replace('-', "_"))
            .replace("TYPE", self.state)
            .replace("COUNT", &self.functions.len().to_string())
            .replace("LISTED", &listed)
            .replace("ITEMS", self.items)
    }

    /// Of the program with this number.
    fn price(&self, package: &Package<'_>, target: &str, index: usize) -> Result<Price> {
        let nothing = Size::of(&package.linked(target, &name(0)))?;
        let program = package.linked(target, &name(index));
        let size = Size::of(&program)?;
        let (functions, listed) = Functions::read(&program, TABLE)?;
        ensure!(
            listed.len() == self.functions.len(),
            "{}: functions are missing",
            self.state
        );
        let mut price = Price {
            // The table of functions does not count.
            flash: size
                .flash
                .saturating_sub(nothing.flash + 4 * listed.len() as u64),
            ram: size.ram,
            stack: 0,
            deepest: "",
        };
        ensure!(price.flash > 0, "{}: nothing was linked", self.state);
        for (function, address) in self.functions.iter().zip(listed) {
            let depth = functions
                .depth(address)
                .map_err(|why| anyhow!("{function}: {why}"))?;
            if u64::from(depth) >= price.stack {
                price.stack = depth.into();
                price.deepest = function::name(function);
            }
        }
        Ok(price)
    }
}

/// The name of the program with this number.
fn name(index: usize) -> String {
    format!("piece-{index}")
}
