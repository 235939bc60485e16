//! The command table: each command's name, arity and parser, and its description for `COMMAND`.
//!
//! [`parse`](super::parse) looks up each request here, and [`answer`] replies to `COMMAND`. To add
//! a command, add a row to the `commands!` invocation below.

use resp::decode::Args;
use resp::encode::Encoder;

use super::{Describe, Parsed, keys, peer, server};

/// The maximum length of a key, in bytes.
pub const KEY_LEN_MAX: usize = 4096;

/// The flag that `COMMAND` reports for a command.
#[derive(Clone, Copy)]
enum Access {
    Fast,
    ReadOnly,
    Write,
    Admin,
}

impl Access {
    const fn flag(self) -> &'static str {
        match self {
            Self::Fast => "fast",
            Self::ReadOnly => "readonly",
            Self::Write => "write",
            Self::Admin => "admin",
        }
    }
}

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
        let (first, last, step) = self.keys;
        encoder.array(10);
        encoder.bulk(self.name.as_bytes());
        encoder.integer(self.arity);
        encoder.set(1);
        encoder.simple(self.access.flag());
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
        encoder.bulk(self.name.as_bytes());
        encoder.map(3);
        encoder.bulk(b"summary");
        encoder.bulk(self.summary.as_bytes());
        encoder.bulk(b"since");
        encoder.bulk(b"1.0.0");
        encoder.bulk(b"group");
        encoder.bulk(match self.access {
            Access::ReadOnly | Access::Write => b"string",
            Access::Fast => b"connection",
            Access::Admin => b"server",
        });
    }
}

macro_rules! commands {
    ($($name:literal $arity:literal $access:ident $keys:ident $parse:path, $summary:literal;)*) => {
        /// Every command. The lookup is linear, so the most frequent ones come first.
        static COMMANDS: &[Specification] = &[$(Specification {
            name: $name,
            arity: $arity,
            access: Access::$access,
            keys: $keys,
            summary: $summary,
            parse: $parse,
        }),*];
    };
}

// Each row has the name, the arity, the flag, the positions of the keys, the parser and a summary.
commands! {
    "get" 2 ReadOnly FIRST keys::get, "Returns the value of a key.";
    "set" -3 Write FIRST keys::set, "Sets the value of a key.";
    "cache.do" -3 Admin NONE peer::forwarded, "Internal: executes a forwarded command.";
    "cache.put" 4 Admin NONE peer::put, "Internal: stores a record.";
    "cache.read" 2 Admin NONE peer::read, "Internal: returns the local copy of a record.";
    "cache.touch" 2 Admin NONE peer::touch, "Internal: marks a key as recently used.";
    "mget" -2 ReadOnly ALL keys::get_many, "Returns the values of keys.";
    "mset" -3 Write EVERY_OTHER keys::set_many, "Sets several keys, one after the other.";
    "del" -2 Write ALL keys::delete, "Removes keys.";
    "unlink" -2 Write ALL keys::delete, "Removes keys.";
    "exists" -2 ReadOnly ALL keys::exists, "Counts how many of the keys there are.";
    "setex" 4 Write FIRST keys::set_seconds, "Sets a key with a TTL in seconds.";
    "psetex" 4 Write FIRST keys::set_millis, "Sets a key with a TTL in milliseconds.";
    "expire" -3 Write FIRST keys::expire_seconds, "Sets a key's TTL in seconds.";
    "pexpire" -3 Write FIRST keys::expire_millis, "Sets a key's TTL in milliseconds.";
    "persist" 2 Write FIRST keys::persist, "Removes a key's TTL.";
    "ttl" 2 ReadOnly FIRST keys::lifetime_seconds, "Returns a key's TTL in seconds.";
    "pttl" 2 ReadOnly FIRST keys::lifetime_millis, "Returns a key's TTL in milliseconds.";
    "incr" 2 Write FIRST keys::increment, "Adds one to the number a key holds.";
    "decr" 2 Write FIRST keys::decrement, "Subtracts one from the number a key holds.";
    "incrby" 3 Write FIRST keys::increment_by, "Adds to the number a key holds.";
    "ping" -1 Fast NONE server::ping, "Answers PONG, or the argument.";
    "echo" 2 Fast NONE server::echo, "Answers the argument.";
    "hello" -1 Fast NONE server::hello, "Chooses the protocol version.";
    "auth" -2 Fast NONE server::auth, "Refused: there are no passwords.";
    "select" 2 Fast NONE server::select, "Chooses database 0, the only one.";
    "quit" 1 Fast NONE server::quit, "Closes the connection.";
    "client" -2 Fast NONE server::client, "Names or identifies the connection.";
    "command" -1 Fast NONE server::describe, "Describes commands.";
    "config" -2 Admin NONE server::config, "Reads settings, of which there are none.";
    "info" -1 Fast NONE server::info, "Returns facts about this node.";
    "dbsize" 1 ReadOnly NONE server::database_size, "Counts the values on this node, copies included.";
    "flushall" -1 Write NONE server::clear, "Removes every key from all nodes.";
    "flushdb" -1 Write NONE server::clear, "Removes every key from all nodes.";
    "cache.nodes" 1 Admin NONE server::nodes, "Lists the nodes, and which are up.";
    "cache.join" 2 Admin NONE server::join, "Joins the cluster of the node at HOST:PORT.";
    "cache.leave" -1 Admin NONE server::leave, "Removes this node, or the one with that id.";
    "cache.meet" 3 Admin NONE peer::meet, "Internal: checks that both nodes are in one cluster.";
    "cache.beat" 4 Admin NONE peer::beat, "Internal: exchanges the list of members.";
    "cache.pull" 3 Admin NONE peer::pull, "Internal: returns records of a range.";
    "cache.borrow" 3 Admin NONE peer::borrow, "Internal: asks to serve a hot key.";
    "cache.lend" 4 Admin NONE peer::lend, "Internal: carries the value of a hot key.";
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
