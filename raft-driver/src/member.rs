//! A node on files, with a thread of its own that any number of threads use.

use std::any::Any;
use std::boxed::Box;
use std::collections::VecDeque;
use std::io::{Error, ErrorKind, Result};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::string::String;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time;
use std::vec::Vec;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{Config, LogIndex, Raft, Ready};

use crate::data::Data;
use crate::{Files, Node, Origin, Outcome, Output, Place, State, Threaded, Why};

/// The most members of a group.
const MEMBERS_MAX: usize = 7;
const WINDOW_BYTES: usize = 16 << 20;
const CLIENTS_MAX: usize = 4096;
/// For so long a command or a read is tried again that cannot be taken now.
const PATIENCE: time::Duration = time::Duration::from_secs(10);
/// How soon it is tried again if nothing happens.
const PAUSE: Duration = Duration::from_millis(20);
const IDLE: Duration = Duration::from_secs(60);
/// How often the addresses of members are looked for.
const LOOK: Duration = Duration::from_secs(1);
/// So many letters are read before the node is served.
const LETTERS_MAX: usize = 256;

/// The Raft state machine inside a [`Member`].
pub type Machine = Raft<Vec<u8>, MEMBERS_MAX>;

type Answerer<A> = Box<dyn FnOnce(Outcome<A>) + Send>;
type Reader<S> = Box<dyn FnOnce(Option<&S>) + Send>;

/// What a client waits for, and until when.
enum Client<S: State> {
    Command(Vec<u8>, time::Instant, Answerer<S::Answer>),
    Read(time::Instant, Reader<S>),
}

impl<S: State> AsRef<[u8]> for Client<S> {
    fn as_ref(&self) -> &[u8] {
        match self {
            Client::Command(command, ..) => command,
            Client::Read(..) => &[],
        }
    }
}

impl<S: State> Client<S> {
    fn until(&self) -> time::Instant {
        match self {
            Client::Command(_, until, _) | Client::Read(until, _) => *until,
        }
    }

    fn refuse(self, why: Why) {
        match self {
            Client::Command(_, _, answer) => answer(Outcome::Not(why)),
            Client::Read(_, look) => look(None),
        }
    }
}

type Order = Box<dyn FnOnce(&mut Machine, Instant) + Send>;

enum Mail<S: State> {
    Frame(NodeId, Vec<u8>),
    Client(Client<S>),
    Operator(Order),
    /// Something was stored.
    Stored,
    Stop,
}

/// Where frames leave.
pub(crate) trait Post: Send + 'static {
    /// It may be lost.
    fn send(&mut self, to: NodeId, bytes: &[u8]);

    /// It is a member: asks the others for its address if that is not known.
    fn look_for(&mut self, member: NodeId);

    /// Those to whom nothing more should be sent now.
    fn busy(&self) -> Vec<NodeId> {
        Vec::new()
    }
}

/// Where frames arrive. It says whether the node still runs.
pub(crate) type Inbox = Box<dyn Fn(NodeId, &[u8]) -> bool + Send + Sync>;

/// Members are told their own address too.
pub(crate) fn unlisted(id: u64) -> Error {
    let why = std::format!("the list of members has no address for node {id}");
    Error::new(ErrorKind::InvalidInput, why)
}

/// What a node is started with.
pub(crate) struct Start<'a> {
    pub(crate) id: NodeId,
    pub(crate) seeds: &'a [NodeId],
    pub(crate) path: &'a Path,
}

/// A handle to a running node, which any number of threads can share. The node stops when the
/// handle is dropped, closes its journal, and restarts from its directory.
///
/// What cannot be taken now, because no leader is known or because too much is under way, is tried again for ten seconds.
#[doc(alias = "handle")]
pub struct Member<S: State> {
    mail: Sender<Mail<S>>,
    thread: Option<JoinHandle<()>>,
    failure: Arc<OnceLock<Error>>,
    /// What receives for it, and is stopped after it.
    _network: Box<dyn Send + Sync>,
}

impl<S> Member<S>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    /// `connect` gets the inbox, and gives the way out and what is to be kept while the node runs.
    pub(crate) fn start<P: Post, const F: usize>(
        start: &Start<'_>,
        connect: impl FnOnce(Inbox) -> Result<(P, Box<dyn Send + Sync>)>,
    ) -> Result<Self> {
        let (mail, letters) = channel();
        let wake = mail.clone();
        let mut data = Data::open(start.path, start.id)?;
        let files = Files::within(data.folder.clone());
        let disk = Threaded::new(files, move || drop(wake.send(Mail::Stored)));
        let settings = Config::builder(start.id)
            .election_timeout(Duration::from_millis(500), Duration::from_millis(1000))
            .heartbeat_interval(Duration::from_millis(100));
        let places = (0..CLIENTS_MAX).map(|_| Place::default()).collect();
        let memory = (std::vec![0; WINDOW_BYTES], places);
        // The group id and the incarnation are drawn from it.
        let seed = node_io::random()?;
        let origin = Origin::Seeds(start.seeds);
        let node = Node::start(settings, origin, disk, memory, seed, Instant::ZERO);
        let mut node = node.map_err(|failure| data.note_failure(failure))?;
        data.note_group(node.stored_group())?;

        let frames = mail.clone();
        let inbox =
            move |from, bytes: &[u8]| frames.send(Mail::Frame(from, bytes.to_vec())).is_ok();
        let (post, network) = connect(Box::new(inbox))?;
        let failure = Arc::new(OnceLock::new());
        let told = Arc::clone(&failure);
        let thread = thread::Builder::new().spawn(move || {
            // After a panic the node is only closed, and its state is not looked at again.
            let work = AssertUnwindSafe(|| run::<S, P, F>(&mut node, &mut data, post, &letters));
            if let Err(error) = catch_unwind(work).unwrap_or_else(|panic| Err(panicked(&*panic))) {
                tracing::error!("the node has stopped: {error}");
                // Before the clients in the node are dropped, so that their callers find it.
                let _ = told.set(error);
            } else if let Err(failure) = node.close() {
                tracing::warn!("the journal was not closed: {}", data.note_failure(failure));
            }
        })?;
        Ok(Member {
            mail,
            thread: Some(thread),
            failure,
            _network: network,
        })
    }

    /// Proposes a command, at any node, and waits for its outcome.
    #[doc(alias("propose", "client_write"))]
    pub fn execute(&self, command: &[u8]) -> Outcome<S::Answer> {
        let (answer, outcome) = channel();
        self.submit(command, move |outcome| drop(answer.send(outcome)));
        // A node that stops with the command under way says nothing.
        outcome.recv().unwrap_or(Outcome::Unknown)
    }

    /// The same without waiting: `answer` is called on the node's thread, and must be quick.
    pub fn submit(&self, command: &[u8], answer: impl FnOnce(Outcome<S::Answer>) + Send + 'static) {
        let until = time::Instant::now() + PATIENCE;
        self.send(Client::Command(command.to_vec(), until, Box::new(answer)));
    }

    /// A linearizable read: `look` sees every command that any member acknowledged before this
    /// call. Returns `None` if this node cannot confirm such a state. `look` is called on the
    /// node's thread, and must be quick.
    #[doc(alias = "ReadIndex")]
    pub fn read<R: Send + 'static>(
        &self,
        look: impl FnOnce(&S) -> R + Send + 'static,
    ) -> Option<R> {
        let (answer, seen) = channel();
        let until = time::Instant::now() + PATIENCE;
        let look = move |state: Option<&S>| drop(answer.send(state.map(look)));
        self.send(Client::Read(until, Box::new(look)));
        seen.recv().ok().flatten()
    }

    /// Runs an administrative call on the Raft state machine: to get its status, remove a member or
    /// transfer leadership. Returns `None` if the node is in no group yet, or has stopped.
    #[doc(alias = "admin")]
    pub fn operate<R: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Machine, Instant) -> R + Send + 'static,
    ) -> Option<R> {
        let (answer, result) = channel();
        let act = move |machine: &mut Machine, now| drop(answer.send(act(machine, now)));
        let _ = self.mail.send(Mail::Operator(Box::new(act)));
        result.recv().ok()
    }

    /// Why the node has stopped, if it has, and what to do. A panic on the node's thread, such as
    /// one in [`State::apply`], is reported here too.
    pub fn failure(&self) -> Option<&Error> {
        self.failure.get()
    }

    fn send(&self, client: Client<S>) {
        if let Err(refused) = self.mail.send(Mail::Client(client))
            && let Mail::Client(client) = refused.0
        {
            client.refuse(Why::Stopped);
        }
    }
}

impl<S: State> Drop for Member<S> {
    fn drop(&mut self) {
        let _ = self.mail.send(Mail::Stop);
        if let Some(thread) = self.thread.take() {
            // It catches the panics of the node.
            let _ = thread.join();
        }
    }
}

fn panicked(panic: &(dyn Any + Send)) -> Error {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    let text = owned.or(panic.downcast_ref().copied()).unwrap_or_default();
    Error::other(std::format!(
        "the node's thread has panicked with {text:?}; correct the program, and restart the node"
    ))
}

type Driver<S, const F: usize> =
    Node<S, Threaded<S, Files>, Client<S>, Vec<u8>, Vec<Place<Client<S>>>, MEMBERS_MAX, F>;

/// Takes what the node gives out.
struct Desk<S: State, P> {
    post: P,
    /// Clients whose command or read can be tried again.
    refused: Vec<Client<S>>,
}

impl<S: State, P: Post> Desk<S, P> {
    fn take(&mut self, output: Output<'_, S, Client<S>>) {
        let is_patient = |client: &Client<S>| time::Instant::now() < client.until();
        match output {
            Output::Send { to, bytes } => self.post.send(to, bytes),
            Output::Answer { client, outcome } => match (client, outcome) {
                (client, Outcome::Not(why)) if why.is_temporary() && is_patient(&client) => {
                    self.refused.push(client);
                }
                (Client::Command(_, _, answer), outcome) => answer(outcome),
                (Client::Read(..), _) => {}
            },
            Output::Read { client, state, .. } => match client {
                client if state.is_none() && is_patient(&client) => self.refused.push(client),
                Client::Read(_, look) => look(state),
                Client::Command(..) => {}
            },
            Output::Event(_) | Output::Overgrown => {}
        }
    }
}

fn run<S, P: Post, const F: usize>(
    node: &mut Driver<S, F>,
    data: &mut Data,
    post: P,
    mail: &Receiver<Mail<S>>,
) -> Result<()>
where
    S: State + Clone + Send + 'static,
{
    let began = time::Instant::now();
    let now = || Instant::ZERO.saturating_add(began.elapsed().into());
    let refused = Vec::new();
    let mut desk = Desk { post, refused };
    // Clients that were not served yet, in their order.
    let mut waiting = VecDeque::new();
    let (mut looked_at, mut next_look) = (LogIndex::ZERO, Instant::ZERO);
    loop {
        let pause = if waiting.is_empty() { IDLE } else { PAUSE };
        let wait = node.poll_timeout().map(|at| at.saturating_since(now()));
        let first = match mail.recv_timeout(wait.map_or(pause, |wait| wait.min(pause)).into()) {
            Ok(first) => Some(first),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        for letter in first.into_iter().chain(mail.try_iter().take(LETTERS_MAX)) {
            match letter {
                Mail::Frame(from, bytes) => {
                    let out = &mut |output: Output<'_, _, _>| desk.take(output);
                    let handled = node.handle(now(), from, &bytes, out);
                    handled.map_err(|failure| data.note_failure(failure))?;
                }
                Mail::Client(client) => waiting.push_back(client),
                Mail::Operator(act) => {
                    let now = now();
                    if let Some(machine) = node.raft_mut() {
                        act(machine, now);
                    }
                }
                Mail::Stored => {}
                Mail::Stop => return Ok(()),
            }
        }
        // The first that is refused waits, and those behind it.
        while desk.refused.is_empty()
            && let Some(client) = waiting.pop_front()
        {
            let out = &mut |output: Output<'_, _, _>| desk.take(output);
            match &client {
                Client::Command(..) => node.execute(now(), client, out),
                Client::Read(..) => node.read(now(), client, out),
            }
        }
        if let Some(machine) = node.raft()
            && (machine.configuration_index() != looked_at || now() >= next_look)
        {
            // Before they are needed: the members that know them may be gone then.
            let members = machine.members().map(|seat| seat.identity.node);
            members.for_each(|member| desk.post.look_for(member));
            looked_at = machine.configuration_index();
            next_look = now().saturating_add(LOOK);
        }
        let busy = desk.post.busy();
        let out = &mut |output: Output<'_, _, _>| desk.take(output);
        let served = node.serve_ready(now(), Ready::Except(&busy), out);
        served.map_err(|failure| data.note_failure(failure))?;
        data.note_group(node.stored_group())?;
        for client in desk.refused.drain(..).rev() {
            waiting.push_front(client);
        }
    }
}

#[cfg(feature = "defmt")]
impl<S: State> defmt::Format for Member<S> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Member {{ has_failed: {}, .. }}",
            self.failure.get().is_some()
        );
    }
}
