//! Windows and macOS, as far as Linux can check them: type checks for both, and the demo under
//! Wine. This is a part of the step `portability`.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::tools::{self, Context, Scratch};
use crate::{install, lints, unit};

/// Nothing is linked for these targets, so their standard libraries are enough.
const CHECKED: [&str; 2] = ["x86_64-pc-windows-msvc", "aarch64-apple-darwin"];
/// The Windows target that links without Microsoft's libraries.
const MINGW: &str = "x86_64-pc-windows-gnu";
const MINGW_GCC: &str = "x86_64-w64-mingw32-gcc";

/// The source of `bcryptprimitives.dll`, which the standard library imports and Wine 8 lacks.
const RANDOM_DLL: &str = "\
unsigned char SystemFunction036(void *, unsigned long); // RtlGenRandom
int ProcessPrng(void *bytes, unsigned long long len) { return SystemFunction036(bytes, len); }
";

pub(crate) fn check(context: &Context) -> Result<()> {
    add_targets(context)?;
    type_check(context)?;
    test_demo_under_wine(context)
}

fn add_targets(context: &Context) -> Result<()> {
    let targets = [CHECKED.as_slice(), &[MINGW]].concat();
    let is_installed = |target: &&str| install::has_target(target).unwrap_or(false);
    if !targets.iter().all(is_installed) {
        // Another step may be about to add targets as well.
        let _alone = tools::alone(&context.root)?;
        let mut rustup = Command::new("rustup");
        if !tools::succeeds(rustup.args(["target", "add"]).args(targets)) {
            let command = tools::line(&rustup);
            return tools::skip(format!("nothing is checked for other systems; {command}"));
        }
    }
    Ok(())
}

/// Checks each selection alone, so that it has the features that a user's command gives it.
fn type_check(context: &Context) -> Result<()> {
    let check = |kinds| {
        let mut cargo = lints::cargo(context, &["check", kinds]);
        cargo.args(CHECKED.map(|target| format!("--target={target}")));
        cargo
    };
    context.run(check("--all-targets").args(["-p", "demo"]))?;
    context.run(check("--all-targets").args(unit::core_selection(context)?))?;
    // The feature `tls` needs a C compiler for each system.
    context.run(check("--lib").args(["-p", "quorate-node-io", "--features=tcp,testing,tokio"]))?;
    let targets = CHECKED.join(" and ");
    println!("   the demo, `cargo test-core` and node-io compile for {targets}");
    Ok(())
}

fn test_demo_under_wine(context: &Context) -> Result<()> {
    tools::program(MINGW_GCC, "gcc-mingw-w64-x86-64-win32")?;
    if !tools::found("wine") {
        tools::debian(&["wine", "wine64"])?;
    }

    let scratch = Scratch::new("wine")?;
    scratch.write("random.c", RANDOM_DLL)?;
    let mut gcc = Command::new(MINGW_GCC);
    gcc.args(["-shared", "random.c", "-o", "bcryptprimitives.dll"]);
    context.run(gcc.current_dir(scratch.path()))?;

    let prefix = scratch.path().join("prefix");
    let mut cargo = lints::cargo(context, &["test", "-p", "demo", "--target", MINGW]);
    cargo.arg(format!("--config=target.{MINGW}.runner='wine'"));
    // Microsoft's linker gives the main thread 1 MiB of stack, and MinGW's would give it 2 MiB.
    cargo.arg(format!(
        "--config=target.{MINGW}.rustflags=['-Clink-arg=-Wl,--stack,0x100000']"
    ));
    cargo
        .env("WINEPREFIX", &prefix)
        .env("WINEPATH", scratch.path());
    // Without the overrides, a new prefix offers to download .NET and a browser engine.
    cargo
        .env("WINEDEBUG", "-all")
        .env("WINEDLLOVERRIDES", "mscoree,mshtml=");
    let passed = tools::passed_tests(&mut cargo);

    // Wine's server outlives its last program, and writes to the prefix as it ends.
    let mut server = Command::new("wineserver");
    context.run(server.arg("--wait").env("WINEPREFIX", &prefix))?;

    let passed = passed?.len();
    ensure!(passed > 0, "no test ran under Wine");
    println!("   {passed} tests of the demo pass under Wine");
    Ok(())
}
