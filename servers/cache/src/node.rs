//! One node: its data, its peers, and the routing of client requests.
//!
//! A key's first responsive owner orders all operations on it. Other nodes forward requests to that
//! owner, and try the next one if it does not answer. The owner executes the request and replicates
//! it to the other owners. The client is answered when all live owners have it.
//!
//! A [connection](crate::connection) calls [`Node::execute`] for each *task*, the part of a
//! client's request that concerns one key, and [`Node::serve`] for the requests of other nodes. The
//! submodules hold the rest:
//!
//! - `perform` executes a task on this node, and replicates it.
//! - `peers` serves the requests of other nodes.
//! - `watch` does heartbeats and membership.
//! - `transfer` fetches the ranges that this node has gained.
//! - `missed` invalidates the copies that a write could not reach.
//! - `lend` spreads the reads of hot keys by leases.
//! - `start` holds clients while a restarted node waits for its former peers.
//! - `cluster` refuses the nodes of other clusters, and `twin` detects a duplicate id.
//!
//! Everything runs on one thread, and no borrow is held across an await.

mod cluster;
mod lend;
mod missed;
mod peers;
mod perform;
mod seeds;
mod start;
mod transfer;
mod twin;
mod watch;

use core::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use clocks::hybrid::{self, Clock};
use clocks::{Duration as ClockDuration, WallTime};
use hashring::Key;
use node_io::Complaints;
use tokio::sync::Notify;

use crate::answer::Answer;
use crate::batch_budget::BatchBudget;
use crate::command::{Task, Work};
use crate::link::{self, Lost, PendingAnswer};
use crate::members::Members;
use crate::now;
use crate::operation::{Operation, Outcome};
use crate::placement::View;
use crate::record::{VERSION_ZERO, Version};
use crate::store::Store;

pub use cluster::Conflict;
use lend::Leases;
use missed::Missed;
pub(crate) use perform::resume;
use transfer::Transfer;
use twin::Displacements;
pub use watch::DOWN_AFTER;
use watch::Peer;

/// The settings of a node.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Its id, which is unique in the cluster.
    pub id: u16,
    /// Its memory budget in bytes.
    pub memory: usize,
    /// How many nodes hold each value, itself included.
    pub replicas: usize,
    /// The rate at which it fetches newly assigned ranges from other nodes, in bytes per second.
    pub transfer_rate: usize,
}

/// A node's statistics since it started.
#[derive(Debug, Default)]
pub struct Counters {
    /// Tasks that this node received from its clients.
    pub asked: Cell<u64>,
    /// Tasks that this node executed, for its own clients and for other nodes.
    pub done: Cell<u64>,
    /// Reads that found a value.
    pub hits: Cell<u64>,
    /// Reads that found none.
    pub misses: Cell<u64>,
    /// Reads that were answered with a value leased from another node.
    pub lent: Cell<u64>,
    /// Values that were fetched because this node became one of their owners.
    pub moved: Cell<u64>,
}

/// Increments one of the [`Counters`].
pub(crate) fn count(counter: &Cell<u64>) {
    counter.set(counter.get().saturating_add(1));
}

/// The state of one cache node, which all its connections and background tasks share.
pub struct Node {
    /// The settings that the node was started with.
    pub settings: Settings,
    /// The name of its cluster. A node without one has no peers.
    cluster: Option<String>,
    /// Whether the commands of clients wait for the node's former peers.
    is_holding: tokio::sync::watch::Sender<bool>,
    /// Rate-limits the warnings about nodes of other clusters.
    complaints: Complaints,
    /// The hybrid logical clock that gives writes their versions.
    clock: RefCell<Clock>,
    store: RefCell<Store>,
    members: RefCell<Members>,
    /// The current placement, derived from `members` and from which peers are up.
    view: RefCell<Rc<View>>,
    peers: RefCell<BTreeMap<u16, Peer>>,
    /// The members that are not in `view`.
    down: RefCell<Vec<u16>>,
    /// The peers whose own view lacks a node of `view`.
    stand_ins: RefCell<BTreeSet<u16>>,
    /// The writes of this node that each peer has missed.
    missed: RefCell<BTreeMap<u16, Missed>>,
    started_at: WallTime,
    /// The ranges that are still to be fetched.
    transfers: RefCell<Vec<Transfer>>,
    /// Wakes the background task that works through `transfers`.
    transfers_added: Notify,
    leases: RefCell<Leases>,
    /// The version of the latest `FLUSHALL` that this node has applied.
    flushed: Cell<Version>,
    /// When the latest refetch of all ranges starts, or started.
    refetch_from: Cell<WallTime>,
    /// Whether this node has merged another node's member list since it started.
    has_merged_members: Cell<bool>,
    /// When the view last changed.
    changed_at: Cell<Instant>,
    /// The evidence that another running node has this node's id.
    displacements: Displacements,
    /// The memory for its clients' commands between `MULTI` and `EXEC`.
    pub(crate) batch_budget: Rc<BatchBudget>,
    /// The statistics that `INFO` reports.
    pub counters: Counters,
}

impl Node {
    /// Creates a node that knows of these members, itself among them. `cluster` is the name of its
    /// cluster, if it may have peers. Call it on a `LocalSet`, because it spawns the tasks that
    /// connect to the other members.
    pub fn new(settings: Settings, cluster: Option<&str>, members: Members) -> Rc<Self> {
        // Writes from a node whose clock is more than `accept_ahead` ahead are refused. This node's
        // own clock may be set back by up to `mint_ahead` without harm.
        let limits = hybrid::Limits {
            accept_ahead: ClockDuration::from_secs(10),
            mint_ahead: ClockDuration::from_secs(3600),
        };
        // Start with an empty view. `update_view` below builds the real one.
        let view = View::new(&Members::default(), |_| false, settings.replicas);
        let node = Rc::new(Self {
            settings,
            cluster: cluster.map(str::to_owned),
            is_holding: tokio::sync::watch::Sender::new(false),
            complaints: Complaints::default(),
            clock: RefCell::new(Clock::new(limits)),
            store: RefCell::new(Store::new(settings.memory)),
            members: RefCell::new(members),
            view: RefCell::new(Rc::new(view)),
            peers: RefCell::default(),
            down: RefCell::default(),
            stand_ins: RefCell::default(),
            missed: RefCell::default(),
            started_at: wall(),
            transfers: RefCell::default(),
            transfers_added: Notify::new(),
            leases: RefCell::default(),
            flushed: Cell::new(VERSION_ZERO),
            refetch_from: Cell::new(WallTime::from_micros(0)),
            has_merged_members: Cell::new(false),
            changed_at: Cell::new(Instant::now()),
            displacements: Displacements::default(),
            batch_budget: Rc::default(),
            counters: Counters::default(),
        });

        node.update_view();
        // Nothing survives a restart, so all of the node's ranges have to be fetched.
        node.refetch_all();
        node
    }

    /// The records of this node, including replicas.
    pub fn store(&self) -> Ref<'_, Store> {
        self.store.borrow()
    }

    /// The member list that this node gossips.
    pub fn members(&self) -> Ref<'_, Members> {
        self.members.borrow()
    }

    /// Answers `DBSIZE`, or refuses it unless this node is an owner of every key.
    pub fn count_keys(&self) -> Outcome {
        let members = self.members();
        let nodes = members.iter().filter(|(_, member)| member.is_in).count();
        let is_in = members.find(self.settings.id).is_some_and(|own| own.is_in);
        if is_in && nodes <= self.settings.replicas {
            Outcome::Integer(self.store().len() as i64)
        } else {
            Outcome::Error("ERR this node owns only some keys; see cache_keys in INFO".into())
        }
    }

    fn view(&self) -> Rc<View> {
        Rc::clone(&self.view.borrow())
    }

    /// Executes or forwards a client's task. It may overtake tasks that are still unanswered.
    pub fn execute(self: &Rc<Self>, task: &Task<'_>) -> Answer {
        count(&self.counters.asked);
        let key = Key::of(task.key);
        let view = self.view();
        let Some(first_owner) = view.owners(key).first() else {
            return Answer::Now(no_owner());
        };

        let is_read = task.work == Work::One(Operation::Get);
        if is_read {
            // Count the read, to detect hot keys.
            self.leases.borrow_mut().count(key);
        }
        if first_owner == self.settings.id {
            return self.perform(task, key);
        }

        let request = task.request();
        // A hot key is read under a lease, which takes load off its owner.
        if is_read {
            let leases = self.leases.borrow();
            if let Some(value) = leases.value(task.key, now()) {
                count(&self.counters.lent);
                return Answer::Now(Outcome::Value(value));
            }
            if leases.is_hot(key, view.up().count()) {
                return self.lease_or_forward(first_owner, task.key, request);
            }
        }

        let pending = self.forward(first_owner, &request);
        let is_repeatable = task.work.is_repeatable();
        let node = Rc::clone(self);
        Answer::Later(Box::pin(async move {
            let tried = vec![first_owner];
            node.await_with_failover(key, &request, is_repeatable, pending, tried)
                .await
        }))
    }

    /// Reads the hot key `name` by leasing it from `owner`. If that yields no value, forwards
    /// `request` as usual.
    fn lease_or_forward(self: &Rc<Self>, owner: u16, name: &[u8], request: Vec<u8>) -> Answer {
        let node = Rc::clone(self);
        let name = name.to_vec();
        Answer::Later(Box::pin(async move {
            if let Some(value) = node.request_lease(owner, &name).await {
                return Outcome::Value(value);
            }
            let pending = node.forward(owner, &request);
            node.await_with_failover(Key::of(&name), &request, true, pending, vec![owner])
                .await
        }))
    }

    /// Waits for the `pending` answer to a forwarded request. If the request is lost, tries the
    /// key's next owner that is not in `tried`, which may be this node. A request that may have
    /// been executed is retried only if it `is_repeatable`.
    async fn await_with_failover(
        self: &Rc<Self>,
        key: Key,
        request: &[u8],
        is_repeatable: bool,
        mut pending: PendingAnswer,
        mut tried: Vec<u16>,
    ) -> Outcome {
        loop {
            match link::answer(pending).await {
                Ok(outcome) => return outcome,
                // The node may have executed the request, so a retry could apply it twice.
                Err(Lost::Unanswered) if !is_repeatable => {
                    let text = "UNCERTAIN the node that was asked is gone; it may have done it";
                    return Outcome::Error(text.into());
                }
                Err(_) => {}
            }

            let Some(next) = self.view().owners_without(key, &tried).first() else {
                return no_owner();
            };
            if next == self.settings.id {
                return resume(request, |task| self.perform(task, key)).await;
            }
            tried.push(next);
            pending = self.forward(next, request);
        }
    }

    /// Forwards a client's task to another node, which may need further nodes to answer it.
    fn forward(&self, node: u16, request: &[u8]) -> PendingAnswer {
        match self.peers.borrow().get(&node) {
            Some(peer) => peer.forwarding.ask(request),
            // The sender is dropped at once, so the request counts as lost.
            None => tokio::sync::oneshot::channel().1,
        }
    }

    /// Sends another node a request that it can answer by itself.
    fn ask(&self, node: u16, request: &[u8]) -> PendingAnswer {
        match self.peers.borrow().get(&node) {
            Some(peer) => peer.link.ask(request),
            // The sender is dropped at once, so the request counts as lost.
            None => tokio::sync::oneshot::channel().1,
        }
    }

    /// Returns a version later than all that this node has seen, or `None` if its clock was set
    /// back too far to issue one.
    fn stamp(&self) -> Option<Version> {
        let time = self.clock.borrow_mut().tick(wall()).ok()?;
        let id = self.settings.id;
        Some(Version { time, id })
    }

    /// Advances the clock, so that future writes get a later version than `version`. Returns
    /// `false` if `version` is too far ahead to be trusted.
    fn observe(&self, version: Version) -> bool {
        let mut clock = self.clock.borrow_mut();
        version.time <= clock.last() || clock.observe(wall(), version.time).is_ok()
    }
}

fn no_owner() -> Outcome {
    Outcome::Error("TRYAGAIN no node that could hold the key answers".into())
}

fn clock_is_wrong() -> Outcome {
    Outcome::Error("ERR the clock of this node was set back by more than an hour".into())
}

/// The wall clock time, in the type that the hybrid clock takes.
fn wall() -> WallTime {
    WallTime::from_micros(now().saturating_mul(1000))
}
