//! Parsers for the commands about the connection, the server and the cluster.
//!
//! The command table in `table` says which command uses which parser, and has already checked the
//! number of arguments. Argument 0 is the command's name. Several commands are accepted only
//! because Redis clients send them when they connect.

use resp::Protocol;
use resp::decode::Args;

use super::{
    Command, Describe, Parsed, SYNTAX, Server, Session, argument, parse_argument, printable,
};

/// The error for `AUTH`, alone or in `HELLO`.
pub(super) const NO_PASSWORD: &str = "ERR AUTH called without any password configured";
/// The error for an argument that names no node.
const NO_NODE: &str = "ERR expected HOST:PORT, or the number of a node";

/// The error for an unknown subcommand in argument 1.
fn unknown_subcommand(args: Args<'_>) -> String {
    let name = printable(argument(args, 1));
    format!("ERR unknown subcommand '{name}'. Try COMMAND.")
}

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
        Some(_) => return Err("NOPROTO unsupported protocol version".into()),
    };
    match args.at(2).map(|_| keyword(args, 2)).as_deref() {
        None | Some(b"SETNAME") => Ok(Command::Session(Session::Hello(protocol))),
        Some(b"AUTH") => Err(NO_PASSWORD.into()),
        Some(_) => Err(SYNTAX.into()),
    }
}

/// `SELECT`. Database 0 is the only one.
pub(super) fn select(args: Args<'_>) -> Parsed<'_> {
    match args.at(1) {
        Some(b"0") => Ok(Command::Session(Session::Ignored)),
        _ => Err("ERR DB index is out of range".into()),
    }
}

/// `CLIENT`. Names and options are accepted, but not stored.
pub(super) fn client(args: Args<'_>) -> Parsed<'_> {
    let session = match keyword(args, 1).as_slice() {
        b"SETNAME" | b"SETINFO" | b"NO-EVICT" | b"NO-TOUCH" => Session::Ignored,
        b"GETNAME" => Session::Null,
        b"ID" => Session::Id,
        _ => return Err(unknown_subcommand(args)),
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
        _ => return Err(unknown_subcommand(args)),
    };
    Ok(Command::Describe(question))
}

/// `CONFIG`. There are no settings, but `GET` succeeds with an empty reply for clients that ask.
pub(super) fn config(args: Args<'_>) -> Parsed<'_> {
    match keyword(args, 1).as_slice() {
        b"GET" => Ok(Command::Session(Session::Nothing)),
        _ => Err(unknown_subcommand(args)),
    }
}

/// `CACHE.JOIN HOST:PORT`. The host is resolved later, by the node.
pub(super) fn join(args: Args<'_>) -> Parsed<'_> {
    let text = str::from_utf8(argument(args, 1)).ok();
    let text = text.filter(|text| text.contains(':'));
    Ok(Command::Join(text.ok_or(NO_NODE)?))
}

/// `CACHE.LEAVE [id]`. Without an id, this node leaves.
pub(super) fn leave(args: Args<'_>) -> Parsed<'_> {
    let id = args.at(1).map(|_| parse_argument(args, 1).ok_or(NO_NODE));
    Ok(Command::Server(Server::Leave(id.transpose()?)))
}
