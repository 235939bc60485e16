//! Installs pinned Python, Node, Rust and conda-forge packages below the build output, once for
//! each list of versions.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::tools::{self, Context, skip};

/// The interpreter of a virtual environment in `home` that has these packages. `probe` is Python
/// code that succeeds only if they are installed.
pub(crate) fn python(home: &Path, packages: &[&str], probe: &str) -> Result<PathBuf> {
    tools::program("python3", "python3-venv")?;
    let environment = home.join(packages.join("+"));
    let python = environment.join("bin/python");
    if !tools::succeeds(Command::new("python3").args(["-c", "import ensurepip"])) {
        // Debian's python3 cannot make a virtual environment without this package.
        tools::debian(&["python3-venv"])?;
    }
    let install = || {
        let mut venv = Command::new("python3");
        let mut pip = Command::new(&python);
        tools::succeeds(venv.args(["-m", "venv"]).arg(&environment))
            && tools::succeeds(pip.args(["-m", "pip", "install"]).args(packages))
    };
    if !(tools::succeeds(Command::new(&python).args(["-c", probe])) || install()) {
        return skip(format!(
            "Python packages are missing; apt-get install python3-venv, and pip install {} has to work",
            packages.join(" ")
        ));
    }
    Ok(python)
}

/// A `node_modules` folder in `home` that has these packages. `probe` is JavaScript code that
/// succeeds only if they are installed.
pub(crate) fn node(home: &Path, packages: &[&str], probe: &str) -> Result<PathBuf> {
    tools::program("node", "nodejs")?;
    tools::program("npm", "npm")?;
    // The name of a scoped package has a slash.
    let folder = home.join(packages.join("+").replace('/', "-"));
    let modules = folder.join("node_modules");
    let install = || {
        let mut npm = Command::new("npm");
        // One of the lock clients asks for an older ioredis, and works with the pinned one.
        npm.args(["install", "--no-audit", "--no-fund", "--legacy-peer-deps"]);
        tools::succeeds(npm.arg("--prefix").arg(&folder).args(packages))
    };
    let mut node = Command::new("node");
    node.args(["-e", probe]).env("NODE_PATH", &modules);
    if !(modules.exists() && tools::succeeds(&mut node) || install()) {
        return skip(format!(
            "Node packages are missing; npm install {} has to work",
            packages.join(" ")
        ));
    }
    Ok(modules)
}

/// A program in exactly this version: the one on the `PATH`, or else conda-forge's package of the
/// same name.
pub(crate) fn program(context: &Context, name: &str, version: &str) -> Result<PathBuf> {
    let prefix = context.target.join(format!("{name}-{version}"));
    let installed = prefix.join("bin").join(name);
    if let Some(program) = in_version(&installed, name, version) {
        return Ok(program);
    }
    let alternative = format!("put {name} {version} on the PATH");
    conda(&prefix, &[format!("{name}={version}")], &alternative)?;
    Ok(installed)
}

/// Whether the compiler has its library for this target.
pub(crate) fn has_target(target: &str) -> Result<bool> {
    let mut rustc = Command::new("rustc");
    let (_, output) = tools::capture(rustc.args(["--print", "target-libdir", "--target", target]))?;
    Ok(output.lines().any(|line| Path::new(line).is_dir()))
}

/// The `installed` program if it has this version, or else the one on the `PATH` if that has.
pub(crate) fn in_version(installed: &Path, name: &str, version: &str) -> Option<PathBuf> {
    [installed.to_owned(), name.into()]
        .into_iter()
        .find(|program| {
            let answer = tools::capture(Command::new(program).arg("--version"));
            answer.is_ok_and(|(success, text)| success && text.contains(version))
        })
}

/// The program of conda-forge's package `NAME=VERSION`, which is installed below `home` once.
pub(crate) fn pinned(home: &Path, package: &str, name: &str) -> Result<PathBuf> {
    let prefix = home.join(package.replace('=', "-"));
    let program = prefix.join("bin").join(name);
    if !program.exists() {
        let alternative = format!("put that program at {}", program.display());
        conda(&prefix, &[package.into()], &alternative)?;
    }
    Ok(program)
}

/// The program of a crate, which is compiled once, without optimisation.
pub(crate) fn compiled(context: &Context, name: &str, version: &str) -> Result<PathBuf> {
    let prefix = context.target.join(format!("{name}-{version}"));
    let program = prefix.join("bin").join(name);
    if !program.exists() {
        println!("   installing {name} {version}");
        let mut cargo = context.cargo(&["install", name, "--debug", "--locked"]);
        context.run(cargo.args(["--version", version, "--root"]).arg(&prefix))?;
    }
    Ok(program)
}

/// Installs packages of conda-forge in `prefix`. If that fails, the skip names the `alternative`.
pub(crate) fn conda(prefix: &Path, packages: &[String], alternative: &str) -> Result<()> {
    let list = packages.join(" ");
    if !tools::found("micromamba") {
        return skip(format!(
            "not installed: {list}; install micromamba, or {alternative}"
        ));
    }
    println!("   installing {list}");
    // A CI cache may leave the folder empty, and micromamba may refuse one that it did not make.
    let _ = std::fs::remove_dir(prefix);
    let mut create = Command::new("micromamba");
    create.args("create --yes --override-channels -c conda-forge --prefix".split(' '));
    let (success, output) = tools::capture(create.arg(prefix).args(packages))?;
    if !success {
        let last = output.lines().last().unwrap_or("no output");
        let line = tools::line(&create);
        return skip(format!("`{line}` failed: {last}; {alternative}"));
    }
    Ok(())
}
