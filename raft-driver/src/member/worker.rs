//! The loop on the node's thread.

use std::collections::VecDeque;
use std::io::Result;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::time;
use std::vec::Vec;

use clocks::{Duration, Instant};
use raft_core::Ready;

use super::MEMBERS_MAX;
use super::mail::{Client, Mail};
use crate::data::Data;
use crate::network::{Inbound, Link as _, Network};
use crate::{Files, Node, Outcome, Output, Place, State, Threaded, Why};

/// How soon a refused client is tried again if nothing happens.
const PAUSE: Duration = Duration::from_millis(20);
const IDLE: Duration = Duration::from_secs(60);
/// The most mail that is read before the node is served.
const MAIL_MAX: usize = 256;

pub(super) type Driver<S, const F: usize> =
    Node<S, Threaded<S, Files>, Client<S>, Vec<u8>, Vec<Place<Client<S>>>, MEMBERS_MAX, F>;

/// Clients that the node has not taken yet. Reads have a queue of their own, so that they do not
/// wait behind commands that are refused.
struct Waiting<S: State> {
    reads: VecDeque<Client<S>>,
    commands: VecDeque<Client<S>>,
}

impl<S: State> Waiting<S> {
    const fn queue(&mut self, client: &Client<S>) -> &mut VecDeque<Client<S>> {
        match client {
            Client::Read(..) => &mut self.reads,
            Client::Command(..) => &mut self.commands,
        }
    }
}

/// Takes what the node gives out.
struct Desk<S: State> {
    network: Network,
    /// Clients that can be tried again.
    refused: Vec<Client<S>>,
}

impl<S: State> Desk<S> {
    fn take(&mut self, output: Output<'_, S, Client<S>>) {
        match output {
            Output::Send { to, bytes } => self.network.send(to, bytes),
            Output::Answer { client, outcome } => match (client, outcome) {
                (client, Outcome::Not(why)) if why.is_temporary() && client.may_retry() => {
                    self.refused.push(client);
                }
                (Client::Command(_, _, answer), outcome) => answer(outcome),
                (Client::Read(..), _) => {}
            },
            Output::Read { client, state, .. } => match client {
                client if state.is_none() && client.may_retry() => self.refused.push(client),
                Client::Read(_, look) => look(state),
                Client::Command(..) => {}
            },
            Output::Event(_) | Output::Overgrown => {}
        }
    }
}

pub(super) struct Worker<S: State, const F: usize> {
    node: Driver<S, F>,
    data: Data,
    desk: Desk<S>,
    waiting: Waiting<S>,
    mail: Receiver<Mail<S>>,
    inbound: Inbound,
    began: time::Instant,
}

impl<S: State + Clone + Send + 'static, const F: usize> Worker<S, F> {
    pub(super) fn new(
        node: Driver<S, F>,
        data: Data,
        network: Network,
        mail: Receiver<Mail<S>>,
    ) -> Self {
        let (reads, commands, refused) = (VecDeque::new(), VecDeque::new(), Vec::new());
        Worker {
            node,
            data,
            desk: Desk { network, refused },
            waiting: Waiting { reads, commands },
            mail,
            inbound: Inbound::default(),
            began: time::Instant::now(),
        }
    }

    fn now(&self) -> Instant {
        Instant::ZERO.saturating_add(self.began.elapsed().into())
    }

    /// Runs the node until it fails or its handle is dropped.
    pub(super) fn run(&mut self, is_dropped: &AtomicBool) -> Result<()> {
        let is_dropped = || is_dropped.load(Ordering::Relaxed);
        self.listen_for_members(is_dropped)?;
        while !is_dropped() {
            self.serve()?;
            self.read_mail()?;
            self.offer(|waiting| &mut waiting.reads);
            self.offer(|waiting| &mut waiting.commands);
        }
        Ok(())
    }

    /// Before a node creates a cluster, or goes on with one that it should not have created, the
    /// members of its real cluster get the time to dial it. Mail waits meanwhile.
    fn listen_for_members(&mut self, is_dropped: impl Fn() -> bool) -> Result<()> {
        let (network, was_displaced) = (&mut self.desk.network, self.data.was_displaced()?);
        let mut left = network.dial_time_max();
        while (was_displaced || network.may_bootstrap()) && !left.is_zero() {
            if is_dropped() {
                return Ok(());
            }
            let began = time::Instant::now();
            network.wait(PAUSE.into(), &mut self.inbound)?;
            if self.inbound.bytes() > 16 << 20 {
                self.inbound.clear();
            }
            // A stall of the process does not use up the time.
            left = left.saturating_sub(began.elapsed().min(PAUSE.into()));
            if let Some(stop) = network.stop() {
                return Err(self.data.note_stop(stop));
            }
        }
        match was_displaced {
            true => self.data.forget_displaced(),
            false => Ok(()),
        }
    }

    fn serve(&mut self) -> Result<()> {
        let now = self.now();
        self.desk.network.follow(now, self.node.raft())?;
        let members = self.node.raft().into_iter().flat_map(|raft| raft.members());
        let nodes = members.map(|seat| seat.identity.node);
        let busy: Vec<_> = nodes.filter(|it| self.desk.network.is_busy(*it)).collect();
        let out = &mut |output: Output<'_, _, _>| self.desk.take(output);
        let served = self.node.serve_ready(now, Ready::Except(&busy), out);
        served.map_err(|failure| self.data.note_failure(failure))?;
        if let Some(raft) = self.node.raft() {
            // It may have created the cluster just now.
            self.desk.network.follow(now, Some(raft))?;
        }
        self.requeue();
        self.data.note_group(self.node.stored_group())
    }

    /// Waits until there is mail or the node is due, and reads what is there.
    fn read_mail(&mut self) -> Result<()> {
        let is_idle = self.waiting.reads.is_empty() && self.waiting.commands.is_empty();
        let pause = if is_idle { IDLE } else { PAUSE };
        let due = self.node.poll_timeout();
        let wait = due.map_or(pause, |at| at.saturating_since(self.now()).min(pause));
        let wait = if self.inbound.is_empty() {
            wait
        } else {
            Duration::ZERO
        };
        self.desk.network.flush();
        self.desk.network.wait(wait.into(), &mut self.inbound)?;
        if let Some(stop) = self.desk.network.stop() {
            return Err(self.data.note_stop(stop));
        }
        let now = self.now();
        for (from, frame) in self.inbound.iter() {
            let out = &mut |output: Output<'_, _, _>| self.desk.take(output);
            let handled = self.node.handle(now, from, frame, out);
            handled.map_err(|failure| self.data.note_failure(failure))?;
        }
        self.inbound.clear();
        for _ in 0..MAIL_MAX {
            let Ok(mail) = self.mail.try_recv() else {
                return Ok(());
            };
            self.handle(mail);
        }
        self.desk.network.waker()();
        Ok(())
    }

    fn handle(&mut self, mail: Mail<S>) {
        let now = self.now();
        match mail {
            Mail::Client(client) => self.waiting.queue(&client).push_back(client),
            Mail::Operator(act) => {
                if let Some(machine) = self.node.raft_mut() {
                    act(machine, now);
                }
            }
        }
    }

    /// Gives the node the clients of one queue, until it refuses one.
    fn offer(&mut self, queue: fn(&mut Waiting<S>) -> &mut VecDeque<Client<S>>) {
        self.requeue();
        while self.desk.refused.is_empty()
            && let Some(client) = queue(&mut self.waiting).pop_front()
        {
            let now = self.now();
            let out = &mut |output: Output<'_, _, _>| self.desk.take(output);
            match &client {
                Client::Command(..) => self.node.execute(now, client, out),
                Client::Read(..) => self.node.read(now, client, out),
            }
        }
    }

    /// Puts refused clients back at the front of their queues.
    fn requeue(&mut self) {
        for client in self.desk.refused.drain(..).rev() {
            self.waiting.queue(&client).push_front(client);
        }
    }

    /// Frees the port, and refuses the clients that the node has not taken. A failure to close
    /// the journal is logged only if the node has not failed.
    pub(super) fn finish(mut self, has_failed: bool) {
        self.requeue();
        drop(self.desk);
        if !has_failed && let Err(failure) = self.node.close() {
            let error = self.data.note_failure(failure);
            tracing::warn!("the journal was not closed: {error}");
        }
        let unread = self.mail.try_iter().filter_map(|mail| match mail {
            Mail::Client(client) => Some(client),
            Mail::Operator(_) => None,
        });
        let mut clients = self.waiting.reads;
        clients.extend(self.waiting.commands.into_iter().chain(unread));
        drop(self.mail);
        for client in clients {
            client.refuse(Why::Stopped);
        }
    }
}
