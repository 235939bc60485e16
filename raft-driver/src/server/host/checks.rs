//! The calls that first have to know whether groups can do without a host: `ok_to_stop`, and
//! `move_member` from a host to itself.
//!
//! The catalog says only where members belong. So the calling host brings its copy up to date, and
//! asks the hosts of each group. The group's leader [probes](super::probes) its members. An answer
//! holds for one epoch of the group's placement.

use std::collections::{BTreeMap, BTreeSet};

use clocks::{Duration, Instant};
use node_io::health::SmallGroups;
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, Command, Group, describe, unknown_host};
use crate::server::call::{Phase, Reply, Slot, answer};
use crate::server::prelude::*;
use crate::server::{Call, Error, Stop, Waiting};

/// A finding counts for this many of the pauses between questions.
const FINDING_PAUSES_MAX: u64 = 10;

/// Asks whether groups can do without a host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Question {
    /// The start of the asking host, and the number of its call.
    pub(super) call: (u64, u64),
    pub(super) host: u64,
    pub(super) allows_outage: bool,
    /// Each with its epoch.
    pub(super) groups: Vec<(u32, u64)>,
}

/// The order of the variants is stored.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Finding {
    Safe,
    Unsafe(String),
    /// The member on the host in question has stopped.
    Stopped,
}

/// A group, its epoch, and what was found.
pub(super) type Findings = Vec<(u32, u64, Finding)>;

/// What a user asks of the cluster.
pub(super) enum Order {
    Change(Command),
    /// It is about the host with this id.
    Check(u64, Purpose),
}

pub(super) enum Purpose {
    Stop(SmallGroups),
    /// The member of the group with this name is to be deleted and copied again.
    Renew(String),
}

/// What the host has to do for the checks.
pub(super) enum Action {
    Request(Command, Reply, Instant),
    Ask(NodeId, Question),
}

struct Check {
    host: u64,
    purpose: Purpose,
    reply: Reply,
    deadline: Instant,
    /// A command after which the host's copy of the catalog is current.
    barrier: Option<Call<()>>,
    next_round: Instant,
    /// The epoch in which each group was found safe, and when.
    safe: BTreeMap<u32, (u64, Instant)>,
    /// For a renewal: the group as it was when the call began.
    original: Option<Group>,
    has_stopped: bool,
    objection: Option<(u32, String)>,
}

#[derive(Default)]
pub(super) struct Checks {
    open: BTreeMap<u64, Check>,
    next: u64,
    /// Findings have arrived since the last review.
    pub(super) has_news: bool,
}

/// What a review needs to know of its host.
pub(super) struct Surroundings<'a> {
    pub(super) catalog: Option<&'a Catalog>,
    /// In real time.
    pub(super) now: Instant,
    /// Questions are repeated after this time.
    pub(super) pause: Duration,
    pub(super) start: u64,
    /// Whether a host is of a release after commit 639d299d.
    pub(super) is_recent: &'a dyn Fn(u64) -> bool,
}

impl Checks {
    pub(super) fn push(
        &mut self,
        host: u64,
        purpose: Purpose,
        reply: Reply,
        deadline: Instant,
    ) -> Action {
        let slot = Slot::<()>::new(None);
        let check = Check {
            host,
            purpose,
            reply,
            deadline,
            barrier: Some(slot.call()),
            next_round: Instant::ZERO,
            safe: BTreeMap::new(),
            original: None,
            has_stopped: false,
            objection: None,
        };
        self.next += 1;
        self.open.insert(self.next, check);
        Action::Request(Command::Report(Vec::new()), slot, deadline)
    }

    pub(super) fn handle_findings(&mut self, now: Instant, number: u64, findings: Findings) {
        let Some(check) = self.open.get_mut(&number) else {
            return;
        };
        self.has_news = true;
        for (id, epoch, finding) in findings {
            match finding {
                Finding::Safe => drop(check.safe.insert(id, (epoch, now))),
                Finding::Unsafe(why) => check.objection = Some((id, why)),
                Finding::Stopped => check.has_stopped = true,
            }
        }
    }

    /// A host has failed, restarted or returned, so earlier findings may no longer hold.
    pub(super) fn forget_findings(&mut self) {
        self.open.values_mut().for_each(|check| check.safe.clear());
    }

    pub(super) fn review(&mut self, host: &Surroundings<'_>) -> Vec<Action> {
        let mut actions = Vec::new();
        self.has_news = false;
        self.open.retain(|number, check| {
            let is_open = check.review(*number, host, &mut actions);
            is_open.unwrap_or_else(|error| {
                check.reply.give_up(error);
                false
            })
        });
        actions
    }

    pub(super) fn fail(&mut self, stop: &Stop) {
        for check in std::mem::take(&mut self.open).into_values() {
            check.reply.give_up(Error::Stopped(stop.clone()));
        }
    }
}

impl Check {
    /// Returns whether the check goes on.
    fn review(
        &mut self,
        number: u64,
        host: &Surroundings<'_>,
        actions: &mut Vec<Action>,
    ) -> Result<bool, Error> {
        let no_catalog = || Error::Unavailable(Waiting::Leader);
        if let Some(barrier) = self.barrier.take_if(|call| call.is_finished()) {
            barrier.wait().map_err(|_| no_catalog())?;
        }
        let Some(catalog) = host.catalog.filter(|_| self.barrier.is_none()) else {
            return (host.now < self.deadline)
                .then_some(true)
                .ok_or_else(no_catalog);
        };
        if !catalog.hosts.contains_key(&self.host) {
            return Err(Error::Invalid(unknown_host(self.host)));
        }
        let oldest = host
            .now
            .saturating_sub(host.pause.saturating_mul(FINDING_PAUSES_MAX));
        self.safe.retain(|_, (_, found)| *found >= oldest);
        let pending = match &self.purpose {
            Purpose::Stop(_) => self.review_stop(catalog)?,
            Purpose::Renew(name) => self.review_renewal(name.clone(), catalog, host, actions)?,
        };
        let Some((_, first)) = pending.first() else {
            return Ok(false);
        };
        if host.now >= self.deadline {
            let why = "it has not answered in time; check that it has a leader, or allow more time";
            return Err(self.refusal(first, why));
        }
        if host.now >= self.next_round {
            self.next_round = host.now.saturating_add(host.pause);
            self.ask((host.start, number), &pending, actions);
        }
        Ok(true)
    }

    fn refusal(&self, group: &Group, why: &str) -> Error {
        let why = format!("{} could lose its majority: {why}", describe(group));
        match self.purpose {
            Purpose::Stop(_) => Error::NotOkToStop(why),
            Purpose::Renew(_) => Error::Invalid(why),
        }
    }

    fn is_safe(&self, id: u32, group: &Group) -> bool {
        self.safe
            .get(&id)
            .is_some_and(|(epoch, _)| *epoch == group.epoch)
    }

    /// Returns the groups that have yet to answer. A group that is not formed has nothing to lose.
    fn review_stop<'a>(&mut self, catalog: &'a Catalog) -> Result<Vec<(u32, &'a Group)>, Error> {
        if let Some((id, why)) = self.objection.take()
            && let Some(group) = catalog.groups.get(&id)
        {
            return Err(self.refusal(group, &why));
        }
        let groups = catalog.groups.iter().map(|(id, group)| (*id, group));
        let affected =
            groups.filter(|(_, group)| group.is_formed() && group.seat(self.host).is_some());
        let pending: Vec<_> = affected
            .filter(|(id, group)| !self.is_safe(*id, group))
            .collect();
        if pending.is_empty() {
            answer(&self.reply, ());
        }
        Ok(pending)
    }

    /// Returns the group while the call waits for it.
    fn review_renewal<'a>(
        &mut self,
        name: String,
        catalog: &'a Catalog,
        host: &Surroundings<'_>,
        actions: &mut Vec<Action>,
    ) -> Result<Vec<(u32, &'a Group)>, Error> {
        let (id, group) = catalog
            .find_member(&name, self.host)
            .map_err(Error::Invalid)?;
        let original = self.original.get_or_insert_with(|| group.clone());
        let number = |group: &Group| group.seat(self.host).map(|seat| seat.number);
        let was_new = original.seat(self.host).is_some_and(|seat| seat.is_new);
        let has_changed = original.epoch != group.epoch;

        // A running copy must not begin again each time that the call is repeated.
        if number(original) != number(group) || (was_new && !self.has_stopped) {
            if group.is_settled {
                answer(&self.reply, ());
                return Ok(Vec::new());
            }
            self.reply.enter(Phase::Recorded);
            return Ok(vec![(id, group)]);
        }
        self.reply.enter(Phase::Queued);
        if has_changed {
            return Err(self.refusal(group, "its members have just changed; call again"));
        }
        if let Some((_, why)) = self.objection.take() {
            return Err(self.refusal(group, &why));
        }
        // Hosts of commit 639d299d answer no question, and read only the released commands.
        let mut running = group
            .hosts()
            .map(NodeId::value)
            .filter(|member| *member != self.host || !self.has_stopped);
        let is_safe = self.is_safe(id, group);
        if !is_safe && running.any(host.is_recent) {
            return Ok(vec![(id, group)]);
        }
        // No other call can have counted on a stopped member, so its renewal needs no epoch.
        if let Some(seat) = number(group).filter(|_| is_safe && self.has_stopped) {
            let reply = Slot::<()>::new(None);
            self.reply.enter(Phase::Sent);
            self.barrier = Some(reply.call());
            actions.push(Action::Request(
                Command::Rejoin(id, seat),
                reply,
                self.deadline,
            ));
            return Ok(vec![(id, group)]);
        }
        let command = match number(group) {
            Some(seat) if catalog.hosts.keys().copied().all(host.is_recent) => {
                Command::Renew(id, group.epoch, seat)
            }
            Some(_) | None => Command::Move {
                name,
                from: self.host,
                to: self.host,
                down: Vec::new(),
            },
        };
        actions.push(Action::Request(command, self.reply.clone(), self.deadline));
        Ok(Vec::new())
    }

    /// Asks all hosts of each group, since this host may not know which of them leads it.
    fn ask(&self, call: (u64, u64), groups: &[(u32, &Group)], actions: &mut Vec<Action>) {
        let hosts: BTreeSet<NodeId> = groups.iter().flat_map(|(_, group)| group.hosts()).collect();
        for to in hosts {
            let there = groups
                .iter()
                .filter(|(_, group)| group.seat(to.value()).is_some());
            let question = Question {
                call,
                host: self.host,
                allows_outage: matches!(self.purpose, Purpose::Stop(SmallGroups::AllowOutage)),
                groups: there.map(|(id, group)| (*id, group.epoch)).collect(),
            };
            actions.push(Action::Ask(to, question));
        }
    }
}
