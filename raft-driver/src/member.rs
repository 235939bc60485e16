//! The handle that [`tcp`](crate::tcp) and [`udp`](crate::udp) return, which is the older API for
//! servers. It runs a [`State`], whose commands are plain bytes, on the engine of [`server`].
//!
//! Each call is posted to the node's mailbox with a *slot*, a one-shot channel for its result. A
//! command first takes a *charge*: its share of the bounded memory for calls that are in flight.

#![allow(deprecated, reason = "this module defines the superseded type")]

mod bare;

use std::any::Any;
use std::io::{Error, Result};
use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::mpsc::channel;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clocks::Instant;

use crate::data::{Data, PROGRAM};
use crate::network::{Protocol, Setup};
use crate::protocol::Engine;
use crate::server::apply::applier::StateAccess;
use crate::server::calls::call::Slot;
use crate::server::channels::mailbox::{Mail, Request};
use crate::server::prelude::*;
use crate::server::replica::open::{Parts, ReplayedJournal, StartMode};
use crate::server::runtime::{self, Running};
use crate::server::storage::Storage;
use crate::server::{self, Events, Settings, Stop, Waiting};
use crate::{Machine, Outcome, State, Why};
use bare::Bare;

/// How long a command or read is retried while it cannot be accepted.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The settings of every `Member`. The log window has the same size as in release 2, so that the
/// log of that release fits.
const SETTINGS: Settings = Settings::new()
    .window_bytes(16 << 20)
    .snapshot_log_bytes_min(7 << 20);

/// A handle to a running node, which any number of threads can share. New programs use
/// [`server::Handle`], which has typed and async calls and says why one fails.
///
/// The node stops when the handle is dropped. It first lets commands in flight finish, and
/// transfers its leadership. When the drop returns, it has closed its journal, and freed its port
/// and its directory.
///
/// A call is tried again for ten seconds while no leader is known or too much is in flight.
#[deprecated(note = "use `server::Handle`")]
#[doc(alias = "handle")]
pub struct Member<S: State> {
    // Unwind safe, because a panic of the caller cannot leave the node half changed.
    node: AssertUnwindSafe<Running>,
    /// The reason for the stop, kept so that `failure` can return a reference to it.
    failure: OnceLock<Error>,
    state: PhantomData<fn() -> S>,
}

/// Maps the server's errors to outcomes, using only the reasons that this API has always had.
fn outcome<A>(result: std::result::Result<A, server::Error>) -> Outcome<A> {
    let why = match result {
        Ok(answer) => return Outcome::Done(answer),
        Err(error) if error.may_have_applied() => return Outcome::Unknown,
        Err(server::Error::TooLarge { bytes_max }) => Why::TooLarge {
            command_bytes_max: bytes_max,
        },
        Err(server::Error::Unavailable(Waiting::Bootstrap)) => Why::Alone,
        Err(
            server::Error::Unavailable(Waiting::Backlog | Waiting::Storage) | server::Error::Busy,
        ) => Why::Busy,
        // Trying again would not help.
        Err(server::Error::Unavailable(Waiting::Removed)) => Why::Stopped,
        Err(server::Error::Unavailable(_)) => Why::NoLeader,
        Err(_) => Why::Stopped,
    };
    Outcome::Not(why)
}

impl<S> Member<S>
where
    S: State + Clone + Send + 'static,
    S::Answer: Send + 'static,
{
    /// Starts a node from the data directory at `path`.
    pub(crate) fn start(setup: Setup, path: &Path) -> Result<Self> {
        let data = Data::open(path, PROGRAM, setup.id)?;
        let replayed = ReplayedJournal::read(
            Engine::small(),
            &Storage::new(data.folder.clone()),
            &SETTINGS,
        );
        let replayed = replayed.map_err(|error| data.within(error))?;
        // Only a new node is checked, because the list of a running cluster may still name members
        // that were replaced.
        if replayed.is_blank() {
            server::check_size(setup.listed.len())?;
        }

        let parts = Parts {
            id: setup.id,
            settings: Settings {
                // Over UDP a member may be a `Node` that holds fewer members.
                are_members_alike: matches!(setup.protocol, Protocol::Tcp),
                ..SETTINGS
            },
            // Only the ids of the seeds are needed here. The network has their addresses.
            listed: setup
                .seeds()
                .into_iter()
                .map(|seed| (seed, String::new()))
                .collect(),
            frame_bytes: setup.frame_bytes_max,
            mode: StartMode::Seeds,
            app: Box::new(Bare(S::default())),
            format: Bare::<S>::FORMAT,
        };
        Ok(Member {
            node: AssertUnwindSafe(runtime::start(data, replayed, parts, setup)?),
            failure: OnceLock::new(),
            state: PhantomData,
        })
    }

    /// Proposes a command, at any node, and waits for its outcome.
    #[doc(alias("propose", "client_write"))]
    pub fn execute(&self, command: &[u8]) -> Outcome<S::Answer> {
        let Some(charge) = self.node.shared.charge(command.len()) else {
            return Outcome::Not(Why::Busy);
        };
        let slot = Slot::new(Some(charge));
        let call = slot.call();
        let request = Request::Command(command.to_vec());
        self.node.shared.post(Mail::Call(request, slot, TIMEOUT));
        outcome(call.wait())
    }

    /// Like `execute`, but does not wait. `answer` is called exactly once, on one of the node's
    /// threads, and must be quick.
    ///
    /// Commands without an outcome may take 64 MiB, where each counts 256 bytes more than its
    /// length. Beyond that, the command is dropped, and `answer` gets [`Why::Busy`].
    pub fn submit(&self, command: &[u8], answer: impl FnOnce(Outcome<S::Answer>) + Send + 'static) {
        let Some(charge) = self.node.shared.charge(command.len()) else {
            // The refusal must not run on this thread: `answer` may submit again, or take a lock
            // that the caller holds. So it is posted as the callback of an empty request.
            let refuse = |result: std::result::Result<(), _>| {
                let has_stopped = matches!(result, Err(server::Error::Stopped(_)));
                answer(Outcome::Not(if has_stopped {
                    Why::Stopped
                } else {
                    Why::Busy
                }));
            };
            let slot = Slot::with_callback(None, Box::new(refuse));
            let no_op = Request::Operate(Box::new(|_, _| ()));
            return self.node.shared.post(Mail::Call(no_op, slot, TIMEOUT));
        };

        let slot = Slot::with_callback(Some(charge), Box::new(|result| answer(outcome(result))));
        let request = Request::Command(command.to_vec());
        self.node.shared.post(Mail::Call(request, slot, TIMEOUT));
    }

    /// A linearizable read: `look` sees every command that any member acknowledged before this
    /// call. Returns `None` if this node cannot confirm such a state. Commands wait while `look`
    /// runs.
    #[doc(alias = "ReadIndex")]
    pub fn read<R: Send + 'static>(
        &self,
        look: impl FnOnce(&S) -> R + Send + 'static,
    ) -> Option<R> {
        let slot = Slot::new(None);
        let call = slot.call();
        let result_slot = Arc::clone(&slot);
        let look = StateAccess::Read(Box::new(move |state| {
            result_slot.finish(Ok(state.downcast_ref().map(look)))
        }));
        let request = Request::Read(look);
        self.node.shared.post(Mail::Call(request, slot, TIMEOUT));
        call.wait().ok().flatten()
    }

    /// Runs an administrative call on the Raft state machine: to get its status, remove a member or
    /// transfer leadership. Returns `None` if the node is in no group yet, or has stopped. If the
    /// node is blocked for ten seconds, it also returns `None`, and `act` never runs.
    ///
    /// Do not call `compact`, or the `poll_` and `handle_` methods. They are the node's own, and
    /// calling them can lose data.
    #[doc(alias = "admin")]
    pub fn operate<R: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Machine, Instant) -> R + Send + 'static,
    ) -> Option<R> {
        // The slot only reports that the call has run. Its result comes through the channel.
        let (sender, receiver) = channel();
        let slot = Slot::<()>::new(None);
        let act = move |machine: &mut server::Machine, now| {
            // The server holds the protocol as a trait object, and a `Member`'s is a `Machine`.
            if let Some(raft) = (machine as &mut dyn Any).downcast_mut() {
                drop(sender.send(act(raft, now)));
            }
        };

        let call = slot.call();
        let request = Request::Operate(Box::new(act));
        self.node.shared.post(Mail::Call(request, slot, TIMEOUT));
        match call.wait() {
            // After `Unknown`, `act` has begun but is still running.
            Ok(()) | Err(server::Error::Unknown) => receiver.recv().ok(),
            Err(_) => None,
        }
    }

    /// Why the node has stopped, if it has, and what to do. A panic on one of its threads, such as
    /// one in [`State::apply`], is reported here too.
    pub fn failure(&self) -> Option<&Error> {
        let stop = self
            .node
            .shared
            .stop()
            .filter(|stop| *stop != Stop::Shutdown)?;
        Some(self.failure.get_or_init(|| stop.into()))
    }

    /// The node's status, including why it waits: for example because it was removed.
    pub fn status(&self) -> server::Status {
        self.node.shared.status()
    }

    /// A reader of the node's events.
    pub fn events(&self) -> Events {
        Events::new(&self.node.shared)
    }
}

/// Begins the shutdown. Dropping the field `node` then waits for it.
impl<S: State> Drop for Member<S> {
    fn drop(&mut self) {
        self.node.shared.post(Mail::Shutdown);
    }
}

#[cfg(feature = "defmt")]
impl<S: State> defmt::Format for Member<S> {
    fn format(&self, f: defmt::Formatter<'_>) {
        let has_failed = self.node.shared.stop().is_some();
        defmt::write!(f, "Member {{ has_failed: {}, .. }}", has_failed);
    }
}

#[cfg(test)]
mod tests;
