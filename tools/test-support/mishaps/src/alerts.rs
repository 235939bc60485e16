//! Runs the alert rules of `deploy/monitoring` on the scrapes that a cell has recorded.

use std::process::Command;
use std::{env, fs};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::cell::{Cell, Skip};

const RULES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../deploy/monitoring/alerts.yml"
);
/// The scrapes are repeated for this long, which outlasts the delay of every critical alert.
const MINUTES: u32 = 10;

/// Checks that these scrapes, one for each node, raise the critical alert `expected`. With `None`
/// they must raise no critical alert.
pub(crate) fn check(cell: &Cell, scrapes: &[String], expected: Option<&str>) -> Result<()> {
    let mut series = Vec::new();
    for (instance, scrape) in scrapes.iter().enumerate() {
        let samples = scrape
            .lines()
            .chain(["up 1"])
            .filter(|line| !line.starts_with('#'));
        for (name, value) in samples.filter_map(|line| line.rsplit_once(' ')) {
            let (metric, labels) = name.split_once('{').unwrap_or((name, "}"));
            series.push(json!({
                "series": format!("{metric}{{job=\"raft\",instance=\"{instance}\",{labels}"),
                "values": format!("{value}+0x{MINUTES}"),
            }));
        }
    }
    let firing = "ALERTS{alertstate=\"firing\",severity=\"critical\"";
    let (query, samples) = match expected {
        Some(name) => (
            format!("group({firing},alertname=\"{name}\"}})"),
            json!([{ "labels": "{}", "value": 1 }]),
        ),
        None => (format!("{firing}}}"), json!([])),
    };
    let check =
        json!({ "expr": query, "eval_time": format!("{MINUTES}m"), "exp_samples": samples });
    let test = json!({ "interval": "1m", "input_series": series, "promql_expr_test": [check] });
    let path = cell.scratch.join("alerts.test.json");
    fs::write(
        &path,
        json!({ "rule_files": [RULES], "tests": [test] }).to_string(),
    )?;

    let mut promtool = Command::new(env::var_os("PROMTOOL").unwrap_or("promtool".into()));
    let output = promtool.args(["test", "rules"]).arg(path).output();
    let output = output.map_err(|error| Skip(format!("promtool: {error}; put it on the PATH")))?;
    let said = String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success(),
        "the alerts are not {expected:?}:\n{said}"
    );
    Ok(())
}
