//! The Multi-Paxos engine: drives the state machine and applies decided slots.
//!
//! Like [`engine`](crate::replicate::engine), it implements
//! [`Replica`](crate::replicate::replica::Replica): input only marks it as due, and
//! [`pump`](crate::replicate::replica::Replica::pump) runs once all ready input has been taken in.
//! The two share the code for pending writes, reads and readiness. They differ in the log:
//!
//! - `batch`: a slot holds all writes that arrived while earlier slots were in flight.
//! - `state`: a membership change ends an epoch, and the next one begins with a cut.
//! - `machine`, `format`, `message`: construction, stored records and messages.
//! - `catch_up`, `transfer`: the log before the window, and snapshots, for members that lag.
//! - `hear`, `turn`, `speak`: input, processing and output.
//! - `amnesia`: members that have lost acknowledged slots.
//! - `members`, `requests`, `status`: operator and client requests.
//!
//! A write is identified by the ballot and slot in which it was first proposed, so it is
//! acknowledged whichever leader completed it, and never by mistake. In its [`EntryId`], the term
//! is that ballot's round if the ballot is this node's, and otherwise zero. The index is its
//! position among all writes.

mod amnesia;
mod batch;
mod catch_up;
mod changes;
mod failover;
mod format;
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
use std::time::{Duration, Instant as Clock};

use clocks::Instant;
use paxos_core::multi::{ReadTicket, Role, Slot};
use paxos_core::{Ballot, Ticket};
use quorum::NodeId;
use raft_core::{EntryId, GroupId, Identity, Term};
use tracing::{info, warn};

use crate::io::settings::Timing;
use crate::io::transport::FRAME_BYTES_MAX;
use crate::replicate::common::Common;
use crate::replicate::engine::reads::Reads;
use amnesia::Suspects;
use batch::{Batch, Gathering};
use catch_up::Loans;
use machine::{Machine, place};
use members::Members;
use message::{Body, Whereabouts};
use state::{ELECTION_TIMEOUT, Seats, State};
use transfer::Transfer;

/// Slots that are on their way at a time. Another one leaves while the one before is being stored.
const UNDECIDED_MAX: u64 = 3;

/// How long a leader stays in an epoch that is over, for members that do not know that yet.
const STOP_DELAY_MAX: Duration = Duration::from_secs(1);

/// How long a follower starts no election at the end of an epoch, and again at the start of the next.
/// The members begin it one after another, and until most have, their leader seems to have no quorum.
const ELECTION_DELAY: clocks::Duration = clocks::Duration::from_millis(1000);

/// What a message has around a frame of the machine.
const ENVELOPE_BYTES: usize = 16;

/// How long clients wait for a leader after a change of members or leader, before they get an
/// error.
const VACANCY_TIME_MAX: Duration = Duration::from_secs(3);

/// A leader that was not heard for so long has gone, with the default election timeout.
const SILENCE_MAX: Duration = Duration::from_micros(4 * ELECTION_TIMEOUT.as_micros());

/// A node's Paxos machine, its map, and everything in between.
#[derive(Debug)]
pub struct Engine {
    common: Common,
    own: Identity,
    group: GroupId,
    machine: Box<Machine>,
    /// The members, and the snapshot that was received last.
    state: State,
    /// The first slot that the map does not contain.
    applied: Slot,
    /// What the applied slots take in the window.
    window_used: u64,
    /// The decided slots at the last turn, and at the turn before the running write began. A node
    /// applies slots before it has stored them, so only the second shows a disk that hangs.
    decided_last_turn: u64,
    decided_before_write: u64,
    /// The state whose snapshot is being loaded.
    received: Option<State>,
    loans: Loans,
    /// In which ballot this node leads, if it does; as it was when it last looked.
    leadership: Option<Ballot>,
    /// The ballot in which this node last checked which version the log requires.
    versions_known_in: Option<Ballot>,
    gathering: Gathering,
    /// Batches proposed in this ballot and not yet applied, which scripts have to see.
    proposed: VecDeque<(Slot, Batch)>,
    /// How often writes were taken back.
    withdrawals: u64,
    reads: Reads<ReadTicket>,
    question: Option<ReadTicket>,
    timing: Timing,
    members: Members,
    /// The epoch is over, or about to be; then who goes on, and when at the latest.
    is_stopping: bool,
    next: Option<(Seats, Clock)>,
    /// When this node last began an epoch, or learned from a leader that one ends.
    changed_at: Option<Instant>,
    vacancy_end: Option<Clock>,
    /// Until when this node tries to take over, because it was asked to.
    succession_end: Option<Clock>,
    transfer: Transfer,
    /// Where the others are, by their own word.
    heard: BTreeMap<NodeId, Whereabouts>,
    suspects: Suspects,
    waivers: failover::Waivers,
    ticket: Option<Ticket>,
    /// Some client found no room, or nobody who leads.
    has_stalled: bool,
    /// Who leads after this node, if it was removed and does not hear of that any more.
    heir: Option<NodeId>,
    frame: Vec<u8>,
    /// Where its log ended when it started, and since when it has been ready.
    found_end: Slot,
    ready_since: Option<Clock>,
}

impl Engine {
    /// An engine around what was found on the disk.
    pub(super) fn new(found: setup::Member, mut common: Common) -> Self {
        common.links.require(found.version);
        common.log.withhold(found.epoch_start);
        Self {
            common,
            own: found.own,
            group: found.group,
            found_end: found.machine.window().end,
            ready_since: None,
            applied: found.machine.applied(),
            machine: found.machine,
            window_used: 0,
            decided_last_turn: 0,
            decided_before_write: 0,
            received: None,
            loans: Loans::default(),
            state: found.state,
            leadership: None,
            versions_known_in: None,
            gathering: Gathering::default(),
            proposed: VecDeque::new(),
            withdrawals: 0,
            reads: Reads::default(),
            question: None,
            timing: found.timing,
            members: Members::default(),
            is_stopping: false,
            next: None,
            changed_at: None,
            vacancy_end: None,
            succession_end: None,
            transfer: Transfer::default(),
            heard: BTreeMap::new(),
            suspects: Suspects::default(),
            waivers: failover::Waivers::default(),
            ticket: None,
            has_stalled: false,
            heir: None,
            frame: vec![0; FRAME_BYTES_MAX - ENVELOPE_BYTES],
        }
    }

    fn now(&self) -> Instant {
        self.common.watch.now()
    }

    /// The machine's timeouts wait until then.
    fn timeouts_from(&self) -> Instant {
        let delay = match self.machine.role() {
            Role::Follower => ELECTION_DELAY,
            // Making the machine may have taken all of its first round.
            Role::Candidate | Role::Leader => ELECTION_TIMEOUT,
        };
        self.changed_at
            .map_or(Instant::ZERO, |at| at.saturating_add(delay))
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
                let contact = self.common.links.find(node)?.contact()?;
                let extra = Duration::from_micros(self.timing.extra_wait().as_micros());
                (contact < SILENCE_MAX + extra).then_some(node)
            }
        }
    }

    /// Whether it is about to be known who leads, or this leader is loading its map: requests wait for that.
    fn is_vacant(&self) -> bool {
        let is_awaited = self.vacancy_end.is_some_and(|end| Clock::now() < end);
        let is_known = self.leader().is_some();
        let lacks_map = self.common.is_loading && self.leadership.is_some();
        self.is_stopping || self.next.is_some() || lacks_map || (is_awaited && !is_known)
    }

    /// From now on requests wait for a while, if need be.
    fn await_leader(&mut self) {
        self.vacancy_end = Some(Clock::now() + VACANCY_TIME_MAX);
    }

    /// Detects gaining or losing leadership. Writes that were batched but not proposed never take
    /// effect.
    fn follow_leadership(&mut self) {
        let ballot = self.machine.ballot();
        let leadership = ballot.filter(|_| self.machine.role() == Role::Leader);
        if leadership == self.leadership {
            return;
        }
        match leadership {
            Some(ballot) => info!("now the leader, with ballot {ballot:?}"),
            None if self.machine.is_stalled() => warn!("stepped down: the disk has stalled"),
            None => info!("not the leader any more"),
        }
        self.common.metrics.leader_changes.inc();
        (self.leadership, self.is_stopping) = (leadership, false);
        self.withdraw();
    }

    fn withdraw(&mut self) {
        let from = place(self.machine.window().end, 0);
        self.common.pending.withdraw(from);
        self.gathering.clear();
        self.proposed.clear();
        self.withdrawals += 1;
        self.members.unsay();
    }

    /// The id of a write in the batch that this leader is collecting.
    fn name(&self, leadership: Ballot, number: u64) -> EntryId {
        let index = place(self.machine.window().end, number);
        EntryId::new(index, term_of(leadership))
    }

    fn is_voter(&self) -> bool {
        let member = self.state.seats.member(self.own.node);
        member.is_some_and(|member| self.state.seats.voters().contains(member))
    }

    /// Whether this incarnation of the node is a member of `seats`.
    fn is_seated(&self, seats: &Seats) -> bool {
        let seat = seats.find(self.own.node);
        seat.is_some_and(|seat| seat.incarnation == self.own.incarnation.value())
    }

    /// The other voters that are connected.
    fn candidates(&self) -> impl Iterator<Item = NodeId> {
        let seats = self.state.seats.iter();
        let others = seats.filter(|seat| seat.node != self.own.node);
        let able = others.filter(|seat| {
            let link = self.common.links.find(seat.node);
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
        if self.common.can_serve() {
            return self.common.handover.reset();
        }
        if self.leadership.is_none() {
            return;
        }
        let (best, all) = (self.successor(), Vec::from_iter(self.candidates()));
        if let Some(to) = self
            .common
            .handover
            .poll(Clock::now(), best, all.into_iter())
        {
            self.hand_over_to(to);
        }
    }

    /// Asks another member to lead.
    fn hand_over_to(&mut self, to: NodeId) {
        self.await_leader();
        // The others are bound to this leader until it says that it is none.
        self.machine.resign();
        self.follow_leadership();
        self.send_all([(to, Body::TakeOver)]);
    }

    /// Takes over as soon as the word that the last leader had is given back.
    fn succeed(&mut self) {
        let now = self.now();
        let epoch = self.state.seats.epoch();
        // A campaign in an epoch that others have left would use up the request.
        let is_current = || self.heard.values().all(|there| there.epoch <= epoch);
        let is_over = |end| Clock::now() >= end || (is_current() && self.machine.campaign(now));
        if self.succession_end.is_some_and(is_over) {
            self.succession_end = None;
        }
    }
}

/// The round of a ballot, as what is shared with Raft calls it. Rounds have more bits than terms, but nobody gets that far.
fn term_of(ballot: Ballot) -> Term {
    Term::new(u32::try_from(ballot.round()).unwrap_or(u32::MAX))
}
