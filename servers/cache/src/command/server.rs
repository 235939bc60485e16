//! Parsers for the commands about the connection, the server and the cluster.
//!
//! The command table in `table` says which command uses which parser, and has already checked the
//! number of arguments. Argument 0 is the command's name. Several commands are accepted only
//! because Redis clients send them when they connect.

use resp::Protocol;
use resp::decode::Args;

use super::{
    Batch, Command, CommandError, Describe, Parsed, Server, Session, argument, parse_argument,
};

/// The most bytes in the name of a connection.
pub(super) const NAME_LEN_MAX: usize = 4096;

/// The argument at `index` in upper case. It is empty if there is no such argument.
fn keyword(args: Args<'_>, index: usize) -> Vec<u8> {
    argument(args, index).to_ascii_uppercase()
}

/// `HELLO [version [SETNAME name]]`. `AUTH` is refused.
pub(super) fn hello(args: Args<'_>) -> Parsed<'_> {
    let protocol = match args.at(1) {
        None => None,
        Some(b"2") => Some(Protocol::Resp2),
        Some(b"3") => Some(Protocol::Resp3),
        Some(_) => return Err(CommandError::Protocol),
    };

    let mut name = None;
    let mut options = args.skip(2);
    while !options.is_empty() {
        match (keyword(options, 0).as_slice(), options.at(1)) {
            (b"SETNAME", Some(text)) => name = Some(checked_name(text)?),
            (b"AUTH", _) => return Err(CommandError::NoPassword),
            _ => return Err(CommandError::Syntax),
        }
        options = options.skip(2);
    }
    Ok(Command::Session(Session::Hello(protocol, name)))
}

fn checked_name(name: &[u8]) -> Result<&[u8], CommandError> {
    match name.len() {
        0..=NAME_LEN_MAX => Ok(name),
        _ => Err(CommandError::NameLength),
    }
}

/// `SELECT`. Database 0 is the only one.
pub(super) fn select(args: Args<'_>) -> Parsed<'_> {
    match args.at(1) {
        Some(b"0") => Ok(Command::Session(Session::Select)),
        _ => Err(CommandError::Database),
    }
}

/// `CLIENT`. No command shows what `SETINFO` sets, so that is not stored.
pub(super) fn client(args: Args<'_>) -> Parsed<'_> {
    let (subcommand, value) = (keyword(args, 1), keyword(args, 2));
    let session = match (subcommand.as_slice(), value.as_slice(), args.len()) {
        (b"SETNAME", _, 3) => Session::SetName(checked_name(argument(args, 2))?),
        (b"GETNAME", _, 2) => Session::GetName,
        (b"ID", _, 2) => Session::Id,
        (b"SETINFO", _, 4) => Session::Ignored,
        // No client is ever evicted, and every read counts as a use of its key.
        (b"NO-EVICT", b"ON" | b"OFF", 3) | (b"NO-TOUCH", b"OFF", 3) => Session::Ignored,
        (b"SETNAME" | b"GETNAME" | b"ID" | b"SETINFO" | b"NO-EVICT", ..) => {
            return Err(CommandError::Syntax);
        }
        _ => return Err(CommandError::subcommand(argument(args, 1))),
    };
    Ok(Command::Session(session))
}

/// `COMMAND`, alone or with `INFO`, `DOCS` or `COUNT`.
pub(super) fn describe(args: Args<'_>) -> Parsed<'_> {
    let question = match (args.len(), keyword(args, 1).as_slice()) {
        (1, _) => Describe::Rows(args.skip(1)),
        (_, b"INFO") => Describe::Rows(args.skip(2)),
        (_, b"DOCS") => Describe::Docs(args.skip(2)),
        (_, b"COUNT") => Describe::Count,
        _ => return Err(CommandError::subcommand(argument(args, 1))),
    };
    Ok(Command::Describe(question))
}

/// `CONFIG`. There are no settings, but `GET` succeeds with an empty reply for clients that ask.
pub(super) fn config(args: Args<'_>) -> Parsed<'_> {
    match keyword(args, 1).as_slice() {
        b"GET" => Ok(Command::Session(Session::Nothing)),
        _ => Err(CommandError::subcommand(argument(args, 1))),
    }
}

/// `CACHE.JOIN HOST:PORT`. The host is resolved later, by the node.
pub(super) fn join(args: Args<'_>) -> Parsed<'_> {
    let text = str::from_utf8(argument(args, 1)).ok();
    let text = text.filter(|text| text.contains(':'));
    Ok(Command::Join(text.ok_or(CommandError::Node)?))
}

/// `CACHE.LEAVE [id]`. Without an id, this node leaves.
pub(super) fn leave(args: Args<'_>) -> Parsed<'_> {
    if args.len() > 2 {
        return Err(CommandError::Arity("cache.leave"));
    }
    let id = args
        .at(1)
        .map(|_| parse_argument(args, 1).ok_or(CommandError::Node));
    Ok(Command::Server(Server::Leave(id.transpose()?)))
}

pub(super) fn multi(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Batch(Batch::Begin))
}

pub(super) fn exec(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Batch(Batch::Run))
}

pub(super) fn discard(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Batch(Batch::Discard))
}

pub(super) fn ping(args: Args<'_>) -> Parsed<'_> {
    if args.len() > 2 {
        return Err(CommandError::Arity("ping"));
    }
    let text = args.at(1);
    Ok(Command::Session(Session::Ping(text)))
}

pub(super) fn echo(args: Args<'_>) -> Parsed<'_> {
    let text = argument(args, 1);
    Ok(Command::Session(Session::Echo(text)))
}

pub(super) fn auth(_: Args<'_>) -> Parsed<'_> {
    Err(CommandError::NoPassword)
}

pub(super) fn quit(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Session(Session::Quit))
}

pub(super) fn info(args: Args<'_>) -> Parsed<'_> {
    Ok(Command::Info(args.skip(1)))
}

pub(super) fn database_size(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Server(Server::DbSize))
}

/// `FLUSHALL [ASYNC | SYNC]`, or `FLUSHDB`. With either word, the keys are gone at the reply.
pub(super) fn clear(args: Args<'_>) -> Parsed<'_> {
    match (args.len(), keyword(args, 1).as_slice()) {
        (1, _) | (2, b"ASYNC" | b"SYNC") => Ok(Command::Server(Server::FlushAll)),
        _ => Err(CommandError::Syntax),
    }
}

pub(super) fn nodes(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Server(Server::Nodes))
}
