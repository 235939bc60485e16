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

/// The argument at `index` in upper case. It is empty if there is no such argument.
fn keyword(args: Args<'_>, index: usize) -> Vec<u8> {
    argument(args, index).to_ascii_uppercase()
}

/// `HELLO [version [SETNAME name]]`. The name is ignored, and `AUTH` is refused.
pub(super) fn hello(args: Args<'_>) -> Parsed<'_> {
    let protocol = match args.at(1) {
        None => None,
        Some(b"2") => Some(Protocol::Resp2),
        Some(b"3") => Some(Protocol::Resp3),
        Some(_) => return Err(CommandError::Protocol),
    };
    match args.at(2).map(|_| keyword(args, 2)).as_deref() {
        None | Some(b"SETNAME") => Ok(Command::Session(Session::Hello(protocol))),
        Some(b"AUTH") => Err(CommandError::NoPassword),
        Some(_) => Err(CommandError::Syntax),
    }
}

/// `SELECT`. Database 0 is the only one.
pub(super) fn select(args: Args<'_>) -> Parsed<'_> {
    match args.at(1) {
        Some(b"0") => Ok(Command::Session(Session::Ignored)),
        _ => Err(CommandError::Database),
    }
}

/// `CLIENT`. Names and options are accepted, but not stored.
pub(super) fn client(args: Args<'_>) -> Parsed<'_> {
    let session = match keyword(args, 1).as_slice() {
        b"SETNAME" | b"SETINFO" | b"NO-EVICT" | b"NO-TOUCH" => Session::Ignored,
        b"GETNAME" => Session::Null,
        b"ID" => Session::Id,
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

pub(super) fn info(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Server(Server::Info))
}

pub(super) fn database_size(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Server(Server::DbSize))
}

pub(super) fn clear(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Server(Server::FlushAll))
}

pub(super) fn nodes(_: Args<'_>) -> Parsed<'_> {
    Ok(Command::Server(Server::Nodes))
}
