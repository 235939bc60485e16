//! The command table: one row per command, used for parsing and for answering `COMMAND`.
//!
//! Cluster clients read this table when they connect: the flags say which commands may go to a
//! replica, and the key positions locate the keys that determine the slot. The parser uses the same
//! table as `COMMAND`, so they cannot disagree.
//!
//! The rows for strings, keys and administration are here. Each other value type has its own, and
//! [`commands()`] joins them. The *map* is the replicated key-value state.

use std::sync::LazyLock;

use super::{Command, CommandError, Describe, Parsed, Script, Words};
use super::{admin, client, inspect, keys, pubsub, script, sentinel, value};
use crate::base::timestamp::Now;
use crate::state::answer::{bulks, clamped};
use crate::state::{bits, types};
use resp::decode::Args;
use resp::encode::Encoder;

/// How a command accesses the map, named after the flags that `COMMAND` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Neither reads nor changes the map.
    Fast,
    /// Reads the map.
    ReadOnly,
    /// Changes the map.
    Write,
    /// Is meant for operators.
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

/// A command's category, as `COMMAND DOCS` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// String values.
    String,
    /// The bits of strings.
    Bitmap,
    /// Estimates of the number of distinct elements.
    HyperLogLog,
    /// Maps from fields to values.
    Hash,
    /// Streams and their consumer groups.
    Stream,
    /// Lists of items.
    List,
    /// Sets of distinct members.
    Set,
    /// Members in the order of their scores.
    SortedSet,
    /// Geographic locations, stored as members of a sorted set.
    Geo,
    /// Keys of any type.
    Generic,
    /// `MULTI`, `EXEC` and the related commands.
    Transactions,
    /// Lua scripts.
    Scripting,
    /// Channels and their subscribers.
    PubSub,
    /// The connection of a client.
    Connection,
    /// The node that the client is connected to.
    Server,
    /// The assignment of slots to nodes.
    Cluster,
    /// The replication group.
    Raft,
}

impl Group {
    /// The category's name in `COMMAND DOCS`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::HyperLogLog => "hyperloglog",
            Self::Hash => "hash",
            Self::Stream => "stream",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Geo => "geo",
            Self::Generic => "generic",
            Self::Transactions => "transactions",
            Self::Scripting => "scripting",
            Self::PubSub => "pubsub",
            Self::Connection => "connection",
            Self::Server => "server",
            Self::Cluster => "cluster",
            Self::Raft => "raft",
        }
    }
}

/// The positions of the keys among a command's arguments. The command's name is argument 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// The command has no keys.
    None,
    /// Argument 1.
    First,
    /// Arguments 1 and 2.
    FirstTwo,
    /// Argument 2, after a subcommand.
    Second,
    /// The first half of the arguments after `STREAMS`. Clients ask `COMMAND GETKEYS` for them.
    Streams,
    /// The positions depend on other arguments, such as a number of keys.
    Counted,
    /// From argument 1 to the last.
    All,
    /// From argument 2 to the last.
    AllButFirst,
    /// From argument 1 to the one before the last.
    AllButLast,
    /// From argument 1 to the last, every other one.
    EveryOther,
}

impl Keys {
    /// The positions of the first and the last key, and the step between keys, as `COMMAND` reports
    /// them. A negative position counts from the end.
    const fn positions(self) -> (i64, i64, i64) {
        match self {
            Self::None | Self::Streams | Self::Counted => (0, 0, 0),
            Self::Second => (2, 2, 1),
            Self::First => (1, 1, 1),
            Self::FirstTwo => (1, 2, 1),
            Self::All => (1, -1, 1),
            Self::AllButFirst => (2, -1, 1),
            Self::AllButLast => (1, -2, 1),
            Self::EveryOther => (1, -1, 2),
        }
    }
}

/// One row of the command table.
pub struct Specification {
    /// Its name in lower case.
    pub name: &'static str,
    /// The number of arguments, including the name. A negative value is a minimum.
    pub arity: i64,
    /// Its category.
    pub group: Group,
    /// How it accesses the map.
    pub access: Access,
    /// Where its keys are.
    pub keys: Keys,
    /// Its options or subcommands, separated by spaces.
    pub options: &'static str,
    /// A one-sentence description for `COMMAND DOCS`.
    pub summary: &'static str,
    /// Parses the arguments after the name, once the arity has been checked.
    pub(crate) parse: fn(Words<'_>) -> Parsed<'_>,
}

impl Specification {
    /// Checks the arity of a request for this command, and parses it.
    ///
    /// # Errors
    /// The arguments are invalid.
    pub fn parse_request<'a>(&self, args: Args<'a>) -> Result<Command<'a>, CommandError> {
        if self.accepts(args.len()) {
            (self.parse)(Words::after_name(args))
        } else {
            Err(CommandError::arity(self.name))
        }
    }

    /// Whether `args_len` arguments satisfy this command's arity.
    pub fn accepts(&self, args_len: usize) -> bool {
        let args_len = i64::try_from(args_len).unwrap_or(i64::MAX);
        match self.arity {
            arity if arity < 0 => args_len >= -arity,
            arity => args_len == arity,
        }
    }

    /// The keys among the arguments of a request for this command.
    pub fn keys_of<'a>(&self, args: Args<'a>) -> Vec<&'a [u8]> {
        let (first, last, step) = self.keys.positions();
        match self.keys {
            Keys::None => Vec::new(),
            Keys::Streams | Keys::Counted => {
                // The keys have no fixed positions, so only the parser can find them.
                let mut keys = Vec::new();
                let collect_key = &mut |key| keys.push(key);
                match self.parse_request(args) {
                    Ok(Command::Read(read)) => read.keys(collect_key),
                    Ok(Command::Write(write)) => write.change(Now::default()).keys(collect_key),
                    Ok(Command::Script(Script::Run(call))) => {
                        call.keys.iter().for_each(collect_key)
                    }
                    _ => {}
                }
                keys
            }
            _ => {
                let span = clamped(first, last, args.len());
                let keys = args.first(span.end).skip(span.start);
                keys.iter().step_by(step as usize).collect()
            }
        }
    }

    /// Encodes the row for `COMMAND`: the six original fields, and four that newer clients expect.
    fn describe(&self, encoder: &mut Encoder<'_>) {
        let (first, last, step) = self.keys.positions();
        encoder.array(10);
        encoder.bulk(self.name.as_bytes());
        encoder.integer(self.arity);

        let is_movable = matches!(self.keys, Keys::Streams | Keys::Counted);
        // This flag tells cluster clients that the key positions refer to channels.
        let has_channels = self.group == Group::PubSub;
        encoder.set(1 + usize::from(is_movable) + usize::from(has_channels));
        encoder.simple(self.access.flag());
        if is_movable {
            encoder.simple("movablekeys");
        }
        if has_channels {
            encoder.simple("pubsub");
        }

        encoder.integer(first);
        encoder.integer(last);
        encoder.integer(step);

        // ACL categories, tips, key specifications and subcommands are all empty.
        encoder.set(0);
        encoder.array(0);
        encoder.array(0);
        encoder.array(0);
    }

    /// Encodes the row for `COMMAND DOCS`.
    fn document(&self, encoder: &mut Encoder<'_>) {
        encoder.bulk(self.name.as_bytes());
        encoder.map(3);
        encoder.bulk(b"summary");
        encoder.bulk(self.summary.as_bytes());
        encoder.bulk(b"since");
        encoder.bulk(b"1.0.0");
        encoder.bulk(b"group");
        encoder.bulk(self.group.name().as_bytes());
    }
}

/// Builds table rows. The columns are name, arity, group, access, keys, options, parser and
/// summary.
macro_rules! rows {
    ($($(#[$more:meta])* $name:literal $arity:literal $group:ident $access:ident $keys:ident $options:literal $parse:path, $summary:literal;)*) => {{
        use $crate::state::command::table::{Access, Group, Keys, Specification};
        &[$($(#[$more])* Specification {
            name: $name,
            arity: $arity,
            group: Group::$group,
            access: Access::$access,
            keys: Keys::$keys,
            options: $options,
            summary: $summary,
            parse: $parse,
        }),*]
    }};
}
pub(crate) use rows as commands;

/// The commands that belong to no value type.
static GENERAL: &[Specification] = rows! {
    "get" 2 String ReadOnly First "" keys::get, "Returns the value of a key.";
    "set" -3 String Write First "NX XX IFEQ IFNE GET EX PX EXAT PXAT KEEPTTL" keys::set, "Gives a key a value.";
    "incr" 2 String Write First "" keys::increment, "Adds one to the number a key holds.";
    "evalsha" -3 Scripting Write Counted "" script::eval_digest, "Runs a script by its digest.";
    "multi" 1 Transactions Fast None "" admin::multi, "Begins a transaction: what follows waits for EXEC.";
    "exec" 1 Transactions Fast None "" admin::exec, "Lets the commands of a transaction take place, all or none.";
    "del" -2 Generic Write All "" keys::delete, "Removes keys.";
    "mget" -2 String ReadOnly All "" keys::get_many, "Returns the values of keys.";
    "mset" -3 String Write EveryOther "" keys::set_many, "Gives keys values, all at once.";
    "ping" -1 Connection Fast None "" admin::ping, "Answers PONG, or the argument.";
    "exists" -2 Generic ReadOnly All "" keys::exists, "Counts how many of the keys there are.";
    "expire" -3 Generic Write First "NX XX GT LT" keys::expire_seconds, "Lets a key go away after seconds.";
    "pexpire" -3 Generic Write First "NX XX GT LT" keys::expire_millis, "Lets a key go away after milliseconds.";
    "expireat" -3 Generic Write First "NX XX GT LT" keys::expire_at_seconds, "Lets a key go away at a Unix time in seconds.";
    "pexpireat" -3 Generic Write First "NX XX GT LT" keys::expire_at_millis, "Lets a key go away at a Unix time in milliseconds.";
    "persist" 2 Generic Write First "" keys::persist, "Lets a key stay.";
    "ttl" 2 Generic ReadOnly First "" keys::ttl_seconds, "Returns how many seconds a key stays.";
    "pttl" 2 Generic ReadOnly First "" keys::ttl_millis, "Returns how many milliseconds a key stays.";
    "decr" 2 String Write First "" keys::decrement, "Subtracts one from the number a key holds.";
    "incrby" 3 String Write First "" keys::increment_by, "Adds to the number a key holds.";
    "decrby" 3 String Write First "" keys::decrement_by, "Subtracts from the number a key holds.";
    "setnx" 3 String Write First "" keys::set_new, "Gives a key a value unless it has one.";
    "setex" 4 String Write First "" keys::set_seconds, "Gives a key a value for seconds.";
    "psetex" 4 String Write First "" keys::set_millis, "Gives a key a value for milliseconds.";
    "msetnx" -3 String Write EveryOther "" keys::set_many_new, "Gives keys values, unless one of them has one.";
    "append" 3 String Write First "" keys::append, "Adds to the value of a key.";
    "getdel" 2 String Write First "" keys::take, "Removes a key and returns its value.";
    "getex" -2 String Write First "EX PX EXAT PXAT PERSIST" keys::get_and_expire, "Returns the value of a key and sets how long it stays.";
    "delex" -2 String Write First "IFEQ IFNE" keys::delete_if, "Removes a key if its value is equal or different.";
    "delifeq" 3 String Write First "" keys::delete_if_equal, "Removes a key if its value is equal.";
    "getset" 3 String Write First "" keys::swap, "Gives a key a value and returns the one before.";
    "unlink" -2 Generic Write All "" keys::delete, "Removes keys.";
    "strlen" 2 String ReadOnly First "" keys::length, "Returns how long the value of a key is.";
    "type" 2 Generic ReadOnly First "" keys::value_type, "Returns the type of what a key holds.";
    "expiretime" 2 Generic ReadOnly First "" keys::expiry_time_seconds, "Returns at which Unix time in seconds a key goes away.";
    "pexpiretime" 2 Generic ReadOnly First "" keys::expiry_time_millis, "Returns at which Unix time in milliseconds a key goes away.";
    "incrbyfloat" 3 String Write First "" value::add_decimal, "Adds to the decimal number a key holds.";
    "getrange" 4 String ReadOnly First "" value::range, "Returns a part of the value of a key.";
    "setrange" 4 String Write First "" value::overwrite, "Overwrites a part of the value of a key.";
    "rename" 3 Generic Write FirstTwo "" value::rename::<true>, "Moves a value to another key.";
    "renamenx" 3 Generic Write FirstTwo "" value::rename::<false>, "Moves a value to another key unless that has one.";
    "copy" -3 Generic Write FirstTwo "DB REPLACE" value::copy, "Copies a value to another key.";
    "dump" 2 Generic ReadOnly First "" value::dump, "Returns the value of a key, encoded for RESTORE.";
    "restore" -4 Generic Write First "REPLACE ABSTTL IDLETIME FREQ" value::restore, "Gives a key a value that DUMP returned.";
    "touch" -2 Generic ReadOnly All "" keys::exists, "Counts how many of the keys there are.";
    "object" -2 Generic ReadOnly Second "ENCODING REFCOUNT" inspect::object, "Describes the value of a key in the terms of Redis.";
    "memory" -2 Server ReadOnly Second "USAGE" inspect::memory, "Returns how many bytes a key takes.";
    "slowlog" -2 Server Admin None "GET LEN RESET" inspect::slow_log, "Lists what has kept this node busy for long.";
    "dbsize" 1 Server ReadOnly None "" keys::count, "Counts the keys.";
    "randomkey" 1 Generic ReadOnly None "" keys::random, "Returns a random key.";
    "keys" 2 Generic ReadOnly None "" keys::matching, "Returns all keys that look like a pattern.";
    "scan" -2 Generic ReadOnly None "MATCH COUNT TYPE" keys::scan, "Returns some keys, and where to go on.";
    "flushall" -1 Server Write None "ASYNC SYNC" keys::clear, "Removes every key.";
    "flushdb" -1 Server Write None "ASYNC SYNC" keys::clear, "Removes every key.";
    "discard" 1 Transactions Fast None "" admin::discard, "Ends a transaction of which nothing takes place.";
    "watch" -2 Transactions Fast All "" admin::watch, "Lets the next transaction take place only if nobody touches keys before.";
    "unwatch" 1 Transactions Fast None "" admin::unwatch, "Watches no keys any more.";
    "echo" 2 Connection Fast None "" admin::echo, "Answers the argument.";
    "hello" -1 Connection Fast None "AUTH SETNAME" admin::hello, "Chooses the protocol version, authenticates, names the connection.";
    "auth" -2 Connection Fast None "" admin::auth, "Authenticates the connection.";
    "select" 2 Connection Fast None "" admin::select, "Chooses database 0, the only one.";
    "readonly" 1 Cluster Fast None "" admin::read_only, "Lets reads be answered by this node, possibly with old values.";
    "readwrite" 1 Cluster Fast None "" admin::read_write, "Makes reads linearizable again.";
    "asking" 1 Cluster Fast None "" admin::asking, "Accepted; slots move whole, so ASK is never sent.";
    "quit" -1 Connection Fast None "" admin::quit, "Closes the connection.";
    "reset" 1 Connection Fast None "" admin::reset, "Makes the connection as new.";
    "client" -2 Connection Fast None "GETNAME ID INFO KILL LIST NO-EVICT NO-TOUCH SETINFO SETNAME" client::client, "Names the connection, lists clients, ends connections.";
    "cluster" -2 Cluster Fast None "COUNTKEYSINSLOT GETKEYSINSLOT INFO KEYSLOT MYID NODES SHARDS SLOTS" admin::cluster, "Says which node serves what.";
    "command" -1 Server Fast None "COUNT DOCS GETKEYS INFO LIST" admin::describe, "Describes commands.";
    "config" -2 Server Admin None "GET SET" admin::config, "Reads settings.";
    "info" -1 Server Fast None "" admin::info, "Returns facts about this node.";
    "eval" -3 Scripting Write Counted "" script::eval, "Runs a script in Lua, as one transaction.";
    "eval_ro" -3 Scripting ReadOnly Counted "" script::eval_read_only, "Runs a script that only reads.";
    "evalsha_ro" -3 Scripting ReadOnly Counted "" script::eval_digest_read_only, "Runs a script that only reads, by its digest.";
    "script" -2 Scripting Fast None "EXISTS FLUSH KILL LOAD" script::script, "Lets this node remember scripts, or forget them.";
    "publish" 3 PubSub Write None "" pubsub::publish::<false>, "Sends a message to the subscribers of a channel, on all nodes.";
    "subscribe" -2 PubSub Fast None "" pubsub::subscribe_channels, "Listens to channels, or to the changes of keys.";
    "unsubscribe" -1 PubSub Fast None "" pubsub::unsubscribe_channels, "Stops listening to channels.";
    "psubscribe" -2 PubSub Fast None "" pubsub::subscribe_patterns, "Listens to the channels that look like patterns.";
    "punsubscribe" -1 PubSub Fast None "" pubsub::unsubscribe_patterns, "Stops listening to patterns.";
    "spublish" 3 PubSub Write First "" pubsub::publish::<true>, "Sends a message to the subscribers of a sharded channel.";
    "ssubscribe" -2 PubSub Fast All "" pubsub::subscribe_sharded, "Listens to sharded channels.";
    "sunsubscribe" -1 PubSub Fast All "" pubsub::unsubscribe_sharded, "Stops listening to sharded channels.";
    "pubsub" -2 PubSub Fast None "CHANNELS NUMPAT NUMSUB SHARDCHANNELS SHARDNUMSUB" pubsub::pubsub, "Says what the clients of this node listen to.";
    "role" 1 Server Fast None "" admin::role, "Returns whether this node is the master, and who the others are.";
    "sentinel" -2 Server Fast None "GET-MASTER-ADDR-BY-NAME MASTER MASTERS MYID REPLICAS SENTINELS SLAVES" sentinel::sentinel, "Says where the leader is, as Redis Sentinel does.";
    "wait" 3 Server Fast None "" sentinel::wait, "Waits until followers hold the earlier writes.";
    "time" 1 Server Fast None "" admin::time, "Returns the time of this node's clock.";
    "shard" -2 Cluster Admin None "ADOPT CREATE FORGET JOIN LEAVE MEET MOVE PAUSE SIZES STATUS STOP" super::shard::shard, "Does for kv cluster what concerns this shard.";
    "raft.node" -3 Raft Admin None "ADD REMOVE DEMOTE PROMOTE" admin::raft_node, "Adds a node to the group or removes one.";
    "raft.transfer_leader" -1 Raft Admin None "" admin::raft_transfer_leader, "Lets another node lead.";
    "raft.backup" -1 Raft Admin None "" admin::raft_backup, "Lends the map to kv backup.";
    "raft.info" 1 Raft Admin None "" admin::raft_info, "Returns what this node knows of the group, as RedisRaft does.";
    "raft.status" 1 Raft Admin None "" admin::raft_status, "Returns what this node knows of the group.";
    "raft.noop" 1 Raft Write None "" admin::raft_noop, "Commits an entry that changes nothing.";
    "raft.upgrade" 1 Raft Write None "" admin::raft_upgrade, "Raises the log to the latest version, which older nodes cannot read.";
    // For tests of upgrades: builds without the feature cannot decode this entry.
    #[cfg(feature = "trial")]
    "raft.trial" 1 Raft Write None "" admin::raft_trial, "Writes an entry that only a later release reads.";
};

/// Every command.
pub fn commands() -> &'static [&'static Specification] {
    static ALL: LazyLock<Vec<&Specification>> = LazyLock::new(|| {
        let typed = types::COMMANDS.iter().copied().flatten();
        let others = bits::COMMANDS.iter().chain(types::zset::GEO_COMMANDS);
        GENERAL.iter().chain(typed).chain(others).collect()
    });
    &ALL
}

/// Looks up a command by its name, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static Specification> {
    /// Hashes a name to one of 256 buckets, by its first character and its length. The remainder by
    /// 32 is the same for both cases of a letter.
    fn bucket(name: &[u8]) -> usize {
        name.first().map_or(0, |first| usize::from(first % 32) * 8) + name.len() % 8
    }
    static BUCKETS: LazyLock<[Vec<&Specification>; 256]> = LazyLock::new(|| {
        let mut buckets = [const { Vec::new() }; 256];
        for row in commands() {
            buckets[bucket(row.name.as_bytes())].push(*row);
        }
        buckets
    });

    let is_named = |row: &&Specification| row.name.as_bytes().eq_ignore_ascii_case(name);
    BUCKETS[bucket(name)].iter().copied().find(is_named)
}

/// Answers `COMMAND` and its subcommands, and the `HELP` of other commands.
pub fn answer(question: &Describe<'_>, encoder: &mut Encoder<'_>) {
    match *question {
        Describe::Some(names) if !names.is_empty() => describe_some(names, encoder),
        Describe::All | Describe::Some(_) => {
            encoder.array(commands().len());
            commands().iter().for_each(|row| row.describe(encoder));
        }
        Describe::Count => encoder.count(commands().len()),
        Describe::List => {
            encoder.set(commands().len());
            commands()
                .iter()
                .for_each(|row| encoder.bulk(row.name.as_bytes()));
        }
        Describe::Docs(names) => document(names, encoder),
        Describe::Keys(request) => list_keys(request, encoder),
        Describe::Help(name) => help(name, encoder),
    }
}

/// Answers `COMMAND GETKEYS`.
fn list_keys(request: Args<'_>, encoder: &mut Encoder<'_>) {
    let Some(row) = request.at(0).and_then(find) else {
        return encoder.error("ERR Invalid command specified");
    };
    if !row.accepts(request.len()) {
        return encoder.error("ERR Invalid number of arguments specified for command");
    }
    let keys = row.keys_of(request);
    if keys.is_empty() {
        return encoder.error("ERR The command has no key arguments");
    }
    bulks(&keys, encoder);
}

/// Answers the `HELP` subcommand of the command `name`, by listing the options in its row.
fn help(name: &str, encoder: &mut Encoder<'_>) {
    let names = find(name.as_bytes()).map_or("", |row| row.options);
    encoder.array(1 + names.split(' ').count());
    let head = format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    encoder.simple(&head);
    names.split(' ').for_each(|name| encoder.simple(name));
}

/// Answers `COMMAND INFO`, with null for each unknown name.
fn describe_some(names: Args<'_>, encoder: &mut Encoder<'_>) {
    encoder.array(names.len());
    for name in names.iter() {
        match find(name) {
            Some(row) => row.describe(encoder),
            None => encoder.null(),
        }
    }
}

/// Answers `COMMAND DOCS`, for all commands if none is named. Unknown names are left out.
fn document(names: Args<'_>, encoder: &mut Encoder<'_>) {
    let rows = if names.is_empty() {
        commands().to_vec()
    } else {
        names.iter().filter_map(find).collect()
    };
    encoder.map(rows.len());
    rows.iter().for_each(|row| row.document(encoder));
}
