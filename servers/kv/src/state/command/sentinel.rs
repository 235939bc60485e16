//! Parses `SENTINEL` and `WAIT`, which clients of a Redis master with replicas use.
//!
//! kv presents its leader as the master, and every node as a Sentinel. The command table calls each
//! parser with `Words`, a cursor over the arguments after the command's name. `run::sentinel` and
//! `run::wait` answer the commands.

use super::{Command, CommandError, Parsed, Words, help_or_unknown};

/// A `SENTINEL` subcommand. Most variants hold the name of a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sentinel<'a> {
    /// `SENTINEL GET-MASTER-ADDR-BY-NAME`.
    Address(&'a [u8]),
    /// `SENTINEL MASTER`.
    Master(&'a [u8]),
    /// `SENTINEL MASTERS`.
    Masters,
    /// `SENTINEL REPLICAS`, `SENTINEL SLAVES`.
    Replicas(&'a [u8]),
    /// `SENTINEL SENTINELS`.
    Sentinels(&'a [u8]),
    /// `SENTINEL MYID`.
    MyId,
}

pub(super) fn sentinel(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let arity = |_| CommandError::arity_of("sentinel", word);
    let mut name = || words.word().map_err(arity);
    let question = match word.to_ascii_lowercase().as_slice() {
        b"get-master-addr-by-name" => Sentinel::Address(name()?),
        b"master" => Sentinel::Master(name()?),
        b"masters" => Sentinel::Masters,
        b"replicas" | b"slaves" => Sentinel::Replicas(name()?),
        b"sentinels" => Sentinel::Sentinels(name()?),
        b"myid" => Sentinel::MyId,
        _ => return help_or_unknown("SENTINEL", word),
    };
    words.end().map_err(arity)?;
    Ok(Command::Sentinel(question))
}

/// Parses `WAIT replicas timeout`. The timeout is in milliseconds, and 0 means none. A negative
/// number of replicas counts as 0.
pub(super) fn wait(mut words: Words<'_>) -> Parsed<'_> {
    let replicas = usize::try_from(words.integer()?).unwrap_or(0);
    Ok(Command::Wait(replicas, words.timeout_millis()?))
}
