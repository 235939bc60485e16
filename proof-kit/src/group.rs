//! What judges see of a world: the members, and what happens to them.

use std::cell::Cell;

use clocks::{Duration, Instant};

use crate::clock::Moment;
use crate::decision::Members;
use crate::draw::Rank;
use crate::hazard::Hazard;
use crate::host::Host;
use crate::law::Fault;
use crate::media::Disk;
use crate::process::Process;

/// The members, as a judge sees them.
#[derive(Debug)]
pub struct Group<'w, P: Process> {
    pub(crate) hosts: &'w [Host<P>],
    /// Where each member stands among them.
    pub(crate) places: &'w [u32],
    pub(crate) now: Moment,
    pub(crate) cut: &'w [Members],
    pub(crate) is_calm: bool,
    /// Whether anybody has looked at a member.
    pub(crate) has_looked: Cell<bool>,
    /// Whether anybody has asked which links work.
    pub(crate) has_asked_links: Cell<bool>,
    /// What the group is like.
    pub plan: &'w P::Plan,
}

impl<'w, P: Process> Group<'w, P> {
    fn host(&self, me: usize) -> Option<&'w Host<P>> {
        self.has_looked.set(true);
        self.hosts.get(*self.places.get(me)? as usize)
    }

    /// How many there are, those that are down included.
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Everybody who is up, with what the own clock shows.
    pub fn members(&self) -> impl Iterator<Item = (usize, &'w P, Instant)> {
        (0..self.places.len()).filter_map(|me| {
            let host = self.host(me)?;
            Some((me, host.process.as_ref()?, host.watch.show(self.now)))
        })
    }

    /// How many lead, or have what only one may have, as pictures [show](Process::show) it.
    pub fn leaders(&self) -> usize {
        let states = self
            .members()
            .filter_map(|(_, member, now)| member.show(now));
        states.filter(|state| state.rank == Rank::Leads).count()
    }

    /// A member, if it is up.
    pub fn member(&self, me: usize) -> Option<&'w P> {
        self.host(me)?.process.as_ref()
    }

    /// What a member has stored.
    pub fn disk(&self, me: usize) -> Option<&'w Disk> {
        self.host(me).map(|host| &host.disk)
    }

    /// True time since the beginning, which nobody else knows. In a search it stands still.
    pub fn now(&self) -> Duration {
        Duration::from_micros(self.now.as_micros())
    }

    /// Whether packets pass from one member to another.
    pub fn is_linked(&self, from: usize, to: usize) -> bool {
        self.has_asked_links.set(true);
        !self.cut.get(from).is_some_and(|cut| cut.contains(to))
    }

    /// The hazard that has struck in this run so far, and the node that it struck.
    pub fn struck(&self) -> Option<(Hazard, usize)> {
        (0..self.len()).find_map(|me| Some((self.host(me)?.hazard?, me)))
    }

    /// Whether no progress can be expected of a node: its disk hangs, it has halted, or another
    /// process has used its id.
    pub fn is_faulty(&self, me: usize) -> bool {
        let host = self.host(me);
        host.is_some_and(|host| host.is_hung || host.twin.is_some() || host.has_halted())
    }

    /// Whether the storm is over.
    pub fn is_calm(&self) -> bool {
        self.is_calm
    }
}

/// What a judge is told.
#[derive(Debug)]
pub enum Event<'a, P: Process> {
    /// A member started.
    Started(usize),
    /// A member crashed.
    Crashed(usize),
    /// Somebody wants something of a member.
    Asked(usize, &'a P::Wish),
    /// A member, or its disk, tells something.
    Told(usize, &'a P::Fact),
    /// A member sends a packet to another one.
    Sent(usize, usize, &'a [u8]),
    /// A member has done what was to be done.
    Served(usize),
}

/// The cut links, as judges know them: that links stay cut on purpose is for them to notice.
pub(crate) fn known(cut: &[Members], is_calm: bool, fault: Fault) -> &[Members] {
    match fault {
        Fault::StaysCut if is_calm => &[],
        _ => cut,
    }
}
