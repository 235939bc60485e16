//! A [`Node`] on tokio, with a UDP socket and a directory.
//!
//! Nothing authenticates a datagram, and any sender can change the members. Use a trusted network.

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::{fmt, future, iter};

use node_io::net::send_datagram;
use node_io::{Folder, random};
use paxos_core::clocks::{Duration, Instant};
use serde::{Deserialize, Serialize};
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::interface::{Event, Id, Output, Packet, Refusal};
use super::node::{Node, SILENCE_MAX};
use super::state::{COMMAND_BYTES_MAX, Identity, Result, State, StateMachine};
use super::storage::Files;

const DATAGRAM_BYTES_MAX: usize = 2_048;
/// The most datagrams, and the most calls, that one turn takes. Its writes share a sync.
const BATCH_MAX: usize = 256;
/// The pause before a request is repeated. It only limits the load, so it suits any timeout.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const REPLY_TIMEOUT: Duration = SILENCE_MAX;
const REMOVAL_TIMEOUT: Duration = SILENCE_MAX.saturating_mul(20);
/// Long enough to hear a member that runs, even if it is slow.
const BOOTSTRAP_DELAY: Duration = SILENCE_MAX.saturating_mul(6);

#[derive(Clone, Copy)]
pub(crate) enum Start {
    /// Creates a group. It is refused if the directory has one, or if one sends to this address.
    Bootstrap,
    /// Asks this member to add the node to its group. That changes nothing if it is a member.
    Join(SocketAddr),
    /// It is refused if the directory is empty.
    Restart,
}

/// Opens a member. It runs while the returned future does, so pass that to `tokio::spawn`.
///
/// To stop it, drop every [`Handle`] and await the future, which frees the address and the
/// directory. An aborted future may leave them in use for one more turn.
pub(crate) async fn start<S: StateMachine<Answer: Send> + Send + 'static>(
    address: SocketAddr,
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

    let path = directory.display().to_string();
    let files = spawn_blocking(|| Files::open(Folder::open(directory)?)).await?;
    let mut files = files.map_err(|error| format!("{path}: {error}"))?;
    let new = |group| {
        random().map(|incarnation| Identity {
            group,
            address,
            incarnation,
        })
    };
    let me = match (files.identity, start) {
        (Some(_), Start::Bootstrap) => {
            return Err("the storage has a group: restart the node without bootstrapping".into());
        }
        (Some(me), _) if me.address != address => {
            let old = me.address;
            return Err(format!("the directory's node is {old}: start it at that address").into());
        }
        (Some(me), _) => me,
        (None, Start::Bootstrap) => {
            expect_no_group(&socket).await?;
            new(random()?)?
        }
        (None, Start::Join(contact)) => new(ask([contact], Request::Group(address)).await?)?,
        (None, Start::Restart) => {
            let cure = "join a group, or bootstrap one if none exists yet";
            return Err(format!("{path}: the storage is empty: {cure}").into());
        }
    };
    let open = move || -> Result<_> {
        if files.identity.is_none() {
            let members = Vec::from_iter(matches!(start, Start::Bootstrap).then_some(me));
            files.create(me, &State::<S>::new(members).snapshot()?)?;
        }
        Ok((Node::start(me, &files, random()?, Instant::ZERO)?, files))
    };
    let (node, files) = spawn_blocking(open).await??;

    // A member asks too, because its state may lack its removal. A node that knows members can find
    // the leader by itself, in case the contact is gone.
    let own = node.state.members.first().map(|_| address);
    let join = async move {
        if let Start::Join(contact) = start {
            ask(iter::once(contact).chain(own), Request::Add(me)).await?;
            eprintln!("this node has joined as a member");
        }
        future::pending().await
    };
    let (sender, calls) = mpsc::channel(BATCH_MAX);
    let member = Member {
        node,
        files,
        socket,
        calls,
        began: std::time::Instant::now(),
        writes: HashMap::new(),
        reads: HashMap::new(),
        logged: Vec::new(),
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
                && let Ok(Datagram::Packet(..)) = postcard::from_bytes(&buffer[..len])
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
    /// Nothing has changed.
    Refused(Refusal),
    /// This member has stopped, or lost the leadership or its majority. A write may or may not take
    /// effect.
    Unknown,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Refused(refusal) = self else {
            return f.write_str("the outcome is unknown: read before you write again");
        };
        match refusal {
            Refusal::NotLeader(Some(leader)) => write!(f, "ask the leader, {leader}"),
            Refusal::NotLeader(None) => f.write_str("no leader is known"),
            Refusal::CutOff => {
                f.write_str("no majority of the members responds: check that they run")
            }
            Refusal::Busy => f.write_str("the leader is busy: retry shortly"),
            Refusal::TooLarge => write!(f, "it exceeds the limit of {COMMAND_BYTES_MAX} bytes"),
            Refusal::NoMajority => f.write_str("no majority of the next members responds"),
            Refusal::AddressTaken => {
                f.write_str("that member has lost its storage: remove it first")
            }
            Refusal::MemberCount => f.write_str("the group would have no member, or too many"),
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
        self.call(
            move |member, client| match member.node.propose(member.now(), &command) {
                Ok(id) => _ = member.writes.insert(id, client),
                Err(refusal) => _ = client.send(Err(Failure::Refused(refusal))),
            },
        )
        .await
    }

    /// A linearizable read, if this member leads.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.call(|member, client| {
            let read: Read<S> = Box::new(|state| _ = client.send(state.map(query)));
            match member.node.read() {
                Ok(id) => _ = member.reads.insert(id, read),
                Err(refusal) => read(Err(Failure::Refused(refusal))),
            }
        })
        .await
    }

    /// Removes a member, whether it runs or not. Any member can be asked.
    pub(crate) async fn remove(&self, address: SocketAddr) -> Result {
        let found = self.call(move |member, client| {
            let mut members = member.node.state.members.iter().copied();
            let request = members
                .find(|it| it.address == address)
                .map(Request::Remove);
            _ = client.send(Ok((member.node.me.address, request)));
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
    node: Node<S>,
    files: Files<Folder>,
    socket: UdpSocket,
    calls: mpsc::Receiver<Call<S>>,
    began: std::time::Instant,
    writes: HashMap<Id, Client<S::Answer>>,
    reads: HashMap<Id, Read<S>>,
    /// The events that are not logged again.
    logged: Vec<Event>,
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
                () = sleep(self.node.deadline().saturating_since(now).into()) => None,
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
            let Ok((len, from)) = self.socket.try_recv_from(&mut buffer) else {
                break;
            };
            let now = self.now();
            match postcard::from_bytes(&buffer[..len]) {
                Ok(Datagram::Packet(sender, packet)) => {
                    self.node.handle(&mut self.files, now, sender, packet)?;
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

        let (me, now) = (self.node.me, self.now());
        self.node
            .turn(&mut self.files, now, &mut |output| match output {
                Output::Send(to, packet) => send(&self.socket, to, &Datagram::Packet(me, packet)),
                Output::Applied(id, answer) => {
                    _ = self.writes.remove(&id).map(|it| it.send(Ok(answer)))
                }
                // A client whose sender is dropped gets `Failure::Unknown`.
                Output::Unknown(id) => _ = self.writes.remove(&id),
                Output::Read(id, state) => {
                    if let Some(read) = self.reads.remove(&id) {
                        read(state.ok_or(Failure::Refused(Refusal::NotLeader(None))));
                    }
                }
                Output::Event(event) if !self.logged.contains(&event) => {
                    eprintln!("{event:?}");
                    // A node of another group sends a packet at every tick.
                    if matches!(event, Event::WrongGroup(_)) {
                        self.logged.push(event);
                    }
                }
                Output::Event(_) => {}
            })
    }

    /// Takes the next step of a request. Its sender repeats it until it is done.
    fn reply_to(&mut self, request: Request) -> Reply {
        let group = self.node.me.group;
        let step = match request {
            Request::Add(node) | Request::Remove(node) if node.group != group => {
                return Reply::Refused("it belongs to another group than this node".into());
            }
            Request::Group(address) => {
                let is_taken = self
                    .node
                    .state
                    .members
                    .iter()
                    .any(|it| it.address == address);
                match self.node.leading() {
                    Ok(_) if is_taken => Err(Refusal::AddressTaken),
                    leading => leading.map(|_| true),
                }
            }
            Request::Add(node) => self.node.add(node),
            Request::Remove(node) => self.node.remove(self.now(), node),
        };
        match step {
            Ok(true) => Reply::Done(group),
            Ok(false) | Err(Refusal::Busy) => Reply::InProgress,
            Err(Refusal::NotLeader(leader)) => Reply::NotLeader(leader),
            Err(it @ (Refusal::CutOff | Refusal::NoMajority)) => {
                Reply::Blocked(Failure::Refused(it).to_string())
            }
            Err(it @ (Refusal::TooLarge | Refusal::AddressTaken | Refusal::MemberCount)) => {
                Reply::Refused(Failure::Refused(it).to_string())
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Datagram {
    /// A packet and its sender.
    Packet(Identity, Packet),
    Request(Request),
    Reply(Reply),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Request {
    /// A node with empty storage asks for the group's id.
    Group(SocketAddr),
    Add(Identity),
    Remove(Identity),
}

#[derive(Serialize, Deserialize)]
enum Reply {
    Done(u64),
    InProgress,
    NotLeader(Option<SocketAddr>),
    /// The request may succeed later.
    Blocked(String),
    Refused(String),
}

/// Repeats a request until the leader has done or refused it, and logs why it waits.
async fn ask(contacts: impl IntoIterator<Item = SocketAddr>, request: Request) -> Result<u64> {
    let (mut contacts, mut logged) = (VecDeque::from_iter(contacts), HashSet::new());
    let any = match contacts[0] {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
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
                contacts.retain(|it| *it != leader);
                contacts.push_front(leader);
            }
            Reply::NotLeader(None) => wait("it knows no leader"),
            Reply::Blocked(reason) => wait(&reason),
        }
        sleep(RETRY_INTERVAL.into()).await;
    }
}

/// A datagram that cannot be sent at once counts as lost. With `try_send_to`, a member whose
/// machine is switched off would stall the others.
fn send(socket: &UdpSocket, to: SocketAddr, datagram: &Datagram) {
    if let Ok(bytes) = postcard::to_slice(datagram, &mut [0; DATAGRAM_BYTES_MAX]) {
        _ = send_datagram(socket, bytes, to);
    }
}
