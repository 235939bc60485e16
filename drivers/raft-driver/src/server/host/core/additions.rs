//! Checks each call of `add_host` before it is proposed, and decides when it has succeeded.
//!
//! The [catalog](crate::server::host::catalog) accepts any id at any address, and that rule is part
//! of the stored format. So the caller's host applies the [rules for
//! addresses](crate::server::replica::additions::addresses). It first commits an empty command, so
//! that its copy has all changes that were acknowledged before the call.
//!
//! The catalog may have a known host as a process that is gone. That call therefore ends only once
//! the host answers, and all its members vote.

use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Core;
use crate::server::calls::call::{Phase, Reply, Slot, answer};
use crate::server::host::catalog::Command;
use crate::server::link::Link;
use crate::server::replica::additions::addresses::{self, Decision, Presence, proof_time};
use crate::server::{Call, Error, Stop};

/// The open calls of `add_host`.
#[derive(Default)]
pub(super) struct Additions {
    open: Vec<Addition>,
}

struct Addition {
    host: NodeId,
    address: String,
    reply: Reply,
    /// When the call began, on the groups' clock. Once it is proposed, this moves on for as long as
    /// the host announces another address, because its heartbeats are then from there.
    began: Instant,
    /// When it ends, in real time.
    deadline: Instant,
    /// The command in flight: first the empty one, and then the addition.
    request: Option<Call<()>>,
    is_proposed: bool,
    /// Whether the host had joined before the call.
    was_known: bool,
}

impl Additions {
    /// Ends all calls, because the host has stopped.
    pub(super) fn fail(&mut self, stop: &Stop) {
        for addition in self.open.drain(..) {
            addition.reply.give_up(Error::Stopped(stop.clone()));
        }
    }
}

impl Core {
    pub(super) fn begin_addition(
        &mut self,
        (host, address): (u64, String),
        reply: Reply,
        timeout: Duration,
        link: &dyn Link,
    ) {
        // A simulated network has no addresses to check.
        if link.address_of(self.setup.id).is_none() {
            return self.request(Command::AddHost(host, address), reply, timeout);
        }

        let deadline = self.table.slowdown.real().saturating_add(timeout);
        let request = self.request_until(Command::Report(Vec::new()), deadline);
        self.additions.open.push(Addition {
            host: NodeId::new(host),
            address,
            reply,
            began: self.now,
            deadline,
            request: Some(request),
            is_proposed: false,
            was_known: false,
        });
    }

    /// Advances the open calls. Call it after the timeouts of the requests were handled.
    pub(super) fn review_additions(&mut self, link: &dyn Link) {
        for mut addition in mem::take(&mut self.additions.open) {
            if let Err(error) = self.advance_addition(&mut addition, link) {
                addition.reply.fail(error);
            }
            if self.table.slowdown.real() >= addition.deadline {
                addition.reply.give_up(Error::Unavailable(self.no_leader()));
            }
            if !addition.reply.is_done() {
                self.additions.open.push(addition);
            }
        }
    }

    fn advance_addition(&mut self, addition: &mut Addition, link: &dyn Link) -> Result<(), Error> {
        if let Some(request) = addition.request.take_if(|call| call.is_finished()) {
            match request.wait() {
                Ok(()) if addition.is_proposed => drop(addition.reply.enter(Phase::Recorded)),
                Ok(()) => {}
                Err(error) if addition.is_proposed => return Err(error),
                // The empty command has no effect, whatever has become of it.
                Err(_) => return Err(Error::Unavailable(self.no_leader())),
            }
        }

        if addition.is_proposed
            && addresses::announces_another(addition.host, &addition.address, link)
        {
            addition.began = self.now;
        }

        if addition.request.is_some() {
            return Ok(());
        }
        if !addition.is_proposed {
            return self.check_addition(addition, link);
        }
        if !addition.was_known || self.has_its_data(addition) {
            answer(&addition.reply, ());
        }
        Ok(())
    }

    /// Proposes or refuses an addition, if it can be decided by now.
    fn check_addition(&mut self, addition: &mut Addition, link: &dyn Link) -> Result<(), Error> {
        let Some(catalog) = &self.view.catalog else {
            return Ok(());
        };
        let (host, address) = (addition.host, &addition.address);
        let known = catalog.hosts.get(&host.value());
        addition.was_known = known.is_some_and(|known| known.disk.is_some());

        let hosts = catalog.hosts.iter();
        let hosts = hosts.map(|(id, known)| (NodeId::new(*id), &*known.address));
        let presence = addition.was_known.then(|| self.presence(addition));
        match addresses::decide((host, address), &hosts.collect(), presence, link) {
            Decision::Refuse(error) => return Err(error),
            Decision::Propose if addition.reply.enter(Phase::Sent) => {
                let command = Command::AddHost(host.value(), address.clone());
                addition.request = Some(self.request_until(command, addition.deadline));
                addition.is_proposed = true;
            }
            Decision::Propose | Decision::Wait => {}
        }
        Ok(())
    }

    fn proof_time(&self, addition: &Addition) -> Instant {
        let election_timeout = self.setup.settings.election_timeout_min;
        proof_time(addition.began, election_timeout.into())
    }

    /// Whether the host of a call has answered since the call began.
    fn presence(&self, addition: &Addition) -> Presence {
        let settings = &self.setup.settings;
        let heard = self.peers.last_heard(addition.host);
        let silence_max = Duration::from(settings.election_timeout_max).saturating_mul(2);

        if addition.host == self.setup.id || heard > self.proof_time(addition) {
            Presence::Answers
        } else if self.now.saturating_since(heard) < silence_max {
            Presence::Unknown
        } else {
            Presence::Silent
        }
    }

    /// Whether the host of a call runs with the directory that the catalog has for it, and all
    /// members in that directory have caught up.
    fn has_its_data(&self, addition: &Addition) -> bool {
        let (host, Some(catalog)) = (addition.host, &self.view.catalog) else {
            return false;
        };
        let listed = catalog.hosts.get(&host.value()).and_then(|it| it.disk);
        let own = (host == self.setup.id).then_some(self.view.disk);
        let running = own.or(self.peers.disk_after(host, self.proof_time(addition)));
        let mut slots = catalog.groups.values().flat_map(|group| &group.slots);

        listed.is_some_and(|disk| running == Some(disk))
            && !slots.any(|slot| slot.host == host.value() && slot.is_new)
    }

    fn request_until(&mut self, command: Command, deadline: Instant) -> Call<()> {
        let slot = Slot::new(None);
        let call = slot.call();
        let timeout = deadline.saturating_since(self.table.slowdown.real());
        self.request(command, slot, timeout);
        call
    }
}
