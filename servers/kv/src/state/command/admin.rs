//! Parses the commands about connections, transactions, the cluster, the server, and its
//! replication group.
//!
//! The command table (`table`) checks a request's arity, and then calls the parser with `Words`, a
//! cursor over the arguments after the command's name. Each parser is named after its command, and
//! returns Redis's own errors. The variants of `Command` describe what the commands do.

use super::{
    Backup, Cluster, Command, CommandError, Credentials, Describe, Parsed, Protocol, Raft, Session,
    Transaction, Words, help_or_unknown, integer, is, shard, signed, unsigned,
};
use crate::state::operation::Strings;

pub(super) fn ping(mut words: Words<'_>) -> Parsed<'_> {
    let echoed = words.next();
    words.end().map_err(|_| CommandError::arity("ping"))?;
    Ok(Command::Session(Session::Ping(echoed)))
}

/// Parses `HELLO [version [AUTH user password] [SETNAME name]]`.
pub(super) fn hello(mut words: Words<'_>) -> Parsed<'_> {
    let protocol = match words.next() {
        None => None,
        Some(b"2") => Some(Protocol::Resp2),
        Some(b"3") => Some(Protocol::Resp3),
        Some(word) if integer(word).is_some() => return Err(CommandError::Protocol),
        Some(_) => return Err("Protocol version is not an integer or out of range".into()),
    };

    let mut credentials = None;
    let mut name = None;
    while let Some(option) = words.next() {
        let syntax_error = || CommandError::option("Syntax error in HELLO option", option);
        if is(option, "AUTH") {
            let user = words.next();
            let password = words.next().ok_or_else(syntax_error)?;
            credentials = Some(Credentials { user, password });
        } else if is(option, "SETNAME") {
            name = Some(super::name(
                "Client names",
                words.next().ok_or_else(syntax_error)?,
            )?);
        } else {
            return Err(syntax_error());
        }
    }
    Ok(Command::Session(Session::Hello {
        protocol,
        credentials,
        name,
    }))
}

/// Parses `AUTH [user] password`.
pub(super) fn auth(mut words: Words<'_>) -> Parsed<'_> {
    let first = words.word()?;
    let (user, password) = match words.next() {
        None => (None, first),
        Some(password) => (Some(first), password),
    };
    words.end()?;
    let credentials = Credentials { user, password };
    Ok(Command::Session(Session::Auth(credentials)))
}

pub(super) fn select(mut words: Words<'_>) -> Parsed<'_> {
    match words.integer()? {
        0 => Ok(Command::Session(Session::Select)),
        _ => Err("SELECT is not allowed in cluster mode".into()),
    }
}

pub(super) fn cluster(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let arity = || CommandError::arity_of("cluster", word);
    let command = match word.to_ascii_uppercase().as_slice() {
        b"SLOTS" => Cluster::Slots,
        b"SHARDS" => Cluster::Shards,
        b"NODES" => Cluster::Nodes,
        b"INFO" => Cluster::Info,
        b"MYID" => Cluster::MyId,
        b"KEYSLOT" => Cluster::KeySlot(words.next().ok_or_else(arity)?),
        b"COUNTKEYSINSLOT" => Cluster::CountKeys(shard::slot(&mut words)?),
        b"GETKEYSINSLOT" => Cluster::Keys(shard::slot(&mut words)?, words.unsigned()?),
        b"SETSLOT" | b"ADDSLOTS" | b"ADDSLOTSRANGE" | b"DELSLOTS" | b"DELSLOTSRANGE" => {
            return Err(shard::USE_KV_CLUSTER);
        }
        _ => return help_or_unknown("CLUSTER", word),
    };
    words.end().map_err(|_| arity())?;
    Ok(Command::Cluster(command))
}

/// Parses `COMMAND` and its subcommands.
pub(super) fn describe(mut words: Words<'_>) -> Parsed<'_> {
    let Some(word) = words.next() else {
        return Ok(Command::Describe(Describe::All));
    };
    Ok(Command::Describe(
        match word.to_ascii_uppercase().as_slice() {
            b"COUNT" if !words.is_empty() => return Err(CommandError::arity_of("command", word)),
            b"COUNT" => Describe::Count,
            b"LIST" if !words.is_empty() => return Err("COMMAND LIST takes no filter".into()),
            b"LIST" => Describe::List,
            b"INFO" => Describe::Some(words.rest()),
            b"DOCS" => Describe::Docs(words.rest()),
            b"GETKEYS" if words.is_empty() => {
                return Err(CommandError::arity_of("command", word));
            }
            b"GETKEYS" => Describe::Keys(words.rest()),
            _ => return help_or_unknown("COMMAND", word),
        },
    ))
}

/// Parses `CONFIG`. `SET` takes one setting at a time, and only three are supported.
pub(super) fn config(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    match word.to_ascii_uppercase().as_slice() {
        b"GET" if words.is_empty() => Err(CommandError::arity_of("config", word)),
        b"GET" => Ok(Command::ConfigGet(words.rest())),
        b"SET" => match (words.next(), words.next(), words.next()) {
            (Some(name), Some(letters), None) if is(name, "notify-keyspace-events") => {
                super::Notifications::parse(letters).map(Command::SetNotifications)
            }
            (Some(name), Some(size), None) if is(name, "maxmemory") => {
                super::settings::bytes(size).map(Command::SetMaxMemory).ok_or(CommandError::Other(
                    "CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a memory value",
                ))
            }
            (Some(name), Some(micros), None) if is(name, "slowlog-log-slower-than") => {
                let micros = signed(micros)?;
                Ok(Command::SlowLog(super::SlowLog::SetThreshold(micros)))
            }
            (Some(name), Some(_), _) => Err(CommandError::option(
                "Unknown option or number of arguments for CONFIG SET -",
                name,
            )),
            _ => Err(CommandError::arity_of("config", word)),
        },
        _ => help_or_unknown("CONFIG", word),
    }
}

/// Parses `RAFT.NODE`, which adds, removes, demotes or promotes a member.
pub(super) fn raft_node(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let command = match word.to_ascii_uppercase().as_slice() {
        b"ADD" => Raft::Add {
            id: words.unsigned()?,
            incarnation: words.unsigned()?,
            peer: words.text()?,
            client: words.text()?,
        },
        b"REMOVE" => Raft::Remove {
            id: words.unsigned()?,
        },
        b"DEMOTE" => Raft::Demote {
            id: words.unsigned()?,
        },
        b"PROMOTE" => Raft::Promote {
            id: words.unsigned()?,
        },
        _ => return Err(CommandError::subcommand("RAFT.NODE", word)),
    };
    words.end()?;
    Ok(Command::Raft(command))
}

pub(super) fn raft_transfer_leader(mut words: Words<'_>) -> Parsed<'_> {
    let to = words.next().map(unsigned).transpose()?;
    words.end()?;
    Ok(Command::Raft(Raft::Transfer { to }))
}

/// Parses `RAFT.BACKUP`. The number of arguments selects the request, and `place` is a log index.
pub(super) fn raft_backup(words: Words<'_>) -> Parsed<'_> {
    let numbers = words.rest().iter().map(unsigned);
    let numbers = numbers.collect::<Result<Vec<_>, _>>()?;
    let question = match *numbers.as_slice() {
        [] => Backup::Begin,
        [place] => Backup::Find { place },
        [place, checksum, offset] => Backup::Piece {
            place,
            checksum,
            offset,
        },
        _ => return Err(CommandError::Syntax),
    };
    Ok(Command::Raft(Raft::Backup(question)))
}

/// `RAFT.NOOP` deletes no keys: a write that goes through the log and changes nothing.
pub(super) fn raft_noop(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(super::Write::Delete(Strings::EMPTY)))
}

/// `RAFT.UPGRADE` commits an entry that raises the log to the latest version.
pub(super) fn raft_upgrade(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(super::Write::ExactSums))
}

pub(super) fn multi(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Transaction(Transaction::Multi))
}

pub(super) fn exec(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Transaction(Transaction::Exec))
}

pub(super) fn discard(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Transaction(Transaction::Discard))
}

pub(super) fn watch(words: Words<'_>) -> Parsed<'_> {
    let keys = words.rest();
    Ok(Command::Transaction(Transaction::Watch(keys)))
}

pub(super) fn unwatch(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Transaction(Transaction::Unwatch))
}

pub(super) fn echo(mut words: Words<'_>) -> Parsed<'_> {
    let text = words.word()?;
    Ok(Command::Session(Session::Echo(text)))
}

pub(super) fn read_only(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Session(Session::ReadOnly))
}

pub(super) fn read_write(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Session(Session::ReadWrite))
}

pub(super) fn asking(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Session(Session::Asking))
}

pub(super) fn quit(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Session(Session::Quit))
}

pub(super) fn reset(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Session(Session::Reset))
}

pub(super) fn info(words: Words<'_>) -> Parsed<'_> {
    let sections = words.rest();
    Ok(Command::Info(sections))
}

pub(super) fn role(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Role)
}

pub(super) fn time(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Time)
}

pub(super) fn raft_info(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Raft(Raft::Info))
}

pub(super) fn raft_status(_: Words<'_>) -> Parsed<'_> {
    Ok(Command::Raft(Raft::Status))
}

#[cfg(feature = "trial")]
pub(super) fn raft_trial(_: Words<'_>) -> Parsed<'_> {
    super::untimed(crate::state::operation::Change::Trial)
}
