//! Finds or installs a compiler with the standard library for WebAssembly.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::install;
use crate::sysroot::WEB;
use crate::tools::{self, Context};

/// The version that conda-forge has of both packages.
const VERSION: &str = "1.96.0";
const PACKAGES: [&str; 2] = ["rust", "rust-std-wasm32-unknown-unknown"];

/// Sets the compiler and the build directory of `cargo`, and returns that directory.
///
/// The usual compiler is used if it has the library or rustup can add it. Otherwise `micromamba`
/// installs one, which gets a separate directory so that it does not invalidate existing builds.
pub(super) fn choose(
    context: &Context,
    cargo: &mut Command,
    directory: PathBuf,
) -> Result<PathBuf> {
    // Another step may be about to add targets as well.
    let _alone = tools::alone(&context.root)?;
    let mut add = Command::new("rustup");
    add.args(["target", "add", WEB]);
    if has_library("rustc".as_ref()) || tools::succeeds(&mut add) && has_library("rustc".as_ref()) {
        cargo.env("CARGO_TARGET_DIR", &directory);
        return Ok(directory);
    }
    let home = context.target.join("web-compiler");
    let rustc = home.join("bin/rustc");
    if !has_library(&rustc) {
        let packages = PACKAGES.map(|name| format!("{name}={VERSION}"));
        install::conda(&home, &packages, &format!("rustup target add {WEB}"))?;
        ensure!(
            has_library(&rustc),
            "{} has no library for {WEB}",
            home.display()
        );
    }
    let built = directory.join("web");
    cargo.env("RUSTC", rustc).env("CARGO_TARGET_DIR", &built);
    Ok(built)
}

/// Whether this compiler has the standard library for browsers.
fn has_library(rustc: &Path) -> bool {
    let mut ask = Command::new(rustc);
    ask.args(["--print", "target-libdir", "--target", WEB]);
    let Ok((true, output)) = tools::capture(&mut ask) else {
        return false;
    };
    let directory = Path::new(output.lines().last().unwrap_or_default());
    let mut files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    files.any(|file| file.file_name().to_string_lossy().starts_with("libstd-"))
}
