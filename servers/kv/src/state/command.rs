//! Parsed client commands.
//!
//! Parsing is separate from execution: [`parse`] turns a request's arguments into a [`Command`] or
//! into Redis's exact error text, and knows neither the map nor the cluster. The enum groups
//! commands by how the server executes them:
//!
//! - [`Command::Write`] becomes an operation and goes through the log;
//! - [`Command::Read`] needs proof that this node is up to date, unless the client said `READONLY`;
//! - everything else is answered from this node's local state.
//!
//! Arguments stay in the connection's buffer; a command borrows them.
//!
//! The *map* is the replicated key-value state, and an *operation* is a write as the log holds it.
//! [`table`] lists every command with its parser. The parsers are in the other submodules, and
//! beside each value type.

mod admin;
mod client;
mod error;
mod inspect;
pub(crate) mod keys;
mod notifications;
mod pubsub;
mod read;
mod script;
mod sentinel;
pub mod settings;
mod shard;
pub mod table;
mod value;
mod words;
mod write;

use resp::Protocol;
use resp::decode::Args;

use crate::base::budget;
pub use crate::state::operation::integer;
pub use client::Selection;
pub use error::CommandError;
pub use inspect::{Aspect, SlowLog};
pub use keys::{Scan, Unit};
pub use notifications::Notifications;
pub use pubsub::{PubSub, SubscriptionKind};
pub use read::Read;
pub use script::{Call, Script, Source};
pub use sentinel::Sentinel;
pub use shard::{Shard, SlotList};
pub use words::Block;
pub(crate) use words::Words;
pub(crate) use write::untimed;
pub use write::{When, Write};

/// The result of parsing a request.
pub(crate) type Parsed<'a> = Result<Command<'a>, CommandError>;

/// A parsed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command<'a> {
    /// Changes the map.
    Write(Write<'a>),
    /// Reads the map.
    Read(Read<'a>),
    /// Begins, ends or guards a transaction.
    Transaction(Transaction<'a>),
    /// Concerns this connection only.
    Session(Session<'a>),
    /// Asks which nodes serve which slots.
    Cluster(Cluster<'a>),
    /// Asks about the supported commands.
    Describe(Describe<'a>),
    /// `INFO`: the sections named, or all of them.
    Info(Args<'a>),
    /// Concerns the clients of this node.
    Client(Client<'a>),
    /// Runs or manages Lua scripts.
    Script(Script<'a>),
    /// Concerns subscriptions.
    PubSub(PubSub<'a>),
    /// `ROLE`.
    Role,
    /// Asks where the leader is, as clients of Redis Sentinel do.
    Sentinel(Sentinel<'a>),
    /// `WAIT`: the number of followers to wait for, and the timeout.
    Wait(usize, Block),
    /// `TIME`.
    Time,
    /// `CONFIG GET names…`.
    ConfigGet(Args<'a>),
    /// `CONFIG SET maxmemory`, in bytes; 0 means no limit.
    SetMaxMemory(usize),
    /// `CONFIG SET notify-keyspace-events`.
    SetNotifications(Notifications),
    /// Concerns the slow log of this node.
    SlowLog(SlowLog),
    /// For operators of the group.
    Raft(Raft<'a>),
    /// For operators of a cluster.
    Shard(Shard<'a>),
}

impl Command<'_> {
    /// Whether the command concerns the keys of a database. As in Redis, channels belong to none.
    pub const fn needs_database(&self) -> bool {
        match self {
            Self::Write(write) => !matches!(write, Write::Publish { .. }),
            Self::Read(_)
            | Self::Script(Script::Run(_))
            | Self::Transaction(Transaction::Watch(_)) => true,
            _ => false,
        }
    }

    /// The cost of answering the command from local state, in the steps of a [budget], besides the
    /// bytes of the reply. Reads, writes and scripts are charged separately.
    pub const fn steps(&self) -> usize {
        match self {
            Self::Write(_) | Self::Read(_) | Self::Script(Script::Run(_)) => 0,
            Self::Session(_) | Self::Transaction(_) | Self::Time => budget::VISIT,
            // The others gather facts about the node, its clients or its peers.
            _ => 64 * budget::ITEM,
        }
    }
}

/// A command about the transaction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transaction<'a> {
    /// `MULTI`: queues the following commands until `EXEC`.
    Multi,
    /// `EXEC`: executes all queued commands, or none.
    Exec,
    /// `DISCARD`: drops the queued commands.
    Discard,
    /// `WATCH`: aborts the next transaction if any of these keys changes before it.
    Watch(Args<'a>),
    /// `UNWATCH`.
    Unwatch,
}

/// A user name and a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Credentials<'a> {
    /// The user name, or `None` if the client gave only a password.
    pub user: Option<&'a [u8]>,
    /// The password.
    pub password: &'a [u8],
}

impl core::fmt::Debug for Credentials<'_> {
    /// Leaves the password out, so that it never reaches a log.
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let user = self.user.map(|user| user.escape_ascii().to_string());
        formatter
            .debug_struct("Credentials")
            .field("user", &user)
            .finish_non_exhaustive()
    }
}

/// A command that concerns one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Session<'a> {
    /// `PING`, with an optional message to echo.
    Ping(Option<&'a [u8]>),
    /// `ECHO`.
    Echo(&'a [u8]),
    /// `HELLO`.
    Hello {
        /// The protocol version to use from now on. `None` keeps the current one.
        protocol: Option<Protocol>,
        /// `AUTH`.
        credentials: Option<Credentials<'a>>,
        /// `SETNAME`.
        name: Option<&'a [u8]>,
    },
    /// `AUTH`.
    Auth(Credentials<'a>),
    /// `SELECT 0`: there is one database.
    Select,
    /// `READONLY`: reads may be answered by this node alone, possibly with old values.
    ReadOnly,
    /// `READWRITE`: undoes `READONLY`. This is the default.
    ReadWrite,
    /// `ASKING`: accepted and meaningless, as `ASK` is never sent.
    Asking,
    /// `QUIT`.
    Quit,
    /// `RESET`: returns the connection to its initial state.
    Reset,
    /// `CLIENT SETNAME`.
    SetName(&'a [u8]),
    /// `CLIENT GETNAME`.
    Name,
    /// `CLIENT ID`.
    Id,
    /// `CLIENT SETINFO LIB-NAME`.
    SetLibrary(&'a [u8]),
    /// `CLIENT SETINFO LIB-VER`.
    SetLibraryVersion(&'a [u8]),
    /// `CLIENT NO-EVICT` and `CLIENT NO-TOUCH`: kv evicts no clients, and records no reads.
    AlreadySo,
}

impl Session<'_> {
    /// Whether the command may change the client's name, library name or library version.
    pub fn is_about_names(&self) -> bool {
        matches!(
            self,
            Self::SetName(_)
                | Self::SetLibrary(_)
                | Self::SetLibraryVersion(_)
                | Self::Hello { .. }
                | Self::Reset
        )
    }
}

/// A command about the clients of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client<'a> {
    /// `CLIENT INFO`.
    Info,
    /// `CLIENT LIST`.
    List(Selection<'a>),
    /// `CLIENT KILL address`.
    KillOne(Selection<'a>),
    /// `CLIENT KILL` with filters.
    Kill(Selection<'a>),
}

/// A question about the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cluster<'a> {
    /// `CLUSTER SLOTS`.
    Slots,
    /// `CLUSTER SHARDS`.
    Shards,
    /// `CLUSTER NODES`.
    Nodes,
    /// `CLUSTER INFO`.
    Info,
    /// `CLUSTER MYID`.
    MyId,
    /// `CLUSTER KEYSLOT key`.
    KeySlot(&'a [u8]),
    /// `CLUSTER COUNTKEYSINSLOT slot`.
    CountKeys(u16),
    /// `CLUSTER GETKEYSINSLOT slot count`.
    Keys(u16, u64),
}

/// A question about commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Describe<'a> {
    /// `COMMAND`: describes all commands.
    All,
    /// `COMMAND INFO name…`: describes the named commands, or all if none is named.
    Some(Args<'a>),
    /// `COMMAND COUNT`.
    Count,
    /// `COMMAND LIST`.
    List,
    /// `COMMAND DOCS name…`: documents the named commands, or all if none is named.
    Docs(Args<'a>),
    /// `COMMAND GETKEYS request…`: lists the arguments of a request that are keys.
    Keys(Args<'a>),
    /// `HELP` of the command with this name.
    Help(&'static str),
}

/// A command for operators of the replication group. Groups that use Paxos take the same commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Raft<'a> {
    /// `RAFT.NODE ADD id incarnation peer-address client-address`.
    Add {
        /// The node's id.
        id: u64,
        /// The node's incarnation. A node whose storage was wiped picks a new one.
        incarnation: u64,
        /// Where it listens for nodes.
        peer: &'a str,
        /// Where it listens for clients.
        client: &'a str,
    },
    /// `RAFT.NODE REMOVE id`.
    Remove {
        /// The node's id.
        id: u64,
    },
    /// `RAFT.NODE DEMOTE id`: turns a voter into a learner.
    Demote {
        /// The node's id.
        id: u64,
    },
    /// `RAFT.NODE PROMOTE id`: makes a learner a voter again once it has caught up.
    Promote {
        /// The node's id.
        id: u64,
    },
    /// `RAFT.TRANSFER_LEADER [id]`.
    Transfer {
        /// The new leader, or `None` for the most up-to-date member.
        to: Option<u64>,
    },
    /// `RAFT.INFO`.
    Info,
    /// `RAFT.STATUS`.
    Status,
    /// `RAFT.BACKUP …`.
    Backup(Backup),
}

/// The requests with which `kv backup` downloads a snapshot, in the order of their use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    /// `RAFT.BACKUP`: asks for this node's applied index.
    Begin,
    /// `RAFT.BACKUP place`: asks for a snapshot that includes the log up to that index.
    Find {
        /// The log index that [`Begin`](Self::Begin) returned.
        place: u64,
    },
    /// `RAFT.BACKUP place checksum offset`: asks for a chunk of that snapshot.
    Piece {
        /// The index of the snapshot's last entry.
        place: u64,
        /// The snapshot's checksum.
        checksum: u64,
        /// The chunk's offset in the snapshot.
        offset: u64,
    },
}

/// Parses a request of at least one argument.
///
/// # Errors
/// The request is invalid. The error's text is the one that Redis replies with. Nothing changed.
pub fn parse<'a>(args: Args<'a>) -> Result<Command<'a>, CommandError> {
    find(args)?.parse_request(args)
}

/// Looks up the command that a request names in the command table.
///
/// # Errors
/// There is no such command.
pub fn find(args: Args<'_>) -> Result<&'static table::Specification, CommandError> {
    let name = args.at(0).unwrap_or_default();
    table::find(name).ok_or_else(|| {
        if is(name, "MIGRATE") {
            shard::USE_KV_CLUSTER
        } else {
            CommandError::unknown(args)
        }
    })
}

/// Parses an integer.
pub(crate) fn signed(word: &[u8]) -> Result<i64, CommandError> {
    integer(word).ok_or(CommandError::NotAnInteger)
}

/// Parses a non-negative integer, which must consist of digits only.
fn unsigned(word: &[u8]) -> Result<u64, CommandError> {
    let digits = Some(word).filter(|word| word.iter().all(u8::is_ascii_digit));
    let text = digits.and_then(|digits| core::str::from_utf8(digits).ok());
    let number = text.and_then(|text| text.parse().ok());
    number.ok_or(CommandError::NotAnInteger)
}

/// Validates the name of a client or its library, which must be printable ASCII without spaces.
/// `what` describes the name in the error.
fn name<'a>(what: &str, name: &'a [u8]) -> Result<&'a [u8], CommandError> {
    if name.iter().all(u8::is_ascii_graphic) {
        Ok(name)
    } else {
        Err(CommandError::Quoting(format!(
            "{what} cannot contain spaces, newlines or special characters."
        )))
    }
}

/// Parses a subcommand `word` for which `command` has no parser of its own: `HELP`, or an unknown
/// one.
pub(crate) fn help_or_unknown(command: &'static str, word: &[u8]) -> Parsed<'static> {
    if is(word, "HELP") {
        Ok(Command::Describe(Describe::Help(command)))
    } else {
        Err(CommandError::subcommand(command, word))
    }
}

/// Whether an argument equals a keyword, ignoring case.
pub(crate) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

#[cfg(test)]
mod tests;
