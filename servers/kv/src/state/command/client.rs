//! Parses `CLIENT` and its subcommands.
//!
//! The command table calls `client` with `Words`, a cursor over the arguments after the command's
//! name. Subcommands about the caller's own connection become a `Session` command. `INFO`, `LIST`
//! and `KILL` become a `Client` command, which is answered from the node's list of clients.

use super::{
    Args, Client, Command, CommandError, Parsed, Session, Words, help_or_unknown, signed, unsigned,
};

/// The filters of `CLIENT LIST` and `CLIENT KILL`. A client must pass all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Selection<'a> {
    /// If given, the client must have one of these ids.
    ids: Option<Args<'a>>,
    /// If given, the address that the client must be connected from (`ADDR`).
    pub address: Option<&'a [u8]>,
    /// If given, the local address that the client must be connected to (`LADDR`).
    pub own_address: Option<&'a [u8]>,
    /// Whether clients without subscriptions are selected.
    pub is_normal: bool,
    /// Whether clients with subscriptions are selected.
    pub is_subscriber: bool,
    /// The minimum age of the connection, in seconds.
    pub age_min: u64,
    /// Whether the requesting client is excluded (`SKIPME`).
    pub skips_self: bool,
}

impl Selection<'_> {
    /// Selects every client.
    const ALL: Self = Self {
        ids: None,
        address: None,
        own_address: None,
        is_normal: true,
        is_subscriber: true,
        age_min: 0,
        skips_self: false,
    };

    /// Whether a client with this id passes the id filter.
    pub fn has_id(&self, id: u64) -> bool {
        let is_same_id = |word| unsigned(word) == Ok(id);
        self.ids.is_none_or(|ids| ids.iter().any(is_same_id))
    }

    /// Applies a `TYPE` filter. Redis's replication types are valid, but select no client.
    fn choose_kind(&mut self, kind: &[u8]) -> Result<(), CommandError> {
        (self.is_normal, self.is_subscriber) = match kind.to_ascii_lowercase().as_slice() {
            b"normal" => (true, false),
            b"pubsub" => (false, true),
            b"master" | b"replica" | b"slave" => (false, false),
            _ => return Err(CommandError::option("Unknown client type", kind)),
        };
        Ok(())
    }
}

pub(super) fn client(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let name = word.to_ascii_lowercase();
    let arity = || CommandError::arity_of("client", word);
    let command = match name.as_slice() {
        b"setname" => Session::SetName(super::name(
            "Client names",
            words.next().ok_or_else(arity)?,
        )?),
        b"getname" => Session::Name,
        b"id" => Session::Id,
        b"setinfo" => {
            let (Some(attribute), Some(value)) = (words.next(), words.next()) else {
                return Err(arity());
            };
            match attribute.to_ascii_lowercase().as_slice() {
                b"lib-name" => Session::SetLibrary(super::name("lib-name", value)?),
                b"lib-ver" => Session::SetLibraryVersion(super::name("lib-ver", value)?),
                _ => return Err(CommandError::option("Unrecognized option", attribute)),
            }
        }
        b"no-evict" | b"no-touch" if words.is_empty() => return Err(arity()),
        b"no-evict" | b"no-touch" => {
            words.one_of(&[("ON", Session::AlreadySo), ("OFF", Session::AlreadySo)])?
        }
        b"info" => {
            words.end().map_err(|_| arity())?;
            return Ok(Command::Client(Client::Info));
        }
        b"list" => return list(words),
        b"kill" => return kill(words, arity),
        _ => return help_or_unknown("CLIENT", word),
    };
    words.end().map_err(|_| arity())?;
    Ok(Command::Session(command))
}

/// Parses `CLIENT LIST [TYPE type | ID id…]`.
fn list(mut words: Words<'_>) -> Parsed<'_> {
    let mut selection = Selection::ALL;
    if let Some(word) = words.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"type" => {
                selection.choose_kind(words.word()?)?;
                words.end()?;
            }
            b"id" if !words.is_empty() => {
                let ids = words.rest();
                if !ids.iter().all(|id| unsigned(id).is_ok()) {
                    return Err("Invalid client ID".into());
                }
                selection.ids = Some(ids);
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(Command::Client(Client::List(selection)))
}

/// Parses `CLIENT KILL address` or `CLIENT KILL filter value…`. `arity` builds the error for a
/// missing argument.
fn kill<'a>(mut words: Words<'a>, arity: impl Fn() -> CommandError) -> Parsed<'a> {
    let mut selection = Selection::ALL;
    // The old form of the command has only an address, and no filters.
    if words.len() <= 1 {
        selection.address = Some(words.next().ok_or_else(arity)?);
        return Ok(Command::Client(Client::KillOne(selection)));
    }

    selection.skips_self = true;
    while let Some(filter) = words.next() {
        // Some filters parse the value through a cursor, so keep one that still includes it.
        let mut from_value = words;
        let value = words.word()?;
        match filter.to_ascii_lowercase().as_slice() {
            b"id" => {
                if !unsigned(value).is_ok_and(|id| id > 0) {
                    return Err("client-id should be greater than 0".into());
                }
                selection.ids = Some(from_value.take(1));
            }
            b"addr" => selection.address = Some(value),
            b"laddr" => selection.own_address = Some(value),
            b"type" => selection.choose_kind(value)?,
            b"user" if value == b"default" => {}
            b"user" => return Err(CommandError::option("No such user", value)),
            b"skipme" => {
                selection.skips_self = from_value.one_of(&[("YES", true), ("NO", false)])?
            }
            b"maxage" => {
                selection.age_min =
                    u64::try_from(signed(value)?).map_err(|_| CommandError::Syntax)?;
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(Command::Client(Client::Kill(selection)))
}
