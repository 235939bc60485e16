//! Serves requests one after the other: each is answered at once, or as soon as the engine knows the answer.

mod admit;
mod forward;
mod inspect;
mod route;
mod script;
mod subscribe;

use std::rc::Rc;

use crate::base::backlog::KEPT_BYTES_MAX;
use crate::base::budget::{EXCEEDED, STEPS_MAX};
use crate::base::outbox::{Cause, Job, Outbox};
use crate::base::watch::wall_clock;
use crate::io::clients::Client;
use crate::io::session::{ClientSession, Consistency, Next};
use crate::replicate::blocking::Blocked;
use crate::replicate::common::LOADING;
use crate::replicate::gate;
use crate::replicate::replica::{Replica, Taken};
use crate::run::forward::Forwarder;
use crate::run::node::Node;
use crate::run::routing::Routing;
use crate::run::sentinel;
use crate::run::shard::operate;
use crate::run::wait::{Wait, replicas_with};
use crate::state::answer::{self, Inquiry, Reply};
use crate::state::command::{
    self, Client as ClientCommand, Command, PubSub, Read, Script as ScriptCommand, Session,
    Transaction, Write, table,
};
use crate::state::store::STRING_BYTES_MAX;
use crate::state::transaction::{QUEUED_BYTES_MAX, Queue, WATCHED_MAX};
use hashring::handoff::Access;
use resp::Protocol;
use resp::decode::Args;
use resp::encode::Encoder;

/// What became of a request.
pub(crate) enum Served {
    /// It is answered, or will be.
    Yes(Next),
    /// There is no room for it now: hand it over again later.
    NoRoom,
    /// This node has to catch up first: hand it over again then.
    Behind,
    /// The client waits for entries of streams, or for an item to pop.
    Blocked(Box<Blocked>),
    /// The client waits for followers.
    Waiting(Wait),
    /// Earlier replies come first: hand it over again when one is known, or has left.
    Later,
}

const PROCEED: Served = Served::Yes(Next::Continue);

/// A client, and all that it takes to serve it.
pub(crate) struct Service<'a> {
    pub(crate) engine: &'a mut dyn Replica,
    pub(crate) node: &'a Node,
    pub(crate) routing: &'a Routing,
    pub(crate) session: &'a mut ClientSession,
    pub(crate) outbox: &'a Rc<Outbox>,
    pub(crate) client: &'a Client,
    /// The name of the command that was served last.
    pub(crate) latest: &'static str,
}

impl Service<'_> {
    /// Serves a request, which came as these bytes.
    pub(crate) fn serve(
        &mut self,
        args: Args<'_>,
        request: &[u8],
        mut forwarder: Option<&mut Forwarder>,
    ) -> Served {
        if let Some(forwarder) = &mut forwarder {
            forwarder.set_fallback(None);
        }
        if args.is_empty() {
            return PROCEED;
        }
        if self.node.backlog.is_turn_over() {
            return self.pause();
        }
        let row = match command::find(args) {
            Ok(row) => row,
            Err(error) => return self.refuse(&error.to_string()),
        };
        self.latest = row.name;
        let command = match row.understand(args) {
            Ok(command) => command,
            Err(error) => return self.refuse(&error.to_string()),
        };
        if !self.session.is_authenticated() && !matches!(command, Command::Session(_)) {
            return self.tell(ClientSession::refuse);
        }
        if let Some(text) = admit::excess(&command, args, request) {
            return self.refuse(&text);
        }
        if self.client.is_subscriber()
            && self.session.protocol() == Protocol::Resp2
            && let Some(served) = self.restrict(&command)
        {
            return served;
        }
        if self.is_misdirected(&command) {
            return self.redirect(None);
        }
        self.note_needs(&command);
        if let Some(served) = self.route(row, args, &command) {
            return served;
        }
        if let Some(forwarder) = forwarder.filter(|_| self.forwards())
            && let Some(served) = self.forward(forwarder, &command, request)
        {
            return served;
        }
        match command {
            Command::Transaction(command)
                if command != Transaction::Unwatch || self.session.transaction.queue.is_none() =>
            {
                self.transact(command)
            }
            Command::Session(Session::Quit | Session::Reset) => self.answer_now(&command),
            command if self.session.transaction.queue.is_some() => self.queue(&command, request),
            Command::Read(Read::Follow(follow, Some(block)))
                if self.session.consistency() != Consistency::Local
                    || !self.engine.common().is_unfilled() =>
            {
                self.block(Blocked::follow(&follow, block, self.session))
            }
            Command::Write(Write::ReadGroup(_, Some(block))) => {
                let blocked = Blocked::read_group(args, block, self.session, &self.node.demands);
                self.block(blocked)
            }
            Command::Write(Write::Blocking(key, change, block)) => {
                let (session, demands) = (&*self.session, &self.node.demands);
                self.block(Blocked::pop(args, (key, change), block, session, demands))
            }
            Command::Write(write) => self.write(&write),
            Command::Read(read) => self.read(&read, args),
            Command::Script(ScriptCommand::Run(call)) => self.run_script(&call, request),
            Command::Script(_) => {
                self.node.scripts.borrow().begin();
                self.answer_now(&command)
            }
            Command::PubSub(PubSub::Subscribe(audience, names)) => self.subscribe(audience, names),
            Command::PubSub(PubSub::Unsubscribe(audience, names)) => {
                self.unsubscribe(audience, names)
            }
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
                operate::take(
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

    fn tell(&self, reply: impl FnOnce(&mut Encoder<'_>)) -> Served {
        self.outbox.answer(self.session.protocol(), reply);
        PROCEED
    }

    /// Answers with an error, after which an open transaction cannot take place.
    fn refuse(&mut self, text: &str) -> Served {
        self.session.transaction.refuse();
        self.tell(|encoder| encoder.error(text))
    }

    /// The same for what another node has to do.
    fn redirect(&mut self, key: Option<&[u8]>) -> Served {
        self.session.transaction.refuse();
        let protocol = self.session.protocol();
        let engine = &*self.engine;
        self.outbox.reply(|out| engine.redirect(key, out, protocol));
        PROCEED
    }

    fn write(&mut self, write: &Write<'_>) -> Served {
        let reply = self.engine.hub().reply_to(write);
        served(self.admission().write(write, reply))
    }

    fn read(&mut self, read: &Read<'_>, args: Args<'_>) -> Served {
        let engine = &*self.engine;
        let key = read.first_key();
        match self.session.consistency() {
            // Without a key there is nothing by which a client could be sent elsewhere.
            Consistency::Linearizable if key.is_some() || engine.leads() => {
                let question = Inquiry::One(args.to_owned());
                served(self.admission().read(question, key))
            }
            _ if engine.lacks_data() => self.tell(|encoder| encoder.error(LOADING)),
            _ => self.tell(|encoder| answer::read(engine.store(), read, engine.time(), encoder)),
        }
    }

    fn answer_now(&mut self, command: &Command<'_>) -> Served {
        let (budget, mut reply) = (self.outbox.budget(), Vec::new());
        let mut left = Some(budget);
        let next = self.answer_within(&mut left, command, &mut reply);
        self.tell(|encoder| match left {
            Some(_) => encoder.encoded(&reply),
            None => encoder.error(Cause::Read.refusal(budget)),
        });
        Served::Yes(next)
    }

    /// Answers what concerns this node or this connection alone.
    fn answer(&mut self, command: &Command<'_>, encoder: &mut Encoder<'_>) -> Next {
        let engine = &*self.engine;
        match command {
            Command::Session(command) => {
                let mut out = Vec::new();
                let next = self.session.answer(command, self.node.password(), &mut out);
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
            Command::Role => engine.raft_facts().tell_role(encoder),
            Command::Sentinel(question) => {
                sentinel::answer(question, &self.routing.sentinel_name, engine, encoder);
            }
            // In a transaction it does not wait.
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
                self.node.quota.configure(Some(*bytes));
                encoder.ok();
            }
            Command::Transaction(_) => encoder.ok(),
            Command::Script(command) => self.answer_script(command, encoder),
            Command::PubSub(question) => engine.hub().answer(question, encoder),
            Command::Write(_) | Command::Read(_) | Command::Raft(_) | Command::Shard(_) => {}
        }
        Next::Continue
    }

    fn answer_client(&mut self, command: &ClientCommand<'_>, encoder: &mut Encoder<'_>) -> Next {
        let name = match command {
            ClientCommand::Info => "client|info",
            ClientCommand::List(_) => "client|list",
            ClientCommand::KillOne(_) | ClientCommand::Kill(_) => "client|kill",
        };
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
        match self.client.is_killed() {
            true => Next::Close,
            false => Next::Continue,
        }
    }

    // ----- transactions -----

    fn transact(&mut self, command: Transaction<'_>) -> Served {
        let transaction = &mut self.session.transaction;
        let is_open = transaction.queue.is_some();
        match command {
            Transaction::Multi if is_open => {
                self.tell(|encoder| encoder.error("ERR MULTI calls can not be nested"))
            }
            Transaction::Multi => {
                transaction.queue = Some(Queue::default());
                self.tell(|encoder| encoder.ok())
            }
            Transaction::Watch(_) if is_open => {
                self.tell(|encoder| encoder.error("ERR WATCH inside MULTI is not allowed"))
            }
            Transaction::Watch(keys) => self.watch(keys),
            Transaction::Discard if !is_open => {
                self.tell(|encoder| encoder.error("ERR DISCARD without MULTI"))
            }
            Transaction::Discard | Transaction::Unwatch => {
                *transaction = Default::default();
                self.tell(|encoder| encoder.ok())
            }
            Transaction::Exec => self.execute(),
        }
    }

    /// Keeps a command until `EXEC`.
    fn queue(&mut self, command: &Command<'_>, request: &[u8]) -> Served {
        let is_local = self.session.consistency() == Consistency::Local;
        let key = match command {
            Command::Write(write) => Some(write.first_key()),
            Command::Read(read) if !is_local => read.first_key().map(Some),
            Command::Script(ScriptCommand::Run(call)) => Some(call.keys.at(0)),
            Command::Raft(_)
            | Command::Shard(_)
            | Command::PubSub(PubSub::Subscribe(..) | PubSub::Unsubscribe(..))
            | Command::Session(Session::Hello { .. }) => {
                return self.refuse("ERR Command not allowed inside a transaction");
            }
            _ => None,
        };
        if let Some(key) = key
            && !self.forwards()
            && self.engine.other_leader().is_some()
        {
            return self.redirect(key);
        }
        if self.session.transaction.queued() > KEPT_BYTES_MAX && !self.node.backlog.has_room() {
            return self.refuse("ERR there is no room for a transaction of this length now");
        }
        let queue = self.session.transaction.queue.get_or_insert_default();
        if queue.push(command, request) {
            return self.tell(|encoder| encoder.simple("QUEUED"));
        }
        self.refuse(&format!(
            "ERR a transaction has at most {QUEUED_BYTES_MAX} bytes, besides {STRING_BYTES_MAX} of strings"
        ))
    }

    fn watch(&mut self, keys: Args<'_>) -> Served {
        let is_local = self.session.consistency() == Consistency::Local;
        if !is_local && self.engine.other_leader().is_some() {
            return self.redirect(keys.at(0));
        }
        if self.session.transaction.watching.count() + keys.len() > WATCHED_MAX {
            let text = format!("ERR a client may watch at most {WATCHED_MAX} keys");
            return self.tell(|encoder| encoder.error(&text));
        }
        let size: usize = keys.iter().map(<[u8]>::len).sum();
        if self.session.transaction.watching.size() + size > QUEUED_BYTES_MAX {
            let text = format!("ERR watched keys may have at most {QUEUED_BYTES_MAX} bytes");
            return self.tell(|encoder| encoder.error(&text));
        }
        // The client's own earlier writes must not count as changes. Their replies wake it.
        if self.outbox.waiting() > 0 {
            return Served::Behind;
        }
        let (now, term) = (self.engine.time(), self.engine.term_number());
        for key in keys.iter() {
            let is_there = self.engine.store().contains(key, now.time);
            let watching = &mut self.session.transaction.watching;
            self.engine.watch(key, watching.add(key, is_there, term));
        }
        self.tell(|encoder| encoder.ok())
    }

    fn execute(&mut self) -> Served {
        let mut transaction = core::mem::take(&mut self.session.transaction);
        let Some(queue) = &mut transaction.queue else {
            self.session.transaction = transaction;
            return self.tell(|encoder| encoder.error("ERR EXEC without MULTI"));
        };
        if queue.is_refused {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return self.tell(|encoder| encoder.error(text));
        }
        let access = match queue.is_tried_out || !queue.draft.is_empty() {
            true => Access::Write,
            false => Access::Read,
        };
        if gate::is_sharded(self.engine.common())
            && let Some(served) = self.route_draft(transaction.slot, &queue.draft, access)
        {
            if let Served::NoRoom = served {
                self.session.transaction = transaction;
            }
            return served;
        }
        let (now, term) = (self.engine.time(), self.engine.term_number());
        let watching = &transaction.watching;
        if !watching.is_kept(self.engine.store(), now.time, term) {
            return self.tell(|encoder| encoder.null_array());
        }
        if queue.is_tried_out {
            let job = Job {
                requests: queue.requests[..].into(),
                is_transaction: true,
            };
            let served = self.run(&job, None, watching);
            if let Served::NoRoom = served {
                self.session.transaction = transaction;
            }
            return served;
        }
        queue.set_times(now);
        self.node.scripts.borrow().begin();
        let mut left = STEPS_MAX.checked_sub(watching.steps(self.engine.store(), now.time));
        queue.script.ask(|command, reply| {
            self.answer_within(&mut left, command, reply);
        });
        if left.is_none() {
            return self.tell(|encoder| encoder.error(EXCEEDED));
        }
        let is_local = self.session.consistency() == Consistency::Local;
        if !queue.draft.is_empty() || !is_local {
            watching.require(self.engine.store(), now.time, &mut queue.draft);
        }
        let script = queue.script.clone();
        let taken = if !queue.draft.is_empty() {
            let write = Write::Transaction(queue.draft.transaction());
            let reply = Reply::Each(script);
            self.admission().write(&write, reply)
        } else if script.has_reads() && !is_local {
            let question = Inquiry::Each(script);
            self.admission().read(question, None)
        } else if script.has_reads() && self.engine.is_loading() {
            Taken::NoRoom
        } else if script.has_reads() && self.engine.lacks_data() {
            return self.tell(|encoder| encoder.error(LOADING));
        } else {
            let store = self.engine.store();
            self.tell(|encoder| script.answer(store, now, encoder));
            Taken::Yes
        };
        if taken == Taken::NoRoom {
            self.session.transaction = transaction;
        }
        served(taken)
    }
}

fn served(taken: Taken) -> Served {
    match taken {
        Taken::Yes => PROCEED,
        Taken::NoRoom => Served::NoRoom,
    }
}
