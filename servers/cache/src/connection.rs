//! One connection, of a client or of another node: requests in, replies out, in the same order.
//!
//! All requests that have arrived are started together, and replies are sent together. Reading
//! pauses while [`WAITING_MAX`] requests are unanswered, or more than [`KEPT_BYTES_MAX`] of replies
//! are unread.

mod unproven;

use core::future::poll_fn;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

use hashring::Key;
use resp::Protocol;
use resp::decode::{Decoder, Limits};
use resp::encode::Encoder;
use server_kit::http;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::answer::{Answer, Answers};
use crate::command::{self, Command, CommandError, Peer, Server, Session, Task, table};
use crate::info;
use crate::members::Members;
use crate::node::Node;
use crate::operation::Outcome;

pub use unproven::{Budget, Unproven};

/// The most requests of one connection that may be unanswered.
pub const WAITING_MAX: usize = 256;
/// Reading pauses while more than this many bytes are buffered for a connection.
pub const KEPT_BYTES_MAX: usize = 1024 * 1024;
const BUFFER_BYTES: usize = 16 * 1024;
/// How long a client may take to take replies before its place is given to others.
const SEND_TIME_MAX: Duration = Duration::from_secs(30);

/// What Redis this is like, for clients that ask.
const REDIS_VERSION: &str = "7.0.0";

struct Connection {
    node: Rc<Node>,
    number: u64,
    from: SocketAddr,
    unproven: Option<Unproven>,
    /// Whether it has passed `CACHE.MEET`.
    has_met: bool,
    protocol: Protocol,
    waiting: VecDeque<Waiting>,
    /// The keys that these write to, in their order.
    writing: VecDeque<Key>,
    out: Vec<u8>,
    is_closing: bool,
}

/// Serves a connection until it ends.
///
/// # Errors
/// The connection failed, so no reply can be sent.
pub async fn run(
    node: Rc<Node>,
    mut stream: TcpStream,
    number: u64,
    unproven: Unproven,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut connection = Connection {
        node,
        number,
        from: stream.peer_addr()?,
        unproven: Some(unproven),
        has_met: false,
        protocol: Protocol::default(),
        waiting: VecDeque::new(),
        writing: VecDeque::new(),
        out: Vec::new(),
        is_closing: false,
    };
    let (mut reader, mut writer) = stream.split();
    let mut decoder = Decoder::new(Limits::TRUSTED);
    let mut arrived: Vec<u8> = Vec::with_capacity(BUFFER_BYTES);
    let mut sent = 0;
    loop {
        let taken = connection.take(&mut decoder, &arrived);
        arrived.drain(..taken);
        if arrived.is_empty() {
            arrived.shrink_to(BUFFER_BYTES);
        }
        if sent == connection.out.len() {
            connection.out.clear();
            connection.out.shrink_to(KEPT_BYTES_MAX);
            sent = 0;
        }
        let has_written = connection.write_known();
        if has_written && !arrived.is_empty() {
            // There is room for more of them.
            continue;
        }
        let held = arrived.capacity() + connection.out.capacity();
        if let Some(unproven) = &mut connection.unproven
            && !unproven.hold(held.saturating_sub(2 * BUFFER_BYTES))
        {
            let text = b"-ERR too much memory is held for new connections; send PING first\r\n";
            // If it cannot be told, closing says it too.
            let _ = writer.try_write(text);
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let can_read = !connection.is_closing && connection.has_room();
        let is_waiting = |first: &Waiting| !first.answers.is_known();
        let is_waiting = connection.waiting.front().is_some_and(is_waiting);
        let unsent = connection.out.get(sent..).unwrap_or_default();
        tokio::select! {
            biased;
            written = timeout(SEND_TIME_MAX, writer.write(unsent)), if !unsent.is_empty() => {
                sent += written??;
            }
            () = settle(connection.waiting.front_mut()), if is_waiting => {}
            read = reader.read_buf(&mut arrived), if can_read => {
                connection.is_closing = read? == 0;
            }
            else => return Ok(()),
        }
    }
}

/// A request that is begun.
struct Waiting {
    protocol: Protocol,
    answers: Answers,
    /// How many keys it writes to.
    writes: usize,
}

/// Waits until the answers to the first request are there.
async fn settle(first: Option<&mut Waiting>) {
    if let Some(first) = first {
        poll_fn(|context| first.answers.poll(context)).await;
    }
}

impl Connection {
    fn has_room(&self) -> bool {
        self.waiting.len() < WAITING_MAX && self.out.len() < KEPT_BYTES_MAX
    }

    /// Writes the replies that are known, in order. Says whether there was any.
    fn write_known(&mut self) -> bool {
        let before = self.waiting.len();
        while self.out.len() < KEPT_BYTES_MAX
            && let Some(first) = self.waiting.pop_front_if(|first| first.answers.is_known())
        {
            first.answers.write(&mut self.out, first.protocol);
            self.writing.drain(..first.writes);
        }
        self.waiting.len() < before
    }

    /// Begins what has arrived whole. Says how many bytes that took.
    fn take(&mut self, decoder: &mut Decoder, arrived: &[u8]) -> usize {
        let mut taken = 0;
        while self.has_room() && !self.is_closing {
            let rest = arrived.get(taken..).unwrap_or_default();
            let writes = self.writing.len();
            let answers = match decoder.decode(rest) {
                Ok(None) => break,
                Ok(Some(request)) if http::must_close(&request) => {
                    self.is_closing = true;
                    break;
                }
                Ok(Some(request)) => {
                    taken += request.consumed;
                    if request.args.is_empty() {
                        continue;
                    }
                    let command = command::parse(request.args);
                    if command.as_ref().is_ok_and(|it| self.is_foreign(it)) {
                        // An earlier release would take any reply for that of a member.
                        self.is_closing = true;
                        break;
                    }
                    self.begin(command)
                }
                Err(error) => {
                    self.is_closing = true;
                    refusal(&error.to_string())
                }
            };
            self.waiting.push_back(Waiting {
                protocol: self.protocol,
                answers,
                writes: self.writing.len() - writes,
            });
        }
        taken
    }

    /// Whether this comes from a node of another cluster that has not sent `CACHE.MEET`.
    fn is_foreign(&self, command: &Command<'_>) -> bool {
        let members = match command {
            _ if self.has_met => return false,
            Command::Peer(Peer::Beat { members, .. }) => members,
            Command::Peer(_) => &Members::default(),
            _ => return false,
        };
        self.node.admit(self.from, b"", members).is_err()
    }

    fn meet(&mut self, name: &[u8], members: &Members) -> Answers {
        let admitted = self.node.admit(self.from, name, members);
        (self.has_met, self.is_closing) = (admitted.is_ok(), admitted.is_err());
        match admitted {
            Ok(()) => Answers::One(Answer::Now(Outcome::Ok)),
            Err(text) => refusal(&text),
        }
    }

    fn begin(&mut self, command: Result<Command<'_>, CommandError>) -> Answers {
        if command.is_ok() {
            self.unproven = None;
        }
        match command {
            Ok(Command::Meet(name, members)) => self.meet(name, &members),
            Ok(Command::One(task)) => Answers::One(self.execute(&task)),
            Ok(Command::Many(gather, tasks)) => {
                let answers = tasks.iter().map(|task| self.execute(task));
                Answers::Many(gather, answers.collect())
            }
            Ok(Command::Peer(request)) => Answers::One(self.node.serve(request)),
            Ok(Command::Server(command)) => self.operate(command),
            Ok(Command::JoinNamed(name)) => self.join(name.to_owned()),
            Ok(Command::Session(command)) => self.answer(command),
            Ok(Command::Describe(question)) => {
                self.written(|encoder| table::answer(question, encoder))
            }
            Err(error) => refusal(&error.to_string()),
        }
    }

    fn execute(&mut self, task: &Task<'_>) -> Answer {
        let answer = self.node.execute(task, &self.writing);
        if task.operation.is_write() {
            self.writing.push_back(Key::of(task.key));
        }
        answer
    }

    fn written(&self, write: impl FnOnce(&mut Encoder<'_>)) -> Answers {
        let mut out = Vec::new();
        write(&mut Encoder::new(&mut out, self.protocol));
        Answers::Written(out)
    }

    fn join(&self, host: String) -> Answers {
        let node = Rc::clone(&self.node);
        Answers::One(Answer::Later(Box::pin(async move {
            match node.join_named(&host).await {
                Ok(()) => Outcome::Ok,
                Err(error) => Outcome::Error(format!("ERR {error}").into()),
            }
        })))
    }

    fn operate(&self, command: Server) -> Answers {
        let node = &self.node;
        match command {
            Server::Info => self.written(|encoder| encoder.text(&info::text(node))),
            Server::Nodes => self.written(|encoder| encoder.text(&info::nodes(node))),
            Server::DbSize => self.written(|encoder| encoder.count(node.len())),
            Server::FlushAll => Answers::One(node.flush()),
            Server::Join(address) => self.join(address.to_string()),
            Server::Leave(id) => match node.release(id.unwrap_or(node.settings().id)) {
                true => Answers::One(Answer::Now(Outcome::Ok)),
                false => refusal("no such node takes part, or it is the last one"),
            },
        }
    }

    fn answer(&mut self, command: Session<'_>) -> Answers {
        match command {
            Session::Ping(None) => self.written(|encoder| encoder.simple("PONG")),
            Session::Ping(Some(text)) | Session::Echo(text) => {
                self.written(|encoder| encoder.bulk(text))
            }
            Session::Ignored => self.written(|encoder| encoder.ok()),
            Session::Nothing => self.written(|encoder| encoder.map(0)),
            Session::Id => {
                let number = i64::try_from(self.number).unwrap_or(i64::MAX);
                self.written(|encoder| encoder.integer(number))
            }
            Session::Hello(protocol) => {
                self.protocol = protocol.unwrap_or(self.protocol);
                let number = i64::try_from(self.number).unwrap_or(i64::MAX);
                self.written(|encoder| hello(encoder, number))
            }
            Session::Quit => {
                self.is_closing = true;
                self.written(|encoder| encoder.ok())
            }
        }
    }
}

fn refusal(text: &str) -> Answers {
    let has_code = text.split(' ').next().is_some_and(|word| {
        word.len() > 2 && word.bytes().all(|letter| letter.is_ascii_uppercase())
    });
    let text = match has_code {
        true => text.into(),
        false => format!("ERR {text}").into(),
    };
    Answers::One(Answer::Now(Outcome::Error(text)))
}

fn hello(encoder: &mut Encoder<'_>, number: i64) {
    let protocol = encoder.protocol().number();
    encoder.map(7);
    for (name, value) in [
        ("server", "redis"),
        ("version", REDIS_VERSION),
        ("mode", "standalone"),
        ("role", "master"),
    ] {
        encoder.bulk(name.as_bytes());
        encoder.bulk(value.as_bytes());
    }
    encoder.bulk(b"proto");
    encoder.integer(protocol);
    encoder.bulk(b"id");
    encoder.integer(number);
    encoder.bulk(b"modules");
    encoder.array(0);
}
