//! Passes the memory layout of the target's board to the linker.

use std::path::PathBuf;
use std::{env, fs};

fn main() {
    let target = env::var("TARGET").expect("cargo sets TARGET");
    let name = match target.as_str() {
        "thumbv6m-none-eabi" => "microbit",
        "thumbv7m-none-eabi" => "mps2-an385",
        "thumbv7em-none-eabihf" => "mps2-an386",
        "thumbv8m.main-none-eabihf" => "mps2-an505",
        "riscv32imc-unknown-none-elf" | "riscv32imac-unknown-none-elf" => "virt",
        _ => panic!("no board for {target}: name it here and describe its memory"),
    };
    let directory = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let memory = format!("memory/{name}.x");
    fs::copy(&memory, directory.join("memory.x")).expect("its memory is described");
    println!("cargo::rustc-check-cfg=cfg(thumbv6m, mps2)");
    if target.starts_with("thumbv6m") {
        println!("cargo::rustc-cfg=thumbv6m");
    }
    if ["mps2-an385", "mps2-an386"].contains(&name) {
        println!("cargo::rustc-cfg=mps2");
    }
    println!("cargo::rustc-env=BOARD={name}");
    println!("cargo::rustc-link-search={}", directory.display());
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed={memory}");
}
