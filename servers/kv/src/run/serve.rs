//! Serves one request of a client: parses it, checks it, and dispatches it.
//!
//! A command that concerns only this node or this connection is answered at once. Writes and
//! linearizable reads go to the engine, which puts the reply into the client's outbox later. A
//! request that cannot be taken now stays in the connection's buffer, and [`Served`] says when to
//! try it again.
//!
//! The *engine* is the node's Raft or Paxos replica, and a *turn* is one pass of it over all due
//! work. The *outbox* is the client's ordered reply buffer. `connection` calls `Service::serve` for
//! each request. The submodules enforce budgets (`admit`, `excess`), decide where a request is
//! served (`route`, `forward`), and serve the commands that have more than one step.

mod admit;
mod excess;
mod forward;
mod inspect;
mod route;
mod script;
mod subscribe;
mod transaction;

use std::rc::Rc;

use crate::base::outbox::{Cause, Outbox};
use crate::base::watch::wall_clock;
use crate::io::clients::Client;
use crate::io::session::{ClientSession, Consistency, Next};
use crate::replicate::blocking::{Blocked, Pop, Request};
use crate::replicate::common::LOADING;
use crate::replicate::replica::{Replica, Taken};
use crate::run::forward::Forwarder;
use crate::run::node::Node;
use crate::run::routing::Routing;
use crate::run::sentinel;
use crate::run::shard::operate;
use crate::run::wait::{Wait, replicas_with};
use crate::state::answer::{self, PendingRead};
use crate::state::command::{
    self, Client as ClientCommand, Command, PubSub, Read, Script as ScriptCommand, Session,
    Transaction, Write, table,
};
use crate::state::types::stream::Following;
use resp::Protocol;
use resp::decode::Args;
use resp::encode::Encoder;

/// The result of an attempt to serve a request.
pub(crate) enum Served {
    /// The request is answered, or will be.
    Yes(Next),
    /// There is no room for the request now. Try it again after a turn of the engine.
    NoRoom,
    /// This node has to catch up first. Try the request again when it has applied more.
    Behind,
    /// The client waits for entries of streams, or for an item to pop.
    Blocked(Box<Blocked>),
    /// The client waits for followers.
    Waiting(Wait),
    /// Earlier replies come first. Try the request again when one is known, or has been sent.
    Later,
}

/// The request is taken, and the connection goes on with the next.
const PROCEED: Served = Served::Yes(Next::Continue);

/// The error for a command on keys after a refused `SELECT`.
const NO_DATABASE: &str = "ERR SELECT is not allowed in cluster mode, and this connection has \
                           tried it: only database 0 exists, so use that or send SELECT 0";

/// One client's state and the node's, borrowed for as long as it takes to serve a request.
pub(crate) struct Service<'a> {
    pub(crate) engine: &'a mut dyn Replica,
    pub(crate) node: &'a Node,
    pub(crate) routing: &'a Routing,
    pub(crate) session: &'a mut ClientSession,
    pub(crate) outbox: &'a Rc<Outbox>,
    pub(crate) client: &'a Client,
    /// The name of the command that was served last.
    pub(crate) latest_command: &'static str,
}

impl Service<'_> {
    /// Serves a request. `args` are its decoded arguments, and `request` its bytes. `forwarder` is
    /// present if the node runs with `--forward`.
    pub(crate) fn serve(
        &mut self,
        args: Args<'_>,
        request: &[u8],
        mut forwarder: Option<&mut Forwarder>,
    ) -> Served {
        // The fallback is a copy of the previous request, kept to be forwarded if this node loses
        // its leadership. It is valid only while that request is the client's latest.
        if let Some(forwarder) = &mut forwarder {
            forwarder.fallback = None;
        }
        if args.is_empty() {
            return PROCEED;
        }
        // Clients have used this turn's budget, and must not keep the peers waiting.
        if self.node.backlog.is_turn_over() {
            return self.pause();
        }

        let specification = match command::find(args) {
            Ok(specification) => specification,
            Err(error) => return self.refuse(&error.to_string()),
        };
        self.latest_command = specification.name;
        let command = match specification.parse_request(args) {
            Ok(command) => command,
            Err(error) => {
                if specification.name == "select" {
                    self.session.lose_database();
                }
                return self.refuse(&error.to_string());
            }
        };

        if !self.session.is_authenticated() && !matches!(command, Command::Session(_)) {
            return self.reply(ClientSession::refuse);
        }
        if self.session.lacks_database() && self.needs_database(&command) {
            return self.refuse(NO_DATABASE);
        }
        if let Some(text) = admit::length_error(&command, args, request) {
            return self.refuse(&text);
        }
        if self.client.is_subscriber()
            && self.session.protocol() == Protocol::Resp2
            && let Some(served) = self.restrict_subscriber(&command)
        {
            return served;
        }

        // Decide where the request is served: at another shard, at the leader, or here.
        if self.is_misdirected(&command) {
            return self.redirect(None);
        }
        self.note_needs(&command);
        if let Some(served) = self.route(specification, args, &command) {
            return served;
        }
        if let Some(forwarder) = forwarder.filter(|_| self.forwards())
            && let Some(served) = self.forward(forwarder, &command, request)
        {
            return served;
        }

        match command {
            // As in Redis, `UNWATCH` after `MULTI` is queued like an ordinary command, while `QUIT`
            // and `RESET` are not.
            Command::Transaction(command)
                if command != Transaction::Unwatch || self.session.transaction.queue.is_none() =>
            {
                self.transact(command)
            }
            Command::Session(Session::Quit | Session::Reset) => self.answer_now(&command),
            command if self.session.transaction.queue.is_some() => self.queue(&command, request),
            // A local read on a node that still lacks its data does not block. It gets `LOADING`
            // from the ordinary read below.
            Command::Read(Read::Follow(follow, Some(block)))
                if !self.is_local() || !self.engine.common().may_lack_data() =>
            {
                let following = Rc::new(Following::new(&follow));
                self.block(
                    Request::Follow(following, self.session.consistency()),
                    block,
                )
            }
            Command::Write(Write::ReadGroup(_, Some(block))) => {
                let request = Request::ReadGroup(args.to_owned(), self.node.demands.clone());
                self.block(request, block)
            }
            Command::Write(Write::Blocking(key, change, block)) => {
                let pop = Pop::new(args, key, &change, &self.node.demands);
                self.block(Request::Pop(pop), block)
            }
            Command::Write(write) => self.write(&write),
            Command::Read(read) => self.read(&read, args),
            Command::Script(ScriptCommand::Run(call)) => self.run_script(&call, request),
            Command::Script(_) => {
                self.node.scripts.borrow().begin();
                self.answer_now(&command)
            }
            Command::PubSub(PubSub::Subscribe(kind, names)) => self.subscribe(kind, names),
            Command::PubSub(PubSub::Unsubscribe(kind, names)) => self.unsubscribe(kind, names),
            // `WAIT` covers the client's earlier writes, so these have to commit first.
            Command::Wait(..) if self.outbox.waiting() > 0 => Served::Later,
            Command::Wait(..) if !self.engine.leads() => self.redirect(None),
            Command::Wait(replicas, block) => {
                Served::Waiting(Wait::new(replicas, block, self.engine))
            }
            Command::Raft(command) => {
                let protocol = self.session.protocol();
                self.engine.operate_guarded(&command, self.outbox, protocol);
                PROCEED
            }
            Command::Shard(command) => {
                let protocol = self.session.protocol();
                operate::handle(
                    self.node,
                    self.engine,
                    (command, args),
                    self.outbox,
                    protocol,
                );
                PROCEED
            }
            command => self.answer_now(&command),
        }
    }

    /// Answers the request with a reply that is known now.
    fn reply(&self, reply: impl FnOnce(&mut Encoder<'_>)) -> Served {
        self.outbox.answer(self.session.protocol(), reply);
        PROCEED
    }

    /// Whether a command is refused after a refused `SELECT`. That includes a queued `SELECT 0`,
    /// because a transaction may run on another connection, at the leader.
    fn needs_database(&self, command: &Command<'_>) -> bool {
        let is_queued = self.session.transaction.queue.is_some();
        command.needs_database() || (is_queued && *command == Command::Session(Session::Select))
    }

    /// Whether the client has sent `READONLY`, which allows stale reads from this node.
    fn is_local(&self) -> bool {
        self.session.consistency() == Consistency::Local
    }

    /// Answers with an error, and leaves an open transaction as it is.
    fn error(&self, text: &str) -> Served {
        self.reply(|encoder| encoder.error(text))
    }

    /// Answers with an error, which also aborts an open transaction.
    fn refuse(&mut self, text: &str) -> Served {
        self.session.transaction.refuse();
        self.error(text)
    }

    /// Answers with a redirection to the leader, which also aborts an open transaction.
    fn redirect(&mut self, key: Option<&[u8]>) -> Served {
        self.session.transaction.refuse();
        self.engine
            .redirect(key, self.outbox, self.session.protocol());
        PROCEED
    }

    /// Submits a write to the engine, through admission control.
    fn write(&mut self, write: &Write<'_>) -> Served {
        let reply = self.engine.hub().reply_to(write);
        served(self.admission().write(write, reply))
    }

    /// Submits a linearizable read to the engine, or answers it from this node's possibly stale
    /// state after `READONLY`.
    fn read(&mut self, read: &Read<'_>, args: Args<'_>) -> Served {
        let engine = &*self.engine;
        let key = read.first_key();
        // A follower answers a read without a key itself, because a redirection needs a slot.
        if !self.is_local() && (key.is_some() || engine.leads()) {
            let question = PendingRead::One(args.to_owned());
            served(self.admission().read(question, key))
        } else if engine.lacks_data() {
            self.error(LOADING)
        } else {
            self.reply(|encoder| answer::read(engine.store(), read, engine.time(), encoder))
        }
    }

    /// Answers a command that needs no consensus, or refuses it if it exceeds its budget.
    fn answer_now(&mut self, command: &Command<'_>) -> Served {
        let budget = self.outbox.budget();
        let mut reply = Vec::new();
        // `left` becomes `None` if the command exceeds the budget.
        let mut left = Some(budget);
        let next = self.answer_within(&mut left, command, &mut reply);
        self.reply(|encoder| match left {
            Some(_) => encoder.encoded(&reply),
            None => encoder.error(Cause::Read.refusal(budget)),
        });
        Served::Yes(next)
    }

    /// Encodes the reply to a command that concerns only this node or this connection. Returns
    /// whether the connection continues or closes.
    fn answer(&mut self, command: &Command<'_>, encoder: &mut Encoder<'_>) -> Next {
        let engine = &*self.engine;
        match command {
            Command::Session(command) => {
                let mut out = Vec::new();
                let next = self
                    .session
                    .answer(command, self.node.password.as_ref(), &mut out);
                encoder.encoded(&out);
                if *command == Session::Reset {
                    self.client.subscriber.take();
                }
                if command.is_about_names() {
                    self.client.rename(self.session);
                }
                return next;
            }
            Command::Cluster(question) => self.answer_cluster(question, encoder),
            Command::Describe(question) => table::answer(question, encoder),
            Command::Info(sections) => {
                encoder.text(&engine.facts().text(*sections, &self.node.usage(engine)))
            }
            Command::Client(command) => return self.answer_client(command, encoder),
            Command::Role => engine.raft_facts().encode_role(encoder),
            Command::Sentinel(question) => {
                sentinel::answer(question, &self.routing.sentinel_name, engine, encoder);
            }
            // Only a `WAIT` inside a transaction gets here, and it does not block.
            Command::Wait(..) => {
                let facts = engine.raft_facts();
                encoder.count(replicas_with(facts.commit, &facts));
            }
            Command::Time => {
                let now = wall_clock();
                encoder.array(2);
                encoder.bulk(now.as_secs().to_string().as_bytes());
                encoder.bulk(now.subsec_micros().to_string().as_bytes());
            }
            Command::ConfigGet(names) => self.answer_settings(*names, encoder),
            Command::SlowLog(command) => engine.slow_log().answer(*command, encoder),
            Command::SetMaxMemory(bytes) => {
                self.node.limit_memory(engine, Some(*bytes));
                encoder.ok();
            }
            Command::SetNotifications(selected) => {
                engine.hub().set_notifications(*selected);
                encoder.ok();
            }
            // A queued `UNWATCH`.
            Command::Transaction(_) => encoder.ok(),
            Command::Script(command) => self.answer_script(command, encoder),
            Command::PubSub(question) => engine.hub().answer(question, encoder),
            // These are answered elsewhere.
            Command::Write(_) | Command::Read(_) | Command::Raft(_) | Command::Shard(_) => {}
        }
        Next::Continue
    }

    /// Answers `CLIENT INFO`, `CLIENT LIST` and `CLIENT KILL`.
    fn answer_client(&mut self, command: &ClientCommand<'_>, encoder: &mut Encoder<'_>) -> Next {
        let name = match command {
            ClientCommand::Info => "client|info",
            ClientCommand::List(_) => "client|list",
            ClientCommand::KillOne(_) | ClientCommand::Kill(_) => "client|kill",
        };
        // The client's own line in the reply must show this command.
        self.client.note(name, self.session);
        match command {
            ClientCommand::Info => {
                let mut line = String::new();
                self.client.describe(&mut line);
                encoder.text(&line);
            }
            ClientCommand::List(selection) => {
                encoder.text(&self.node.clients.list(selection, self.client));
            }
            ClientCommand::KillOne(selection) => {
                match self.node.clients.kill(selection, self.client) {
                    0 => encoder.error("ERR No such client"),
                    _ => encoder.ok(),
                }
            }
            ClientCommand::Kill(selection) => {
                encoder.count(self.node.clients.kill(selection, self.client));
            }
        }

        // The client may have killed its own connection.
        if self.client.is_killed() {
            Next::Close
        } else {
            Next::Continue
        }
    }
}

/// Translates the engine's response to a read or write.
fn served(taken: Taken) -> Served {
    match taken {
        Taken::Yes => PROCEED,
        Taken::NoRoom => Served::NoRoom,
    }
}
