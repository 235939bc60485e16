//! Compares the alert rules and the dashboard in `deploy/monitoring` with a real scrape.

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/monitoring");

/// Prefixes of the metrics that only kv has.
const ONLY_KV: [&str; 4] = ["kv_", "raft_peer_", "raft_role", "raft_snapshots_total"];
/// Metrics of both kv and files. Files has those of the drivers too.
const SHARED: [&str; 8] = [
    "raft_applied_index",
    "raft_commit_index",
    "raft_leader_changes_total",
    "raft_member_ready",
    "raft_member_voter",
    "raft_snapshot_bytes",
    "raft_term",
    "raft_voters",
];
/// Metrics of every server.
const HEALTH: [&str; 3] = [
    "raft_can_commit",
    "raft_failure_tolerance",
    "raft_is_leader",
];
/// Labels that Prometheus adds.
const TARGET_LABELS: [&str; 2] = ["job", "instance"];

/// The program that was scraped.
#[derive(Clone, Copy, Debug)]
pub enum Server {
    /// The leader of a kv group.
    Kv,
    /// The leader of a files cluster.
    Files,
    /// A host of many groups.
    Host,
}

impl Server {
    fn has(self, metric: &str) -> bool {
        let is_kv = ONLY_KV.iter().any(|prefix| metric.starts_with(prefix));
        let is_host = metric.starts_with("raft_host_");
        match self {
            _ if HEALTH.contains(&metric) => true,
            Self::Kv => is_kv || SHARED.contains(&metric),
            Self::Files => !is_kv && !is_host,
            Self::Host => is_host,
        }
    }
}

/// The metrics and labels that the rules or the dashboard expect of `server`, and `scrape` lacks.
/// Metrics in `except` are those that the test's configuration does not have.
///
/// # Panics
/// A file cannot be read.
#[must_use]
pub fn missing(server: Server, scrape: &str, except: &[&str]) -> Vec<String> {
    let read = |name| std::fs::read_to_string(format!("{FOLDER}/{name}")).expect(name);
    let [rules, dashboard] = ["alerts.yml", "dashboard.json"].map(read);
    let queries = rules.split("\n      - ").chain(dashboard.lines());
    let missing = queries.flat_map(|query| missing_in(query, server, scrape));
    missing.filter(|it| !except.contains(&&**it)).collect()
}

/// The same for one rule or one query of a panel, with its annotations or legend.
fn missing_in(query: &str, server: Server, scrape: &str) -> Vec<String> {
    let query = query.replace('\\', "");
    let has = |metric: &str, label: &str| {
        let mut rests = scrape.lines().filter_map(|line| line.strip_prefix(metric));
        rests.any(|rest| rest.starts_with([' ', '{']) && rest.contains(label))
    };
    let selectors = selectors(&query);
    let mut missing = Vec::new();
    for &(metric, matchers) in selectors.iter().filter(|it| server.has(it.0)) {
        if !has(metric, "") {
            missing.push(metric.to_owned());
            continue;
        }
        for matcher in matchers.split(',').map(str::trim) {
            let label = word(matcher);
            let wanted = match matcher[label.len()..].starts_with("=\"") {
                true => matcher.to_owned(),
                false => format!("{label}=\""),
            };
            if !label.is_empty() && !TARGET_LABELS.contains(&label) && !has(metric, &wanted) {
                missing.push(format!("{metric}{{{matcher}}}"));
            }
        }
    }
    // In a query for several servers, a label may belong to another one's metric.
    if !selectors.is_empty() && selectors.iter().all(|it| server.has(it.0)) {
        for label in result_labels(&query).filter(|it| !TARGET_LABELS.contains(it)) {
            if !selectors.iter().any(|it| has(it.0, &format!("{label}=\""))) {
                missing.push(format!("{}{{{label}}}", selectors[0].0));
            }
        }
    }
    missing
}

/// Each metric in a query, with what stands between its braces.
fn selectors(query: &str) -> Vec<(&str, &str)> {
    let prefixes = ["raft_", "kv_", "files_"].into_iter();
    let starts = prefixes.flat_map(|prefix| query.match_indices(prefix));
    let selectors = starts.map(|(start, _)| {
        let metric = word(&query[start..]);
        let rest = query[start + metric.len()..].strip_prefix('{');
        let matchers = rest.and_then(|rest| rest.split('}').next());
        (metric, matchers.unwrap_or_default())
    });
    selectors.collect()
}

/// The labels that a query groups or joins by, or shows.
fn result_labels(query: &str) -> impl Iterator<Item = &str> {
    let after = |marks: [&'static str; 2]| marks.into_iter().flat_map(|it| query.split(it).skip(1));
    let lists = after([" by (", " on ("]).filter_map(|rest| rest.split(')').next());
    let listed = lists.flat_map(|list| list.split(',').map(str::trim));
    let shown = after(["$labels.", "{{"]).map(word);
    listed.chain(shown).filter(|label| !label.is_empty())
}

fn word(text: &str) -> &str {
    let mut words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    words.next().unwrap_or_default()
}
