//! The result of a call for `quorate`, as sentences for people and as fields for scripts.

use std::io;

use serde::Serialize;

use crate::server::Verification;
use crate::server::socket::Client;

/// The lines of a result, and the facts in them.
pub(in crate::server) struct Report {
    pub(in crate::server) lines: Vec<String>,
    facts: Option<Facts>,
}

/// The fields that `--json` prints beside the lines.
#[derive(Serialize)]
#[serde(untagged)]
pub(in crate::server) enum Facts {
    Comparison(Verification),
    /// Where the log of a node ends.
    Log {
        cluster: String,
        last_term: u64,
        last_index: u64,
    },
    /// Where the logs of a host end.
    Logs {
        groups: Vec<GroupLog>,
    },
    /// What a restore or a recovery would begin.
    Decision {
        intent: String,
        predecessor: Option<String>,
    },
}

#[derive(Serialize)]
pub(in crate::server) struct GroupLog {
    pub(in crate::server) name: String,
    pub(in crate::server) last_term: u64,
    pub(in crate::server) last_index: u64,
}

impl Report {
    pub(in crate::server) const fn new(lines: Vec<String>, facts: Facts) -> Self {
        let facts = Some(facts);
        Report { lines, facts }
    }

    pub(in crate::server) const fn of_lines(lines: Vec<String>) -> Self {
        Report { lines, facts: None }
    }

    pub(in crate::server) fn send(self, client: &mut Client<'_>) -> io::Result<()> {
        if let Some(facts) = self.facts.filter(|_| client.takes_values()) {
            client.value(&facts)?;
        }
        let mut lines = self.lines.into_iter();
        lines.try_for_each(|line| client.line(line))
    }
}
