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
    use crate::steps::STEPS;
    use crate::{chosen, chosen_command, shown_name};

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
        Ok(missing.into_iter().map(shown_name).collect())
    }

    #[test]
    fn ci_workflow_runs_every_step_and_names_no_other() {
        assert_eq!(missing_steps(&read("workflows/ci.yml")), Ok(vec![]));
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
