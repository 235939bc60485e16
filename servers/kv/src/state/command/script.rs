//! Parses `EVAL`, `EVALSHA` and `SCRIPT`.
//!
//! The command table calls each parser with `Words`, a cursor over the arguments after the
//! command's name. The Lua source is not looked at here; [`io::script`](crate::io::script) compiles
//! and runs it.

use super::{Args, Command, CommandError, Describe, Parsed, Words, is};

/// A command that runs or manages Lua scripts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script<'a> {
    /// `EVAL`, `EVALSHA` and their read-only forms.
    Run(Call<'a>),
    /// `SCRIPT LOAD`: the script's text.
    Load(&'a [u8]),
    /// `SCRIPT EXISTS`: the digests to look up.
    Exist(Args<'a>),
    /// `SCRIPT FLUSH`.
    Flush,
    /// `SCRIPT KILL`.
    Kill,
}

/// A call of a script, with its keys and arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call<'a> {
    /// The script.
    pub source: Source<'a>,
    /// Its `KEYS`.
    pub keys: Args<'a>,
    /// Its `ARGV`.
    pub arguments: Args<'a>,
    /// Whether the script is forbidden to write (`EVAL_RO`, `EVALSHA_RO`).
    pub is_read_only: bool,
}

/// How a client names a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    /// By its text.
    Text(&'a [u8]),
    /// By the SHA-1 digest of its text.
    Digest(&'a [u8]),
}

/// Parses `EVAL`, or `EVAL_RO` if `IS_READ_ONLY`.
pub(super) fn run<const IS_READ_ONLY: bool>(mut words: Words<'_>) -> Parsed<'_> {
    let source = Source::Text(words.word()?);
    call::<IS_READ_ONLY>(source, words)
}

/// Parses `EVALSHA`, or `EVALSHA_RO` if `IS_READ_ONLY`.
pub(super) fn run_known<const IS_READ_ONLY: bool>(mut words: Words<'_>) -> Parsed<'_> {
    let source = Source::Digest(words.word()?);
    call::<IS_READ_ONLY>(source, words)
}

/// Parses the number of keys, and splits the remaining arguments into `KEYS` and `ARGV`.
fn call<'a, const IS_READ_ONLY: bool>(source: Source<'a>, mut words: Words<'a>) -> Parsed<'a> {
    let count = words.integer()?;
    let rest = words.rest();
    match usize::try_from(count) {
        Err(_) => Err("Number of keys can't be negative".into()),
        Ok(count) if count > rest.len() => Err(CommandError::TOO_MANY_KEYS),
        Ok(count) => Ok(Command::Script(Script::Run(Call {
            source,
            keys: rest.first(count),
            arguments: rest.skip(count),
            is_read_only: IS_READ_ONLY,
        }))),
    }
}

pub(super) fn script(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let arity = || CommandError::arity_of("script", word);
    let command = match word.to_ascii_uppercase().as_slice() {
        b"LOAD" => Script::Load(words.next().ok_or_else(arity)?),
        b"EXISTS" if !words.rest().is_empty() => {
            return Ok(Command::Script(Script::Exist(words.rest())));
        }
        b"FLUSH" => match words.next() {
            Some(mode) if !is(mode, "ASYNC") && !is(mode, "SYNC") => {
                return Err(CommandError::Syntax);
            }
            _ => Script::Flush,
        },
        b"KILL" => Script::Kill,
        b"HELP" => return Ok(Command::Describe(Describe::Help("SCRIPT"))),
        b"EXISTS" => return Err(arity()),
        _ => return Err(CommandError::subcommand("SCRIPT", word)),
    };
    words.end().map_err(|_| arity())?;
    Ok(Command::Script(command))
}
