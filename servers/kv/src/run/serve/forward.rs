//! Decides which requests go to the leader, on a node that runs with `--forward`.
//!
//! A transaction is queued here and forwarded as a whole at `EXEC`, so it survives a change of
//! leader unless it watches keys. A connection never has requests in flight both here and at the
//! leader, because they could overtake each other.
//!
//! `Service::serve` calls `forward` before it dispatches a command, and the client's `Forwarder`
//! sends the requests. A *forwarder's session* is the other end: a connection that another node has
//! opened to forward for one of its clients. A client's consistency is `Local` after `READONLY`,
//! and otherwise `Linearizable`.

use super::{PROCEED, Served, Service};
use crate::base::watch::Instant;
use crate::io::session::Consistency;
use crate::run::forward::{Forwarder, Kind, Request, Watch};
use crate::state::command::{Block, Command, Read, Script, Session, Transaction, Write};

/// Returns the command's `Kind`, which decides whether it may be sent again after a failure. `None`
/// if the command does not need the leader.
fn classify(command: &Command<'_>, consistency: Consistency) -> Option<Kind> {
    let read = match command {
        Command::Write(Write::Blocking(..)) => return Some(Kind::Pop),
        Command::Write(_) => return Some(Kind::Write),
        Command::Script(Script::Run(call)) if !call.is_read_only => return Some(Kind::Write),
        Command::Script(Script::Load(_) | Script::Exist(_) | Script::Flush) | Command::Wait(..) => {
            return Some(Kind::Read);
        }
        Command::Read(Read::Follow(follow, Some(_)))
            if follow.ids.iter().any(|id| matches!(id, b"$" | b"+")) =>
        {
            Kind::Tail
        }
        Command::Read(_) | Command::Script(Script::Run(_)) => Kind::Read,
        Command::Transaction(Transaction::Watch(_)) => Kind::Watch,
        _ => return None,
    };
    // After `READONLY`, the client's reads and watches stay on this node.
    (consistency == Consistency::Linearizable).then_some(read)
}

/// Whether a command concerns the state of its connection, or the notifications that it gets. In a
/// forwarded transaction it would act on this node's connection to the leader, or on the leader.
fn concerns_connection(command: &Command<'_>) -> bool {
    use Session::{Id, Name, ReadOnly, ReadWrite, SetLibrary, SetLibraryVersion, SetName};
    match command {
        Command::Session(command) => matches!(
            command,
            ReadOnly | ReadWrite | Id | Name | SetName(_) | SetLibrary(_) | SetLibraryVersion(_)
        ),
        command => matches!(command, Command::Client(_) | Command::SetNotifications(_)),
    }
}

/// How long a command may block. `None` if it never does.
fn block_time(command: &Command<'_>) -> Option<Block> {
    match *command {
        Command::Read(Read::Follow(_, block)) | Command::Write(Write::ReadGroup(_, block)) => block,
        Command::Wait(_, block) | Command::Write(Write::Blocking(_, _, block)) => Some(block),
        _ => None,
    }
}

impl Service<'_> {
    /// Whether this client's requests go to the leader instead of being redirected.
    pub(super) fn forwards(&self) -> bool {
        self.routing.forward.is_some() && !self.session.is_forwarder()
    }

    /// Whether another node has forwarded a request here that only the leader may answer, although
    /// a follower answers it for its own clients.
    pub(super) fn is_misdirected(&self, command: &Command<'_>) -> bool {
        self.session.is_forwarder()
            && !self.engine.leads()
            && classify(command, Consistency::Linearizable).is_some()
    }

    /// Records whether the client needs the leader, and whether it can follow `MOVED`. After a
    /// change of leader, `routing` disconnects the clients that need the leader and cannot follow.
    pub(super) fn note_needs(&self, command: &Command<'_>) {
        match command {
            Command::Cluster(_) | Command::Session(Session::ReadOnly) => {
                self.client.knows_clusters.set(true)
            }
            Command::Read(read) if read.first_key().is_none() => {}
            Command::Read(_)
            | Command::Write(_)
            | Command::Script(Script::Run(_))
            | Command::Transaction(Transaction::Watch(_)) => self.client.needs_leader.set(true),
            _ => {}
        }
    }

    /// Forwards a request, or makes it wait for earlier ones. `None` if this node is to serve it.
    pub(super) fn forward(
        &mut self,
        forwarder: &mut Forwarder,
        command: &Command<'_>,
        bytes: &[u8],
    ) -> Option<Served> {
        let is_watching = forwarder.watch() != Watch::None;
        // The second value says whether a transaction is open.
        match (command, self.session.transaction.queue.is_some()) {
            (Command::Transaction(Transaction::Exec), true) => self.forward_transaction(forwarder),
            // These end the watch at the leader, and are then served here as well.
            (Command::Transaction(Transaction::Discard), true)
            | (Command::Transaction(Transaction::Unwatch), false)
            | (Command::Session(Session::Reset), _)
                if is_watching =>
            {
                if !forwarder.is_idle() {
                    return Some(Served::Later);
                }
                forwarder.unwatch();
                None
            }
            (_, true) if concerns_connection(command) => {
                Some(self.refuse("ERR Command not allowed inside a transaction"))
            }
            // The commands of an open transaction are queued here.
            (_, true) => None,
            (_, false) => {
                // A stale read would defeat the leader's watch.
                let consistency = if is_watching {
                    Consistency::Linearizable
                } else {
                    self.session.consistency()
                };
                self.forward_one(forwarder, command, classify(command, consistency)?, bytes)
            }
        }
    }

    /// Whether the next request has to wait, because earlier ones are in flight on the other path:
    /// forwarded ones if this node leads, and local ones if it does not.
    fn must_drain(&self, forwarder: &Forwarder) -> bool {
        if self.engine.leads() {
            !forwarder.is_idle()
        } else {
            forwarder.is_idle() && self.outbox.waiting() > 0
        }
    }

    /// Forwards a request outside a transaction. `None` if this node leads, and serves it itself.
    fn forward_one(
        &mut self,
        forwarder: &mut Forwarder,
        command: &Command<'_>,
        kind: Kind,
        bytes: &[u8],
    ) -> Option<Served> {
        if self.must_drain(forwarder) {
            return Some(Served::Later);
        }

        let protocol = self.session.protocol();
        let block = block_time(command);
        let request = || {
            let mut request = Request::new(bytes.to_vec(), kind, protocol);
            request.is_blocking = block.is_some();
            if let Some(Block::For(time)) = block {
                request.deadline = Instant::now().checked_add(time);
            }
            request
        };

        // If the leadership ends before the reply, the request can still be forwarded, but only if
        // no other reply is ahead of its refusal in the outbox.
        if self.engine.leads() {
            let load = self.outbox.load();
            let is_alone = load.waiting + load.unread == 0;
            if is_alone && matches!(command, Command::Read(_) | Command::Write(_)) {
                forwarder.fallback = Some(request());
            }
            // A blocking request is likely to see the leadership end, so it waits until it can have
            // a fallback.
            return (block.is_some() && !is_alone).then_some(Served::Later);
        }

        forwarder.push(match command {
            Command::Script(Script::Run(_)) => {
                Request::script(bytes, kind, protocol, forwarder.watch())
            }
            // After `READONLY` this node runs `EVALSHA_RO`, and needs the script too.
            Command::Script(_) if self.is_local() => {
                if !self.node.effort.has_time() {
                    return Some(Served::NoRoom);
                }
                self.node.scripts.borrow().begin();
                self.answer_within(&mut Some(self.outbox.budget()), command, &mut Vec::new());
                request()
            }
            _ => request(),
        });
        Some(PROCEED)
    }

    /// Forwards the queued transaction at `EXEC`. `None` if this node is to serve it.
    fn forward_transaction(&mut self, forwarder: &mut Forwarder) -> Option<Served> {
        let watch = forwarder.watch();
        // Wait for the replies to `WATCH`, because they decide whether the transaction may run.
        if self.must_drain(forwarder) || (watch != Watch::None && !forwarder.is_idle()) {
            return Some(Served::Later);
        }

        let transaction = &self.session.transaction;
        let queue = transaction.queue.as_ref()?;
        let watches_here = transaction.watching.count() > 0;
        let may_write = queue.is_speculative || !queue.draft.is_empty();
        let runs_here = self.engine.leads() || (self.is_local() && (watches_here || !may_write));

        // This node answers a transaction that is already aborted, and one that it can run itself
        // unless the leader holds a watch for it.
        if queue.is_refused || (runs_here && watch == Watch::None) {
            forwarder.unwatch();
            return None;
        }

        // A watch guards the transaction only on the connection where the transaction runs.
        let kind = match watch {
            _ if watches_here || self.engine.leads() => None,
            Watch::Asked | Watch::Lost => None,
            Watch::Held => Some(Kind::Guarded),
            Watch::None if may_write => Some(Kind::Write),
            Watch::None => Some(Kind::Read),
        };
        if let Some(kind) = kind {
            let count = queue.plan.len();
            let protocol = self.session.protocol();
            forwarder.execute(Request::transaction(&queue.requests, count, kind, protocol));
        } else {
            // The watch is lost, or was set at another node, so `EXEC` fails as if a key had
            // changed.
            forwarder.unwatch();
            self.reply(|encoder| encoder.null_array());
        }

        self.session.transaction = Default::default();
        Some(PROCEED)
    }
}
