//! Keeps the list of tests in the binary for the runner, and marks the boards with a wake-up timer.

use std::env;

fn main() {
    println!("cargo::rustc-link-arg-tests=-Tembedded-test.x");
    println!("cargo::rustc-check-cfg=cfg(mps2, rust_analyzer)");
    if env::var("TARGET").is_ok_and(|target| target.starts_with("thumbv7")) {
        println!("cargo::rustc-cfg=mps2");
    }
    println!("cargo::rerun-if-changed=build.rs");
}
