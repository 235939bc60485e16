//! Connects a host's event loop to its health checks, and logs a summary of its groups.
//!
//! A [check](crate::server::host::checks) is a call, such as `ok_to_stop`, that asks whether all
//! groups keep their majority without one host. An [inquiry](crate::server::host::inquiries) is the
//! answering side: it asks one group that this host leads.

use std::{mem, slice};

use clocks::{Duration, Instant};
use node_io::health::Gauges;
use quorum::NodeId;

use super::Core;
use crate::server::calls::call::Reply;
use crate::server::host::catalog::CATALOG;
use crate::server::host::checks::{Action, Purpose, ReviewContext};
use crate::server::host::links::Message;
use crate::server::link::Link;
use crate::server::sync::lock;
use crate::server::{Stop, Waiting};

/// The shortest time between two summaries in the log.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(5);

/// The periodic log line about the host's groups.
#[derive(Default)]
pub(super) struct Summary {
    /// The last text. An unchanged one is not logged again.
    text: String,
    next_due: Instant,
}

/// Whether the host is cut off. Finding that out visits all its groups, so the answer is kept.
#[derive(Default)]
pub(super) struct Reach {
    pub(super) is_cut_off: bool,
    /// Whether most groups have stopped here, or lack a majority.
    lacks_most: bool,
    /// The version of the catalog, the number of stopped replicas and the hosts out of reach, for
    /// which that holds.
    inputs: (u64, usize, Vec<NodeId>),
    /// While most replicas are not ready: how many ran and how many were ready, and since when
    /// neither number has grown.
    unready: Option<(usize, usize, Instant)>,
}

impl Core {
    /// Shares the collected calls with the watchdog, which ends them if the loop is blocked.
    pub(super) fn register_calls(&self) {
        for (_, reply, timeout) in &self.mail.calls {
            let mut calls = self.channels.lifecycle.open_calls();
            calls.now = self.table.slowdown.real();
            let deadline = calls.now.saturating_add((*timeout).into());
            calls.push(deadline, None, slice::from_ref(reply));
        }
    }

    /// Shows the watchdog that the loop runs. That also renews the statuses of sleeping replicas.
    pub(super) fn renew(&self) {
        self.channels.lifecycle.renew();
        let mut calls = self.channels.lifecycle.open_calls();
        calls.now = self.table.slowdown.real();
        calls.free_ended();
    }

    /// Records whether the directory is gone. A change wakes all replicas, so that they tell their
    /// groups.
    pub(crate) fn set_directory_deleted(&mut self, is_deleted: bool) {
        if mem::replace(&mut self.table.is_directory_deleted, is_deleted) != is_deleted {
            let slots = self.table.entries.keys();
            self.waking.extend(slots.map(|slot| (*slot, None)));
        }
    }

    /// Decides whether the host [is cut off](crate::server::host::Status::is_cut_off).
    pub(super) fn review_reach(&mut self) {
        self.review_majorities();
        self.reach.is_cut_off = self.review_unready() || self.reach.lacks_most;
    }

    /// Returns whether most replicas stay unready. Many may be new, or hold an election, at a host
    /// that serves well, so each that opens or becomes ready starts the wait again.
    fn review_unready(&mut self) -> bool {
        let (running, ready) = (self.table.counts.running, self.table.counts.ready);
        let unready = running.saturating_sub(ready);
        let patience = Duration::from(self.setup.settings.election_timeout_max).saturating_mul(2);
        let is_over = |since| self.now.saturating_since(since) >= patience;
        let since = match self.reach.unready {
            Some((.., since)) if is_over(since) => since,
            Some((ran, were_ready, since)) if running <= ran && ready <= were_ready => since,
            _ => self.now,
        };
        let is_most = 2 * unready > self.table.replicas() + 1;
        self.reach.unready = is_most.then_some((running, ready, since));
        is_most && is_over(since)
    }

    /// Goes by the heartbeats between hosts, which show a partition sooner than the replicas do.
    fn review_majorities(&mut self) {
        let Some(catalog) = &self.view.catalog else {
            return;
        };
        let hosts = catalog.hosts.keys().copied().map(NodeId::new);
        let missing: Vec<NodeId> = hosts
            .filter(|host| !self.peers.is_in_reach(*host))
            .collect();
        let table = &self.table;
        let stopped = table
            .replicas()
            .saturating_sub(table.counts.running + table.opening.len());
        if missing.is_empty() && stopped == 0 {
            self.reach.lacks_most = false;
            self.reach.inputs = Default::default();
            return;
        }
        let inputs = (catalog.version, stopped, missing.clone());
        if inputs == self.reach.inputs {
            return;
        }

        let has_failed = |id: u32| {
            let stop = table.of_group(id).and_then(|entry| entry.stop.as_ref());
            stop.is_some_and(|stop| !matches!(stop, Stop::Removed | Stop::Gone))
        };
        let lacks_majority = |id: u32| {
            catalog.groups.get(&id).is_some_and(|group| {
                // A new slot may or may not have its vote yet.
                [true, false].into_iter().all(|with_new| {
                    let voters = group.slots.iter().filter(|slot| with_new || !slot.is_new);
                    let hosts = voters.map(|slot| NodeId::new(slot.host));
                    2 * hosts.clone().filter(|host| missing.contains(host)).count() >= hosts.count()
                })
            })
        };
        let own = table.slots.keys().copied().filter(|id| *id != CATALOG);
        let groups = own.chain([CATALOG]);
        let lost = groups
            .filter(|id| has_failed(*id) || lacks_majority(*id))
            .count();
        let is_alone = missing.len() + 1 >= catalog.hosts.len();
        let is_cut_off = 2 * lost > self.table.replicas() + 1 && (lost > 1 || is_alone);
        if is_cut_off && !self.reach.is_cut_off {
            let host = self.setup.id.value();
            node_io::log!(
                debug,
                host,
                ?missing,
                lost,
                stopped,
                "not ready: cut off from most groups"
            );
        }
        self.reach.lacks_most = is_cut_off;
        self.reach.inputs = inputs;
    }

    /// Returns the worst health among the replicas. A host whose directory the catalog does not
    /// list may lack replicas, so it cannot judge their health.
    pub(super) fn health(&self) -> Gauges {
        if self.view.is_listed(self.setup.id.value()) && self.channels.lifecycle.stop().is_none() {
            self.table.counts.health(self.table.slots.len())
        } else {
            Gauges::default()
        }
    }

    /// Publishes the status if the health has changed, so that the host is never healthier than
    /// its members.
    pub(super) fn review_health(&self) {
        if self.health() != lock(&self.channels.status).health {
            self.publish();
        }
    }

    /// The reason for a call that the catalog has not answered in time.
    pub(super) fn no_leader(&self) -> Waiting {
        self.channels.lifecycle.findings.correct(Waiting::Leader)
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
        let deadline = self.table.slowdown.real().saturating_add(timeout);
        let action = self.checks.push(host, purpose, reply, deadline);
        self.carry_out(action, link);
    }

    /// Advances the checks that were called at this host.
    pub(super) fn review_checks(&mut self, link: &mut dyn Link) {
        let context = ReviewContext {
            catalog: self.view.catalog.as_ref(),
            now: self.table.slowdown.real(),
            pause: self.request_pause(),
            start: self.peers.start,
            no_leader: self.no_leader(),
        };
        for action in self.checks.review(&context) {
            self.carry_out(action, link);
        }
    }

    /// Performs the I/O that a check has asked for.
    fn carry_out(&mut self, action: Action, link: &mut dyn Link) {
        match action {
            Action::Request(command, reply, deadline) => {
                let timeout = deadline.saturating_since(self.table.slowdown.real());
                self.request(command, reply, timeout);
            }
            Action::Ask(to, question) => self.deliver(link, to, Message::Question(question)),
        }
    }

    /// Advances the inquiries of this host's groups, and sends their findings to the hosts that
    /// asked.
    pub(super) fn review_inquiries(&mut self, link: &mut dyn Link) {
        let Some(catalog) = &self.view.catalog else {
            return;
        };
        let timeout = self.request_pause().saturating_mul(3);
        let finished = self.inquiries.review((catalog, &self.table), timeout);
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
            node_io::log!(info, host = self.setup.id.value(), "{text}");
        }
        self.summary = Summary {
            text,
            next_due: self.now.saturating_add(SUMMARY_INTERVAL),
        };
    }
}
