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
use resp::decode::Args;

pub use error::CommandError;
pub use peer::Peer;

use crate::members::Members;
use crate::operation::Operation;
use crate::wire;

/// The name of the command with which nodes forward tasks.
pub const DO: &[u8] = b"CACHE.DO";

/// A command, or why a request is none.
pub type Parsed<'a> = Result<Command<'a>, CommandError>;

/// An operation on one key.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    /// The operation.
    pub operation: Operation<'a>,
    /// The key.
    pub key: &'a [u8],
    forward_args: ForwardArgs<'a>,
}

/// The arguments with which a task is forwarded to another node.
#[derive(Clone, Copy, Debug)]
enum ForwardArgs<'a> {
    /// The whole request of a single-key command.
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
            operation: Operation::Get,
            key,
            forward_args: ForwardArgs::One([b"GET", key]),
        }
    }

    /// Encodes the `CACHE.DO` request that forwards this task to another node.
    pub fn request(&self) -> Vec<u8> {
        let mut request_args = vec![DO];
        match &self.forward_args {
            ForwardArgs::All(args) => request_args.extend(args.iter()),
            ForwardArgs::One(args) => request_args.extend(args),
            ForwardArgs::Pair(args) => request_args.extend(args),
        }
        wire::request(&request_args)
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
    /// `CACHE.JOIN`: join the cluster of the node at this `HOST:PORT`.
    Join(&'a str),
    /// `CACHE.MEET`, the handshake of another node, with its cluster name and its member list.
    Meet(&'a [u8], Members),
    /// A request from another node.
    Peer(Peer<'a>),
}

/// A command that affects only the connection.
#[derive(Clone, Copy, Debug)]
pub enum Session<'a> {
    /// Reply with the argument, or with `PONG` if there is none.
    Ping(Option<&'a [u8]>),
    /// Reply with the argument.
    Echo(&'a [u8]),
    /// Switch to this protocol version, if one is given, and describe the server.
    Hello(Option<Protocol>),
    /// Return the connection's id.
    Id,
    /// Reply `OK`, and do nothing.
    Ignored,
    /// Reply with an empty map.
    Nothing,
    /// Reply with a null.
    Null,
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
    /// Return this node's statistics.
    Info,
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
