//! A [`Node`] on tokio, with a UDP socket and a directory.
//!
//! A member's id is its IPv4 address and port. So Raft's configuration is also the list of
//! addresses: they travel with each change of members, and are in every log and snapshot.
//!
//! Nothing authenticates a datagram, and any sender can change the members. Use a trusted network.

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::pin::pin;
use std::{fmt, future, iter};

use node_io::Folder;
use node_io::net::send_datagram;
use raft_core::clocks::{Duration, Instant};
use raft_core::error::{ChangeError, ProposeError, ReadError, ReconfigureError, RestoreError};
use raft_core::quorum::NodeId;
use raft_core::{EntryId, Event, GroupId, Identity, ReadTicket};
use serde::{Deserialize, Serialize};
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::node::{EmptyStorage, Node, Origin, Output, Result, StateMachine, TIMEOUT};

const DATAGRAM_BYTES_MAX: usize = 1_472;
/// The most datagrams, and the most calls, that one turn takes. Its writes share a sync.
const BATCH_MAX: usize = 256;
/// The pause before a request is repeated. It only limits the load, so it suits any timeout.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const REPLY_TIMEOUT: Duration = TIMEOUT;
const REMOVAL_TIMEOUT: Duration = TIMEOUT.saturating_mul(20);
/// Longer than the longest pause between two campaigns of a member that has lost its leader.
const BOOTSTRAP_DELAY: Duration = TIMEOUT.saturating_mul(6);

#[derive(Clone, Copy)]
pub(crate) enum Start {
    /// Creates a group. It is refused if the directory has one, or if one sends to this address.
    Bootstrap,
    /// Asks this member to add the node to its group. That changes nothing if it is a voter.
    Join(SocketAddrV4),
    /// It is refused if the directory is empty.
    Restart,
}

/// Opens a member. It runs while the returned future does, so pass that to `tokio::spawn`.
///
/// To stop it, drop every [`Handle`] and await the future, which frees the address and the
/// directory. An aborted future may leave them in use for one more turn.
pub(crate) async fn start<S: StateMachine<Answer: Send> + Send + 'static>(
    address: SocketAddrV4,
    directory: PathBuf,
    start: Start,
) -> Result<(Handle<S>, impl Future<Output = Result> + Send)> {
    if address.ip().is_unspecified() || address.port() == 0 {
        return Err(
            format!("pass the address at which others reach this node, not {address}").into(),
        );
    }
    let socket = UdpSocket::bind(address).await;
    let socket = socket.map_err(|error| format!("cannot listen on {address}: {error}"))?;

    let id = id_of(address);
    let path = directory.display().to_string();
    let folder = spawn_blocking(|| Folder::open(directory)).await?;
    let folder = folder.map_err(|error| format!("{path}: {error}"))?;
    let open = |origin| {
        let folder = folder.clone();
        spawn_blocking(move || Node::start(id, origin, folder, node_io::random()?, Instant::ZERO))
    };
    let node: Node<S, _> = match (open(Origin::Restart).await?, start) {
        (Ok(_), Start::Bootstrap) => {
            return Err("the storage has a group: restart the node without bootstrapping".into());
        }
        (Err(error), Start::Bootstrap) if error.is::<EmptyStorage>() => {
            expect_no_group(&socket).await?;
            open(Origin::Bootstrap).await??
        }
        (Err(error), Start::Join(contact)) if error.is::<EmptyStorage>() => {
            open(Origin::Join(ask([contact], Request::Group(id)).await?)).await??
        }
        (Err(error), _) if error.downcast_ref() == Some(&RestoreError::ForeignRecord) => {
            return Err(
                "the directory's node has another address: start it at that address".into(),
            );
        }
        (opened, _) => opened.map_err(|error| format!("{path}: {error}"))?,
    };

    let request = Request::Add(node.raft.group(), node.raft.identity());
    // A voter asks too, because its log may lack its removal. A node that knows members can find
    // the leader by itself, in case the contact is gone.
    let own = node.raft.members().next().map(|_| address);
    let join = async move {
        if let Start::Join(contact) = start {
            ask(iter::once(contact).chain(own), request).await?;
            eprintln!("this node has joined as a voter");
        }
        future::pending().await
    };
    let (sender, calls) = mpsc::channel(BATCH_MAX);
    let member = Member {
        node,
        socket,
        calls,
        began: std::time::Instant::now(),
        writes: HashMap::new(),
        reads: HashMap::new(),
        last_event: None,
    };
    Ok((Handle(sender), member.run(join)))
}

/// Listens before a bootstrap. The other members keep sending to one that has lost its disk.
async fn expect_no_group(socket: &UdpSocket) -> Result {
    let delay = std::time::Duration::from(BOOTSTRAP_DELAY);
    eprintln!("listening for an existing group for {delay:?}");
    let member = async {
        let mut buffer = [0; DATAGRAM_BYTES_MAX];
        loop {
            if let Ok((len, from)) = socket.recv_from(&mut buffer).await
                && let Ok(Datagram::Frame(_)) = postcard::from_bytes(&buffer[..len])
            {
                return from;
            }
        }
    };
    let Ok(member) = timeout(delay, member).await else {
        return Ok(());
    };
    let cure = "remove this address there, and join instead of bootstrapping";
    Err(format!("{member} has a group with a member at this address: {cure}").into())
}

/// Why a client's call has no result.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Nothing has changed. Retry at the leader, which has this address.
    NotLeader(SocketAddrV4),
    /// Nothing has changed, because too many calls are in progress. Retry shortly.
    Busy,
    /// Nothing has changed, for this reason.
    Refused(String),
    /// The leader has changed or this member has stopped. A write may or may not take effect.
    Unknown,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(leader) => write!(f, "ask the leader, {leader}"),
            Self::Busy => f.write_str("the member is busy: retry shortly"),
            Self::Refused(reason) => f.write_str(reason),
            Self::Unknown => f.write_str("the outcome is unknown: read before you write again"),
        }
    }
}

impl std::error::Error for Failure {}

type Call<S> = Box<dyn FnOnce(&mut Member<S>) + Send>;
type Client<T> = oneshot::Sender<Result<T, Failure>>;
type Read<S> = Box<dyn FnOnce(Result<&S, Failure>) + Send>;

/// The way to a running member. Give a clone to each task that serves clients.
pub(crate) struct Handle<S: StateMachine>(mpsc::Sender<Call<S>>);

impl<S: StateMachine> Clone for Handle<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S: StateMachine<Answer: Send> + 'static> Handle<S> {
    /// Replicates a command, if this member leads, and returns the state machine's answer.
    pub(crate) async fn write(&self, command: Vec<u8>) -> Result<S::Answer, Failure> {
        self.call(move |member, client| match member.node.propose(&command) {
            Ok(entry) => _ = member.writes.insert(entry, client),
            Err(
                ProposeError::NotLeader { leader: Some(to) } | ProposeError::Transferring { to },
            ) => {
                _ = client.send(Err(Failure::NotLeader(address_of(to))));
            }
            Err(ProposeError::Full | ProposeError::Uncommitted { .. }) => {
                _ = client.send(Err(Failure::Busy));
            }
            Err(error) => _ = client.send(Err(Failure::Refused(error.to_string()))),
        })
        .await
    }

    /// A linearizable read, at any member.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.call(|member, client| {
            let read: Read<S> = Box::new(|state| _ = client.send(state.map(query)));
            match member.node.raft.read(member.now()) {
                Ok(ticket) => _ = member.reads.insert(ticket, read),
                Err(ReadError::Full) => read(Err(Failure::Busy)),
                Err(error) => read(Err(Failure::Refused(error.to_string()))),
            }
        })
        .await
    }

    /// Removes a member, whether it runs or not. Any member can be asked.
    pub(crate) async fn remove(&self, address: SocketAddrV4) -> Result {
        let found = self.call(move |member, client| {
            let raft = &member.node.raft;
            let seat = raft.members().find(|it| it.identity.node == id_of(address));
            let request = seat.map(|seat| Request::Remove(raft.group(), seat.identity));
            _ = client.send(Ok((address_of(raft.identity().node), request)));
        });
        let (contact, request) = found.await?;
        let request = request.ok_or(format!("{address} is no member"))?;
        let done = timeout(REMOVAL_TIMEOUT.into(), ask([contact], request)).await;
        let cure = "check that a majority runs, remove any dead member first, and retry";
        done.map_err(|_| format!("the removal is not confirmed: {cure}"))??;
        Ok(())
    }

    async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Member<S>, Client<T>) + Send + 'static,
    ) -> Result<T, Failure> {
        let (client, result) = oneshot::channel();
        _ = self.0.send(Box::new(|member| call(member, client))).await;
        result.await.unwrap_or(Err(Failure::Unknown))
    }
}

struct Member<S: StateMachine> {
    node: Node<S, Folder>,
    socket: UdpSocket,
    calls: mpsc::Receiver<Call<S>>,
    began: std::time::Instant,
    writes: HashMap<EntryId, Client<S::Answer>>,
    reads: HashMap<ReadTicket, Read<S>>,
    last_event: Option<Event>,
}

impl<S: StateMachine<Answer: Send> + Send + 'static> Member<S> {
    /// `join` ends only if it fails. The loop ends between two turns, when no thread has `self`.
    async fn run(mut self, join: impl Future<Output = Result>) -> Result {
        let (mut call, mut join) = (None, pin!(join));
        loop {
            // A turn may sync, so it runs on one of tokio's threads for blocking work.
            self = spawn_blocking(move || self.turn(call).map(|()| self)).await??;
            let now = self.now();
            call = tokio::select! {
                call = self.calls.recv() => match call {
                    Some(call) => Some(call),
                    None => return Ok(()),
                },
                failure = &mut join => return failure,
                _ = self.socket.readable() => None,
                () = sleep(self.node.wake_at(now).saturating_since(now).into()) => None,
            };
        }
    }
}

impl<S: StateMachine> Member<S> {
    fn now(&self) -> Instant {
        Instant::ZERO.saturating_add(self.began.elapsed().into())
    }

    /// Passes in all that has arrived, and then lets the node work.
    fn turn(&mut self, first: Option<Call<S>>) -> Result {
        let mut buffer = [0; DATAGRAM_BYTES_MAX];
        for _ in 0..BATCH_MAX {
            let Ok((len, SocketAddr::V4(from))) = self.socket.try_recv_from(&mut buffer) else {
                break;
            };
            match postcard::from_bytes(&buffer[..len]) {
                Ok(Datagram::Frame(frame)) => {
                    self.node.handle_frame(self.now(), id_of(from), frame)?
                }
                Ok(Datagram::Request(request)) => {
                    let reply = self.reply_to(request);
                    send(&self.socket, from, &Datagram::Reply(reply));
                }
                Ok(Datagram::Reply(_)) | Err(_) => {}
            }
        }
        let more = iter::from_fn(|| self.calls.try_recv().ok());
        for call in Vec::from_iter(first.into_iter().chain(more).take(BATCH_MAX)) {
            call(self);
        }

        self.node.turn(self.now(), &mut |output| match output {
            Output::Send(to, frame) => send(&self.socket, address_of(to), &Datagram::Frame(frame)),
            Output::Applied(entry, answer) => {
                self.writes.remove(&entry).map(|it| it.send(Ok(answer)));
            }
            // A client whose sender is dropped gets `Failure::Unknown`.
            Output::Unknown(entry) => _ = self.writes.remove(&entry),
            Output::Read(ticket, state) => {
                if let Some(read) = self.reads.remove(&ticket) {
                    read(state.map_err(|it| Failure::Refused(format!("retry the read: {it:?}"))));
                }
            }
            Output::Event(event) if self.last_event.replace(event) != Some(event) => log(event),
            Output::Event(_) => {}
            Output::Stranded(id) => eprintln!(
                "{} cannot catch up: write less, or raise WINDOW_BYTES",
                address_of(id)
            ),
        })
    }

    /// Takes the next step of a request. Its sender repeats it until it is done.
    fn reply_to(&mut self, request: Request) -> Reply {
        let (now, raft) = (self.now(), &self.node.raft);
        let group = raft.group();
        let member = |id| {
            raft.members()
                .map(|it| it.identity)
                .find(|it| it.node == id)
        };
        let step = match request {
            Request::Add(other, _) | Request::Remove(other, _) if other != group => {
                return Reply::Refused(format!("its group is {group}, and this node's is {other}"));
            }
            _ if !raft.is_leader() => return Reply::NotLeader(raft.leader()),
            Request::Group(id) if member(id).is_some() => {
                let address = address_of(id);
                let text = format!("the member {address} has lost its storage: remove it first");
                return Reply::Refused(text);
            }
            Request::Group(_) => Ok(self.node.is_membership_committed()),
            Request::Add(_, identity) => self.node.add_voter(now, identity),
            // A late request must not remove a new node at the same address.
            Request::Remove(_, old) if member(old.node).is_some_and(|it| it != old) => Ok(true),
            Request::Remove(_, identity) => self.node.remove(now, identity.node),
        };
        match step {
            Ok(true) => Reply::Done(group),
            Ok(false) | Err(ChangeError::Refused(ReconfigureError::Pending)) => Reply::InProgress,
            Err(ChangeError::Refused(
                error @ (ReconfigureError::NoVoters
                | ReconfigureError::AlreadyMember(_)
                | ReconfigureError::TooManyMembers { .. }),
            )) => Reply::Refused(error.to_string()),
            Err(error) => Reply::Blocked(error.to_string()),
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Datagram<'a> {
    Frame(&'a [u8]),
    Request(Request),
    Reply(Reply),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Request {
    /// A node with empty storage asks for the group's id.
    Group(NodeId),
    Add(GroupId, Identity),
    Remove(GroupId, Identity),
}

#[derive(Serialize, Deserialize)]
enum Reply {
    Done(GroupId),
    InProgress,
    NotLeader(Option<NodeId>),
    /// The request may succeed later.
    Blocked(String),
    Refused(String),
}

/// Repeats a request until the leader has done or refused it, and logs why it waits.
async fn ask(
    contacts: impl IntoIterator<Item = SocketAddrV4>,
    request: Request,
) -> Result<GroupId> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    let (mut contacts, mut logged) = (VecDeque::from_iter(contacts), HashSet::new());
    let mut buffer = [0; DATAGRAM_BYTES_MAX];
    loop {
        let to = contacts[0];
        send(&socket, to, &Datagram::Request(request));
        let received = timeout(REPLY_TIMEOUT.into(), socket.recv(&mut buffer)).await;
        let len = received.ok().and_then(Result::ok).unwrap_or(0);
        let reply = match postcard::from_bytes(&buffer[..len]) {
            Ok(Datagram::Reply(reply)) => reply,
            _ => Reply::Blocked("it does not answer".into()),
        };
        let mut wait = |reason: &str| {
            if logged.insert((to, reason.to_owned())) {
                eprintln!("waiting for {to}: {reason}");
            }
            contacts.rotate_left(1);
        };
        match reply {
            Reply::Done(group) => return Ok(group),
            Reply::Refused(reason) => return Err(format!("{to} refuses: {reason}").into()),
            Reply::InProgress => {}
            Reply::NotLeader(Some(leader)) => {
                contacts.retain(|it| *it != address_of(leader));
                contacts.push_front(address_of(leader));
            }
            Reply::NotLeader(None) => wait("it knows no leader"),
            Reply::Blocked(reason) => wait(&reason),
        }
        sleep(RETRY_INTERVAL.into()).await;
    }
}

/// A datagram that cannot be sent at once counts as lost. With `try_send_to`, a member whose
/// machine is switched off would stall the others.
fn send(socket: &UdpSocket, to: SocketAddrV4, datagram: &Datagram<'_>) {
    if let Ok(bytes) = postcard::to_slice(datagram, &mut [0; DATAGRAM_BYTES_MAX]) {
        _ = send_datagram(socket, bytes, to.into());
    }
}

fn log(event: Event) {
    match event {
        Event::LeaderChanged {
            leader: Some(leader),
            ..
        } => eprintln!("{} leads", address_of(leader)),
        Event::Dropped { from, reason, .. } => {
            eprintln!("dropped a frame from {}: {reason:?}", address_of(from));
        }
        other => eprintln!("{other:?}"),
    }
}

/// The digits of the address, so that Raft's errors name 10.0.0.1:7001 as node 1000000000107001.
fn id_of(address: SocketAddrV4) -> NodeId {
    let octets = address.ip().octets().map(u64::from);
    let ip = octets.iter().fold(0, |ip, octet| ip * 1_000 + octet);
    NodeId::new(ip * 100_000 + u64::from(address.port()))
}

fn address_of(id: NodeId) -> SocketAddrV4 {
    let (ip, port) = (id.value() / 100_000, id.value() % 100_000);
    let octets = [3, 2, 1, 0].map(|place| (ip / 1_000_u64.pow(place) % 1_000) as u8);
    SocketAddrV4::new(octets.into(), port as u16)
}
