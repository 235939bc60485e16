//! Runs the manual's code blocks that are not Rust.
//!
//! A script in `tools/test-support/manual/blocks/STEP` plays a reader: it names blocks, and does
//! between them what the prose says. CONTRIBUTING.md has the directives. Only a block that a script
//! names is executed. Each script has its own network namespace, so the pages' fixed ports are
//! free, and no command reaches another server or host.

mod commands;
mod plan;

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::tools::{self, Context, Scratch};
pub(crate) use commands::check_commands;
pub(super) use plan::Plan;
use plan::{FOLDER, Script};

/// This only guards against a hang.
const SECONDS_MAX: &str = "300";
const LOG_LINES_MAX: usize = 60;

/// Runs the scripts of a CI step, which has built their programs, with these variables.
pub(crate) fn run(context: &Context, step: &str, variables: &[(&str, &Path)]) -> Result<()> {
    let mut plan = Plan::new(&super::read(context)?);
    ensure!(plan.findings.is_empty(), "\n{}", plan.findings.join("\n"));
    plan.scripts.retain(|script| script.name.starts_with(step));
    ensure!(!plan.scripts.is_empty(), "{FOLDER}/{step} has no scripts");
    tools::program("ip", "iproute2")?;
    tools::program("curl", "curl")?;
    tools::program("openssl", "openssl")?;
    tools::program("redis-cli", "redis-tools")?;
    if !tools::succeeds(isolated()?.arg("true")) {
        return tools::skip(
            "the manual's blocks need a network namespace; `unshare -rn` has to work",
        );
    }
    for script in &plan.scripts {
        // A reader gets one attempt, so the pages' commands have to do their own waiting.
        execute(context, script, variables)?;
        println!("   the manual's blocks in {} work", script.name);
    }
    Ok(())
}

/// Runs its arguments with only a loopback interface, and without the user's proxies and keys.
fn isolated() -> Result<Command> {
    let mut command = Command::new("unshare");
    if fs::metadata("/proc/self")?.uid() != 0 {
        command.arg("--map-root-user");
    }
    command.args([
        "--net",
        "sh",
        "-c",
        "ip link set lo up && exec \"$@\"",
        "sh",
    ]);
    command.env_clear().env("PATH", std::env::var("PATH")?);
    Ok(command)
}

fn execute(context: &Context, script: &Script, variables: &[(&str, &Path)]) -> Result<()> {
    let scratch = Scratch::new("blocks")?;
    let (home, programs) = (scratch.path(), context.target.join("debug"));
    let checkout = home.join("checkout");
    fs::create_dir_all(checkout.join("target"))?;
    for profile in ["debug", "release"] {
        symlink(&programs, checkout.join("target").join(profile))?;
    }
    let prelude = fs::read_to_string(context.root.join(FOLDER).join("prelude.bash"))?;
    scratch.write("script", &(prelude + &script.code))?;

    let mut command = Command::new("env");
    if !script.is_online {
        command = isolated()?;
        command.env("HOME", home);
    }
    // `timeout` makes a process group, which is killed below with all servers that are left.
    command.args(["timeout", "--signal=KILL", SECONDS_MAX, "bash", "../script"]);
    command
        .current_dir(checkout)
        .envs(variables.iter().copied());
    command
        .env("QUORATE", &context.root)
        .env("PROGRAMS", programs)
        .env("TMPDIR", home);
    let log = File::create(home.join("log"))?;
    command
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    let mut child = command.spawn()?;
    let status = child.wait()?;
    let kill = format!("kill -KILL -- -{}", child.id());
    tools::succeeds(Command::new("bash").args(["-c", &kill]));

    let log = String::from_utf8_lossy_owned(fs::read(home.join("log"))?);
    if context.verbose {
        println!("{log}");
    }
    let lines: Vec<_> = log.lines().collect();
    let end = lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n");
    ensure!(
        status.success(),
        "{FOLDER}/{} failed ({status}):\n{end}",
        script.name
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_wrong_block_fails_and_is_named_and_a_skipped_one_is_not_executed() {
        let context = Context::for_tests();
        let run = |line: &str| {
            let page = format!("```sh\ntouch made\n{line}\ntrue\n```\n```sh\nexit 9\n```\n");
            // These blocks use no network, so the test needs no namespace.
            let script = "@online\n@run touch\n@skip exit => it fails\ntest -f made";
            execute(&context, &plan::tests::plan(&page, script).scripts[0], &[])
        };
        run("cat made").unwrap();
        for line in [
            "cat gone",
            "false | cat",
            "echo $unset",
            "cargo run -p gone",
            "rm made",
        ] {
            let error = run(line).unwrap_err().to_string();
            assert!(error.contains("in or after a.md:1"), "{line}: {error}");
        }
    }

    #[test]
    // style: a tool for one of the scripts that the steps run.
    #[ignore = "SCRIPT=course/mesh cargo test -p xtask one_script -- --ignored --nocapture"]
    fn one_script() {
        let context = Context::from_environment(true).unwrap();
        let variables =
            ["PYTHON", "NODE_PATH", "VALKEY"].map(|it| (it, std::env::var(it).unwrap_or_default()));
        let variables = variables
            .each_ref()
            .map(|(name, path)| (*name, Path::new(path)));
        run(&context, &std::env::var("SCRIPT").unwrap(), &variables).unwrap();
    }
}
