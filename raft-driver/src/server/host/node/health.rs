//! Connects a host's event loop to its health checks, and logs a summary of its groups.
//!
//! A [check](crate::server::host::checks) is a call, such as `ok_to_stop`, that asks whether all
//! groups keep their majority without one host. A [probe](crate::server::host::probes) is the
//! answering side: it asks one group that this host leads.

use clocks::{Duration, Instant};
use node_io::health::Gauges;
use quorum::NodeId;

use super::Node;
use crate::network::{Link, lock};
use crate::server::call::Reply;
use crate::server::host::checks::{Action, Purpose, ReviewContext};
use crate::server::host::links::Message;
use crate::server::prelude::*;

/// The shortest time between two summaries in the log.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(5);

/// The periodic log line about the host's groups.
#[derive(Default)]
pub(super) struct Summary {
    /// The last text. An unchanged one is not logged again.
    text: String,
    next_due: Instant,
}

impl Node {
    /// Returns the worst health among the replicas. A host whose directory the catalog does not list
    /// may lack replicas, so it cannot judge their health.
    pub(super) fn health(&self) -> Gauges {
        if self.view.is_listed(self.setup.id.value()) && self.board.lifecycle.stop().is_none() {
            self.table.counts.health(self.table.slots.len())
        } else {
            Gauges::default()
        }
    }

    /// Publishes the status if the health has changed, so that the host is never healthier than
    /// its members.
    pub(super) fn review_health(&self) {
        if self.health() != lock(&self.board.status).health {
            self.publish();
        }
    }

    /// Begins to check whether the groups can do without `host`. The result goes to `reply`.
    pub(super) fn begin_check(
        &mut self,
        host: u64,
        purpose: Purpose,
        reply: Reply,
        timeout: Duration,
        link: &mut dyn Link,
    ) {
        let deadline = self.table.pace.real().saturating_add(timeout);
        let action = self.checks.push(host, purpose, reply, deadline);
        self.carry_out(action, link);
    }

    /// Advances the checks that were called at this host.
    pub(super) fn review_checks(&mut self, link: &mut dyn Link) {
        let answers_questions = |host| self.peers.reads_plans(NodeId::new(host));
        let context = ReviewContext {
            catalog: self.view.catalog.as_ref(),
            now: self.table.pace.real(),
            pause: self.request_pause(),
            start: self.peers.start,
            answers_questions: &answers_questions,
        };
        for action in self.checks.review(&context) {
            self.carry_out(action, link);
        }
    }

    /// Performs the I/O that a check has asked for.
    fn carry_out(&mut self, action: Action, link: &mut dyn Link) {
        match action {
            Action::Request(command, reply, deadline) => {
                let timeout = deadline.saturating_since(self.table.pace.real());
                self.request(command, reply, timeout);
            }
            Action::Ask(to, question) => self.deliver(link, to, Message::Question(question)),
        }
    }

    /// Advances the probes of this host's groups, and sends their findings to the hosts that asked.
    pub(super) fn review_probes(&mut self, link: &mut dyn Link) {
        let Some(catalog) = &self.view.catalog else {
            return;
        };
        let timeout = self.request_pause().saturating_mul(3);
        // Heartbeats have no flag for answering questions, but the releases that set the flag
        // `reads_plans` all do.
        let can_answer = |host| self.peers.reads_plans(host);
        let finished = self
            .probes
            .review((catalog, &self.table), timeout, can_answer);
        for ((to, call), findings) in finished {
            self.deliver(link, to, Message::Findings(call, findings));
        }
    }

    /// Logs a summary of the groups. It makes up for their routine events, which are logged only at
    /// the level `DEBUG`.
    pub(super) fn log_summary(&mut self) {
        let Some(catalog) = &self.view.catalog else {
            return;
        };
        if self.now < self.summary.next_due {
            return;
        }

        let counts = &self.table.counts;
        let text = format!(
            "of {} members here {} run, {} are ready, {} lead and {} have an alarm; {} groups of \
             the cluster are not settled",
            self.table.replicas(),
            counts.running,
            counts.ready,
            counts.leading,
            counts.alarmed,
            catalog.unsettled
        );
        if text != self.summary.text {
            tracing::info!(host = self.setup.id.value(), "{text}");
        }
        self.summary = Summary {
            text,
            next_due: self.now.saturating_add(SUMMARY_INTERVAL),
        };
    }
}
