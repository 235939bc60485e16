//! Checks the alert rules and the dashboard's queries with promtool.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::install;
use crate::tools::{self, Context, Scratch};

const PROMETHEUS: &str = "prometheus=2.34.0";

pub(crate) fn step(context: &Context) -> Result<()> {
    let prefix = context.target.join(PROMETHEUS.replace('=', "-"));
    let mut promtool = prefix.join("bin/promtool");
    if tools::found("promtool") {
        promtool = "promtool".into();
    } else if !promtool.exists() {
        install::conda(&prefix, &[PROMETHEUS.into()], "put promtool on the PATH")?;
    }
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
