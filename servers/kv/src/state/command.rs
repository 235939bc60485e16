//! Parsed client commands.
//!
//! Parsing is separate from execution: [`parse`] turns a request's arguments into a [`Command`] or
//! into Redis's exact error text, and knows neither the map nor the cluster. The enum groups
//! commands by how the server executes them:
//!
//! - [`Command::Write`] becomes an operation and goes through the log;
//! - [`Command::Read`] needs proof that this node is up to date, unless the client said `READONLY`;
//! - everything else is answered from what this node knows.
//!
//! Arguments stay in the connection's buffer; a command borrows them.

mod admin;
mod client;
mod error;
mod inspect;
pub(crate) mod keys;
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
pub use pubsub::{Audience, PubSub};
pub use read::Read;
pub use script::{Call, Script, Source};
pub use sentinel::Sentinel;
pub use shard::{Shard, SlotList};
pub use words::Block;
pub(crate) use words::Words;
pub use write::{Stay, When, Write};

/// What a parser makes of a request.
pub(crate) type Parsed<'a> = Result<Command<'a>, CommandError>;

/// A parsed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command<'a> {
    /// Changes the map.
    Write(Write<'a>),
    /// Looks into the map.
    Read(Read<'a>),
    /// Makes several commands one.
    Transaction(Transaction<'a>),
    /// Concerns this connection only.
    Session(Session<'a>),
    /// Asks which node serves what.
    Cluster(Cluster<'a>),
    /// Asks what commands there are.
    Describe(Describe<'a>),
    /// Facts for people and monitors: all sections, or those named.
    Info(Args<'a>),
    /// Concerns the clients of this node.
    Client(Client<'a>),
    /// Concerns scripts.
    Script(Script<'a>),
    /// Concerns subscriptions.
    PubSub(PubSub<'a>),
    /// `ROLE`.
    Role,
    /// Asks where the leader is, as clients of Redis Sentinel do.
    Sentinel(Sentinel<'a>),
    /// `WAIT`: for this many followers.
    Wait(usize, Block),
    /// `TIME`.
    Time,
    /// `CONFIG GET names…`.
    ConfigGet(Args<'a>),
    /// `CONFIG SET maxmemory`, in bytes; 0 means no limit.
    SetMaxMemory(usize),
    /// Concerns the slow log of this node.
    SlowLog(SlowLog),
    /// For operators of the group.
    Raft(Raft<'a>),
    /// For operators of a cluster.
    Shard(Shard<'a>),
}

impl Command<'_> {
    /// The steps for answering it from what this node knows, besides the bytes of the reply.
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
    /// `MULTI`: what follows waits for `EXEC`.
    Multi,
    /// `EXEC`: all of it takes place, or nothing.
    Exec,
    /// `DISCARD`: nothing of it takes place.
    Discard,
    /// `WATCH`: the next transaction takes place only if nobody touches these keys before.
    Watch(Args<'a>),
    /// `UNWATCH`.
    Unwatch,
}

/// A name and a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Credentials<'a> {
    /// None where the client gives only a password.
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
    /// `PING`, with something to send back.
    Ping(Option<&'a [u8]>),
    /// `ECHO`.
    Echo(&'a [u8]),
    /// `HELLO`.
    Hello {
        /// The version to speak from now on; `None` keeps it.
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
    /// `READWRITE`: the opposite, as at first.
    ReadWrite,
    /// `ASKING`: accepted and meaningless, as `ASK` is never sent.
    Asking,
    /// `QUIT`.
    Quit,
    /// `RESET`: as if the connection were new.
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
    /// `CLIENT NO-EVICT`, `CLIENT NO-TOUCH`, `CONFIG SET notify-keyspace-events`: accepted, without effect.
    Ignored,
}

impl Session<'_> {
    /// Whether it may change the client's names.
    pub fn is_about_names(&self) -> bool {
        let is_name = matches!(self, Self::SetName(_) | Self::SetLibrary(_));
        let is_version = matches!(self, Self::SetLibraryVersion(_) | Self::Hello { .. });
        is_name || is_version || *self == Self::Reset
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
    /// `COMMAND`: everything about all of them.
    All,
    /// `COMMAND INFO name…`: everything about some; about all if none is named.
    Some(Args<'a>),
    /// `COMMAND COUNT`.
    Count,
    /// `COMMAND LIST`.
    List,
    /// `COMMAND DOCS name…`: what people read; about all if none is named.
    Docs(Args<'a>),
    /// `COMMAND GETKEYS request…`: which of its words are keys.
    Keys(Args<'a>),
    /// `HELP` of the command with this name.
    Help(&'static str),
}

/// A command for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Raft<'a> {
    /// `RAFT.NODE ADD id incarnation peer-address client-address`.
    Add {
        /// The node's id.
        id: u64,
        /// Which life of that id: a wiped machine draws a new one.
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
    /// `RAFT.NODE DEMOTE id`: it loses its vote and stays.
    Demote {
        /// The node's id.
        id: u64,
    },
    /// `RAFT.NODE PROMOTE id`: it gets a vote again once it has caught up.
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

/// What `kv backup` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    /// `RAFT.BACKUP`: up to where this node has applied the log.
    Begin,
    /// `RAFT.BACKUP place`: which saved map has everything up to there.
    Find {
        /// What [`Begin`](Self::Begin) answered.
        place: u64,
    },
    /// `RAFT.BACKUP place checksum offset`: a piece of that map.
    Piece {
        /// Its last entry.
        place: u64,
        /// Its checksum.
        checksum: u64,
        /// Where the piece begins.
        offset: u64,
    },
}

/// Parses a request of at least one argument.
///
/// # Errors
/// The client's fault; the error's text is what Redis answers. Nothing changed.
pub fn parse<'a>(args: Args<'a>) -> Result<Command<'a>, CommandError> {
    find(args)?.understand(args)
}

/// The row of the table that a request is about.
///
/// # Errors
/// There is no such command.
pub fn find(args: Args<'_>) -> Result<&'static table::Specification, CommandError> {
    let name = args.at(0).unwrap_or_default();
    table::find(name).ok_or_else(|| match is(name, "MIGRATE") {
        true => shard::USE_KV_CLUSTER,
        false => CommandError::unknown(args),
    })
}

/// A whole number that is not negative.
fn unsigned(word: &[u8]) -> Result<u64, CommandError> {
    let digits = Some(word).filter(|word| word.iter().all(u8::is_ascii_digit));
    let text = digits.and_then(|digits| core::str::from_utf8(digits).ok());
    let number = text.and_then(|text| text.parse().ok());
    number.ok_or(CommandError::NotAnInteger)
}

/// What a client calls itself or its library: without blanks and control characters.
fn name<'a>(what: &'static str, name: &'a [u8]) -> Result<&'a [u8], CommandError> {
    match name.iter().all(u8::is_ascii_graphic) {
        true => Ok(name),
        false => Err(CommandError::Name(what)),
    }
}

/// Whether a word is this keyword, in whatever case.
pub(crate) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

#[cfg(test)]
mod tests;
