//! Counts the instructions of single calls of the central crates, on large inputs.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::Row;
use super::measure::{Cost, GLIBC_WITHOUT_REP};
use crate::tools::{self, Scratch};

/// The package whose test program has the operations.
pub(super) const PACKAGE: &str = "all-features";

/// The name of each row, and its test.
const OPERATIONS: [(&str, &str); 9] = [
    (
        "hashring, three replicas in two zones of 1,000 nodes",
        "three_replicas_in_two_zones",
    ),
    (
        "hashring, the plan for one more node on 16,000 points",
        "plan_for_one_more_node",
    ),
    (
        "hashring, the Redis slot of 1 KiB",
        "redis_slot_of_a_long_key",
    ),
    (
        "hashring, the Cassandra token of 1 KiB",
        "cassandra_token_of_a_long_key",
    ),
    (
        "hashring, three holders by rendezvous among 64",
        "three_holders_by_rendezvous",
    ),
    (
        "quorum, the commit index of 40 voters",
        "commit_index_of_40_voters",
    ),
    (
        "quorum, the commit index of a threshold of 30 in 40",
        "commit_index_of_a_threshold",
    ),
    (
        "clocks, a hybrid timestamp to text and back",
        "timestamp_to_text_and_back",
    ),
    (
        "raft-core, a change among 33 members",
        "change_among_33_members",
    ),
];

pub(super) fn count(program: &Path) -> Result<Vec<Row>> {
    let scratch = Scratch::new("counts")?;
    let profile = scratch.path().join("profile");
    let row = |(name, test): (&str, &str)| {
        let mut valgrind = Command::new("valgrind");
        valgrind.args(["--tool=callgrind", "--toggle-collect=*counted_call*"]);
        valgrind.arg(format!("--callgrind-out-file={}", profile.display()));
        valgrind.env("GLIBC_TUNABLES", GLIBC_WITHOUT_REP);
        tools::output(
            valgrind.arg(program).args([test, "--exact"]),
            "the test fails",
        )?;
        let profile = fs::read_to_string(&profile)?;
        let total = profile.lines().find_map(|it| it.strip_prefix("summary: "));
        let total = total.and_then(|it| it.parse().ok()).filter(|it| *it > 0);
        let cost = Cost {
            instructions: total.with_context(|| format!("`{test}` has counted nothing"))?,
            calls: Vec::new(),
        };
        Ok((format!("| {name} | 1 |"), cost))
    };
    OPERATIONS.into_iter().map(row).collect()
}
