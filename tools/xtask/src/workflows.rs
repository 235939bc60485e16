//! The CI step `workflows`, and tests that the files in `.github` cover the repository.

use std::process::Command;

use anyhow::Result;

use crate::install;
use crate::tools::Context;

const ACTIONLINT: &str = "1.7.12";

pub(crate) fn step(context: &Context) -> Result<()> {
    let actionlint = install::program(context, "actionlint", ACTIONLINT)?;
    context.run(Command::new(actionlint).current_dir(&context.root))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::{NOT_HOSTED, STEPS};
    use crate::{chosen, chosen_command};

    /// This image has rustup, and runs its commands as root.
    const RUST: &str = "image: rust:";
    const DEBIAN_12: &str = "-bookworm";
    const NAMESPACES: &[&str] = &[
        "--cap-add SYS_ADMIN",
        "--cap-add NET_ADMIN",
        "apparmor=unconfined",
        "seccomp=unconfined",
        "systempaths=unconfined",
    ];
    /// Each file that can skip a step, and the texts in `linux.yml` that prevent it.
    const NEEDS: [(&str, &[&str]); 15] = [
        ("book/blocks", NAMESPACES),
        ("c_api", &[RUST]),
        // No job runs its step.
        ("c_api/samples", &[]),
        ("clients", &[DEBIAN_12]),
        ("counts", &["runs-on: ubuntu-latest"]),
        ("deploy", NAMESPACES),
        ("install", &["setup-node@", "setup-micromamba@"]),
        ("machines", NAMESPACES),
        ("mishaps", &[DEBIAN_12, "--ulimit nofile="]),
        ("monitoring", &[DEBIAN_12]),
        ("other_systems", &[RUST]),
        ("sysroot", &[RUST]),
        ("tools", &[RUST, DEBIAN_12]),
        ("upgrade", &["fetch-depth: 0"]),
        ("usable", &[env!("CARGO_PKG_RUST_VERSION")]),
    ];

    fn read(path: &str) -> String {
        Context::for_tests()
            .read(&format!(".github/{path}"))
            .unwrap()
    }

    /// The steps that no job of a workflow runs, or else the first line that xtask would refuse.
    fn missing_steps(workflow: &str) -> Result<Vec<&'static str>, &str> {
        let mut missing = Vec::from_iter(STEPS.iter().map(|step| step.word));
        for line in workflow.lines().map(str::trim) {
            let words = match line.strip_prefix("command: cargo ") {
                Some("test") => "unit",
                Some(words) => words.strip_prefix("xtask ").ok_or(line)?,
                None => continue,
            };
            let words = Vec::from_iter(words.split(' ').map(str::to_owned));
            // A command takes precedence over the step of the same name.
            if chosen_command(&words).is_none() {
                let steps = chosen(&words).ok_or(line)?;
                missing.retain(|word| steps.iter().all(|step| step.word != *word));
            }
        }
        Ok(missing)
    }

    #[test]
    fn ci_workflow_runs_every_step_that_can_pass_there_and_names_no_other() {
        let workflow = read("workflows/ci.yml");
        assert_eq!(missing_steps(&workflow), Ok(vec![NOT_HOSTED]));
    }

    /// A skip fails on a git host, so each new one needs a look at the workflow.
    #[test]
    fn linux_job_provides_whatever_a_step_would_skip_without() {
        let (context, job) = (Context::for_tests(), read("workflows/linux.yml"));
        let mut skipping = context.files().unwrap();
        skipping.retain(|path| {
            let is_source = path.starts_with("tools/xtask/src/") && path.ends_with(".rs");
            is_source && can_skip(&context.read(path).unwrap())
        });
        skipping.sort();
        let listed = NEEDS.map(|(file, _)| format!("tools/xtask/src/{file}.rs"));
        assert_eq!(skipping, listed, "list the file and its needs in NEEDS");
        for (file, needs) in NEEDS {
            for need in needs {
                assert!(job.contains(need), "{file}.rs needs {need}");
            }
        }
    }

    /// Whether this source calls `tools::skip` outside its tests.
    fn can_skip(source: &str) -> bool {
        let code = source.split("#[cfg(test)]\nmod tests").next().unwrap();
        code.contains("tools::skip(") || code.contains(" skip(")
    }

    #[test]
    fn forgotten_misspelt_and_shadowed_steps_are_found() {
        let most = "command: cargo xtask checks long";
        assert_eq!(missing_steps(most), Ok(vec!["unit"]));
        let misspelt = "command: cargo xtask fmt stlye";
        assert_eq!(missing_steps(misspelt), Err(misspelt));
        let shadowed = missing_steps("command: cargo xtask upgrade fmt");
        assert_eq!(shadowed.map(|it| it.len()), Ok(STEPS.len()));
    }

    #[test]
    fn workflows_use_the_compiler_of_rust_version() {
        let version = env!("CARGO_PKG_RUST_VERSION");
        assert!(read("workflows/linux.yml").contains(&format!("image: rust:{version}-")));
        assert!(read("workflows/ci.yml").contains(&format!("TOOLCHAIN: \"{version}\"")));
    }

    #[test]
    fn dependabot_updates_every_lock_file() {
        let settings = read("dependabot.yml");
        for file in Context::for_tests().files().unwrap() {
            if let Some(folder) = file.strip_suffix("Cargo.lock") {
                let entry = format!("- /{}\n", folder.trim_end_matches('/'));
                assert!(settings.contains(&entry), "{file}");
            }
        }
    }
}
