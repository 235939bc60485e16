//! Formats the status of a node or a host, and a host's groups, for a person.
//!
//! It reads the same values that `--json` prints. A field that a node of another release lacks is
//! shown as unknown.

use indicatif::HumanBytes;
use serde_json::Value;

use crate::text::table;

/// The lines for a status, and for a note of the caller's.
pub(crate) fn describe(status: &Value, note: Option<&str>) -> Vec<String> {
    let (mut lines, members) = if status["hosts"].is_array() {
        (host_summary(status), hosts(status))
    } else {
        (node_summary(status), members(status))
    };
    lines.extend(notes(status));
    lines.extend(note.map(String::from));
    // A node without a cluster has only the header.
    if members.len() > 1 {
        lines.push(String::new());
        lines.extend(members);
    }
    lines
}

/// The table of a host's groups, with the state of each member on that host.
pub(crate) fn groups(groups: &Value) -> Vec<String> {
    let row = |group: &Value| {
        let here = &group["status"];
        [
            cell(&group["name"]),
            cell(&group["kind"]),
            cell(&group["hosts"]),
            cell(&group["is_settled"]),
            cell(&here["leader"]),
            size(here).unwrap_or("-".into()),
            cell(&here["common_version"]),
            cell(&here["verification"]["index"]),
            if here.is_null() {
                cell(here)
            } else {
                state(here)
            },
        ]
    };
    let header = [
        "GROUP", "KIND", "HOSTS", "SETTLED", "LEADER", "SIZE", "VERSION", "COMPARED", "HERE",
    ];
    table(header, items(groups).map(row))
}

fn node_summary(status: &Value) -> Vec<String> {
    let field = |name: &str| cell(&status[name]);
    let mut lines = vec![format!(
        "node {}{}: {}",
        field("id"),
        cluster(status),
        state(status)
    )];
    if !status["cluster"].is_null() {
        lines.push(cell(&status["health"]["text"]));
        lines.push(format!(
            "term {}; the log ends at {}, is committed to {} and applied to {}; version {}",
            field("term"),
            field("last_index"),
            field("commit_index"),
            field("applied_index"),
            field("common_version"),
        ));
        let size = size(status).unwrap_or("an unknown size until its first snapshot".into());
        lines.push(format!(
            "the node runs release {}, and its state has {size}",
            field("release")
        ));
        lines.push(comparison(&status["verification"]));
    }
    lines
}

/// The size of a member's state. A node reports zero while it does not know that.
fn size(status: &Value) -> Option<String> {
    let bytes = status["state_bytes"].as_u64().filter(|bytes| *bytes > 0)?;
    Some(HumanBytes(bytes).to_string())
}

fn comparison(verification: &Value) -> String {
    if verification.is_null() {
        return "no states were compared since this node's start".into();
    }
    let lists = [
        ("agreeing", "agree"),
        ("differing", "differ"),
        ("unchecked", "were left out"),
    ];
    let lists = lists.map(|(field, verb)| (&verification[field], verb));
    let filled = lists.iter().filter(|(ids, _)| items(ids).next().is_some());
    let parts = Vec::from_iter(filled.map(|(ids, verb)| format!("nodes {} {verb}", cell(ids))));
    let index = cell(&verification["index"]);
    format!(
        "the last comparison was at index {index}: {}",
        parts.join("; ")
    )
}

fn host_summary(status: &Value) -> Vec<String> {
    let field = |name: &str| cell(&status[name]);
    let mut lines = vec![
        format!("host {}{}: {}", field("id"), cluster(status), state(status)),
        format!(
            "{} groups, of which {} are not settled; of {} members here {} are ready and {} lead",
            field("groups"),
            field("unsettled"),
            field("replicas"),
            field("ready"),
            field("leading"),
        ),
        format!(
            "the host runs release {}; `groups` shows each state's size, version and last comparison",
            field("release")
        ),
    ];
    let catalog = status["catalog"]["waiting"].as_str();
    lines.extend(catalog.map(|why| format!("the catalog takes no changes: {why}")));
    lines
}

fn cluster(status: &Value) -> String {
    let id = status["cluster"].as_str();
    id.map_or(String::new(), |id| format!(" of cluster {id}"))
}

fn state(status: &Value) -> String {
    match (status["stop"].as_str(), status["waiting"].as_str()) {
        (Some(stop), _) => format!("stopped: {stop}"),
        (None, Some(waiting)) => format!("not ready: {waiting}"),
        (None, None) => "ready".into(),
    }
}

/// The lines that appear only if there is something to say.
fn notes(status: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    let succession = &status["succession"];
    if let Some(intent) = succession["intent"].as_str() {
        lines.push(format!(
            "a {intent} of cluster {}",
            cell(&succession["predecessor"])
        ));
    }
    if let Some(backlog) = status["backlog_seconds"]
        .as_f64()
        .filter(|time| *time >= 1.0)
    {
        lines.push(format!("commands for {backlog:.0} s wait to be applied"));
    }
    let mut note = |what: &str, value: &Value| {
        if value.is_string() || items(value).next().is_some() {
            lines.push(format!("{what} {}", cell(value)));
        }
    };
    note("the start with a backup has", &status["restore"]);
    note(
        "a higher version waits for nodes",
        &status["version_waits_for"],
    );
    note(
        "not restored so far are the groups",
        &status["missing_groups"],
    );
    note("ALARM:", &succession["conflict"]);
    items(&status["alarms"]).for_each(|alarm| note("ALARM:", &alarm["text"]));
    lines
}

fn members(status: &Value) -> Vec<String> {
    let row = |member: &Value| {
        let role = if member["has_joined"] == false {
            "joining"
        } else if member["id"] == status["leader"] {
            "leader"
        } else if member["is_voter"] == true {
            "voter"
        } else {
            "learner"
        };
        let silence = member["silence_seconds"].as_f64();
        [
            cell(&member["id"]),
            cell(&member["address"]),
            role.into(),
            cell(&member["is_ready"]),
            cell(&member["lag"]),
            silence.map_or("-".into(), |seconds| format!("{seconds:.1} s")),
        ]
    };
    let header = ["ID", "ADDRESS", "ROLE", "READY", "LAG", "SILENCE"];
    table(header, items(&status["members"]).map(row))
}

fn hosts(status: &Value) -> Vec<String> {
    let fields = [
        "id",
        "address",
        "is_up",
        "replicas",
        "has_catalog",
        "is_drained",
    ];
    let row = |host: &Value| fields.map(|field| cell(&host[field]));
    let header = ["ID", "ADDRESS", "UP", "MEMBERS", "CATALOG", "DRAINED"];
    table(header, items(&status["hosts"]).map(row))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::Bool(true) => "yes".into(),
        Value::Bool(false) => "no".into(),
        Value::String(text) => text.clone(),
        Value::Array(list) => Vec::from_iter(list.iter().map(cell)).join(","),
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}
