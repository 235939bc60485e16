//! The command table: each command's name, arity and parser, and its description for `COMMAND`.
//!
//! [`parse`](super::parse) looks up each request here, and [`answer`] replies to `COMMAND`. To add
//! a command, add a row to the `commands!` invocation below.

use resp::decode::Args;
use resp::encode::Encoder;

use super::keys::{self, single_key};
use super::{Batch, Command, Describe, Parsed, Peer, Server, Session, argument, peer, server};
use crate::operation::{Operation, Unit};

/// The maximum length of a key, in bytes.
pub const KEY_LEN_MAX: usize = 4096;

/// The flag that `COMMAND` reports for a command, and its group in `COMMAND DOCS`.
type Access = (&'static str, &'static str);
const FAST: Access = ("fast", "connection");
const READ_ONLY: Access = ("readonly", "string");
const WRITE: Access = ("write", "string");
const ADMIN: Access = ("admin", "server");

/// The positions of a command's keys among its arguments: the first, the last (counted from the end
/// if negative), and the step between them.
type Keys = (i64, i64, i64);
const NONE: Keys = (0, 0, 0);
const FIRST: Keys = (1, 1, 1);
const ALL: Keys = (1, -1, 1);
const EVERY_OTHER: Keys = (1, -1, 2);

/// One row of the command table.
pub struct Specification {
    /// The command's name in lower case.
    pub name: &'static str,
    /// The number of arguments, including the name. As in Redis, `-n` means at least `n`.
    arity: i64,
    access: Access,
    keys: Keys,
    summary: &'static str,
    pub(super) parse: fn(Args<'_>) -> Parsed<'_>,
}

impl Specification {
    /// Whether `args_len` arguments satisfy this command's arity.
    pub fn accepts(&self, args_len: usize) -> bool {
        let args_len = i64::try_from(args_len).unwrap_or(i64::MAX);
        match self.arity {
            arity if arity < 0 => args_len >= -arity,
            arity => args_len == arity,
        }
    }

    /// Writes the row for `COMMAND INFO`: six columns, and four empty ones that newer clients
    /// expect.
    fn describe(&self, encoder: &mut Encoder<'_>) {
        let (flag, _) = self.access;
        let (first, last, step) = self.keys;
        encoder.array(10);
        encoder.bulk(self.name.as_bytes());
        encoder.integer(self.arity);
        encoder.set(1);
        encoder.simple(flag);
        encoder.integer(first);
        encoder.integer(last);
        encoder.integer(step);
        // The ACL categories, tips, key specifications and subcommands.
        encoder.set(0);
        encoder.array(0);
        encoder.array(0);
        encoder.array(0);
    }

    /// Writes the command's entry for `COMMAND DOCS`.
    fn document(&self, encoder: &mut Encoder<'_>) {
        let (_, group) = self.access;
        encoder.bulk(self.name.as_bytes());
        encoder.map(3);
        for word in ["summary", self.summary, "since", "1.0.0", "group", group] {
            encoder.bulk(word.as_bytes());
        }
    }
}

macro_rules! commands {
    ($($name:literal $arity:literal $access:ident $keys:ident $summary:literal, $parse:expr;)*) => {
        /// Every command. The lookup is linear, so the most frequent ones come first.
        static COMMANDS: &[Specification] = &[$(Specification {
            name: $name,
            arity: $arity,
            access: $access,
            keys: $keys,
            summary: $summary,
            parse: $parse,
        }),*];
    };
}

// Each row has the name, the arity, the flag, the positions of the keys, a summary and the parser.
commands! {
    "get" 2 READ_ONLY FIRST "Returns the value of a key.",
        |args| single_key(args, Operation::Get);
    "set" -3 WRITE FIRST "Sets the value of a key.", keys::set;
    "cache.do" -3 ADMIN NONE "Internal: executes a forwarded command.", peer::forwarded;
    "cache.put" 4 ADMIN NONE "Internal: stores a record.", peer::put;
    "cache.read" 2 ADMIN NONE "Internal: returns the local copy of a record.",
        |args| Ok(Command::Peer(Peer::Read(argument(args, 1))));
    "cache.touch" 2 ADMIN NONE "Internal: marks a key as recently used.",
        |args| Ok(Command::Peer(Peer::Touch(argument(args, 1))));
    "mget" -2 READ_ONLY ALL "Returns the values of keys.", keys::get_many;
    "mset" -3 WRITE EVERY_OTHER "Sets several keys, one after the other.", keys::set_many;
    "del" -2 WRITE ALL "Removes keys.", keys::delete;
    "unlink" -2 WRITE ALL "Removes keys.", keys::delete;
    "exists" -2 READ_ONLY ALL "Counts how many of the keys there are.", keys::exists;
    "setex" 4 WRITE FIRST "Sets a key with a TTL in seconds.",
        |args| keys::set_for(args, 1000, "setex");
    "psetex" 4 WRITE FIRST "Sets a key with a TTL in milliseconds.",
        |args| keys::set_for(args, 1, "psetex");
    "expire" -3 WRITE FIRST "Sets a key's TTL in seconds.",
        |args| keys::expire(args, 1000, "expire");
    "pexpire" -3 WRITE FIRST "Sets a key's TTL in milliseconds.",
        |args| keys::expire(args, 1, "pexpire");
    "persist" 2 WRITE FIRST "Removes a key's TTL.",
        |args| single_key(args, Operation::Persist);
    "ttl" 2 READ_ONLY FIRST "Returns a key's TTL in seconds.",
        |args| single_key(args, Operation::Lifetime(Unit::Seconds));
    "pttl" 2 READ_ONLY FIRST "Returns a key's TTL in milliseconds.",
        |args| single_key(args, Operation::Lifetime(Unit::Millis));
    "incr" 2 WRITE FIRST "Adds one to the number a key holds.",
        |args| single_key(args, Operation::Add(1));
    "decr" 2 WRITE FIRST "Subtracts one from the number a key holds.",
        |args| single_key(args, Operation::Add(-1));
    "incrby" 3 WRITE FIRST "Adds to the number a key holds.", keys::increment_by;
    "decrby" 3 WRITE FIRST "Subtracts from the number a key holds.", keys::decrement_by;
    "multi" 1 FAST NONE "Begins to queue commands.", |_| Ok(Command::Batch(Batch::Begin));
    "exec" 1 FAST NONE "Runs the queued commands, not atomically.",
        |_| Ok(Command::Batch(Batch::Run));
    "discard" 1 FAST NONE "Drops the queued commands.", |_| Ok(Command::Batch(Batch::Discard));
    "ping" -1 FAST NONE "Answers PONG, or the argument.",
        |args| Ok(Command::Session(Session::Ping(args.at(1))));
    "echo" 2 FAST NONE "Answers the argument.",
        |args| Ok(Command::Session(Session::Echo(argument(args, 1))));
    "hello" -1 FAST NONE "Chooses the protocol version.", server::hello;
    "auth" -2 FAST NONE "Refused: there are no passwords.",
        |_| Err(server::NO_PASSWORD.into());
    "select" 2 FAST NONE "Chooses database 0, the only one.", server::select;
    "quit" 1 FAST NONE "Closes the connection.",
        |_| Ok(Command::Session(Session::Quit));
    "client" -2 FAST NONE "Names or identifies the connection.", server::client;
    "command" -1 FAST NONE "Describes commands.", server::describe;
    "config" -2 ADMIN NONE "Reads settings, of which there are none.", server::config;
    "info" -1 FAST NONE "Returns facts about this node.",
        |_| Ok(Command::Server(Server::Info));
    "dbsize" 1 READ_ONLY NONE "Counts the values on this node, copies included.",
        |_| Ok(Command::Server(Server::DbSize));
    "flushall" -1 WRITE NONE "Removes every key from all nodes.",
        |_| Ok(Command::Server(Server::FlushAll));
    "flushdb" -1 WRITE NONE "Removes every key from all nodes.",
        |_| Ok(Command::Server(Server::FlushAll));
    "cache.nodes" 1 ADMIN NONE "Lists the nodes, and which are up.",
        |_| Ok(Command::Server(Server::Nodes));
    "cache.join" 2 ADMIN NONE "Joins the cluster of the node at HOST:PORT.", server::join;
    "cache.leave" -1 ADMIN NONE "Removes this node, or the one with that id.", server::leave;
    "cache.meet" 3 ADMIN NONE "Internal: checks that both nodes are in one cluster.", peer::meet;
    "cache.beat" 4 ADMIN NONE "Internal: exchanges the list of members.", peer::beat;
    "cache.pull" 3 ADMIN NONE "Internal: returns records of a range.", peer::pull;
    "cache.view" 1 ADMIN NONE "Internal: lists the nodes that are up.",
        |_| Ok(Command::Peer(Peer::View));
    "cache.drop" 3 ADMIN NONE "Internal: drops values that may be stale.", peer::drop_all;
    "cache.via" -5 ADMIN NONE "Internal: passes an invalidation on.", peer::via;
    "cache.borrow" 3 ADMIN NONE "Internal: asks to serve a hot key.", peer::borrow;
    "cache.lend" 4 ADMIN NONE "Internal: carries the value of a hot key.", peer::lend;
}

/// Finds a command by its name, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static Specification> {
    let is_named = |row: &&Specification| row.name.as_bytes().eq_ignore_ascii_case(name);
    COMMANDS.iter().find(is_named)
}

/// Writes the reply to `COMMAND`.
pub fn answer(request: Describe<'_>, encoder: &mut Encoder<'_>) {
    match request {
        Describe::Count => encoder.count(COMMANDS.len()),
        Describe::Rows(names) if names.is_empty() => {
            encoder.array(COMMANDS.len());
            COMMANDS.iter().for_each(|row| row.describe(encoder));
        }
        Describe::Rows(names) => {
            encoder.array(names.len());
            names.iter().for_each(|name| match find(name) {
                Some(row) => row.describe(encoder),
                None => encoder.null(),
            });
        }
        Describe::Docs(names) => {
            let is_requested = |row: &&Specification| {
                let is_named = |name| row.name.as_bytes().eq_ignore_ascii_case(name);
                names.is_empty() || names.iter().any(is_named)
            };
            let requested = COMMANDS.iter().filter(is_requested);
            encoder.map(requested.clone().count());
            requested.for_each(|row| row.document(encoder));
        }
    }
}
