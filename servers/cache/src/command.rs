//! Parsed requests.
//!
//! Commands on keys are split into [`Task`]s of one key each, since each key may live on a
//! different node. An [`Operation`] is what a command does to its key. A node that forwards a task
//! sends the client's original arguments.

mod error;
mod keys;
mod peer;
mod server;
pub mod table;

use core::net::SocketAddr;

use resp::Protocol;
use resp::decode::Args;
use resp::encode;

pub use error::CommandError;
pub use peer::Peer;

use crate::members::Members;
use crate::operation::Operation;

/// The name of the command with which nodes forward tasks.
pub const DO: &[u8] = b"CACHE.DO";

/// An operation on one key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Task<'a> {
    /// The operation.
    pub operation: Operation<'a>,
    /// The key.
    pub key: &'a [u8],
    words: Words<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Words<'a> {
    All(Args<'a>),
    One([&'a [u8]; 2]),
    Pair([&'a [u8]; 3]),
}

impl Task<'_> {
    /// The request that forwards this task to another node.
    pub fn request(&self) -> Vec<u8> {
        let mut words = vec![DO];
        match &self.words {
            Words::All(args) => words.extend(args.iter()),
            Words::One(args) => words.extend(args),
            Words::Pair(args) => words.extend(args),
        }
        let mut request = Vec::new();
        encode::request(&mut request, words.into_iter());
        request
    }
}

/// How the answers to several tasks become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gather {
    /// All of them in order.
    Array,
    /// Their sum.
    Sum,
    /// `OK`, unless one was refused.
    Ok,
}

/// A valid request.
#[derive(Clone, Debug, PartialEq)]
pub enum Command<'a> {
    /// Concerns one key.
    One(Task<'a>),
    /// Concerns several keys.
    Many(Gather, Vec<Task<'a>>),
    /// Concerns the connection.
    Session(Session<'a>),
    /// Asks what commands there are.
    Describe(Describe<'a>),
    /// Concerns the server, or all of them.
    Server(Server),
    /// `CACHE.JOIN` with a name that has to be looked up first.
    JoinNamed(&'a str),
    /// Begins a connection of another node: the name of its cluster, and the members it knows.
    Meet(&'a [u8], Members),
    /// Comes from another node.
    Peer(Peer<'a>),
}

/// A command that affects only the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Session<'a> {
    /// Answer `PONG`, or this.
    Ping(Option<&'a [u8]>),
    /// Answer this.
    Echo(&'a [u8]),
    /// Switch to this protocol version, and describe the server.
    Hello(Option<Protocol>),
    /// Return the connection's id.
    Id,
    /// Answer `OK`.
    Ignored,
    /// Answer that there is nothing.
    Nothing,
    /// Close the connection.
    Quit,
}

/// A question about commands.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Describe<'a> {
    /// Return the table rows of these commands, or of all if none is named.
    Rows(Args<'a>),
    /// Return the documentation of these commands, or of all if none is named.
    Docs(Args<'a>),
    /// How many there are.
    Count,
}

/// A command about this server or the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// Facts for people and for monitoring.
    Info,
    /// How many values are here.
    DbSize,
    /// Remove all values from all nodes.
    FlushAll,
    /// Which nodes there are.
    Nodes,
    /// Join the cluster of the node at this address.
    Join(SocketAddr),
    /// Remove the given node from the cluster, or by default this one.
    Leave(Option<u16>),
}

/// Parses a non-empty request.
///
/// # Errors
/// The request is not a valid command. Nothing was executed.
pub fn parse(args: Args<'_>) -> Result<Command<'_>, CommandError> {
    let name = args.at(0).unwrap_or_default();
    let row = table::find(name).ok_or_else(|| CommandError::unknown(name))?;
    if !row.accepts(args.len()) {
        return Err(CommandError::Arity(row.name));
    }
    (row.parse)(args)
}

#[cfg(test)]
mod tests;
