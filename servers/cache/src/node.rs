//! One node: its data, its peers, and the routing of client requests.
//!
//! A key's first responsive owner orders all operations on it. Other nodes forward requests to that
//! owner, and try the next one if it does not answer. The owner executes the request and replicates
//! it to the other owners. The client is answered when all live owners have it.
//!
//! Everything runs on one thread, and no borrow is held across an await.

mod cluster;
mod lend;
mod peers;
mod perform;
mod transfer;
mod twin;
mod watch;

use core::cell::{Cell, RefCell};
use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Instant;

use clocks::hybrid::{self, Clock};
use clocks::{Duration as ClockDuration, WallTime};
use hashring::Key;
use node_io::Complaints;
use tokio::sync::Notify;

use crate::answer::Answer;
use crate::command::Task;
use crate::link::{self, Asked, Lost};
use crate::members::Members;
use crate::now;
use crate::operation::{Operation, Outcome};
use crate::placement::View;
use crate::record::{VERSION_ZERO, Version};
use crate::store::{Gone, Store};

pub use cluster::OtherCluster;
use lend::Loans;
use transfer::Part;
use twin::Displacements;
pub use twin::Twin;
use watch::Peer;
pub use watch::{DOWN_AFTER, Standing};

/// The settings of a node.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Its number, which no other node has.
    pub id: u16,
    /// Its budget in bytes.
    pub memory: usize,
    /// How many nodes hold each value, itself included.
    pub replicas: usize,
    /// The rate at which it fetches newly assigned ranges from other nodes, in bytes per second.
    pub transfer_rate: u64,
}

/// What a node has done since it started.
#[derive(Debug, Default)]
pub struct Counters {
    /// Tasks that clients gave to this node.
    pub asked: Cell<u64>,
    /// Tasks that this node did, for its own clients and for others.
    pub done: Cell<u64>,
    /// Reads that found a value.
    pub hits: Cell<u64>,
    /// Reads that found none.
    pub misses: Cell<u64>,
    /// Reads that were answered with a value leased from another node.
    pub lent: Cell<u64>,
    /// Records that were fetched because this node has to hold them now.
    pub moved: Cell<u64>,
}

pub(crate) fn count(counter: &Cell<u64>) {
    counter.set(counter.get().saturating_add(1));
}

/// One node.
pub struct Node {
    settings: Settings,
    /// The name of its cluster, which may be empty.
    cluster: String,
    /// The ids and addresses in the lists that it has admitted, the latest first. A node that has
    /// moved is here before the members have its new address.
    met: RefCell<Vec<(u16, SocketAddr)>>,
    complaints: Complaints,
    clock: RefCell<Clock>,
    store: RefCell<Store>,
    members: RefCell<Members>,
    view: RefCell<Rc<View>>,
    peers: RefCell<BTreeMap<u16, Peer>>,
    /// What is still to be fetched.
    parts: RefCell<Vec<Part>>,
    parts_came: Notify,
    loans: RefCell<Loans>,
    /// The version up to which clients have flushed this node.
    flushed: Cell<Version>,
    /// When it begins to fetch everything that it has to hold, or has begun to.
    refetch_from: Cell<WallTime>,
    /// Whether another node has told whom it knows.
    is_acquainted: Cell<bool>,
    changed_at: Cell<Instant>,
    displacements: Displacements,
    /// Its statistics.
    pub counters: Counters,
}

impl Node {
    /// A node that knows of these members, itself among them.
    pub fn new(settings: Settings, cluster: &str, members: Members) -> Rc<Self> {
        // A node whose clock is wrong by more than this cannot write here; a clock that is set back by less is no trouble.
        let limits = hybrid::Limits {
            accept_ahead: ClockDuration::from_secs(10),
            mint_ahead: ClockDuration::from_secs(3600),
        };
        let view = View::new(&Members::default(), |_| false, settings.replicas);
        let node = Rc::new(Self {
            settings,
            cluster: cluster.to_owned(),
            met: RefCell::default(),
            complaints: Complaints::default(),
            clock: RefCell::new(Clock::new(limits)),
            store: RefCell::new(Store::new(settings.memory)),
            members: RefCell::new(members),
            view: RefCell::new(Rc::new(view)),
            peers: RefCell::default(),
            parts: RefCell::default(),
            parts_came: Notify::new(),
            loans: RefCell::default(),
            flushed: Cell::new(VERSION_ZERO),
            refetch_from: Cell::new(WallTime::from_micros(0)),
            is_acquainted: Cell::new(false),
            changed_at: Cell::new(Instant::now()),
            displacements: Displacements::default(),
            counters: Counters::default(),
        });
        node.look_around();
        // Whatever it held before it started is gone.
        node.refetch_all();
        node
    }

    /// Its settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// How many values are here, copies included.
    pub fn len(&self) -> usize {
        self.store.borrow().len()
    }

    /// Whether there is no value here.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How much of the budget is taken.
    pub fn bytes(&self) -> usize {
        self.store.borrow().bytes()
    }

    /// The counts of evicted and expired values.
    pub fn gone(&self) -> Gone {
        self.store.borrow().gone()
    }

    fn view(&self) -> Rc<View> {
        Rc::clone(&self.view.borrow())
    }

    /// Executes or forwards a client's task. `writing` are the keys with pending writes of the same
    /// client, for which a leased value may be stale.
    pub fn execute(self: &Rc<Self>, task: &Task<'_>, writing: &VecDeque<Key>) -> Answer {
        count(&self.counters.asked);
        let key = Key::of(task.key);
        let view = self.view();
        let Some(first) = view.owners(key).first() else {
            return Answer::Now(nobody());
        };
        let is_read = task.operation == Operation::Get;
        if is_read {
            self.loans.borrow_mut().count(key);
        }
        if first == self.settings.id {
            return self.perform(task, key);
        }
        let request = task.request();
        if is_read && !writing.contains(&key) {
            let loans = self.loans.borrow();
            if let Some(value) = loans.value(task.key, now()) {
                count(&self.counters.lent);
                return Answer::Now(Outcome::Value(value));
            }
            if loans.is_busy(key, view.up().count()) {
                return self.borrow_or_pass_on(first, task.key, request);
            }
        }
        let asked = self.send(first, &request);
        let is_repeatable = task.operation.is_repeatable();
        let node = Rc::clone(self);
        Answer::Later(Box::pin(async move {
            node.pass_on(key, &request, is_repeatable, asked, vec![first])
                .await
        }))
    }

    fn borrow_or_pass_on(self: &Rc<Self>, owner: u16, name: &[u8], request: Vec<u8>) -> Answer {
        let (node, name) = (Rc::clone(self), name.to_vec());
        Answer::Later(Box::pin(async move {
            if let Some(value) = node.borrow_key(owner, &name).await {
                return Outcome::Value(value);
            }
            let asked = node.send(owner, &request);
            node.pass_on(Key::of(&name), &request, true, asked, vec![owner])
                .await
        }))
    }

    /// Waits for the node that was asked, and turns to others as long as there is no answer.
    async fn pass_on(
        self: &Rc<Self>,
        key: Key,
        request: &[u8],
        is_repeatable: bool,
        mut asked: Asked,
        mut tried: Vec<u16>,
    ) -> Outcome {
        loop {
            match link::answer(asked).await {
                Ok(outcome) => return outcome,
                Err(Lost::Unanswered) if !is_repeatable => {
                    let text = "UNCERTAIN the node that was asked is gone; it may have done it";
                    return Outcome::Error(text.into());
                }
                Err(_) => {}
            }
            let Some(next) = self.view().owners_without(key, &tried).first() else {
                return nobody();
            };
            if next == self.settings.id {
                return self.perform_request(request).await;
            }
            tried.push(next);
            asked = self.send(next, request);
        }
    }

    /// Lets another node do what a client wants.
    fn send(&self, node: u16, request: &[u8]) -> Asked {
        match self.peers.borrow().get(&node) {
            Some(peer) => peer.errands.ask(request),
            None => tokio::sync::oneshot::channel().1,
        }
    }

    /// Asks another node for something that it can answer by itself.
    fn ask(&self, node: u16, request: &[u8]) -> Asked {
        match self.peers.borrow().get(&node) {
            Some(peer) => peer.link.ask(request),
            // The other end is gone already, which is answer enough.
            None => tokio::sync::oneshot::channel().1,
        }
    }

    /// A version later than all that this node has seen, or `None` while its clock cannot give any.
    fn stamp(&self) -> Option<Version> {
        let time = self.clock.borrow_mut().tick(wall()).ok()?;
        let id = self.settings.id;
        Some(Version { time, id })
    }

    /// Sees to it that what is written from now on is later. Says whether the version can be believed.
    fn observe(&self, version: Version) -> bool {
        let mut clock = self.clock.borrow_mut();
        version.time <= clock.last() || clock.observe(wall(), version.time).is_ok()
    }
}

fn nobody() -> Outcome {
    Outcome::Error("TRYAGAIN no node that could hold the key answers".into())
}

fn clock_is_wrong() -> Outcome {
    Outcome::Error("ERR the clock of this node was set back by more than an hour".into())
}

fn wall() -> WallTime {
    WallTime::from_micros(now().saturating_mul(1000))
}
