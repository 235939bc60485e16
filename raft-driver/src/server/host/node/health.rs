//! Runs a host's [checks](crate::server::host::checks) and probes, and logs a summary of its groups.

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Node;
use crate::network::Link;
use crate::server::call::Reply;
use crate::server::host::checks::{Action, Purpose, Surroundings};
use crate::server::host::links::Message;
use crate::server::prelude::*;

const SUMMARY_INTERVAL: Duration = Duration::from_secs(5);

/// The summary that was logged last, and when the next one may be.
#[derive(Default)]
pub(super) struct Summary(String, Instant);

impl Node {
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

    pub(super) fn review_checks(&mut self, link: &mut dyn Link) {
        let is_recent = |host| {
            let host = NodeId::new(host);
            host == self.setup.id || self.peers.reads_plans(host)
        };
        let surroundings = Surroundings {
            catalog: self.view.catalog.as_ref(),
            now: self.table.pace.real(),
            pause: self.request_pause(),
            start: self.peers.start,
            is_recent: &is_recent,
        };
        for action in self.checks.review(&surroundings) {
            self.carry_out(action, link);
        }
    }

    fn carry_out(&mut self, action: Action, link: &mut dyn Link) {
        match action {
            Action::Request(command, reply, deadline) => {
                self.request(
                    command,
                    reply,
                    deadline.saturating_since(self.table.pace.real()),
                );
            }
            Action::Ask(to, question) => self.deliver(link, to, Message::Question(question)),
        }
    }

    pub(super) fn review_probes(&mut self, link: &mut dyn Link) {
        let Some(catalog) = &self.view.catalog else {
            return;
        };
        let timeout = self.request_pause().saturating_mul(3);
        let answers = |host| self.peers.reads_plans(host);
        for ((to, call), findings) in self.probes.review((catalog, &self.table), timeout, answers) {
            self.deliver(link, to, Message::Findings(call, findings));
        }
    }

    /// The groups log their ordinary events only at the level `DEBUG`, and this stands in for those.
    pub(super) fn log_summary(&mut self) {
        let Some(catalog) = self
            .view
            .catalog
            .as_ref()
            .filter(|_| self.now >= self.summary.1)
        else {
            return;
        };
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
        if text != self.summary.0 {
            tracing::info!(host = self.setup.id.value(), "{text}");
        }
        self.summary = Summary(text, self.now.saturating_add(SUMMARY_INTERVAL));
    }
}
