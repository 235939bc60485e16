//! Parses `EVAL`, `EVALSHA` and `SCRIPT`.
//!
//! The command table calls each parser with `Words`, a cursor over the arguments after the
//! command's name. The Lua source is not looked at here; [`io::script`](crate::io::script) compiles
//! and runs it.

use super::{Args, Command, CommandError, Parsed, Words, help_or_unknown, keys};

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

pub(super) fn eval_digest(mut words: Words<'_>) -> Parsed<'_> {
    let digest = words.word()?;
    call::<false>(Source::Digest(digest), words)
}

pub(super) fn eval(mut words: Words<'_>) -> Parsed<'_> {
    let text = words.word()?;
    call::<false>(Source::Text(text), words)
}

pub(super) fn eval_read_only(mut words: Words<'_>) -> Parsed<'_> {
    let text = words.word()?;
    call::<true>(Source::Text(text), words)
}

pub(super) fn eval_digest_read_only(mut words: Words<'_>) -> Parsed<'_> {
    let digest = words.word()?;
    call::<true>(Source::Digest(digest), words)
}

/// Parses the rest of `EVAL` or `EVALSHA` after `source`, or of their `_RO` forms if
/// `IS_READ_ONLY`: the number of keys, which splits the remaining arguments into `KEYS` and `ARGV`.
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
        b"EXISTS" if words.is_empty() => return Err(arity()),
        b"EXISTS" => return Ok(Command::Script(Script::Exist(words.rest()))),
        b"FLUSH" => {
            keys::flush_mode(&mut words)?;
            Script::Flush
        }
        b"KILL" => Script::Kill,
        _ => return help_or_unknown("SCRIPT", word),
    };
    words.end().map_err(|_| arity())?;
    Ok(Command::Script(command))
}
