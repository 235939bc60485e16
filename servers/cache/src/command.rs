//! Parses a request, which `resp` has split into arguments, into a [`Command`].
//!
//! The [connection](crate::connection) calls [`parse`], which looks the name up in the command
//! [`table`], checks the number of arguments, and calls the parser of that command.
//!
//! Commands on keys are split into [`Task`]s of one key each, since each key may live on a
//! different node. An [`Operation`] is what a command does to its key. A node that forwards a task
//! sends the client's original arguments.

mod error;
mod keys;
mod peer;
mod server;
pub mod table;

use core::str::FromStr;

use resp::Protocol;
use resp::decode::{Args, Decoder};
use resp::encode::Encoder;

pub use error::CommandError;
pub use peer::Peer;

use crate::operation::Operation;
use crate::wire;

/// The name of the command with which nodes forward tasks.
pub const DO: &[u8] = b"CACHE.DO";

/// A command, or why a request is none.
pub type Parsed<'a> = Result<Command<'a>, CommandError>;

/// Work on one key.
#[derive(Clone, Debug)]
pub struct Task<'a> {
    /// What is done.
    pub work: Work<'a>,
    /// The key.
    pub key: &'a [u8],
    forward_args: ForwardArgs<'a>,
}

/// What a task does to its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work<'a> {
    /// A single operation.
    One(Operation<'a>),
    /// Operations that take effect together; see [`crate::sequence`].
    Sequence(Vec<Operation<'a>>),
}

impl Work<'_> {
    /// The operations in order.
    pub fn operations(&self) -> &[Operation<'_>] {
        match self {
            Self::One(operation) => core::slice::from_ref(operation),
            Self::Sequence(operations) => operations,
        }
    }

    /// Whether neither the effect nor the reply depends on the current value.
    pub fn is_blind(&self) -> bool {
        self.operations().first().is_some_and(Operation::is_blind)
    }

    /// Whether it can be retried at another node if its answer is lost.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::One(operation) => operation.is_repeatable(),
            Self::Sequence(operations) => {
                self.is_blind() || operations.iter().all(Operation::is_read)
            }
        }
    }
}

/// The arguments with which a task is forwarded to another node.
#[derive(Clone, Copy, Debug)]
enum ForwardArgs<'a> {
    /// The whole request of a single-key command, or the commands of a sequence, each behind the
    /// number of its words.
    All(Args<'a>),
    /// A command name and one key of a multi-key command.
    One([&'a [u8]; 2]),
    /// `SET`, and one key and value of an `MSET`.
    Pair([&'a [u8]; 3]),
}

impl<'a> Task<'a> {
    /// The task that reads `key`.
    pub fn get(key: &'a [u8]) -> Self {
        Self {
            work: Work::One(Operation::Get),
            key,
            forward_args: ForwardArgs::One([b"GET", key]),
        }
    }

    /// Encodes the `CACHE.DO` request that forwards this task to another node.
    pub fn request(&self) -> Vec<u8> {
        wire::request(&[&[DO], &self.words()[..]].concat())
    }

    fn words(&self) -> Vec<&'a [u8]> {
        match self.forward_args {
            ForwardArgs::All(args) => args.iter().collect(),
            ForwardArgs::One(words) => words.into(),
            ForwardArgs::Pair(words) => words.into(),
        }
    }
}

/// Builds the `CACHE.DO` request that executes tasks on one key as a sequence.
#[derive(Debug, Default)]
pub struct SequenceRequest {
    /// The encoded words after `CACHE.DO`.
    bytes: Vec<u8>,
    words: usize,
    tasks: usize,
}

impl SequenceRequest {
    /// Appends a task that has a single operation.
    pub fn push(&mut self, task: &Task<'_>) {
        let words = task.words();
        let mut encoder = Encoder::new(&mut self.bytes, Protocol::Resp2);
        encoder.bulk(words.len().to_string().as_bytes());
        words.iter().for_each(|word| encoder.bulk(word));
        self.words += 1 + words.len();
        self.tasks += 1;
    }

    /// The number of tasks so far.
    pub fn tasks(&self) -> usize {
        self.tasks
    }

    /// The whole request.
    pub fn encode(&self) -> Vec<u8> {
        let mut request = Vec::new();
        let mut encoder = Encoder::new(&mut request, Protocol::Resp2);
        encoder.array(1 + self.words);
        encoder.bulk(DO);
        request.extend(&self.bytes);
        request
    }
}

/// Parses an encoded `CACHE.DO` request, and passes its task to `run`. Returns `None` for any other
/// request, and for one beyond [`wire::LIMITS`].
pub fn with_task<T>(request: &[u8], run: impl FnOnce(&Task<'_>) -> T) -> Option<T> {
    let mut decoder = Decoder::new(wire::LIMITS);
    match parse(decoder.decode(request).ok()??.args) {
        Ok(Command::Peer(Peer::Do(task))) => Some(run(&task)),
        _ => None,
    }
}

/// How the answers to several tasks are combined into one reply.
#[derive(Clone, Copy, Debug)]
pub enum Gather {
    /// The sum of all answers.
    Sum,
    /// `OK`, unless a task failed.
    Ok,
}

/// A valid request.
#[derive(Debug)]
pub enum Command<'a> {
    /// A command on one key.
    One(Task<'a>),
    /// A command on several keys, with one task for each.
    Many(Gather, Vec<Task<'a>>),
    /// `MGET` with these keys. Its reply may be far larger than the memory, so it is sent in pieces.
    GetMany(Vec<&'a [u8]>),
    /// A command that begins or ends a batch.
    Batch(Batch),
    /// A command that affects only the connection.
    Session(Session<'a>),
    /// `COMMAND`, which describes the supported commands.
    Describe(Describe<'a>),
    /// A command about this node or the whole cluster.
    Server(Server),
    /// `INFO`: return these sections of this node's statistics.
    Info(Args<'a>),
    /// `CACHE.JOIN`: join the cluster of the node at this `HOST:PORT`.
    Join(&'a str),
    /// `CACHE.MEET`, the handshake of another node, with the name of its cluster.
    Meet(&'a [u8]),
    /// A request from another node.
    Peer(Peer<'a>),
}

impl Command<'_> {
    /// Whether it concerns all keys, so that it waits for earlier commands, and later ones for it.
    pub fn is_barrier(&self) -> bool {
        matches!(self, Self::Server(Server::DbSize | Server::FlushAll))
    }
}

/// A command that affects only the connection.
#[derive(Clone, Copy, Debug)]
pub enum Session<'a> {
    /// Reply with the argument, or with `PONG` if there is none.
    Ping(Option<&'a [u8]>),
    /// Reply with the argument.
    Echo(&'a [u8]),
    /// Switch to this protocol version and take this name, if they are given, and describe the
    /// server.
    Hello(Option<Protocol>, Option<&'a [u8]>),
    /// Give the connection this name, or none if it is empty.
    SetName(&'a [u8]),
    /// Return the connection's name.
    GetName,
    /// `SELECT 0`
    Select,
    /// Return the connection's id.
    Id,
    /// Reply `OK`, and do nothing.
    Ignored,
    /// Reply with an empty map.
    Nothing,
    /// Close the connection.
    Quit,
}

/// A command that begins or ends a batch, which stands in for a transaction of Redis.
#[derive(Clone, Copy, Debug)]
pub enum Batch {
    /// `MULTI`
    Begin,
    /// `EXEC`
    Run,
    /// `DISCARD`
    Discard,
}

/// A subcommand of `COMMAND`.
#[derive(Clone, Copy, Debug)]
pub enum Describe<'a> {
    /// Return the table rows of these commands, or of all if none is named.
    Rows(Args<'a>),
    /// Return the documentation of these commands, or of all if none is named.
    Docs(Args<'a>),
    /// Return the number of commands.
    Count,
}

/// A command about this server or the whole cluster.
#[derive(Clone, Copy, Debug)]
pub enum Server {
    /// Return the number of values on this node.
    DbSize,
    /// Remove all values from all nodes.
    FlushAll,
    /// List the members and their status.
    Nodes,
    /// Remove the given node from the cluster, or by default this one.
    Leave(Option<u16>),
}

/// Parses a non-empty request.
///
/// # Errors
/// The request is not a valid command. Nothing was executed.
pub fn parse(args: Args<'_>) -> Parsed<'_> {
    let name = argument(args, 0);
    let row = table::find(name).ok_or_else(|| CommandError::unknown(name))?;
    if !row.accepts(args.len()) {
        return Err(CommandError::Arity(row.name));
    }
    (row.parse)(args)
}

/// The argument at `index`, where 0 is the command's name. Empty if there is none.
fn argument(args: Args<'_>, index: usize) -> &[u8] {
    args.at(index).unwrap_or_default()
}

/// Parses the argument at `index` as text.
fn parse_argument<T: FromStr>(args: Args<'_>, index: usize) -> Option<T> {
    str::from_utf8(args.at(index)?).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
