//! What all tasks of a server share, and the loop that turns the engine.
//!
//! Everything here is on one thread, and no borrow is held across an await: so each task finds the engine
//! free when it needs it.

mod effort;
mod expire;
pub mod incoming;
mod outgoing;

use core::cell::{Cell, RefCell};
use core::future::{Future, poll_fn};
use core::net::SocketAddr;
use core::task::{Poll, Waker};
use std::io;
use std::pin::pin;
use std::rc::Rc;

use anyhow::anyhow;
use quorum::NodeId;
use raft_core::GroupId;
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::backlog::Backlog;
use crate::base::complaints::Complaints;
use crate::base::protection::Password;
use crate::base::tls::Tls;
use crate::base::version::Version;
use crate::io::clients::Clients;
use crate::io::script::{Ahead, Scripts};
use crate::io::settings::seed;
use crate::io::storage::{Done, Storage};
use crate::io::transport::handshake::Hello;
use crate::io::transport::lives::{LIFE_TIME, Lives};
use crate::io::transport::speaking::Speaking;
use crate::io::transport::{self, Link};
use crate::replicate::blocking::Demands;
use crate::replicate::replica::Replica;
use effort::Effort;

/// How long the loop sleeps when nothing is due.
const IDLE_TIME: core::time::Duration = core::time::Duration::from_secs(3600);

/// How long to wait between connections that are made anew.
const RECONNECT_INTERVAL: core::time::Duration = core::time::Duration::from_secs(1);

/// The engine of one server, and what its tasks share.
#[derive(Debug)]
pub struct Node {
    engine: RefCell<Box<dyn Replica>>,
    id: NodeId,
    group: GroupId,
    password: Option<Password>,
    tls: Option<Tls>,
    lives: Lives,
    is_due: Cell<bool>,
    turner: RefCell<Option<Waker>>,
    /// Connections whose request found no room.
    stalled: RefCell<Vec<Waker>>,
    /// Connections whose request waits for this node to catch up. Room does not help them.
    postponed: RefCell<Vec<Waker>>,
    failure: RefCell<Option<anyhow::Error>>,
    /// Over which connections peers speak.
    pub(crate) speaking: Speaking,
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
    is_ending: watch::Sender<bool>,
    dismissal: Notify,
    complaints: Complaints,
}

impl Node {
    /// A node around its engine.
    pub fn new(
        engine: Box<dyn Replica>,
        password: Option<Password>,
        tls: Option<Tls>,
        lives: Lives,
    ) -> Rc<Self> {
        let (id, group) = (engine.identity().node, engine.group());
        // From now on a leap of the wall clock is noticed.
        engine.time();
        engine.hub().skip_to(engine.applied());
        Rc::new(Self {
            engine: RefCell::new(engine),
            id,
            group,
            password,
            tls,
            lives,
            is_due: Cell::new(true),
            turner: RefCell::default(),
            stalled: RefCell::default(),
            postponed: RefCell::default(),
            failure: RefCell::default(),
            speaking: Speaking::default(),
            next_client: Cell::new(1),
            clients: Clients::default(),
            scripts: RefCell::default(),
            ahead: RefCell::default(),
            effort: Effort::default(),
            backlog: Backlog::default(),
            demands: Demands::default(),
            is_ending: watch::Sender::new(false),
            dismissal: Notify::new(),
            complaints: Complaints::default(),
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

    /// What clients have to know to be served.
    pub fn password(&self) -> Option<&Password> {
        self.password.as_ref()
    }

    /// How this node proves who it is, if connections are encrypted.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Tells the log why somebody on the port for nodes is refused.
    pub fn complain(&self, address: SocketAddr, text: String) {
        let text = format!("on the port for other nodes, {text}");
        self.complaints.warn(address.ip(), text);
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
            false => self.look(|engine| engine.obstacle()),
        }
    }

    /// From now on no requests are taken.
    pub fn end(&self) {
        self.is_ending.send_replace(true);
    }

    /// Waits until no requests are to be taken any more.
    pub async fn ending(&self) {
        // The sender lives as long as this node.
        let _ = self.is_ending.subscribe().wait_for(|is| *is).await;
    }

    /// Waits until the group goes on without this node.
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

    fn wake_stalled(&self) {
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

    /// Hands on the whole frames in what arrived from a peer; says how many bytes they were.
    ///
    /// # Errors
    /// One of them is longer than any frame.
    pub fn receive(&self, peer: NodeId, arrived: &[u8]) -> io::Result<usize> {
        let mut engine = self.engine.borrow_mut();
        if let Some(link) = engine.links().find(peer) {
            link.hear();
        }
        let mut rest = arrived;
        while let Some((frame, tail)) = transport::split(rest)? {
            if !frame.is_empty() {
                self.fail(engine.receive(peer, frame));
            }
            rest = tail;
        }
        drop(engine);
        self.notify();
        Ok(arrived.len() - rest.len())
    }

    /// The lives of this node, and those of others that it has met.
    pub fn lives(&self) -> &Lives {
        &self.lives
    }

    /// Begins another life every now and then, and tells the others: one after the other, as each loses a moment.
    pub async fn live_on(self: Rc<Self>) {
        loop {
            sleep(LIFE_TIME).await;
            if !self.lives.renew(seed()).await {
                continue;
            }
            for member in self.look(|engine| engine.members()) {
                self.engine.borrow_mut().links().reconnect(member);
                sleep(RECONNECT_INTERVAL).await;
            }
        }
    }

    /// A peer goes on from the life that was known here.
    pub fn meet(&self, hello: &Hello) {
        let members = self.look(|engine| engine.members());
        self.lives.meet(hello.from, hello.life, &members);
    }

    /// This node cannot go on.
    pub fn end_with(&self, reason: String) {
        self.fail(Err(anyhow!(reason)));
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

    /// What a peer has to read to be sent anything.
    pub fn log_version(&self) -> Version {
        self.engine.borrow_mut().links().version()
    }

    /// Where a peer listens and what to say to it first.
    pub fn introduction(&self, peer: NodeId, attempt: usize) -> Option<(String, Hello)> {
        let mut engine = self.engine.borrow_mut();
        let address = engine.peer_address(peer, attempt)?;
        let settings = engine.settings();
        let hello = Hello {
            group: self.group,
            from: engine.identity(),
            to: peer,
            peer: settings.peer(),
            client: settings.client(),
            life: self.lives.current(),
            is_moved: settings.is_moved,
        };
        Some((address.into(), hello))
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

    /// Turns the engine until it cannot go on.
    ///
    /// # Errors
    /// Why it cannot.
    pub async fn run(self: Rc<Self>, mut reports: UnboundedReceiver<Done>) -> anyhow::Result<()> {
        let mut alarm = pin!(sleep_until(Instant::now()));
        let mut applied_before = self.look(|engine| engine.applied());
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
            self.look(|engine| engine.metrics().turns.inc());
            let pumped = self.engine.borrow_mut().pump();
            let has_room = pumped?;
            if let Some(failure) = self.failure.borrow_mut().take() {
                return Err(failure);
            }
            let applied = self.look(|engine| engine.applied());
            self.ahead.borrow_mut().settle(applied);
            let is_exhausted = !self.effort.has_time();
            if is_exhausted {
                // The peers are heard and sent to before clients have the thread again.
                yield_now().await;
            }
            self.effort.renew();
            let has_applied = core::mem::replace(&mut applied_before, applied) != applied;
            if has_applied {
                self.wake_postponed();
            }
            // A commit makes room too: no more may wait for it than the smallest window of a voter takes.
            if has_room || is_exhausted || has_applied {
                self.wake_stalled();
            }
            let (is_behind, have_members_changed) = {
                let mut engine = self.engine.borrow_mut();
                if engine.is_removed() {
                    self.dismissal.notify_one();
                }
                (engine.is_behind(), engine.take_members_changed())
            };
            if have_members_changed {
                self.dial_members();
            }
            if is_behind {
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
