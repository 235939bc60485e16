//! The state that a server's tasks share, and the event loop that drives the engine.
//!
//! Everything runs on one thread, and no borrow is held across an await, so a task never finds the
//! engine borrowed.

mod effort;
mod expire;
pub mod incoming;
pub mod network;
mod outgoing;
mod turns;

use core::cell::{Cell, RefCell};
use core::future::{Future, poll_fn};
use core::task::{Poll, Waker};
use std::pin::pin;
use std::rc::Rc;

use node_io::peer;
use node_io::peer::Security;
use node_io::tls::Tls;
use quorum::NodeId;
use raft_core::GroupId;
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use crate::base::backlog::Backlog;
use crate::base::memory;
use crate::base::protection::Password;
use crate::base::version::Version;
use crate::io::clients::Clients;
use crate::io::script::{Ahead, Scripts};
use crate::io::storage::{Done, Storage};
use crate::io::transport::Link;
use crate::io::transport::handshake::Hello;
use crate::replicate::blocking::Demands;
use crate::replicate::gate;
use crate::replicate::health;
use crate::replicate::info::Usage;
use crate::replicate::long;
use crate::replicate::quota::Quota;
use crate::replicate::replica::Replica;
use crate::run::shard::{Sharding, status};
use effort::Effort;
use network::Network;
use turns::Turns;

/// How long the loop sleeps when nothing is due.
const IDLE_TIME: core::time::Duration = core::time::Duration::from_secs(3600);

/// The engine of one server, and what its tasks share.
#[derive(Debug)]
pub struct Node {
    engine: RefCell<Box<dyn Replica>>,
    id: NodeId,
    group: GroupId,
    password: Option<Password>,
    network: Network,
    is_due: Cell<bool>,
    turner: RefCell<Option<Waker>>,
    /// Connections whose request found no room.
    stalled: RefCell<Vec<Waker>>,
    /// Connections whose request waits for this node to catch up. Room does not help them.
    postponed: RefCell<Vec<Waker>>,
    failure: RefCell<Option<anyhow::Error>>,
    next_client: Cell<u64>,
    /// Who is connected to the port for clients.
    pub(crate) clients: Clients,
    /// The scripts that they know.
    pub(crate) scripts: RefCell<Scripts>,
    /// What these see besides the map.
    pub(crate) ahead: RefCell<Ahead>,
    pub(crate) effort: Effort,
    /// What they have not read yet.
    pub(crate) backlog: Backlog,
    /// What those that wait for streams are asking for.
    pub(crate) demands: Demands,
    /// How much they may store.
    pub(crate) quota: Rc<Quota>,
    pub(super) sharding: Sharding,
    is_ending: watch::Sender<bool>,
    dismissal: Notify,
}

impl Node {
    /// A node around its engine.
    pub fn new(engine: Box<dyn Replica>, password: Option<Password>, network: Network) -> Rc<Self> {
        let (id, group) = (engine.identity().node, engine.group());
        // From now on a leap of the wall clock is noticed.
        engine.time();
        engine.common().health.begin(&engine.raft_facts());
        engine.hub().skip_to(engine.applied());
        engine.hub().follow(engine.applied(), engine.store());
        Rc::new(Self {
            engine: RefCell::new(engine),
            id,
            group,
            password,
            network,
            is_due: Cell::new(true),
            turner: RefCell::default(),
            stalled: RefCell::default(),
            postponed: RefCell::default(),
            failure: RefCell::default(),
            next_client: Cell::new(1),
            clients: Clients::default(),
            scripts: RefCell::default(),
            ahead: RefCell::default(),
            effort: Effort::default(),
            backlog: Backlog::default(),
            demands: Demands::default(),
            quota: Rc::default(),
            sharding: Sharding::default(),
            is_ending: watch::Sender::new(false),
            dismissal: Notify::new(),
        })
    }

    /// Its id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Its group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The client password, if one is set.
    pub fn password(&self) -> Option<&Password> {
        self.password.as_ref()
    }

    /// What its peer connections share.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Its metrics, as Prometheus reads them.
    ///
    /// # Errors
    /// A name that Prometheus does not allow, which is a mistake of this program.
    pub fn metrics(&self) -> prometheus::Result<String> {
        self.look(|engine| {
            let refusals = &engine.metrics().refusals;
            refusals.inc_by(self.network.peers().refusals() - refusals.get());
            engine.metrics().text(&engine.facts(), &self.usage(engine))
        })
    }

    /// The node's certificates, if it has any.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        match &self.network.peers().settings().security {
            Security::Tls(tls) => Some(tls),
            _ => None,
        }
    }

    /// What the map and the clients take.
    pub(crate) fn usage(&self, engine: &dyn Replica) -> Usage {
        Usage {
            map: engine.store().used_memory(),
            map_max: self.quota.max(),
            resident: memory::resident(),
            clients: self.backlog.used(),
            blocked_clients: self.demands.blocked(),
            scripts: self.scripts.borrow().count(),
            refusals: self.quota.refusals(),
            certificate_expiry: self.tls().map(Tls::expiry),
            shard: status::figures(self, engine),
        }
    }

    /// A number for a new client.
    pub fn number_client(&self) -> u64 {
        self.next_client.replace(self.next_client.get() + 1)
    }

    /// Lets `work` use the engine, which then takes a turn.
    pub fn with_engine<T>(&self, work: impl FnOnce(&mut dyn Replica) -> T) -> T {
        let done = work(&mut **self.engine.borrow_mut());
        self.notify();
        done
    }

    /// Lets `look` see the engine.
    pub fn look<T>(&self, look: impl FnOnce(&dyn Replica) -> T) -> T {
        look(&**self.engine.borrow())
    }

    /// Why no clients should be sent here now, if so.
    pub fn obstacle(&self) -> Option<String> {
        match *self.is_ending.borrow() {
            true => Some("this node is ending".into()),
            false => self.look(health::obstacle),
        }
    }

    /// Stops accepting requests.
    pub fn end(&self) {
        self.is_ending.send_replace(true);
    }

    /// Waits until no requests are to be taken any more.
    pub async fn ending(&self) {
        // The sender lives as long as this node.
        let _ = self.is_ending.subscribe().wait_for(|is| *is).await;
    }

    /// Waits until this node has been removed from the group.
    pub async fn dismissed(&self) {
        self.dismissal.notified().await;
    }

    /// Makes the engine take a turn after all that is ready now.
    pub fn notify(&self) {
        if !self.is_due.replace(true)
            && let Some(waker) = self.turner.borrow().as_ref()
        {
            waker.wake_by_ref();
        }
    }

    /// Wakes a connection when there may be room for its request.
    pub fn stall(&self, waker: &Waker) {
        self.stalled.borrow_mut().push(waker.clone());
    }

    /// Wakes a connection when this node may have caught up.
    pub(crate) fn postpone(&self, waker: &Waker) {
        self.postponed.borrow_mut().push(waker.clone());
    }

    fn wake_postponed(&self) {
        self.postponed.take().into_iter().for_each(Waker::wake);
    }

    pub(super) fn wake_stalled(&self) {
        let mut stalled = core::mem::take(&mut *self.stalled.borrow_mut());
        // The first one may take all the room again, so each is the first in turn.
        let turn = stalled.len().min(1);
        stalled.rotate_left(turn);
        stalled.into_iter().for_each(Waker::wake);
    }

    fn fail(&self, done: anyhow::Result<()>) {
        if let Err(failure) = done {
            self.failure.borrow_mut().get_or_insert(failure);
            self.notify();
        }
    }

    // ----- for the transport -----

    /// Hands on whole frames of a peer, each behind its length.
    pub fn receive(&self, peer: NodeId, frames: &[u8]) {
        let mut engine = self.engine.borrow_mut();
        let mut is_heard = false;
        // A report of health does not show that its sender still leads or follows.
        for frame in peer::frames(frames) {
            match health::hear(&**engine, peer, frame) {
                Ok(false) => {}
                Ok(true) => continue,
                Err(contradicted) => return self.fail(Err(contradicted)),
            }
            if !core::mem::replace(&mut is_heard, true) {
                engine.links().find(peer).inspect(|link| link.hear());
            }
            if !frame.is_empty() {
                self.fail(engine.receive(peer, frame));
            }
        }
        drop(engine);
        self.notify();
    }

    /// More of an unfinished frame has arrived from a peer.
    pub fn receive_part(&self, peer: NodeId) {
        let mut engine = self.engine.borrow_mut();
        if let Some(link) = engine.links().find(peer) {
            link.note_contact(peer::Contact::Sending);
        }
        engine.receive_part(peer);
    }

    /// The link to a peer, if there is one.
    pub fn link(&self, peer: NodeId) -> Option<Rc<Link>> {
        self.engine.borrow_mut().links().find(peer).cloned()
    }

    /// Makes the loop end before its next turn if a peer has stopped this node.
    pub fn check_stop(&self) {
        if let Some(stop) = self.network.peers().stop() {
            self.fail(Err(
                self.look(|engine| self.network.conclude(stop, engine.settings()))
            ));
        }
    }

    /// The connection to a peer broke.
    pub fn unreachable(&self, peer: NodeId) {
        self.fail(self.with_engine(|engine| engine.unreachable(peer)));
    }

    /// A peer connected: from now on it can be answered. Returns the link to it, if there was none.
    pub fn greet(&self, hello: &Hello) -> Option<Rc<Link>> {
        let mut engine = self.engine.borrow_mut();
        let members = engine.members().len();
        let added = engine.links().add_stranger(hello.from.node, members);
        engine.greet(hello);
        added
    }

    /// Whether a node is a member of the group, as far as known here.
    pub fn is_member(&self, peer: NodeId) -> bool {
        self.look(|engine| engine.members().contains(&peer))
    }

    /// Gives up the link to a peer.
    pub fn give_up(&self, peer: NodeId) {
        self.engine.borrow_mut().links().remove(peer);
    }

    /// The version of operations that a peer must support to be sent anything.
    pub fn log_version(&self) -> Version {
        self.engine.borrow_mut().links().version()
    }

    /// A peer's address, and the hello to send it.
    pub fn introduction(&self, peer: NodeId, attempt: usize) -> Option<(Box<str>, Vec<u8>)> {
        let mut engine = self.engine.borrow_mut();
        let address = engine.peer_address(peer, attempt)?;
        let settings = engine.settings();
        Some((
            address,
            Hello::encode(&settings.client(), settings.is_moved),
        ))
    }

    /// Tells the connections who the members are. The released handshake ends for good once all of
    /// them have spoken today's, and a node that is catching up may see the members of long ago. So
    /// it leaves itself out, and such a list ends nothing.
    fn publish_members(&self, has_caught_up: bool) {
        let mut members = self.look(|engine| engine.members());
        members.retain(|member| has_caught_up || *member != self.id);
        self.network.peers().set_members(members);
    }

    /// The links to members that had none.
    pub(crate) fn add_links(&self) -> Vec<(NodeId, Rc<Link>)> {
        let mut engine = self.engine.borrow_mut();
        let mut members = engine.members();
        members.retain(|member| *member != self.id);
        let links = engine.links();
        let added = members
            .into_iter()
            .map(|member| (member, links.add(member)));
        added
            .filter_map(|(member, link)| Some((member, link?)))
            .collect()
    }

    // ----- the loop -----

    /// Runs the engine until it fails.
    ///
    /// # Errors
    /// The fatal error.
    pub async fn run(self: Rc<Self>, mut reports: UnboundedReceiver<Done>) -> anyhow::Result<()> {
        let mut alarm = pin!(sleep_until(Instant::now()));
        let mut applied_before = self.look(|engine| engine.applied());
        let mut had_caught_up = false;
        let mut turns = Turns::new(self.look(|engine| engine.metrics().longest_turn.clone()));
        loop {
            let deadline = self.look(|engine| engine.deadline()).map(Instant::from_std);
            let deadline = deadline.unwrap_or_else(|| Instant::now() + IDLE_TIME);
            // Moving the alarm costs more than waking once too often.
            if deadline < alarm.deadline() || alarm.is_elapsed() {
                alarm.as_mut().reset(deadline);
            }
            poll_fn(|context| {
                let mut turner = self.turner.borrow_mut();
                if !turner
                    .as_ref()
                    .is_some_and(|known| known.will_wake(context.waker()))
                {
                    *turner = Some(context.waker().clone());
                }
                let mut is_due = self.is_due.get();
                while let Poll::Ready(Some(done)) = reports.poll_recv(context) {
                    self.fail(self.engine.borrow_mut().report(done));
                    is_due = true;
                }
                is_due |= alarm.as_mut().poll(context).is_ready();
                match is_due {
                    true => Poll::Ready(()),
                    false => Poll::Pending,
                }
            })
            .await;
            self.is_due.set(false);
            if let Some(failure) = self.failure.borrow_mut().take() {
                return Err(failure);
            }
            self.look(|engine| engine.metrics().turns.inc());
            let pumped = self.engine.borrow_mut().pump();
            let has_room = pumped?;
            let has_advanced = long::advance(&mut **self.engine.borrow_mut());
            turns.end();
            self.look(gate::follow);
            let applied = self.look(|engine| engine.applied());
            self.ahead.borrow_mut().settle(applied);
            let is_exhausted = !self.effort.has_time();
            if is_exhausted {
                // The peers are heard and sent to before clients have the thread again.
                yield_now().await;
            }
            self.effort.renew();
            self.backlog.begin_turn();
            let has_applied = core::mem::replace(&mut applied_before, applied) != applied;
            if has_applied {
                self.wake_postponed();
            }
            // A commit makes room too: no more may wait for it than the smallest window of a voter takes.
            if has_room || is_exhausted || has_applied || has_advanced {
                self.wake_stalled();
            }
            let (is_behind, have_members_changed) = {
                let mut engine = self.engine.borrow_mut();
                if engine.is_removed() {
                    self.dismissal.notify_one();
                }
                (engine.is_behind(), engine.take_members_changed())
            };
            let has_caught_up = had_caught_up || self.look(|engine| engine.has_caught_up());
            if have_members_changed || has_caught_up != had_caught_up {
                had_caught_up = has_caught_up;
                self.publish_members(has_caught_up);
                self.dial_members();
            }
            if is_behind || has_advanced {
                self.is_due.set(true);
                yield_now().await;
            }
        }
    }

    /// What is to be closed, once no task uses the node any more.
    pub fn into_storage(self: Rc<Self>) -> Option<Storage> {
        let node = Rc::try_unwrap(self).ok()?;
        Some(node.engine.into_inner().into_storage())
    }
}
