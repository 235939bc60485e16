//! A node on files, with a thread of its own that any number of threads use.

mod mail;
mod worker;

use std::any::Any;
use std::boxed::Box;
use std::io::{Error, Result};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::string::String;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time;
use std::vec::Vec;

use clocks::{Duration, Instant};
use raft_core::{Config, Raft};

use crate::data::Data;
use crate::network::{Network, Setup};
use crate::{Files, Node, Origin, Outcome, Place, State, Threaded, Why};
use mail::{Budget, COMMANDS_BYTES_MAX, Client, Mail};
use worker::Worker;

/// The most members of a group.
const MEMBERS_MAX: usize = 7;
const WINDOW_BYTES: usize = 16 << 20;
const CLIENTS_MAX: usize = 4096;
/// For so long a command or a read is tried again that cannot be taken now.
const PATIENCE: time::Duration = time::Duration::from_secs(10);

/// The Raft state machine inside a [`Member`].
pub type Machine = Raft<Vec<u8>, MEMBERS_MAX>;

/// A handle to a running node, which any number of threads can share. The node stops when the
/// handle is dropped: by then it has closed its journal, and freed its port and its directory.
///
/// What cannot be taken now, because no leader is known or because too much is under way, is tried again for ten seconds.
#[doc(alias = "handle")]
pub struct Member<S: State> {
    mail: Sender<Mail<S>>,
    wake: Wake,
    thread: Option<JoinHandle<()>>,
    commands: Budget,
    shared: Arc<Shared>,
}

// A panic cannot leave the waker half changed.
type Wake = AssertUnwindSafe<Arc<dyn Fn() + Send + Sync>>;

/// What a handle shares with the node's thread.
#[derive(Default)]
struct Shared {
    failure: OnceLock<Error>,
    is_dropped: AtomicBool,
}

impl<S> Member<S>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    /// Starts a node whose frames have up to `F` bytes.
    pub(crate) fn start<const F: usize>(setup: Setup, path: &Path) -> Result<Self> {
        let (mail, letters) = channel();
        let waker = Arc::new(OnceLock::<Wake>::new());
        let later = Arc::clone(&waker);
        let mut data = Data::open(path, setup.id)?;
        let files = Files::within(data.folder.clone());
        let disk = Threaded::new(files, move || {
            later.get().into_iter().for_each(|wake| (wake.0)())
        });
        let settings = Config::builder(setup.id)
            .election_timeout(Duration::from_millis(500), Duration::from_millis(1000))
            .heartbeat_interval(Duration::from_millis(100));
        let places = (0..CLIENTS_MAX).map(|_| Place::default()).collect();
        let memory = (std::vec![0; WINDOW_BYTES], places);
        // The group id and the incarnation are drawn from it.
        let seed = node_io::random()?;
        let seeds = setup.seeds();
        let origin = Origin::Seeds(&seeds);
        let node = Node::start(settings, origin, disk, memory, seed, Instant::ZERO);
        let node = node.map_err(|failure| data.note_failure(failure))?;
        data.note_group(node.stored_group())?;

        let network = Network::open(setup, &data)?;
        let wake = AssertUnwindSafe(network.waker());
        waker.get_or_init(|| AssertUnwindSafe(network.waker()));
        let mut worker = Worker::<S, F>::new(node, data, network, letters);
        let shared = Arc::new(Shared::default());
        let told = Arc::clone(&shared);
        let thread = thread::Builder::new().spawn(move || {
            // After a panic the node is only dropped, and its state is not looked at again.
            let work = AssertUnwindSafe(|| worker.run(&told.is_dropped));
            if let Err(error) = catch_unwind(work).unwrap_or_else(|panic| Err(panicked(&*panic))) {
                tracing::error!("the node has stopped: {error}");
                // Before any client is answered or dropped, so that its caller finds it.
                let _ = told.failure.set(error);
            }
            worker.finish(told.failure.get().is_some());
        })?;
        Ok(Member {
            mail,
            wake,
            thread: Some(thread),
            commands: Budget::new(COMMANDS_BYTES_MAX),
            shared,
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
    ///
    /// Commands without an outcome may take 64 MiB, where each counts 256 bytes more than its
    /// length. Beyond that, `answer` is called at once on the caller's thread, with [`Why::Busy`].
    pub fn submit(&self, command: &[u8], answer: impl FnOnce(Outcome<S::Answer>) + Send + 'static) {
        let Some(command) = self.commands.charge(command) else {
            return answer(Outcome::Not(Why::Busy));
        };
        let until = time::Instant::now() + PATIENCE;
        self.send(Client::Command(command, until, Box::new(answer)));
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
        (self.wake.0)();
        result.recv().ok()
    }

    /// Why the node has stopped, if it has, and what to do. A panic on the node's thread, such as
    /// one in [`State::apply`], is reported here too.
    pub fn failure(&self) -> Option<&Error> {
        self.shared.failure.get()
    }

    fn send(&self, client: Client<S>) {
        if let Err(refused) = self.mail.send(Mail::Client(client))
            && let Mail::Client(client) = refused.0
        {
            client.refuse(Why::Stopped);
        }
        (self.wake.0)();
    }
}

impl<S: State> Drop for Member<S> {
    fn drop(&mut self) {
        self.shared.is_dropped.store(true, Ordering::Relaxed);
        (self.wake.0)();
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

#[cfg(feature = "defmt")]
impl<S: State> defmt::Format for Member<S> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Member {{ has_failed: {}, .. }}",
            self.shared.failure.get().is_some()
        );
    }
}
