//! The errors of parsing a request.
//!
//! `Display` gives the text of the error reply. Where Redis has the same error, the wording follows
//! it, because clients and their tests compare the text.

use core::error::Error;
use core::fmt;

use super::server::NAME_LEN_MAX;
use super::table::KEY_LEN_MAX;
use crate::operation::NOT_AN_INTEGER;

/// The most bytes of an invalid argument that an error message quotes.
const SHOWN_LEN_MAX: usize = 128;

/// Why a request is not a valid command. Nothing has changed, and the connection stays open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// There is no command of that name.
    Unknown(Box<str>),
    /// The command has no such subcommand.
    Subcommand(Box<str>),
    /// The named command got too few or too many arguments.
    Arity(&'static str),
    /// Options that do not exist or contradict each other.
    Syntax,
    /// A number was expected.
    NotAnInteger,
    /// `DECRBY` with the one number that cannot be negated.
    DecrementOverflow,
    /// The named command got an expiry that is not positive, or is too far away.
    ExpireTime(&'static str),
    /// `EXPIRE` with an option that it does not know.
    ExpireOption(Box<str>),
    /// `EXPIRE` with options that exclude each other. The text lists them.
    ExpireOptions(&'static str),
    /// `SELECT` of a database other than 0.
    Database,
    /// A command on keys after a refused `SELECT`.
    NoDatabase,
    /// `HELLO` with a version other than 2 and 3.
    Protocol,
    /// `AUTH` where there is no password.
    NoPassword,
    /// A key of more than [`KEY_LEN_MAX`] bytes.
    KeyLength,
    /// A name for the connection that is too long.
    NameLength,
    /// An address or a node id was expected.
    Node,
}

impl CommandError {
    pub(super) fn unknown(name: &[u8]) -> Self {
        Self::Unknown(printable(name))
    }

    pub(super) fn expire_option(word: &[u8]) -> Self {
        Self::ExpireOption(printable(word))
    }

    pub(super) fn subcommand(name: &[u8]) -> Self {
        Self::Subcommand(printable(name))
    }
}

/// Shortens a client's argument and makes it valid UTF-8, so that an error can quote it.
fn printable(word: &[u8]) -> Box<str> {
    let word = word.get(..SHOWN_LEN_MAX).unwrap_or(word);
    String::from_utf8_lossy(word).into()
}

impl fmt::Display for CommandError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Unknown(name) => return write!(formatter, "ERR unknown command '{name}'"),
            Self::Subcommand(name) => {
                return write!(formatter, "ERR unknown subcommand '{name}'. Try COMMAND.");
            }
            Self::Arity(name) => {
                return write!(
                    formatter,
                    "ERR wrong number of arguments for '{name}' command"
                );
            }
            Self::ExpireTime(name) => {
                return write!(formatter, "ERR invalid expire time in '{name}' command");
            }
            Self::ExpireOption(word) => return write!(formatter, "ERR Unsupported option {word}"),
            Self::ExpireOptions(words) => {
                return write!(
                    formatter,
                    "ERR {words} options at the same time are not compatible"
                );
            }
            Self::Syntax => "ERR syntax error",
            Self::NotAnInteger => NOT_AN_INTEGER,
            Self::DecrementOverflow => "ERR decrement would overflow",
            Self::Database => "ERR DB index is out of range",
            Self::NoDatabase => {
                "ERR DB index is out of range: this connection's SELECT was refused; send SELECT 0"
            }
            Self::Protocol => "NOPROTO unsupported protocol version",
            Self::NoPassword => "ERR AUTH called without any password configured",
            Self::KeyLength => {
                return write!(
                    formatter,
                    "ERR the key is too long (there may be at most {KEY_LEN_MAX} bytes)"
                );
            }
            Self::NameLength => {
                return write!(formatter, "ERR a name has at most {NAME_LEN_MAX} bytes");
            }
            Self::Node => "ERR expected HOST:PORT, or the number of a node",
        };
        formatter.write_str(text)
    }
}

impl Error for CommandError {}
