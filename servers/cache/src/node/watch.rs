//! Failure detection and membership: heartbeats, the member list, and reactions to changes.
//!
//! Every node sends every other a heartbeat with its member list five times a second. A node that
//! has not answered for [`DOWN_AFTER`] is skipped, but still gets heartbeats so that its return is
//! noticed. If it was marked down, or a single request to it was lost, the next heartbeat says so:
//! it may have missed a write, and fetches all its data from the others again.

use core::cell::Cell;
use core::net::SocketAddr;
use core::time::Duration;
use std::rc::Rc;
use std::time::Instant;

use anyhow::Context;
use hashring::Key;
use resp::encode;
use tokio::net::lookup_host;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{MissedTickBehavior, interval, sleep};
use tracing::info;

use super::{Node, OtherCluster, transfer};
use crate::link::{self, Link};
use crate::members::{MEMORY_MAX, Members, choose};
use crate::now;
use crate::operation::Outcome;
use crate::placement::View;

/// A node counts as down after this long without an answer.
pub const DOWN_AFTER: Duration = Duration::from_secs(2);
/// How long an answer may take, and one that needs the answers of others.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
const ERRAND_TIME_MAX: Duration = Duration::from_secs(3);
const BEAT_INTERVAL: Duration = Duration::from_millis(200);
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// So long after the last change nobody asks the former owners any more.
const SETTLED_AFTER: Duration = Duration::from_secs(3);
/// Each check frees the expired records in one of this many parts of the store.
const SWEEP_PARTS: usize = 64;
const SWEEP_SLOTS_MIN: usize = 1024;

/// Another node.
#[derive(Debug)]
pub(super) struct Peer {
    /// For what it answers at once.
    pub(super) link: Rc<Link>,
    /// For what it answers when others have answered it. Were that on the same connection, two nodes could wait for each
    /// other: answers come in order, and each would have its own behind one that waits for the other's.
    pub(super) errands: Rc<Link>,
    /// Whether it is fetching records.
    is_moving: Cell<bool>,
    tasks: [JoinHandle<()>; 3],
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// The status of one node, for display.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// Its number.
    pub id: u16,
    /// Where it listens.
    pub address: SocketAddr,
    /// Its budget in MiB.
    pub memory: u32,
    /// `up`, `down` or `left`.
    pub state: &'static str,
}

impl Node {
    /// The budget as others are told.
    fn memory(&self) -> u32 {
        let mebibytes = u32::try_from(self.settings.memory >> 20);
        mebibytes.unwrap_or(MEMORY_MAX).clamp(1, MEMORY_MAX)
    }

    pub(super) fn is_up(&self, id: u16) -> bool {
        let peers = self.peers.borrow();
        let is_heard = |id| {
            let peer = peers.get(&id);
            peer.is_some_and(|peer| peer.link.silence() < DOWN_AFTER)
        };
        id == self.settings.id || is_heard(id)
    }

    /// The status of each node, as this one sees it.
    pub fn standings(&self) -> Vec<Standing> {
        let members = self.members.borrow();
        let standing = |(id, member): (u16, &crate::members::Member)| Standing {
            id,
            address: member.address,
            memory: member.memory,
            state: match (member.is_in, self.is_up(id)) {
                (false, _) => "left",
                (true, true) => "up",
                (true, false) => "down",
            },
        };
        members.iter().map(standing).collect()
    }

    /// The epoch of the list of members.
    pub fn epoch(&self) -> u64 {
        self.members.borrow().epoch()
    }

    /// The member list that this node gossips.
    pub fn acquaintances(&self) -> Members {
        self.members.borrow().clone()
    }

    /// Merges another node's member list.
    pub fn meet(self: &Rc<Self>, others: &Members) {
        let id = self.settings.id;
        {
            let mut members = self.members.borrow_mut();
            let before = members.find(id).copied();
            members.merge(others);
            let is_first = !self.is_acquainted.replace(true);
            let after = members.find(id).copied();
            // Other nodes may remember a previous incarnation of this node, or have guessed.
            if let (Some(before), Some(after)) = (before, after)
                && before != after
                && (is_first || after.is_in)
            {
                members.declare(id, before.address, self.memory(), true);
                if after.address != before.address {
                    self.note_displacement(before.address, after.address);
                }
            }
        }
        self.forget_flushed();
        self.look_around();
    }

    /// Exchanges member lists with the node at this address.
    ///
    /// # Errors
    /// It does not answer, is no node of this cluster, or knows a [`Twin`](super::Twin) of this one.
    pub async fn join(self: &Rc<Self>, address: SocketAddr) -> anyhow::Result<()> {
        if let Some(twin) = self.find_twin(address).await {
            return Err(twin.into());
        }
        self.take_part();
        let outcome = self.ask_once(address, &self.greeting(true)).await?;
        let heard = heard(&outcome).with_context(|| format!("{address} is not a cache node"))?;
        self.meet(&heard.1);
        Ok(())
    }

    /// The same for `HOST:PORT` with a name or an address.
    ///
    /// # Errors
    /// As for [`join`](Self::join), or the name has no address.
    pub async fn join_named(self: &Rc<Self>, name: &str) -> anyhow::Result<()> {
        let found = lookup_host(name).await.ok();
        let address = found.and_then(|found| choose(found, self.address()?));
        self.join(address.with_context(|| format!("{name} has no address"))?)
            .await
    }

    /// Where it listens.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        Some(self.members.borrow().find(self.settings.id)?.address)
    }

    /// Comes back if it had left.
    fn take_part(&self) {
        let mut members = self.members.borrow_mut();
        let id = self.settings.id;
        if let Some(member) = members.find(id).copied().filter(|member| !member.is_in) {
            members.declare(id, member.address, member.memory, true);
        }
    }

    /// Removes what clients wanted to be removed everywhere.
    pub(super) fn forget_flushed(&self) {
        let flushed = self.members.borrow().flushed();
        if flushed > self.flushed.get() && self.observe(flushed) {
            self.flushed.set(flushed);
            self.store.borrow_mut().clear(flushed);
            self.loans.borrow_mut().return_all();
        }
    }

    /// Removes a node from the cluster. Returns `false` if it is not a member, or is the last one.
    pub fn release(self: &Rc<Self>, id: u16) -> bool {
        let is_released = self.members.borrow_mut().release(id);
        self.look_around();
        is_released
    }

    /// Keeps a link to every member, and acts on who has come and gone.
    pub(super) fn look_around(self: &Rc<Self>) {
        self.keep_links();
        let before = self.view();
        let view = {
            let members = self.members.borrow();
            let is_up = |id| self.is_up(id);
            if before.holds(&members, is_up) {
                return;
            }
            View::new(&members, is_up, self.settings.replicas)
        };
        let up: Vec<u16> = view.up().collect();
        info!("node {} sees {up:?}", self.settings.id);
        self.changed_at.set(Instant::now());
        // The owners of some keys have changed, and the new ones know nothing of these loans.
        self.loans.borrow_mut().return_all();
        let view = Rc::new(view);
        self.view.replace(Rc::clone(&view));
        let gains = view.gains(&before, self.settings.id);
        self.fetch_later(gains);
    }

    fn keep_links(self: &Rc<Self>) {
        let members = self.members.borrow();
        let mut peers = self.peers.borrow_mut();
        for (id, member) in members.iter().filter(|(id, _)| *id != self.settings.id) {
            let is_linked = |peer: &Peer| peer.link.address == member.address;
            if peers.get(&id).is_some_and(is_linked) {
                continue;
            }
            let link = Rc::new(Link::new(member.address, ANSWER_TIME_MAX));
            let errands = Rc::new(Link::new(member.address, ERRAND_TIME_MAX));
            let tasks = [
                spawn_local(Rc::clone(&link).run(Rc::clone(self))),
                spawn_local(Rc::clone(&errands).run(Rc::clone(self))),
                spawn_local(Rc::clone(self).beat(id, Rc::clone(&link))),
            ];
            let is_moving = Cell::new(false);
            peers.insert(
                id,
                Peer {
                    link,
                    errands,
                    is_moving,
                    tasks,
                },
            );
        }
    }

    /// Tells a node again and again that this one is there, and whom it knows.
    async fn beat(self: Rc<Self>, id: u16, link: Rc<Link>) {
        loop {
            let request = self.beat_request(id);
            if let Ok(outcome) = link::answer(link.ask(&request)).await
                && let Some((is_moving, members)) = heard(&outcome)
            {
                if let Some(peer) = self.peers.borrow().get(&id) {
                    peer.is_moving.set(is_moving);
                }
                self.meet(&members);
            }
            sleep(BEAT_INTERVAL).await;
        }
    }

    pub(super) fn beat_request(&self, id: u16) -> Vec<u8> {
        let has_missed = |peer: &Peer| peer.link.take_lost();
        let has_missed = self.peers.borrow().get(&id).is_some_and(has_missed);
        self.greeting(self.is_up(id) && !has_missed)
    }

    /// That this node is there, whether the other one was, and whom it knows.
    fn greeting(&self, is_heard: bool) -> Vec<u8> {
        let is_heard = if is_heard { "1" } else { "0" };
        let (id, members) = (self.settings.id.to_string(), self.acquaintances().text());
        let words = ["CACHE.BEAT", &id, is_heard, &members];
        let mut request = Vec::new();
        encode::request(&mut request, words.iter().map(|word| word.as_bytes()));
        request
    }

    /// Hears from a node; says what to answer.
    pub(super) fn hear(self: &Rc<Self>, from: u16, is_heard: bool, members: &Members) -> Outcome {
        self.meet(members);
        if !is_heard {
            info!(
                "node {} may have missed something of node {from}",
                self.settings.id
            );
            self.catch_up();
        }
        let text = self.acquaintances().text().into_bytes();
        let moving = i64::from(self.is_moving());
        Outcome::Array(vec![Outcome::Integer(moving), Outcome::Value(text.into())])
    }

    /// Runs the node's periodic work. It never returns.
    pub async fn watch(self: Rc<Self>) {
        spawn_local(transfer::run(Rc::clone(&self)));
        let mut look = interval(LOOK_INTERVAL);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut cursor = 0;
        loop {
            look.tick().await;
            self.look_around();
            self.end_loans();
            cursor = self.sweep(cursor);
        }
    }

    /// Frees a little of what is over, and of what others hold by now.
    fn sweep(&self, cursor: u32) -> u32 {
        let view = self.view();
        let is_settled = !self.is_moving()
            && self.changed_at.get().elapsed() > SETTLED_AFTER
            && !self
                .peers
                .borrow()
                .values()
                .any(|peer| peer.is_moving.get());
        let is_held =
            |name: &[u8]| !is_settled || view.owners(Key::of(name)).contains(self.settings.id);
        let mut store = self.store.borrow_mut();
        let count = (store.len() / SWEEP_PARTS).max(SWEEP_SLOTS_MIN);
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        store.sweep(cursor, count, now(), is_held)
    }

    /// Asks the node at an address over a connection of its own.
    pub(super) async fn ask_once(
        self: &Rc<Self>,
        address: SocketAddr,
        request: &[u8],
    ) -> anyhow::Result<Outcome> {
        let link = Rc::new(Link::new(address, ANSWER_TIME_MAX));
        let task = spawn_local(Rc::clone(&link).run(Rc::clone(self)));
        let answer = link::answer(link.ask(request)).await;
        task.abort();
        match link.take_refusal() {
            Some(why) => Err(OtherCluster(why).into()),
            None => answer
                .ok()
                .with_context(|| format!("{address} does not answer")),
        }
    }
}

/// What a node answers to a beat: whether it is fetching records, and whom it knows.
fn heard(outcome: &Outcome) -> Option<(bool, Members)> {
    let Outcome::Array(items) = outcome else {
        return None;
    };
    let [Outcome::Integer(moving), Outcome::Value(text)] = items.as_slice() else {
        return None;
    };
    Some((*moving != 0, Members::parse(text)?))
}
