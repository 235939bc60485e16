//! Connects a [`Member`](crate::Member) to its peers, through a transport of `node-io`.

mod bootstrap;
mod legacy;
mod reception;
mod roster;

use std::boxed::Box;
use std::format;
use std::io::{Error, ErrorKind, Result};
use std::net::{TcpListener, UdpSocket};
use std::string::String;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time;
use std::vec::Vec;

use clocks::{Duration, Instant};
use node_io::ClusterId;
use node_io::peer::{Peers, Security, Settings, Stop, tcp, udp};
use quorum::NodeId;
use raft_core::LogIndex;

use crate::Machine;
use crate::book::{Book, BookFile, Listed, is_address};
use crate::data::Data;
use bootstrap::{Bootstrap, Witness};
pub(crate) use reception::Inbox;
use reception::Reception;
use roster::Roster;

/// A connection that is silent for this long is replaced.
const TIMEOUT: time::Duration = time::Duration::from_secs(1);
/// How often unknown addresses of members are asked for, and learned ones are stored.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(crate) enum Protocol {
    Tcp,
    Udp,
}

/// How a node is connected.
pub(crate) struct Setup {
    pub(crate) id: NodeId,
    pub(crate) protocol: Protocol,
    pub(crate) listen: String,
    pub(crate) announce: String,
    pub(crate) security: Security,
    /// The seed nodes. A node that joins later is not among them.
    pub(crate) listed: Listed,
}

impl Setup {
    pub(crate) fn seeds(&self) -> Vec<NodeId> {
        self.listed.keys().copied().collect()
    }
}

/// The error for an initial member that is not in its own list.
pub(crate) fn unlisted(id: u64) -> Error {
    let why = format!("the list of members has no address for node {id}");
    Error::new(ErrorKind::InvalidInput, why)
}

#[derive(Clone)]
enum Sender {
    Tcp(tcp::Sender),
    Udp(udp::Sender),
}

impl Sender {
    fn send(&self, to: NodeId, frame: &[u8]) {
        match self {
            Sender::Tcp(sender) => sender.send(to, frame),
            Sender::Udp(sender) => sender.send(to, frame),
        }
    }
}

/// The node's side of a running transport. Dropping it frees the port and the directory.
pub(crate) struct Network {
    id: NodeId,
    peers: Peers,
    sender: Sender,
    _transport: Box<dyn Send>,
    is_loopback: bool,
    book: Arc<Mutex<Book>>,
    book_file: BookFile,
    roster: Roster,
    /// While the node has empty storage and would create the cluster.
    bootstrap: Option<Bootstrap>,
    /// What the last review of the members saw, and when the next is due.
    reviewed: Option<View>,
    next_review: Instant,
}

/// The index of the configuration, whether it is committed, and the leader.
type View = (LogIndex, bool, Option<NodeId>);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn settings(setup: &Setup, frame_bytes_max: usize) -> Result<Settings> {
    if !is_address(&setup.announce) {
        let why = format!("the address {:?} is not host:port", setup.announce);
        return Err(Error::new(ErrorKind::InvalidInput, why));
    }
    let mut settings = Settings::new(&setup.announce);
    settings.security = setup.security.clone();
    settings.timeout = TIMEOUT;
    settings.frame_bytes_max = frame_bytes_max;
    // No release before this one speaks TLS.
    if matches!(setup.security, Security::Loopback | Security::Insecure) {
        settings.legacy = Some(Arc::new(legacy::Released));
    }
    Ok(settings)
}

impl Network {
    pub(crate) fn open(
        setup: Setup,
        frame_bytes_max: usize,
        data: &Data,
        inbox: Box<dyn Inbox>,
    ) -> Result<Self> {
        let (settings, seeds) = (settings(&setup, frame_bytes_max)?, setup.seeds());
        let (id, listen) = (setup.id, setup.listen);
        let (book, book_file) = Book::open(id, setup.listed, data.folder.clone())?;
        let (book, witness) = (Arc::new(Mutex::new(book)), Witness::default());
        let peers = Peers::open(data.folder.clone(), data.identity.clone(), settings)?;
        let reception = |sender| Reception {
            sender,
            book: Arc::clone(&book),
            inbox,
            announce: setup.announce,
            witness: Arc::clone(&witness),
        };
        let unbound =
            |error: Error| Error::new(error.kind(), format!("cannot listen on {listen}: {error}"));
        let (local, sender, transport): (_, _, Box<dyn Send>) = match setup.protocol {
            Protocol::Tcp => {
                let socket = TcpListener::bind(&listen).map_err(unbound)?;
                let (local, handler) = (socket.local_addr()?, |it| reception(Sender::Tcp(it)));
                let transport = tcp::Transport::start(&peers, socket, handler)?;
                let sender = Sender::Tcp(transport.sender().clone());
                (local, sender, Box::new(transport))
            }
            Protocol::Udp => {
                let socket = UdpSocket::bind(&listen).map_err(unbound)?;
                let (local, handler) = (socket.local_addr()?, |it| reception(Sender::Udp(it)));
                let transport = udp::Transport::start(&peers, socket, handler)?;
                let sender = Sender::Udp(transport.sender().clone());
                (local, sender, Box::new(transport))
            }
        };
        let is_empty = data.identity.cluster.is_none();
        Ok(Network {
            id,
            peers,
            sender,
            _transport: transport,
            is_loopback: local.ip().is_loopback(),
            book,
            book_file,
            bootstrap: Bootstrap::new(id, &seeds, witness).filter(|_| is_empty),
            roster: Roster::new(id, seeds),
            reviewed: None,
            next_review: Instant::ZERO,
        })
    }

    /// The frame may be lost.
    pub(crate) fn send(&self, to: NodeId, frame: &[u8]) {
        self.look_for(to);
        self.sender.send(to, frame);
    }

    /// Asks the other nodes for this one's address, if that is unknown.
    fn look_for(&self, node: NodeId) {
        let question = lock(&self.book).question(node);
        if let Some((question, others)) = question {
            for other in others {
                self.sender.send(other, &question);
            }
        }
    }

    /// The nodes to which nothing more should be sent for now.
    pub(crate) fn busy(&self) -> Vec<NodeId> {
        match &self.sender {
            Sender::Tcp(sender) => sender.busy(),
            Sender::Udp(_) => Vec::new(),
        }
    }

    /// Why the node has to stop, if it has to.
    pub(crate) fn stop(&self) -> Option<Stop> {
        self.peers.stop()
    }

    /// Within this time every running member that knows this address dials it: twice the pause
    /// between two dials, plus the timeout of a dial where that may get no answer at all.
    pub(crate) fn dial_time_max(&self) -> time::Duration {
        match self.is_loopback {
            true => self.peers.settings().redial_time_max() * 2,
            false => self.peers.settings().redial_time_max() * 2 + TIMEOUT / 2,
        }
    }

    /// Whether the node would create a cluster, and has not heard of a running one.
    pub(crate) fn may_bootstrap(&self) -> bool {
        (self.bootstrap.as_ref()).is_some_and(|bootstrap| !bootstrap.has_witness())
    }

    /// Sees each frame before the node does.
    pub(crate) fn note_frame(&mut self, from: NodeId, frame: &[u8]) {
        if let Some(bootstrap) = &mut self.bootstrap {
            bootstrap.handle_frame(from, frame);
        }
    }

    /// Tells the transport of the cluster and its members. Call it before the node is served.
    ///
    /// # Errors
    ///
    /// The node would create a second cluster if it were served.
    pub(crate) fn follow(&mut self, now: Instant, raft: Option<&Machine>) -> Result<()> {
        if let (Some(raft), None) = (raft, self.reviewed) {
            self.peers.set_cluster(ClusterId::new(raft.group().value()));
            self.bootstrap = None;
        }
        let view = raft.map(|raft| {
            let index = raft.configuration_index();
            (index, index <= raft.commit(), raft.leader())
        });
        if view != self.reviewed || now >= self.next_review {
            (self.reviewed, self.next_review) = (view, now.saturating_add(REVIEW_INTERVAL));
            self.review(now, raft);
        }
        self.bootstrap.as_ref().map_or(Ok(()), Bootstrap::check)
    }

    fn review(&mut self, now: Instant, raft: Option<&Machine>) {
        let members = self.roster.update(now, raft);
        // Before they are needed: the nodes that know the addresses may be gone by then.
        members.iter().for_each(|member| self.look_for(*member));
        let mut book = lock(&self.book);
        members.iter().for_each(|member| book.keep(*member));
        if members.contains(&self.id) {
            book.keep_only(&members);
        }
        let text = book.text();
        drop(book);
        self.book_file.update(text);
        self.peers.set_members(members);
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.book_file.wait();
        let text = lock(&self.book).text();
        self.book_file.update(text);
        self.book_file.wait();
    }
}
