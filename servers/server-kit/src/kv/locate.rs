//! Finds the program `kv` for the demos of other packages.
//!
//! A demo such as `mesh demo` starts kv as a separate process, but cargo builds only the package
//! that is being run. So this module searches for the executable, and builds it if it can.

use core::time::Duration;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::ensure;
use tokio::process::Command;
use tokio::time::timeout;

/// How long a program on `PATH` may take to print its help.
const HELP_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the path of `kv`, or `None` if there is none. It tries in order `explicit`, which the
/// user has given, the folder of the running executable `program`, and `PATH`.
///
/// Under `cargo run`, a `kv` that is missing beside `program` is built first. `package` is the
/// folder of the caller's manifest, two levels below the workspace.
///
/// # Errors
/// `explicit` is not a file.
pub async fn kv(
    explicit: Option<PathBuf>,
    program: &Path,
    package: &Path,
) -> anyhow::Result<Option<PathBuf>> {
    if let Some(path) = explicit {
        ensure!(path.is_file(), "there is no program {}", path.display());
        return Ok(Some(path));
    }

    let beside = program.with_file_name("kv");
    if !beside.is_file()
        && let Some(mut build) = build_command(program, package)
    {
        eprintln!("building kv");
        // A failed build is only reported, because `PATH` may still have a `kv`.
        match build.status().await {
            Ok(status) if status.success() => {}
            Ok(status) => eprintln!("cannot build kv: cargo ended with {status}"),
            Err(error) => eprintln!("cannot run cargo: {error}"),
        }
    }
    if beside.is_file() {
        return Ok(Some(beside));
    }

    let path = env::var_os("PATH").unwrap_or_default();
    // An empty or relative entry would run a file of the current directory.
    for directory in env::split_paths(&path).filter(|entry| entry.is_absolute()) {
        let candidate = directory.join("kv");
        if is_our_kv(&candidate).await {
            return Ok(Some(candidate));
        }
    }
    Ok(None)
}

/// The command that builds `kv` beside `program`, if cargo has started `program` from a checkout.
fn build_command(program: &Path, package: &Path) -> Option<Command> {
    let cargo = env::var_os("CARGO")?;
    // A program inherits these variables from any ancestor that cargo has started, so check that
    // they describe the caller's own package.
    if Path::new(&env::var_os("CARGO_MANIFEST_DIR")?) != package {
        return None;
    }

    let workspace = package.parent()?.parent()?;
    let output_dir = program.parent()?;
    // Cargo names the output folder after the profile, except that `dev` builds into `debug`.
    let profile = match output_dir.file_name()?.to_str()? {
        "debug" => "dev",
        name => name,
    };

    let mut command = Command::new(cargo);
    command
        .args(["build", "--bin", "kv", "--profile", profile, "--target-dir"])
        .arg(output_dir.parent()?)
        .arg("--manifest-path")
        .arg(workspace.join("Cargo.toml"))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    // Build scripts watch the variables that cargo has set for the running package. Passing them on
    // would cause needless rebuilds.
    for name in loopback::process::package_variables() {
        command.env_remove(name);
    }
    Some(command)
}

/// Whether `program` is this project's `kv`, judging by its help text. Unrelated programs are
/// called `kv` too, and must not be given `init` or `join`.
async fn is_our_kv(program: &Path) -> bool {
    let mut command = Command::new(program);
    command
        .args(["serve", "--help"])
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let Ok(Ok(help)) = timeout(HELP_TIMEOUT, command.output()).await else {
        return false;
    };
    String::from_utf8_lossy(&help.stdout).contains("--peer-announce")
}
