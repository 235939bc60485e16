//! The engine of a group that agrees by Paxos: drives the machine and applies what is decided.
//!
//! The sibling of [`engine`](crate::replicate::engine), behind the same [`Replica`](crate::replicate::replica::Replica): requests, frames and
//! reports only mark it as due, and [`pump`](crate::replicate::replica::Replica::pump) runs after all that was ready was taken in.
//! Writes and reads that wait, and whether the node is ready, are kept by the same code. What differs is the log:
//!
//! - `batch`: a slot of it holds all writes that came while the ones before were on their way.
//! - `state`: a change of members ends an epoch, and the next one begins with a snapshot.
//! - `machine`, `checkpoint`, `transfer`, `message`: how the machine is made, when the map is saved, how others get it.
//! - `hear`, `turn`, `speak`: what happened, what follows from it, and what the others are told.
//! - `amnesia`: members that have lost acknowledged slots.
//! - `members`, `requests`, `status`: what operators and clients want.
//!
//! A write is known again by the ballot and the slot that it was first proposed in, so it is acknowledged whoever
//! completed it, and never by mistake. Its [`EntryId`] has the round of that ballot for a term if it is this node's own,
//! else zero, and its place among all writes for an index.

mod amnesia;
mod batch;
mod changes;
mod checkpoint;
mod hear;
mod machine;
mod members;
mod message;
mod requests;
pub mod setup;
mod speak;
mod state;
mod status;
mod transfer;
mod turn;

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant as Clock};

use clocks::Instant;
use paxos_core::multi::{ReadTicket, Role, Slot};
use paxos_core::{Ballot, Ticket};
use quorum::NodeId;
use raft_core::{EntryId, GroupId, Identity, Term};
use tracing::{info, warn};

use crate::base::watch::Watch;
use crate::io::settings::Settings;
use crate::io::storage::{Storage, Trouble};
use crate::io::transport::{FRAME_BYTES_MAX, Links};
use crate::replicate::engine::backups::Backups;
use crate::replicate::engine::pending::Pending;
use crate::replicate::engine::readiness::Readiness;
use crate::replicate::engine::reads::Reads;
use crate::replicate::handover::Handover;
use crate::replicate::metrics::Metrics;
use crate::state::store::Store;
use amnesia::Suspects;
use batch::{Batch, Gathering};
use checkpoint::Checkpoint;
use machine::{Machine, place};
use members::Members;
use message::{Body, Whereabouts};
use state::{PATIENCE, Seats, State};
use transfer::Transfer;

/// Slots that are on their way at a time. Another one leaves while the one before is being stored.
const UNDECIDED_MAX: u64 = 3;

/// Slots applied before others get their turn.
const APPLY_MAX: usize = 64;

/// What a message has around a frame of the machine.
const ENVELOPE_BYTES: usize = 16;

/// How long clients wait for a leader after a change of members or of the office, before they hear that there is none.
const VACANCY_TIME_MAX: Duration = Duration::from_secs(3);

/// A leader that was not heard for so long has gone.
const SILENCE_MAX: Duration = Duration::from_micros(4 * PATIENCE.as_micros());

/// A node's Paxos machine, its map, and everything in between.
#[derive(Debug)]
pub struct Engine {
    own: Identity,
    group: GroupId,
    machine: Box<Machine>,
    /// What a restart begins with, but for the log.
    state: State,
    store: Store,
    /// The first slot that the map does not contain.
    applied: Slot,
    settings: Settings,
    watch: Watch,
    storage: Storage,
    links: Links,
    /// In which ballot this node leads, if it does; as it was when it last looked.
    office: Option<Ballot>,
    /// The office in which this node has looked what the log needs to be read.
    versions_known_in: Option<Ballot>,
    gathering: Gathering,
    /// What it has proposed in this office and not applied yet, for scripts to see.
    proposed: VecDeque<(Slot, Batch)>,
    /// How often writes were taken back.
    withdrawals: u64,
    pending: Pending,
    reads: Reads<ReadTicket>,
    question: Option<ReadTicket>,
    /// By how much clocks may be wrong, if this node answers reads by its own.
    drift: Option<u32>,
    members: Members,
    /// The epoch is over, or about to be; then who goes on.
    is_stopping: bool,
    next: Option<Seats>,
    vacancy_end: Option<Clock>,
    /// Until when this node tries to take over, because it was asked to.
    succession_end: Option<Clock>,
    checkpoint: Checkpoint,
    backups: Backups,
    transfer: Transfer,
    /// Where the others are, by their own word.
    heard: BTreeMap<NodeId, Whereabouts>,
    suspects: Suspects,
    trouble: Trouble,
    ticket: Option<Ticket>,
    /// Since when the storage thread has had a write, if it has one.
    storing: Option<Clock>,
    /// Some client found no room, or nobody who leads.
    has_stalled: bool,
    is_behind: bool,
    have_members_changed: bool,
    handover: Handover,
    /// The group goes on without this node.
    is_removed: bool,
    /// Who leads after this node, if it was removed and does not hear of that any more.
    heir: Option<NodeId>,
    spare_record: Vec<u8>,
    frame: Vec<u8>,
    ready: Vec<NodeId>,
    readiness: Readiness,
    /// Where its log ended when it started, and since when it has been ready.
    found_end: Slot,
    ready_since: Option<Clock>,
    clients: usize,
    metrics: Rc<Metrics>,
}

impl Engine {
    /// An engine around what was found on the disk.
    pub fn new(
        found: setup::Member,
        settings: Settings,
        watch: Watch,
        storage: Storage,
        window_len: usize,
        metrics: Rc<Metrics>,
    ) -> Self {
        let setup::Member {
            own,
            group,
            state,
            machine,
            store,
            version,
            drift,
        } = found;
        let mut links = Links::default();
        links.require(version);
        Self {
            checkpoint: Checkpoint::new(window_len, settings.id, Rc::clone(&metrics)),
            own,
            group,
            found_end: machine.window().end,
            ready_since: None,
            machine,
            applied: state.slot(),
            state,
            store,
            settings,
            watch,
            storage,
            links,
            office: None,
            versions_known_in: None,
            gathering: Gathering::default(),
            proposed: VecDeque::new(),
            withdrawals: 0,
            pending: Pending::new(metrics.commit_time.clone(), window_len),
            reads: Reads::default(),
            question: None,
            drift,
            members: Members::default(),
            is_stopping: false,
            next: None,
            vacancy_end: None,
            succession_end: None,
            transfer: Transfer::default(),
            heard: BTreeMap::new(),
            backups: Backups::default(),
            suspects: Suspects::default(),
            trouble: Trouble::default(),
            ticket: None,
            storing: None,
            has_stalled: false,
            is_behind: false,
            have_members_changed: true,
            handover: Handover::default(),
            is_removed: false,
            heir: None,
            spare_record: Vec::new(),
            frame: vec![0; FRAME_BYTES_MAX - ENVELOPE_BYTES],
            ready: Vec::new(),
            readiness: Readiness::default(),
            clients: 0,
            metrics,
        }
    }

    fn now(&self) -> Instant {
        self.watch.now()
    }

    /// Who leads, as far as known: this node, or one that was heard lately.
    fn leader(&self) -> Option<NodeId> {
        if self.heir.is_some() {
            return self.heir;
        }
        match self.machine.role() {
            Role::Leader => Some(self.own.node),
            Role::Candidate => None,
            Role::Follower => {
                let node = self.state.seats.node(self.machine.leader()?)?;
                let contact = self.links.find(node)?.contact()?;
                (contact < SILENCE_MAX).then_some(node)
            }
        }
    }

    /// Whether it is about to be known who leads: requests wait for that.
    fn is_vacant(&self) -> bool {
        let is_awaited = self.vacancy_end.is_some_and(|end| Clock::now() < end);
        let is_known = self.leader().is_some();
        self.is_stopping || self.next.is_some() || (is_awaited && !is_known)
    }

    /// From now on requests wait for a while, if need be.
    fn await_leader(&mut self) {
        self.vacancy_end = Some(Clock::now() + VACANCY_TIME_MAX);
    }

    /// Notices when this node comes into office or leaves it. What was gathered and not proposed will never take place.
    fn follow_office(&mut self) {
        let ballot = self.machine.ballot();
        let office = ballot.filter(|_| self.machine.role() == Role::Leader);
        if office == self.office {
            return;
        }
        match office {
            Some(ballot) => info!("now the leader, with ballot {ballot:?}"),
            None if self.machine.is_stalled() => warn!("stepped down: the disk has stalled"),
            None => info!("not the leader any more"),
        }
        self.metrics.leader_changes.inc();
        (self.office, self.is_stopping) = (office, false);
        self.withdraw();
    }

    fn withdraw(&mut self) {
        let from = place(self.machine.window().end, 0);
        self.pending.withdraw(from);
        self.gathering.clear();
        self.proposed.clear();
        self.withdrawals += 1;
        self.members.unsay();
    }

    /// The name of a write of this node's office that is gathered now.
    fn name(&self, office: Ballot, number: u64) -> EntryId {
        let index = place(self.machine.window().end, number);
        EntryId::new(index, term_of(office))
    }

    fn is_voter(&self) -> bool {
        let member = self.state.seats.member(self.own.node);
        member.is_some_and(|member| self.state.seats.voters().contains(member))
    }

    /// Whether this life of this node is a member there.
    fn is_seated(&self, seats: &Seats) -> bool {
        let seat = seats.find(self.own.node);
        seat.is_some_and(|seat| seat.incarnation == self.own.incarnation.value())
    }

    /// The other voters that are connected.
    fn candidates(&self) -> impl Iterator<Item = NodeId> {
        let seats = self.state.seats.iter();
        let others = seats.filter(|seat| seat.node != self.own.node);
        let able = others.filter(|seat| {
            let link = self.links.find(seat.node);
            seat.standing == state::Standing::Voter && link.is_some_and(|link| link.is_connected())
        });
        able.map(|seat| seat.node)
    }

    /// The candidate that knows most.
    fn successor(&self) -> Option<NodeId> {
        self.candidates().max_by_key(|node| {
            let decided = self.heard.get(node).map(|there| there.decided);
            (decided, core::cmp::Reverse(*node))
        })
    }

    /// A leader that refuses writes lets another member lead.
    fn give_way(&mut self) {
        if self.trouble.refusal(&self.storage).is_none() {
            return self.handover.reset();
        }
        if self.office.is_none() {
            return;
        }
        let (best, all) = (self.successor(), Vec::from_iter(self.candidates()));
        if let Some(to) = self.handover.poll(Clock::now(), best, all.into_iter()) {
            self.hand_over_to(to);
        }
    }

    /// Asks another member to lead.
    fn hand_over_to(&mut self, to: NodeId) {
        self.await_leader();
        // The others are bound to this leader until it says that it is none.
        self.machine.resign();
        self.follow_office();
        self.send_all([(to, Body::TakeOver)]);
    }

    /// Takes over as soon as the word that the last leader had is given back.
    fn succeed(&mut self) {
        let now = self.now();
        let is_over = |end| Clock::now() >= end || self.machine.campaign(now);
        if self.succession_end.is_some_and(is_over) {
            self.succession_end = None;
        }
    }
}

/// The round of a ballot, as what is shared with Raft calls it. Rounds have more bits than terms, but nobody gets that far.
fn term_of(ballot: Ballot) -> Term {
    Term::new(u32::try_from(ballot.round()).unwrap_or(u32::MAX))
}
