//! The Raft engine: drives the node and applies committed entries. See also
//! [`paxos`](crate::replicate::paxos).
//!
//! Client requests, peer frames and storage completions only mark the engine as due.
//! [`Engine::pump`] runs once all ready input has been taken in, so the writes of many clients are
//! batched into one message per peer and one disk write, without a timer. Everything runs on one
//! thread, with no locks.
//!
//! - `requests`: client reads and writes.
//! - `pending`: writes that wait for their entry to be applied.
//! - `reads`: reads that wait for leadership to be confirmed.
//! - `members`: membership changes; `newcomer`: joins that are refused.
//! - `leadership`: leadership transfer.
//! - `catch_up`, `format`: the log before the window, and snapshots, for members that lag.
//! - `transmit`: what is sent to the peers in a turn.
//! - `slow_links`: heartbeats while entries are in transit.
//! - `thrift`: batches for the members that a lone client's writes do not wait for.
//! - `amnesia`: members that have lost acknowledged entries.
//! - `readiness`: whether clients should be sent here.
//! - `events`, `status`: logging and status reports.
//! - `replica`: the interface to the rest of the server.

mod amnesia;
mod catch_up;
mod events;
pub(super) mod format;
mod leadership;
pub mod machine;
mod members;
pub(crate) mod newcomer;
pub(crate) mod pending;
pub(crate) mod readiness;
pub(crate) mod reads;
mod replica;
mod requests;
mod slow_links;
pub(crate) mod status;
mod thrift;
mod transmit;

use std::time::Instant as Clock;

use anyhow::{Context, bail};
use clocks::Instant;
use node_io::Complaints;
use quorum::NodeId;
use raft_core::error::FrameError;
use raft_core::{Body, Committed, EntryKind, LogIndex, Role, Term, Ticket, wire};
use tracing::{debug, error, info, warn};

use crate::io::storage::{CUT_SIZE, Done};
use crate::io::transport::FRAME_BYTES_MAX;
use crate::replicate::common::{APPLY_MAX, Common, LOADING};
use crate::replicate::cuts::Window;
use crate::replicate::replica::Replica as _;
use crate::state::operation::{Change, Operation, version_of};
use crate::state::store::FETCHED_MAX;
use catch_up::CatchUp;
use leadership::Leadership;
use machine::Machine;
use members::Members;
use readiness::{Readiness, Room};
use reads::Reads;
use thrift::Thrift;

/// How long until reads that could not be asked about are tried again.
const READ_RETRY_DELAY: core::time::Duration = core::time::Duration::from_millis(10);

/// How exactly it is known when the leader was heard last.
const HEARING_INTERVAL: clocks::Duration = clocks::Duration::from_millis(10);

/// With less than this share of its window free, a node may be sent nothing although there is more.
const HOLDING_BACK_SHARE: usize = 8;

/// A node's Raft machine, its map, and everything in between.
#[derive(Debug)]
pub struct Engine {
    common: Common,
    raft: Machine,
    /// The last entry that the map contains, or contained before a snapshot began to load.
    applied: LogIndex,
    /// The term of that entry, once this node has applied one.
    applied_term: raft_core::Term,
    catch_up: CatchUp,
    reads: Reads,
    members: Members,
    leadership: Leadership,
    thrift: Thrift,
    /// What to report when the write on its way has ended.
    ticket: Option<Ticket>,
    /// The role that the log of this process has told last.
    role_said: Option<(Role, Term)>,
    complaints: Complaints,
    /// Whether this node led when it last looked.
    has_led: bool,
    payload: Vec<u8>,
    frame: Vec<u8>,
    /// The leader that was heard last, and when.
    heard: Option<(NodeId, Instant)>,
    /// The term in which this node, leading, has looked what the log needs to be read.
    versions_known_in: Option<Term>,
}

impl Engine {
    /// An engine around a machine, whose delivered entries the map contains.
    pub(super) fn new(raft: Machine, common: Common) -> Self {
        Self {
            leadership: Leadership::new(&raft, &common.watch),
            common,
            applied: raft.delivered(),
            applied_term: raft_core::Term::default(),
            raft,
            catch_up: CatchUp::default(),
            reads: Reads::default(),
            members: Members::default(),
            thrift: Thrift::default(),
            ticket: None,
            role_said: None,
            complaints: Complaints::default(),
            has_led: false,
            payload: Vec::new(),
            frame: vec![0; FRAME_BYTES_MAX],
            heard: None,
            versions_known_in: None,
        }
    }

    fn now(&self) -> Instant {
        self.common.watch.now()
    }

    // ----- what happened -----

    /// A peer's frame arrived.
    pub fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()> {
        if amnesia::screen(
            &self.raft,
            &self.common.links,
            &self.common.storage,
            from,
            frame,
        )? {
            return Ok(());
        }
        let now = self.now();
        self.catch_up.hear(from, frame);
        match self.raft.handle_frame(now, from, frame) {
            Ok(None) => {}
            Ok(Some(piece)) => self.catch_up.store(piece, &self.common.storage),
            Err(FrameError::Malformed(damage)) => {
                warn!("a frame of node {from} is damaged: {damage}");
                self.common.metrics.bad_frames.inc();
            }
            Err(stopped @ FrameError::Faulted(_)) => bail!(stopped),
        }
        // Whether this node is ready for clients shows in what its leader says. Once it has caught up, few frames have to be read for that.
        let is_recent =
            |(leader, at)| leader == from && now.saturating_since(at) < HEARING_INTERVAL;
        let is_known =
            self.common.readiness == Readiness::CaughtUp && self.heard.is_some_and(is_recent);
        if !is_known
            && self.raft.leader() == Some(from)
            && let Ok(message) = wire::decode(frame)
            && message.term == self.raft.term()
        {
            self.heard = Some((from, now));
            let (room, readiness) = (self.room(), &mut self.common.readiness);
            if let Body::ReadReply(reply) = &message.body {
                // The read's outcome would not do: it fails if applying takes long.
                readiness.learn(message.term, reply.index);
            } else if let Body::Append(append) = &message.body
                && readiness.hear(message.term, append, room)
                && self.raft.reads() == 0
                && let Err(refused) = self.raft.read(now)
            {
                debug!("cannot ask for the leader's commit index: {refused}");
            }
        }
        Ok(())
    }

    fn room(&self) -> Room {
        let free = self.raft.log_bytes_max() - self.raft.log_bytes();
        match free < self.raft.log_bytes_max() / HOLDING_BACK_SHARE {
            true => Room::None,
            false => Room::Some,
        }
    }

    /// Handles a storage completion.
    pub fn report(&mut self, done: Done) -> anyhow::Result<()> {
        let now = self.now();
        match done {
            Done::Appended(record, stored) => {
                match (self.ticket.take(), self.common.appended(record, stored)?) {
                    (Some(ticket), true) => self.raft.handle_persisted(now, ticket)?,
                    (Some(ticket), false) => self.raft.handle_persist_failed(now, ticket)?,
                    (None, _) => {}
                }
            }
            Done::Stored(stored) => match (self.catch_up.storing.take(), stored) {
                (Some(receipt), Ok(())) => self.raft.handle_stored(now, receipt)?,
                (Some(receipt), Err(failure)) => {
                    error!("cannot store a snapshot chunk: {failure:#}");
                    self.raft.handle_store_failed(now, receipt)?;
                }
                (None, _) => {}
            },
            Done::Lent(loan) => {
                let loan = self.common.log.lent(loan);
                self.catch_up
                    .lent(loan, &mut self.raft, &mut self.common, &mut self.frame);
            }
            Done::Loaded(loaded) => self.common.loaded(loaded, self.raft.delivered())?,
            Done::Saved(saved) => self.common.log.saved(saved),
        }
        Ok(())
    }

    // ----- the turn of the wheel -----

    /// When to pump at the latest.
    pub fn deadline(&self) -> Option<Clock> {
        let raft = self.raft.poll_timeout();
        let raft = raft.map(|at| self.common.watch.when(at));
        let reads = self
            .reads
            .want_ticket()
            .then(|| Clock::now() + READ_RETRY_DELAY);
        let (members, leadership) = (self.members.deadline(), self.leadership.deadline());
        let all = [raft, self.common.deadline(), reads, members, leadership];
        all.into_iter()
            .chain([self.thrift.deadline()])
            .flatten()
            .min()
    }

    /// Does all work that is due. Returns whether clients that found no room should try again.
    ///
    /// # Errors
    /// The node cannot go on.
    pub fn pump(&mut self) -> anyhow::Result<bool> {
        (self.leadership).campaign_if_due(&mut self.raft, &self.common.watch);
        let now = self.now();
        self.report_contacts(now);
        self.raft.handle_timeout(now)?;
        self.raft.waive_lease();
        self.give_way(now);
        // Before a snapshot of the next leader can replace what they were to see.
        self.dismiss_reads();
        if !self.common.is_loading {
            let Common {
                store,
                settings,
                links,
                ..
            } = &mut self.common;
            self.members
                .tick(now, &mut self.raft, store, settings, links);
        }
        self.ask_for_reads(now);
        self.persist();
        self.follow_versions();
        self.transmit(now)?;
        self.apply()?;
        let committed = self.raft.is_established().then(|| self.raft.commit());
        let (term, applied) = (self.raft.term(), self.applied);
        self.common.readiness.tick(term, applied, committed);
        if self.answer_reads() {
            // Reads that queued behind them can be confirmed now.
            self.transmit(now)?;
        }
        self.leadership.tick(&self.raft);
        self.follow_events()?;
        if let Some(fault) = self.raft.fault() {
            bail!("the Raft node has stopped: {fault}");
        }
        self.settle();
        self.follow_membership();
        let is_compacted = self.compact()?;
        let is_free_again = self.leadership.follow(&self.raft);
        let takes_none = !self.raft.is_leader() && !self.leadership.is_vacant(&self.raft);
        Ok(is_compacted || is_free_again || takes_none)
    }

    /// Cuts the window when it is time, and says whether it did.
    fn compact(&mut self) -> anyhow::Result<bool> {
        let raft = &self.raft;
        let members = raft.members().map(|seat| seat.identity.node);
        let connected = members.filter(|node| self.common.is_connected(*node));
        let matched: Vec<u64> = connected
            .filter_map(|node| Some(raft.matched(node)?.value()))
            .collect();
        let term = raft
            .entry(self.applied)
            .map_or(raft.base(), |entry| entry.id)
            .term;
        let Some(index) = self.common.compact(Window {
            base: raft.base().index.value(),
            applied: raft_core::EntryId::new(self.applied, term),
            last: raft.last().index.value(),
            is_half_full: raft.is_log_filled(50),
            matched: &matched,
        }) else {
            return Ok(false);
        };
        self.raft.compact(LogIndex::new(index), CUT_SIZE, 0)?;
        self.persist();
        Ok(true)
    }

    /// One ticket for all reads that came since the last one.
    fn ask_for_reads(&mut self, now: Instant) {
        if !self.reads.want_ticket() || !self.raft.is_leader() {
            return;
        }
        match self.raft.read(now) {
            Ok(ticket) => self.reads.ask(ticket),
            // They gather until there is a place.
            Err(refused) => debug!("reads have to wait: {refused}"),
        }
    }

    /// Says whether any ticket has come to its end.
    fn answer_reads(&mut self) -> bool {
        let mut is_heard = false;
        while let Some(outcome) = self.raft.poll_read() {
            self.reads.hear(&outcome);
            is_heard = true;
        }
        if !self.reads.is_empty() {
            // A lease is looked at once more, by a clock read now.
            let now = self.now();
            self.reads
                .answer_proven(self.raft.delivered(), now, &self.common.store);
        }
        is_heard
    }

    /// Rejects pending reads after a loss of leadership, unless the new leader is about to be
    /// known.
    fn dismiss_reads(&mut self) {
        let is_proof_possible = self.raft.is_leader() && self.reads.term() == self.raft.term();
        let is_over = !is_proof_possible && !self.leadership.is_vacant(&self.raft);
        if is_over && !self.reads.is_empty() {
            let redirect = self.redirection();
            self.reads.refuse(&redirect);
        }
    }

    /// Notes what one has to read to be sent the log. A new leader sends more than it has applied.
    fn follow_versions(&mut self) {
        self.common.links.require(self.common.store.version());
        let leadership = self.raft.is_leader().then(|| self.raft.term());
        if leadership.is_some() && leadership != self.versions_known_in {
            let mut index = self.raft.delivered().next();
            while let Some(entry) = self.raft.entry(index) {
                if entry.kind == EntryKind::Command {
                    self.common.links.require(version_of(entry.payload));
                }
                index = index.next();
            }
            self.versions_known_in = leadership;
        }
    }

    fn persist(&mut self) {
        if self.common.trouble.is_pausing() {
            return;
        }
        let Some(write) = self.raft.poll_persist() else {
            return;
        };
        let mut record = core::mem::take(&mut self.common.spare_record);
        let mut scratch = [0; raft_core::RECORD_HEADER_BYTES_MAX];
        for part in write.record(&mut scratch) {
            record.extend_from_slice(part);
        }
        self.ticket = Some(write.into_ticket());
        self.common.append(record);
    }

    /// Applies what is committed, and answers.
    fn apply(&mut self) -> anyhow::Result<()> {
        self.common.is_behind = false;
        if self.common.is_loading {
            return Ok(());
        }
        let (raft, reads) = (&mut self.raft, &mut self.reads);
        let Common { store, pending, .. } = &mut self.common;
        store.begin_turn();
        let (mut applied, mut now) = (0, Clock::now());
        loop {
            if applied % FETCHED_MAX == 0 {
                store.fetch(committed_after(raft.delivered(), raft));
                now = Clock::now();
            }
            let Some(committed) = raft.poll_committed() else {
                break;
            };
            let entry = match committed {
                Committed::Command(entry) => entry,
                Committed::Snapshot(snapshot) => {
                    reads.refuse(LOADING);
                    return self.common.load(&snapshot);
                }
            };
            // A read sees what was in the log when it came, and nothing that came later.
            reads.answer_before(entry.id, store);
            if entry.payload.is_empty() {
                pending.pass(entry.id);
            } else {
                let operation = Operation::decode(entry.payload)
                    .with_context(|| format!("cannot apply entry {}", entry.id.index))?;
                if let Change::Address { node, peer, client } = operation.change {
                    info!("node {node} listens at {peer} for nodes, at {client} for clients");
                }
                pending.apply(entry.id, &operation, store, now);
            }
            applied += 1;
            if applied == APPLY_MAX || store.is_turn_over() {
                break;
            }
        }
        pending.hub.flush();
        self.applied = raft.delivered();
        if self.applied_term != raft.term() {
            self.applied_term = raft
                .entry(self.applied)
                .map_or(raft.base(), |entry| entry.id)
                .term;
        }
        self.common.is_behind = applied == APPLY_MAX || store.is_turn_over();
        Ok(())
    }

    /// Answers those who cannot get what they wait for.
    fn settle(&mut self) {
        self.dismiss_reads();
        if let Some(overwritten) = self.common.pending.take_overwritten() {
            // Another entry is committed in their place: they have not taken place, and never will.
            let text = self.redirection();
            overwritten
                .into_iter()
                .for_each(|asker| asker.refuse(&text));
        }
        if self.common.trouble.text().is_some() && !self.raft.is_leader() {
            // Nothing more is applied here until there is room.
            self.common.pending.lose(LogIndex::ZERO);
        }
        let led = self.raft.is_leader().then(|| self.raft.term());
        self.common.pending.settle(led, Clock::now());
    }

    /// Answers all waiting clients at once, without waiting for the outcome of their requests.
    pub fn give_up(&mut self) {
        self.common.pending.lose(LogIndex::ZERO);
        self.members.give_up();
        self.leadership.give_up();
        self.reads.refuse("TRYAGAIN this node is ending");
    }
}

/// What the entries behind `index` hold that are committed.
fn committed_after(mut index: LogIndex, raft: &Machine) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || {
        index = index.next();
        let entry = raft.entry(index).filter(|_| index <= raft.commit())?;
        Some(entry.payload)
    })
}
