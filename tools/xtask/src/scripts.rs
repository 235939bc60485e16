//! The CI step `scripts`: ruff and mypy check Python files, and eslint checks JavaScript files.
//!
//! The tools are installed below the build output in fixed versions, so that a new release of one
//! cannot fail the step. Configuration files in the repository or elsewhere are not read.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::install;
use crate::tools::{self, Context, Scratch};

const PYTHON: [&str; 2] = ["ruff==0.17.8", "mypy==2.5.0"];
const NODE: [&str; 3] = ["eslint@10.17.0", "@eslint/js@10.0.1", "globals@17.16.0"];

const ESLINT_CONFIG: &str = r#"const js = require("@eslint/js");
const { browser, node } = require("globals");
module.exports = [js.configs.recommended, { languageOptions: { globals: { ...browser, ...node } } }];
"#;

/// The scripts that are not linted. Do not add to this list.
const EXEMPT: [&str; 11] = [
    "hashring/tests/data/hashes.py",
    "hashring/tests/data/memcached.py",
    "hashring/tests/data/nginx.py",
    "servers/kv/differences.py",
    "servers/kv/live.py",
    "servers/kv/tests/clients/everyday.js",
    "servers/kv/tests/clients/everyday.py",
    "servers/kv/tests/clients/locks.js",
    "servers/kv/tests/clients/locks.py",
    "servers/kv/tests/clients/suites.py",
    "servers/kv/transactions.py",
];

const CLEAN_PYTHON: &str = "def twice(number: int) -> int:\n    return 2 * number\n";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Linter {
    Ruff,
    Mypy,
    Eslint,
}

/// A file name with a text that a linter must accept, and one that it must reject.
struct Control {
    path: &'static str,
    clean: &'static str,
    bad: &'static str,
    /// The rule that the bad text breaks, as the linter prints it.
    rule: &'static str,
}

impl Linter {
    const ALL: [Self; 3] = [Self::Ruff, Self::Mypy, Self::Eslint];

    /// Whether it checks the file at this path of the repository.
    fn checks(self, path: &str) -> bool {
        let extension = Path::new(path).extension().and_then(OsStr::to_str);
        let is_python = matches!(extension, Some("py" | "pyi"));
        let is_its_language = match self {
            Self::Ruff => is_python,
            Self::Mypy => is_python && !is_test(path),
            Self::Eslint => matches!(extension, Some("js" | "mjs" | "cjs")),
        };
        is_its_language && !EXEMPT.contains(&path)
    }

    const fn control(self) -> Control {
        match self {
            Self::Ruff => Control {
                path: "control.py",
                clean: CLEAN_PYTHON,
                bad: "import os\n",
                rule: "F401",
            },
            // Only `--strict` asks for annotations.
            Self::Mypy => Control {
                path: "control.py",
                clean: CLEAN_PYTHON,
                bad: "def twice(number):\n    return 2 * number\n",
                rule: "no-untyped-def",
            },
            // The clean text needs the globals of both a browser and Node.
            Self::Eslint => Control {
                path: "control.js",
                clean: "document.title = process.title;\n",
                bad: "document.title = undeclared;\n",
                rule: "no-undef",
            },
        }
    }
}

/// Whether a Python file is test code, by its folder or by the names that pytest looks for.
fn is_test(path: &str) -> bool {
    let (folders, name) = path.rsplit_once('/').unwrap_or(("", path));
    let is_for_tests = |folder| matches!(folder, "tests" | "test-support");
    folders.split('/').any(is_for_tests)
        || name.starts_with("test_")
        || name.ends_with("_test.py")
        || name == "conftest.py"
}

/// The installed linters.
struct Installed {
    python: PathBuf,
    mypy_cache: PathBuf,
    eslint: PathBuf,
    eslint_config: PathBuf,
}

impl Installed {
    fn new(context: &Context) -> Result<Self> {
        let home = context.build_folder("scripts")?;
        let python = install::python(&home, &PYTHON, "import ruff, mypy")?;
        let probe = "require('eslint'), require('@eslint/js'), require('globals')";
        let modules = install::node(&home, &NODE, probe)?;
        // Beside the packages, so that it finds them.
        let eslint_config = modules.with_file_name("eslint.config.cjs");
        fs::write(&eslint_config, ESLINT_CONFIG)?;
        Ok(Self {
            python,
            mypy_cache: home.join("mypy-cache"),
            eslint: modules.join(".bin/eslint"),
            eslint_config,
        })
    }

    /// The command that checks one file below `root`. Given several files, mypy refuses those that
    /// have the same name.
    fn command(&self, linter: Linter, root: &Path, path: &str) -> Command {
        let mut command = Command::new(match linter {
            Linter::Ruff | Linter::Mypy => &self.python,
            Linter::Eslint => &self.eslint,
        });
        match linter {
            Linter::Ruff => command.args(["-m", "ruff", "check", "--isolated", "--no-cache"]),
            // An imported file is checked in its own turn, unless it is exempt.
            Linter::Mypy => command
                .args(["-m", "mypy", "--strict", "--follow-imports=silent"])
                .args(["--config-file=", "--cache-dir"])
                .arg(&self.mypy_cache),
            Linter::Eslint => command
                .args(["--max-warnings=0", "--config"])
                .arg(&self.eslint_config),
        };
        command.arg(path).current_dir(root);
        command
    }

    /// The negative control: a linter that accepts everything, or nothing, fails here.
    fn control(&self, linter: Linter) -> Result<()> {
        let control = linter.control();
        let scratch = Scratch::new("scripts")?;
        let lint = |text| {
            scratch.write(control.path, text)?;
            tools::capture(&mut self.command(linter, scratch.path(), control.path))
        };
        let (success, output) = lint(control.clean)?;
        ensure!(success, "{linter:?} rejects a clean file:\n{output}");
        let (success, output) = lint(control.bad)?;
        ensure!(
            !success && output.contains(control.rule),
            "{linter:?} does not report {}, so the step is vacuous:\n{output}",
            control.rule
        );
        Ok(())
    }
}

/// Checks the linters, and then every script that is not exempt.
pub(crate) fn step(context: &Context) -> Result<()> {
    let mut files = context.files()?;
    // Git also lists a file whose deletion is not committed yet.
    files.retain(|path| context.root.join(path).exists());
    for path in EXEMPT {
        ensure!(
            files.iter().any(|file| file == path),
            "{path} does not exist; update EXEMPT in {}",
            file!()
        );
    }
    let installed = Installed::new(context)?;
    let mut failures = Vec::new();
    for linter in Linter::ALL {
        installed.control(linter)?;
        let paths: Vec<&String> = files.iter().filter(|path| linter.checks(path)).collect();
        for path in &paths {
            let mut command = installed.command(linter, &context.root, path);
            if context.run(&mut command).is_err() {
                failures.push(format!("{linter:?} rejects {path}"));
            }
        }
        println!(
            "   {linter:?}: checked {} files, and rejected the negative control",
            paths.len()
        );
    }
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn linters(path: &str) -> Vec<Linter> {
        let all = Linter::ALL.into_iter();
        all.filter(|linter| linter.checks(path)).collect()
    }

    #[test]
    fn python_is_type_checked_unless_it_is_test_code() {
        for path in ["tool.py", "a/contests/latest_run.py"] {
            assert_eq!(linters(path), [Linter::Ruff, Linter::Mypy], "{path}");
        }
        for path in ["a/tests/b/c.py", "test_a.py", "a/b_test.py", "conftest.py"] {
            assert_eq!(linters(path), [Linter::Ruff], "{path}");
        }
    }

    #[test]
    fn javascript_is_linted_in_tests_too() {
        for path in ["a.js", "a/tests/b.mjs", "a.cjs"] {
            assert_eq!(linters(path), [Linter::Eslint], "{path}");
        }
    }

    #[test]
    fn exempt_scripts_and_other_files_are_not_linted() {
        for path in EXEMPT.into_iter().chain(["a.json", "a.rs", "py"]) {
            assert_eq!(linters(path), [], "{path}");
        }
    }
}
