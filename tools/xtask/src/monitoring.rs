//! Checks the alert rules and the dashboard's queries with promtool.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::tools::{self, Context, Scratch};

/// Installing Debian's package would start a server, and conda-forge's has no promtool. Since
/// Debian 13, promtool has a package of its own.
const UNPACK: &str = "get() { apt-get download promtool || apt-get download prometheus; }
    { get || { apt-get update -q && get; }; } && dpkg-deb -x ./*.deb .";

/// The one on the `PATH`, or else Debian's, unpacked below the build output.
pub(crate) fn promtool(context: &Context) -> Result<PathBuf> {
    // Two steps need it, and they may run at the same time.
    static UNPACKING: Mutex<()> = Mutex::new(());
    let _turn = UNPACKING.lock();
    if tools::found("promtool") {
        return Ok("promtool".into());
    }
    let home = context.build_folder("promtool")?;
    let unpacked = home.join("usr/bin/promtool");
    let mut shell = Command::new("sh");
    shell.args(["-c", UNPACK]).current_dir(&home);
    if !(unpacked.exists() || tools::succeeds(&mut shell)) {
        return tools::skip("promtool is missing; put it on the PATH, or run `apt-get update`");
    }
    Ok(unpacked)
}

pub(crate) fn step(context: &Context) -> Result<()> {
    let promtool = promtool(context)?;
    let folder = context.root.join("deploy/monitoring");
    let scratch = Scratch::new("monitoring")?;
    let dashboard = fs::read_to_string(folder.join("dashboard.json"))?;
    scratch.write("dashboard.yml", &as_rules(&dashboard)?.to_string())?;
    let files = [
        folder.join("alerts.yml"),
        scratch.path().join("dashboard.yml"),
    ];
    context.run(Command::new(&promtool).args(["check", "rules"]).args(files))?;
    let cases = folder.join("alerts.test.yml");
    context.run(Command::new(&promtool).args(["test", "rules"]).arg(cases))
}

/// A rule file with a recording rule for each query of a dashboard.
fn as_rules(dashboard: &str) -> Result<Value> {
    let dashboard: Value = serde_json::from_str(&dashboard.replace("$__rate_interval", "1m"))?;
    let panels = dashboard["panels"].as_array().into_iter().flatten();
    let targets = panels.filter_map(|panel| panel["targets"].as_array());
    let rules = targets.flatten().enumerate().map(
        |(number, target)| json!({ "record": format!("query{number}"), "expr": target["expr"] }),
    );
    let rules: Vec<Value> = rules.collect();
    ensure!(!rules.is_empty(), "the dashboard has no queries");
    Ok(json!({ "groups": [{ "name": "dashboard", "rules": rules }] }))
}
