//! The requests that nodes send each other, and their parsers.
//!
//! Nodes speak RESP to each other on the clients' port, with commands named `CACHE.*`. The command
//! table has already checked the number of arguments, and `Node::serve` executes the result. A
//! *record* is a key's value or tombstone with its version. It travels as the two arguments that
//! [`wire`] encodes: a header and the value.

use resp::decode::Args;

use super::{
    Command, CommandError, ForwardArgs, Parsed, Task, Work, argument, parse, parse_argument,
};
use crate::members::Members;
use crate::ranges::Ranges;
use crate::record::{Record, Version};
use crate::wire;

/// A request from another node. It is never forwarded: the receiver answers from its own data,
/// except for [`Peer::Do`] and [`Peer::Via`].
#[derive(Debug)]
pub enum Peer<'a> {
    /// `CACHE.DO command…`: execute a client's command on one key, which the sender forwards.
    /// In a sequence each command follows its number of words, as in `CACHE.DO 2 GET k 2 DEL k`.
    Do(Task<'a>),
    /// `CACHE.READ key`: return this node's record of a key.
    Read(&'a [u8]),
    /// `CACHE.PUT key header value`: store this record unless a later one is known.
    Put {
        /// The key.
        key: &'a [u8],
        /// The record.
        record: Record,
        /// The time since its last use, in milliseconds.
        idle: u64,
    },
    /// `CACHE.DROP first last`: the receiver has missed too many writes to be told their keys.
    Drop {
        /// No such write is earlier than this.
        first: Version,
        /// No such write is later than this.
        last: Version,
    },
    /// `CACHE.VIA id request…`: pass a `CACHE.PUT` or `CACHE.DROP` on. The reply is null if that fails.
    Via {
        /// The node that the sender cannot reach.
        to: u16,
        /// The encoded request.
        request: Vec<u8>,
    },
    /// `CACHE.VIEW`: return the ids of the members that this node counts as up.
    View,
    /// `CACHE.TOUCH key`: mark this key as recently used.
    Touch(&'a [u8]),
    /// `CACHE.BORROW key id`: grant the sender a read lease on this hot key.
    Borrow {
        /// The key.
        key: &'a [u8],
        /// The requesting node.
        by: u16,
    },
    /// `CACHE.LEND key header value`: update a key on which the receiver holds a lease.
    Lend {
        /// The key.
        key: &'a [u8],
        /// The new record.
        record: Record,
    },
    /// `CACHE.PULL cursor ranges`: return the next batch of records in these ranges.
    Pull {
        /// The cursor from the previous reply, or 0 in the first request.
        cursor: u32,
        /// The ring positions of the wanted keys.
        ranges: Ranges,
    },
    /// `CACHE.BEAT id is_heard members`: a heartbeat.
    Beat {
        /// The sender.
        from: u16,
        /// Whether the sender has recently heard from the receiver, and has lost no request to it.
        /// If not, the receiver may have missed a write.
        is_heard: bool,
        /// The sender's member list.
        members: Members,
    },
}

/// Parses `CACHE.DO`, whose arguments are a single-key command or a sequence.
pub(super) fn forwarded(args: Args<'_>) -> Parsed<'_> {
    let args = args.skip(1);
    if parse_argument::<usize>(args, 0).is_none() {
        return Ok(Command::Peer(Peer::Do(single_task(args)?)));
    }

    let tasks = tasks_of_sequence(args)?;
    let key = tasks.first().ok_or(CommandError::Syntax)?.key;
    let operations = tasks.into_iter().map(|task| match task.work {
        Work::One(operation) if task.key == key => Ok(operation),
        Work::One(_) | Work::Sequence(_) => Err(CommandError::Syntax),
    });
    Ok(Command::Peer(Peer::Do(Task {
        work: Work::Sequence(operations.collect::<Result<_, _>>()?),
        key,
        forward_args: ForwardArgs::All(args),
    })))
}

/// Parses a single-key command.
fn single_task(args: Args<'_>) -> Result<Task<'_>, CommandError> {
    // Nested requests would recurse without a limit.
    if argument(args, 0).eq_ignore_ascii_case(super::DO) {
        return Err(CommandError::Syntax);
    }
    match parse(args)? {
        Command::One(task) => Ok(task),
        _ => Err(CommandError::Syntax),
    }
}

/// Parses single-key commands that each follow the number of their words.
fn tasks_of_sequence(mut args: Args<'_>) -> Result<Vec<Task<'_>>, CommandError> {
    let mut tasks = Vec::new();
    while !args.is_empty() {
        let count = parse_argument(args, 0).filter(|count| *count < args.len());
        let count = count.ok_or(CommandError::Syntax)?;
        tasks.push(single_task(args.skip(1).first(count))?);
        args = args.skip(1 + count);
    }
    Ok(tasks)
}

pub(super) fn put(args: Args<'_>) -> Parsed<'_> {
    let (record, idle) =
        wire::record(argument(args, 2), argument(args, 3)).ok_or(CommandError::Syntax)?;
    let key = argument(args, 1);
    Ok(Command::Peer(Peer::Put { key, record, idle }))
}

pub(super) fn drop_all(args: Args<'_>) -> Parsed<'_> {
    let first = wire::version(
        parse_argument(args, 1).ok_or(CommandError::NotAnInteger)?,
        0,
    );
    let last = wire::version(
        parse_argument(args, 2).ok_or(CommandError::NotAnInteger)?,
        u16::MAX,
    );
    Ok(Command::Peer(Peer::Drop { first, last }))
}

pub(super) fn via(args: Args<'_>) -> Parsed<'_> {
    let to = parse_argument(args, 1).ok_or(CommandError::NotAnInteger)?;
    if !matches!(argument(args, 2), b"CACHE.PUT" | b"CACHE.DROP") {
        return Err(CommandError::Syntax);
    }
    let request = wire::request(&Vec::from_iter(args.iter().skip(2)));
    Ok(Command::Peer(Peer::Via { to, request }))
}

pub(super) fn lend(args: Args<'_>) -> Parsed<'_> {
    let (record, _) =
        wire::record(argument(args, 2), argument(args, 3)).ok_or(CommandError::Syntax)?;
    let key = argument(args, 1);
    Ok(Command::Peer(Peer::Lend { key, record }))
}

pub(super) fn borrow(args: Args<'_>) -> Parsed<'_> {
    let key = argument(args, 1);
    let by = parse_argument(args, 2).ok_or(CommandError::NotAnInteger)?;
    Ok(Command::Peer(Peer::Borrow { key, by }))
}

pub(super) fn pull(args: Args<'_>) -> Parsed<'_> {
    let cursor = parse_argument(args, 1).ok_or(CommandError::NotAnInteger)?;
    let ranges = Ranges::from_bytes(argument(args, 2)).ok_or(CommandError::Syntax)?;
    Ok(Command::Peer(Peer::Pull { cursor, ranges }))
}

pub(super) fn beat(args: Args<'_>) -> Parsed<'_> {
    let from = parse_argument(args, 1).ok_or(CommandError::NotAnInteger)?;
    let is_heard = parse_argument::<u8>(args, 2).ok_or(CommandError::NotAnInteger)? != 0;
    let members = Members::parse(argument(args, 3)).ok_or(CommandError::Syntax)?;
    Ok(Command::Peer(Peer::Beat {
        from,
        is_heard,
        members,
    }))
}

/// Parses `CACHE.MEET cluster members`, the handshake that begins each connection between nodes.
/// The members are not read.
pub(super) fn meet(args: Args<'_>) -> Parsed<'_> {
    Ok(Command::Meet(argument(args, 1)))
}

pub(super) fn read(args: Args<'_>) -> Parsed<'_> {
    let key = argument(args, 1);
    Ok(Command::Peer(Peer::Read(key)))
}

pub(super) fn touch(args: Args<'_>) -> Parsed<'_> {
    let key = argument(args, 1);
    Ok(Command::Peer(Peer::Touch(key)))
}

pub(super) fn view(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Peer(Peer::View))
}
