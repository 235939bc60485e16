//! The step `compat-long`: type-checks the previous release's firmware templates and its gRPC
//! example against the checkout. They are workspaces of their own, with large dependencies.

use std::fs;
use std::process::Command;

use anyhow::Result;

use super::previous::{NUMBER, Previous};
use crate::sysroot::Sysroot;
use crate::tools::Context;

const GRPC: &str = "examples/grpc";
const ESP32C3: &str = "examples/templates/esp32c3";
/// Each template, with the arguments that select what needs only `core`.
const WITHOUT_ALLOC: [(&str, &[&str]); 5] = [
    ("examples/templates/nrf52840", &[]),
    ("examples/templates/rp2040", &[]),
    ("examples/templates/stm32g474", &[]),
    ("examples/templates/product", &[]),
    (ESP32C3, &["--package=lamp-esp32c3-logic"]),
];

pub(crate) fn step(context: &Context) -> Result<()> {
    let previous = Previous::extract(context)?;
    previous.depend_on_checkout()?;
    let sysroot = Sysroot::prepare(context)?;
    let key = previous.root.join("group.key");
    fs::write(&key, [0x80; 32])?;
    let check = |mut cargo: Command, folder: &str| {
        cargo.env("NODE_ID", "1").env("GROUP_KEY_FILE", &key);
        cargo.env("CARGO_TARGET_DIR", context.target.join("compat-long"));
        context.run(cargo.current_dir(previous.root.join(folder)))?;
        println!("   {folder} of release {NUMBER} compiles");
        anyhow::Ok(())
    };

    for (folder, selection) in WITHOUT_ALLOC {
        let mut cargo = sysroot.cargo(context, &["check"]);
        cargo.args(selection);
        check(cargo, folder)?;
    }
    check(context.cargo(&["check"]), GRPC)?;
    // The radio's driver needs a heap, so it comes last.
    sysroot.needs_alloc()?;
    check(context.cargo(&["check"]), ESP32C3)
}
