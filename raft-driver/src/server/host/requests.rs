//! Changes of the catalog that this host asks for, and those that it proposes for other hosts.
//!
//! A request goes to any member of the catalog's group, and is repeated until it is answered. Its
//! number is its idempotency key. The call ends when this host's own copy shows the result.

use std::collections::{BTreeMap, VecDeque};

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::catalog::{CATALOG, Catalog, Command, Duty, Group};
use super::view::{Answer, State};
use crate::server::call::{Phase, Reply, answer};
use crate::server::prelude::*;
use crate::server::{Call, Error, Handle, Stop, Waiting};

const SENT_MAX: usize = 512;
/// A call is planned this often. Then the catalog gets the call itself, and decides.
const PLANS_MAX: u8 = 4;

struct Request {
    command: Command,
    /// What is sent in its place, with the hosts chosen.
    planned: Option<Command>,
    refused_plans: u8,
    reply: Reply,
    deadline: Instant,
}

#[derive(Default)]
pub(super) struct Requests {
    unsent: VecDeque<Request>,
    /// By number, each with the time at which it is sent again.
    sent: BTreeMap<u64, (Request, Instant)>,
    /// Their plans were outdated. They wait for this host's copy of the catalog to catch up.
    refused: Vec<Request>,
    /// Each with the version of the catalog that has it.
    recorded: Vec<(Request, u64)>,
    next: u64,
    /// The catalog's replica here, if there is one.
    pub(super) catalog: Option<Handle<State>>,
    /// What that replica is doing: for which host, which start of it, and which number.
    proposed: VecDeque<((NodeId, u64, u64), Call<Answer>)>,
}

/// Whether a command that the catalog contains has been carried out.
fn is_done(command: &Command, catalog: &Catalog) -> Result<bool, Error> {
    let group = |name: &str| {
        let gone = || Error::Invalid(format!("the group {name:?} was destroyed meanwhile"));
        catalog.find(name).map(|it| it.1).ok_or_else(gone)
    };
    Ok(match command {
        Command::Create { name, .. } => group(name)?.is_formed(),
        Command::Move { name, from, to, .. } if from == to => group(name)?.is_settled,
        Command::Renew(id, ..) => {
            let gone = || Error::Invalid("the group was destroyed meanwhile".into());
            catalog.groups.get(id).ok_or_else(gone)?.is_settled
        }
        Command::Move { name, .. } => group(name).map(|it| it.is_formed() && !it.is_moving())?,
        Command::AddHost(id, _) => catalog.hosts.get(id).is_some_and(|it| it.disk.is_some()),
        Command::Drain { host: id, .. } => match catalog.hosts.get(id) {
            Some(host) if host.duty == Duty::Serving => {
                return Err(Error::Invalid(format!(
                    "host {id} was added again meanwhile"
                )));
            }
            host => host.is_none_or(|it| it.seats == 0),
        },
        Command::Rebalance => !catalog.groups.values().any(Group::is_moving),
        Command::Destroy(_)
        | Command::Register { .. }
        | Command::Report(_)
        | Command::Rejoin(..)
        | Command::Apply(_) => true,
    })
}

impl Requests {
    pub(super) fn push(&mut self, command: Command, reply: Reply, deadline: Instant) {
        let request = Request {
            command,
            planned: None,
            refused_plans: 0,
            reply,
            deadline,
        };
        // The calls of users may wait for those of the host itself.
        match request.is_internal() {
            true => self.unsent.push_front(request),
            false => self.unsent.push_back(request),
        }
    }

    /// The next request to send for the first time. Only the host's own go to an unformed catalog.
    pub(super) fn poll_unsent(
        &mut self,
        catalog: &Catalog,
        reads_plans: impl Fn(u64) -> bool,
        again: Instant,
    ) -> Option<(u64, Command)> {
        let is_formed = catalog.groups.get(&CATALOG).is_some_and(Group::is_formed);
        let has_room = is_formed && self.sent.len() < SENT_MAX;
        let mut request = (self.unsent).pop_front_if(|it| has_room || it.is_internal())?;
        if request.refused_plans < PLANS_MAX {
            request.planned = catalog.plan_creation(&request.command, self.in_flight(catalog));
            if request.planned.is_none() && catalog.hosts.keys().copied().all(reads_plans) {
                request.planned = catalog.plan_moves(&request.command);
            }
        }
        let command = request.proposal().clone();
        request.reply.enter(Phase::Sent);
        self.next += 1;
        self.sent.insert(self.next, (request, again));
        Some((self.next, command))
    }

    /// The commands that the catalog may have accepted, and that this copy of it may lack.
    fn in_flight(&self, catalog: &Catalog) -> impl Iterator<Item = &Command> {
        let (recorded, known) = (self.recorded.iter().rev(), catalog.version);
        let newer = recorded.take_while(move |(_, version)| *version > known);
        let sent = self.sent.values().map(|(request, _)| request);
        let requests = sent.chain(newer.map(|(request, _)| request));
        requests.map(Request::proposal)
    }

    /// Ends the calls whose deadline has passed, and returns the requests to repeat.
    pub(super) fn handle_timeout(&mut self, now: Instant, pause: Duration) -> Vec<(u64, Command)> {
        self.unsent.extend(self.refused.drain(..));
        self.retain(|request| {
            if now >= request.deadline {
                (request.reply).give_up(Error::Unavailable(Waiting::Leader));
            }
        });
        let due = self.sent.iter_mut().filter(|(_, (_, at))| *at <= now);
        due.map(|(number, (request, at))| {
            *at = now.saturating_add(pause);
            (*number, request.proposal().clone())
        })
        .collect()
    }

    fn retain(&mut self, visit: impl Fn(&Request)) {
        let is_open = |request: &Request| {
            visit(request);
            !request.reply.is_done()
        };
        self.unsent.retain(is_open);
        self.refused.retain(is_open);
        self.sent.retain(|_, (request, _)| is_open(request));
        self.recorded.retain(|(request, _)| is_open(request));
    }

    pub(super) fn handle_answer(&mut self, number: u64, result: Answer, catalog: &Catalog) {
        match (self.sent.remove(&number), result) {
            (Some((request, _)), Ok(version)) => {
                request.reply.enter(Phase::Recorded);
                if request.is_open(version, catalog) {
                    self.recorded.push((request, version));
                }
            }
            (Some((mut request, _)), Err(_)) if request.planned.is_some() => {
                request.planned = None;
                request.refused_plans += 1;
                self.refused.push(request);
            }
            (Some((request, _)), Err(why)) => request.reply.fail(Error::Invalid(why)),
            (None, _) => {}
        }
    }

    /// The host's copy of the catalog has changed.
    pub(super) fn review(&mut self, catalog: &Catalog) {
        (self.recorded).retain(|(request, version)| request.is_open(*version, catalog));
    }

    /// Fails the calls that wait for a group to form, or with `None` all calls.
    pub(super) fn fail(&mut self, group: Option<&str>, stop: &Stop) {
        self.retain(|request| match (&request.command, group) {
            (_, None) => request.reply.give_up(Error::Stopped(stop.clone())),
            (Command::Create { name, .. }, Some(group)) if name == group => {
                request.reply.fail(Error::Invalid(format!(
                    "the group {name:?} is in the catalog, and its replica here has stopped: \
                     {stop}; correct that and restart the host, or destroy the group"
                )));
            }
            (_, Some(_)) => {}
        });
    }

    /// Proposes a host's request, if this host has a replica of the catalog.
    pub(super) fn propose(&mut self, from: NodeId, start: u64, number: u64, command: &Command) {
        if let Some(catalog) = &self.catalog {
            let key = [start.to_le_bytes(), number.to_le_bytes()];
            let call = catalog.execute_once(key.as_flattened(), command);
            self.proposed.push_back(((from, start, number), call));
        }
    }

    /// The next answer for a host. A request that may yet succeed gets none, and comes again.
    pub(super) fn poll_answer(&mut self) -> Option<((NodeId, u64, u64), Answer)> {
        loop {
            let (name, call) = self.proposed.pop_front_if(|(_, call)| call.is_finished())?;
            match call.wait() {
                Ok(answer) => return Some((name, answer)),
                Err(error @ Error::TooLarge { .. }) => return Some((name, Err(error.to_string()))),
                Err(_) => {}
            }
        }
    }
}

impl Request {
    fn proposal(&self) -> &Command {
        self.planned.as_ref().unwrap_or(&self.command)
    }

    const fn is_internal(&self) -> bool {
        match &self.command {
            Command::Register { .. } | Command::Rejoin(..) => true,
            // An empty report is the barrier of a user's call.
            Command::Report(groups) => !groups.is_empty(),
            _ => false,
        }
    }

    /// Ends the call if the catalog shows its result, and otherwise returns true.
    fn is_open(&self, version: u64, catalog: &Catalog) -> bool {
        match (catalog.version >= version).then(|| is_done(&self.command, catalog)) {
            None | Some(Ok(false)) => return true,
            Some(Ok(true)) => answer(&self.reply, ()),
            Some(Err(error)) => self.reply.fail(error),
        }
        false
    }
}
