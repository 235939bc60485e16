//! The negative control: applies changes to a small crate, and checks which are reported as breaks.

use std::process::Command;

use anyhow::{Result, ensure};

use super::{missing, read};
use crate::tools::{self, Scratch};

/// The released version of the crate.
const BEFORE: &str = "
pub fn moves(from: u8) {}
pub fn takes(count: u32) {}
pub fn returns() -> u8 { 0 }
pub fn accepts<T: Clone>(value: T) {}
pub fn stays(count: u32) {}
pub struct Built { pub first: u8 }
pub struct Opaque { pub first: u8, _rest: u8 }
#[derive(Clone, Debug)]
pub struct Copied;
pub enum Matched { One }
#[non_exhaustive]
pub enum Open { One }
pub trait Implemented { fn needed(&self); }
pub struct Bounded<T>(T);
impl<T: Clone> Bounded<T> { pub fn call(&self) {} }
";

/// Each change, and the line that must be reported missing (empty if the change is compatible).
const CHANGES: [(&str, &str, &str); 15] = [
    ("fn moves", "fn moved", "pub fn before::moves(u8)"),
    (
        "takes(count: u32)",
        "takes(count: u64)",
        "pub fn before::takes(u32)",
    ),
    (
        "returns() -> u8 { 0 }",
        "returns() -> u16 { 0 }",
        "pub fn before::returns() -> u8",
    ),
    (
        "accepts<T: Clone>",
        "accepts<T: Copy>",
        "pub fn before::accepts<T: core::clone::Clone>(T)",
    ),
    (
        "Built { pub first: u8",
        "Built { pub first: u8, second: u8",
        "pub struct before::Built = first",
    ),
    (
        "derive(Clone, Debug)",
        "derive(Debug)",
        "impl core::clone::Clone for before::Copied",
    ),
    (
        "Copied;",
        "Copied(*const u8);",
        "impl core::marker::Send for before::Copied",
    ),
    (
        "Matched { One",
        "Matched { One, Two",
        "pub enum before::Matched = One",
    ),
    (
        "fn needed(&self);",
        "fn needed(&self); fn more(&self);",
        "pub trait before::Implemented = needed",
    ),
    (
        "impl<T: Clone> Bounded",
        "impl<T: Copy> Bounded",
        "pub fn before::Bounded<T>::call(&self) in impl<T: core::clone::Clone> before::Bounded<T>",
    ),
    (
        "pub fn stays(count",
        "#[deprecated] pub const fn stays(number",
        "",
    ),
    (
        "Opaque { pub first: u8",
        "Opaque { pub first: u8, pub second: u8",
        "",
    ),
    ("Open { One", "Open { One, Two", ""),
    (
        "fn needed(&self);",
        "fn needed(&self); fn more(&self) {}",
        "",
    ),
    ("pub fn moves", "pub fn new() {} pub fn moves", ""),
];

/// Each break has to be noticed, and nothing else.
pub(super) fn run() -> Result<()> {
    let scratch = Scratch::new("promises")?;
    let lines = |source: &str| {
        scratch.write("before.rs", source)?;
        let mut rustdoc = Command::new("rustdoc");
        rustdoc
            .args([
                "before.rs",
                "--edition=2024",
                "--crate-type=lib",
                "--out-dir=.",
            ])
            .args(["-Zunstable-options", "--output-format=json"])
            .env("RUSTC_BOOTSTRAP", "1")
            .current_dir(scratch.path());
        tools::output(&mut rustdoc, "rustdoc fails")?;
        read(&scratch.path().join("before.json"))
    };
    let promised = lines(BEFORE)?;
    for (old, new, expected) in CHANGES {
        ensure!(BEFORE.contains(old), "`{old}` is not there to be changed");
        let missed = missing(&promised, &lines(&BEFORE.replace(old, new))?);
        let is_noticed = match expected {
            "" => missed.is_empty(),
            line => missed.iter().any(|missed| missed == line),
        };
        ensure!(
            is_noticed,
            "`{old}` became `{new}`, and missing is {missed:?}"
        );
    }
    println!(
        "   negative control: of {} changes those are noticed that break programs",
        CHANGES.len()
    );
    Ok(())
}
