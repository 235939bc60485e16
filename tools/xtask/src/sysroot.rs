//! A sysroot for bare-metal targets that holds `core` and nothing else.
//!
//! A crate that says `extern crate alloc` does not compile against it (E0463), nor does any crate that depends on
//! such a crate: an exact proof that nothing allocates, which needs no linking. `core` comes from the targets of
//! the compiler in use; if it has none, `rustup target add` is tried; if that fails too, it is compiled from the
//! source that Debian packages with its newest compiler.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::boards::FIRMWARE;
use crate::tools::{self, Context, Scratch, skip};

pub(crate) const CORTEX_M0: &str = "thumbv6m-none-eabi";
pub(crate) const CORTEX_M3: &str = "thumbv7m-none-eabi";
pub(crate) const CORTEX_M4: &str = "thumbv7em-none-eabihf";
pub(crate) const CORTEX_M33: &str = "thumbv8m.main-none-eabihf";
/// Without compare-and-swap, like the Cortex-M0.
pub(crate) const RISC_V: &str = "riscv32imc-unknown-none-elf";
pub(crate) const RISC_V_ATOMIC: &str = "riscv32imac-unknown-none-elf";
pub(crate) const WEB: &str = "wasm32-unknown-unknown";
pub(crate) const TARGETS: [&str; 7] = [
    CORTEX_M0,
    CORTEX_M3,
    CORTEX_M4,
    CORTEX_M33,
    RISC_V,
    RISC_V_ATOMIC,
    WEB,
];

/// One target for each level of atomics: no compare-and-swap, compare-and-swap, and 64-bit atomics.
/// The step `boards` builds the crates for the other CPUs.
pub(crate) const KINDS: [&str; 3] = [CORTEX_M0, RISC_V_ATOMIC, WEB];

const LIBRARIES: [&str; 2] = ["core", "compiler_builtins"];
const DEBIAN_RUSTC: &str = "/usr/bin/rustc";
const DEBIAN_SOURCE: &str = "/usr/lib/rustlib/src/rust/library/core";
const DEBIAN_PACKAGES: [&str; 5] = [
    "rustc-web",
    "libstd-rust-web-dev",
    "rust-web-src",
    "rust-web-llvm",
    "lld-22",
];

/// A compiler and the sysroot made for it.
pub(crate) struct Sysroot {
    rustc: PathBuf,
    directory: PathBuf,
}

impl Sysroot {
    /// Finds a compiler that can build for every target and makes the sysroot, unless it is there already.
    pub(crate) fn prepare(context: &Context) -> Result<Self> {
        Self::prepare_for(context, &TARGETS)
    }

    /// The same for some of the [`TARGETS`], because compiling `core` takes a minute for each.
    pub(crate) fn prepare_for(context: &Context, targets: &[&str]) -> Result<Self> {
        let directory = context.root.join(".toolchain");
        // Another step may be about to make it as well.
        let _alone = tools::alone(&context.root)?;
        let mut libraries = installed_libraries()?;
        if libraries.is_none()
            && tools::succeeds(Command::new("rustup").args(["target", "add"]).args(TARGETS))
        {
            libraries = installed_libraries()?;
        }
        let Some(libraries) = libraries else {
            return Self::from_debian(directory, targets);
        };
        let sysroot = Self {
            rustc: "rustc".into(),
            directory,
        };
        sysroot.fill_once(targets, |sysroot, missing| {
            for target in missing {
                for library in LIBRARIES {
                    sysroot.copy(target, library, &libraries.join(target).join("lib"))?;
                }
            }
            Ok(())
        })?;
        Ok(sysroot)
    }

    fn from_debian(directory: PathBuf, targets: &[&str]) -> Result<Self> {
        if !Path::new(DEBIAN_RUSTC).exists()
            || !Path::new(DEBIAN_SOURCE).exists()
            || !tools::found("lld-22")
        {
            let targets = TARGETS.join(" ");
            tools::debian(&DEBIAN_PACKAGES)
                .or_else(|missing| skip(format!("{missing}, or rustup target add {targets}")))?;
        }
        let sysroot = Self {
            rustc: DEBIAN_RUSTC.into(),
            directory,
        };
        sysroot.fill_once(targets, Self::compile_core)?;
        Ok(sysroot)
    }

    /// Skips the step unless the compiler has `alloc` for bare metal. Debian's has only this sysroot.
    pub(crate) fn needs_alloc(&self) -> Result<()> {
        if self.rustc == Path::new(DEBIAN_RUSTC) {
            return skip("`alloc` for bare metal, from rustup target add");
        }
        Ok(())
    }

    /// The compiler, as it calls itself.
    pub(crate) fn version(&self) -> Result<String> {
        let (success, version) = tools::capture(Command::new(&self.rustc).arg("-V"))?;
        ensure!(success, "{} does not run: {version}", self.rustc.display());
        Ok(version.lines().last().unwrap_or_default().to_owned())
    }

    /// Reserves the build folder of [`cargo`](Self::cargo) for one CI step. Otherwise a `cargo run`
    /// that waits for another step's build would count as a hung board.
    pub(crate) fn reserve(context: &Context) -> Result<std::fs::File> {
        tools::alone(&context.build_folder("bare-metal")?)
    }

    /// The line of cargo's configuration that selects this sysroot.
    pub(crate) fn config(&self) -> String {
        format!(
            "target.'cfg(not(unix))'.rustflags=['--sysroot', '{}']",
            self.directory.display()
        )
    }

    /// `cargo` that builds for bare metal: the caller adds `--target`, without which the sysroot has no effect.
    pub(crate) fn cargo(&self, context: &Context, arguments: &[&str]) -> Command {
        // As configuration it is added to the flags that a workspace has; as a variable it would replace them.
        let flags = self.config();
        let mut command = context.cargo(arguments);
        command.args(["--config", &flags]).env("RUSTC", &self.rustc);
        // Doctests can use only the crates that the same version has compiled.
        command.env("RUSTDOC", self.rustc.with_file_name("rustdoc"));
        for replacement in ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"] {
            command.env_remove(replacement);
        }
        command.env("CARGO_TARGET_DIR", context.target.join("bare-metal"));
        command
    }

    /// The same in the workspace of the firmware.
    pub(crate) fn firmware_cargo(&self, context: &Context, arguments: &[&str]) -> Command {
        let mut cargo = self.cargo(context, arguments);
        cargo.current_dir(context.root.join(FIRMWARE));
        cargo
    }

    /// Builds a package of the firmware, and returns the folder of its programs.
    pub(crate) fn build(&self, context: &Context, package: &str, target: &str) -> Result<PathBuf> {
        let words = ["build", "--release", "-p", package, "--target", target];
        context.run(&mut self.firmware_cargo(context, &words))?;
        Ok(programs(context, target))
    }

    /// Lets `fill` add those of the targets that are missing, or that another compiler has made.
    fn fill_once(
        &self,
        targets: &[&str],
        fill: impl Fn(&Self, &[&str]) -> Result<()>,
    ) -> Result<()> {
        let (success, version) = tools::capture(Command::new(&self.rustc).arg("-vV"))?;
        ensure!(success, "{} does not run: {version}", self.rustc.display());
        let stamp = format!("{}\n{version}", self.rustc.display());
        let stamp_path = |target: &str| self.libraries(target).join("made-for");
        let mut missing = targets.to_vec();
        missing.retain(|it| {
            !fs::read_to_string(stamp_path(it)).is_ok_and(|made_for| made_for == stamp)
        });
        if missing.is_empty() {
            return Ok(());
        }
        for target in &missing {
            if self.libraries(target).exists() {
                fs::remove_dir_all(self.libraries(target))?;
            }
        }
        fill(self, &missing)?;
        for target in missing {
            for library in LIBRARIES {
                let files = library_files(&self.libraries(target), library);
                ensure!(!files.is_empty(), "{target} has no lib{library}");
            }
            fs::write(stamp_path(target), &stamp)?;
        }
        Ok(())
    }

    /// Compiles `core` for these targets with the compiler and the source that Debian packages.
    fn compile_core(&self, targets: &[&str]) -> Result<()> {
        println!(
            "   compiling core for {} (once per compiler)",
            targets.join(", ")
        );
        let scratch = Scratch::with_library("bare-metal-core", "#![no_std]\n")?;
        let mut cargo = Command::new("cargo");
        cargo
            .args(["build", "--release", "-Zbuild-std=core"])
            .current_dir(scratch.path());
        cargo.args(targets.iter().flat_map(|target| ["--target", target]));
        // `core` uses unstable features, and compiles only with its own compiler.
        cargo.env("RUSTC", &self.rustc).env("RUSTC_BOOTSTRAP", "1");
        cargo
            .env("CARGO_ENCODED_RUSTFLAGS", "-Cembed-bitcode=yes")
            .env("CARGO_TARGET_DIR", scratch.path().join("target"));
        tools::output(&mut cargo, "core does not compile")?;
        for target in targets {
            let builds = scratch
                .path()
                .join("target")
                .join(target)
                .join("release/build");
            for library in LIBRARIES {
                for unit in fs::read_dir(builds.join(library))? {
                    self.copy(target, library, &unit?.path().join("out"))?;
                }
            }
        }
        Ok(())
    }

    fn libraries(&self, target: &str) -> PathBuf {
        self.directory.join("lib/rustlib").join(target).join("lib")
    }

    /// Copies the files of a library that are in the folder `from` into the sysroot.
    fn copy(&self, target: &str, library: &str, from: &Path) -> Result<()> {
        let to = self.libraries(target);
        fs::create_dir_all(&to)?;
        for file in library_files(from, library) {
            fs::copy(from.join(&file), to.join(&file))?;
        }
        Ok(())
    }
}

/// The folder of the programs that are built for a target.
pub(crate) fn programs(context: &Context, target: &str) -> PathBuf {
    context
        .target
        .join("bare-metal")
        .join(target)
        .join("release")
}

/// Where the compiler in use keeps the libraries of its targets, if it has `core` for every target.
fn installed_libraries() -> Result<Option<PathBuf>> {
    let (success, sysroot) = tools::capture(Command::new("rustc").args(["--print", "sysroot"]))?;
    ensure!(success, "rustc does not run: {sysroot}");
    // Before it, rustup may say what it is doing.
    let libraries = Path::new(sysroot.lines().last().unwrap_or("")).join("lib/rustlib");
    let complete = TARGETS
        .iter()
        .all(|target| !library_files(&libraries.join(target).join("lib"), "core").is_empty());
    Ok(complete.then_some(libraries))
}

/// The files of one library: its code, and its metadata if that is a separate file.
fn library_files(directory: &Path, library: &str) -> Vec<OsString> {
    let prefix = format!("lib{library}-");
    let is_library = |name: &OsString| {
        let name = name.to_string_lossy();
        name.starts_with(&prefix) && (name.ends_with(".rlib") || name.ends_with(".rmeta"))
    };
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries
        .filter_map(|entry| Some(entry.ok()?.file_name()))
        .filter(is_library)
        .collect()
}
