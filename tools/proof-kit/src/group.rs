//! The checkers' view of a simulated cluster: its nodes and their events.
//!
//! The simulator and the model checker pass a [`Group`] and an [`Event`] to each call of
//! [`Judge::look`](crate::Judge::look), which checks the invariants. A *member* is a node, and `me`
//! is its id, counted from 0.

use std::cell::Cell;

use clocks::{Duration, Instant};

use crate::clock::Moment;
use crate::decision::Members;
use crate::disk::Disk;
use crate::draw::Rank;
use crate::hazard::Hazard;
use crate::host::Host;
use crate::law::Fault;
use crate::process::Process;

/// A checker's read-only view of the cluster.
#[derive(Debug)]
pub struct Group<'w, P: Process> {
    /// The simulated machines, each with its node, disk and clock.
    pub(crate) hosts: &'w [Host<P>],
    /// Each node's index in `hosts`. The model checker keeps all host states that it has seen in
    /// one table, so there the index differs from the node's id.
    pub(crate) host_indexes: &'w [u32],
    /// The simulation's true time.
    pub(crate) now: Moment,
    /// For each sender, the receivers that it cannot reach.
    pub(crate) cut: &'w [Members],
    /// Whether the recovery phase has begun.
    pub(crate) is_calm: bool,
    /// Whether a checker has inspected a node. If so, the model checker cannot cache the checker's
    /// transition.
    pub(crate) has_inspected_node: Cell<bool>,
    /// Whether a checker has asked which links work.
    pub(crate) has_asked_links: Cell<bool>,
    /// The cluster's parameters.
    pub plan: &'w P::Plan,
}

impl<'w, P: Process> Group<'w, P> {
    /// The machine of node `me`. Every access to a node goes through here, so that it is recorded.
    fn host(&self, me: usize) -> Option<&'w Host<P>> {
        self.has_inspected_node.set(true);
        self.hosts.get(*self.host_indexes.get(me)? as usize)
    }

    /// The number of nodes, including those that are down.
    pub fn len(&self) -> usize {
        self.host_indexes.len()
    }

    /// Whether the cluster has no nodes.
    pub fn is_empty(&self) -> bool {
        self.host_indexes.is_empty()
    }

    /// The nodes that are up, each with its id and its clock's reading.
    pub fn members(&self) -> impl Iterator<Item = (usize, &'w P, Instant)> {
        (0..self.host_indexes.len()).filter_map(|me| {
            let host = self.host(me)?;
            Some((me, host.process.as_ref()?, host.clock.reading(self.now)))
        })
    }

    /// The number of leaders or lock holders, according to [`Process::show`].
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

    /// A member's durable state, also while the member is down.
    pub fn disk(&self, me: usize) -> Option<&'w Disk> {
        self.host(me).map(|host| &host.disk)
    }

    /// True time since the start, which nodes cannot see. It does not advance in model checking.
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

    /// Whether the recovery phase has begun, in which no more faults are injected.
    pub fn is_calm(&self) -> bool {
        self.is_calm
    }
}

/// An event that checkers observe.
#[derive(Debug)]
pub enum Event<'a, P: Process> {
    /// The node with this id started or restarted.
    Started(usize),
    /// The node with this id crashed.
    Crashed(usize),
    /// The node with this id is about to handle a client request.
    Asked(usize, &'a P::Wish),
    /// The node with this id reports an observation ([`Process::Fact`]), or [`Process::testify`]
    /// derives one from its disk and packets.
    Told(usize, &'a P::Fact),
    /// A packet is sent. The fields are its sender, its receiver and its bytes.
    Sent(usize, usize, &'a [u8]),
    /// The node with this id has finished a step, and the checker has seen all of its output.
    Served(usize),
}

/// The cut links that checkers are told about. Those of [`Fault::StaysCut`] are hidden, because the
/// checkers must detect that fault.
pub(crate) fn visible_cuts(cut: &[Members], is_calm: bool, fault: Fault) -> &[Members] {
    match fault {
        Fault::StaysCut if is_calm => &[],
        _ => cut,
    }
}
