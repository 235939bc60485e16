//! Request errors, in Redis's exact wording, which clients and their tests compare.
//!
//! The command parsers return a [`CommandError`], and the server sends its `Display` text as a RESP
//! error. A *word* is one argument of a request. The constructors shorten the words that they
//! quote, so that a long request cannot cause a long error.

use core::error::Error;
use core::fmt;

use super::Args;

/// The maximum number of bytes of a request that an error quotes.
const SHOWN_LEN_MAX: usize = 128;

/// Why a request is invalid. It is always the client's fault: nothing changed, and the connection
/// stays open.
#[derive(Debug, PartialEq, Eq)]
pub enum CommandError {
    /// No command has this name. Holds the name, and the beginning of the arguments.
    Unknown(Box<str>, Box<str>),
    /// The command has no such subcommand. Holds the names of both.
    Subcommand(&'static str, Box<str>),
    /// Options that do not exist or contradict each other.
    Syntax,
    /// A number was expected.
    NotAnInteger,
    /// `HELLO` with a version other than 2 and 3.
    Protocol,
    /// Any other invalid argument; holds the message.
    Other(&'static str),
    /// Like `Other`, with a message that quotes a part of the request.
    Quoting(String),
}

impl From<&'static str> for CommandError {
    fn from(text: &'static str) -> Self {
        Self::Other(text)
    }
}

impl CommandError {
    /// The error for a number of keys that exceeds the number of arguments after it.
    pub(crate) const TOO_MANY_KEYS: Self =
        Self::Other("Number of keys can't be greater than number of args");

    /// The error for an unknown command, which quotes the beginning of its arguments.
    pub(crate) fn unknown(args: Args<'_>) -> Self {
        let mut shown = String::new();
        for arg in args.iter().skip(1) {
            if shown.len() >= SHOWN_LEN_MAX {
                break;
            }
            let room = SHOWN_LEN_MAX - shown.len();
            shown.push_str(&format!("'{}' ", printable(arg, room)));
        }
        let name = printable(args.at(0).unwrap_or_default(), SHOWN_LEN_MAX);
        Self::Unknown(name.into(), shown.into())
    }

    /// The error for the unknown subcommand `word` of `command`.
    pub(crate) fn subcommand(command: &'static str, word: &[u8]) -> Self {
        Self::Subcommand(command, printable(word, SHOWN_LEN_MAX).into())
    }

    /// The error for a subcommand `word` of `command` that has the wrong options.
    pub(crate) fn suboption(command: &'static str, word: &[u8]) -> Self {
        let word = printable(word, SHOWN_LEN_MAX);
        Self::Quoting(format!(
            "unknown subcommand or wrong number of arguments for '{word}'. Try {command} HELP."
        ))
    }

    /// Too few or too many arguments for the command `name`.
    pub(crate) fn arity(name: &str) -> Self {
        Self::Quoting(format!("wrong number of arguments for '{name}' command"))
    }

    /// Too few or too many arguments for a subcommand.
    pub(crate) fn arity_of(command: &str, word: &[u8]) -> Self {
        let word = printable(&word.to_ascii_lowercase(), SHOWN_LEN_MAX);
        Self::arity(&format!("{command}|{word}"))
    }

    /// The error with the message `text`, followed by the quoted argument.
    pub(crate) fn option(text: &'static str, word: &[u8]) -> Self {
        Self::Quoting(format!("{text} '{}'", printable(word, SHOWN_LEN_MAX)))
    }

    /// The error for an unknown option of `EXPIRE`.
    pub(crate) fn expire_option(word: &[u8]) -> Self {
        let word = printable(word, SHOWN_LEN_MAX);
        Self::Quoting(format!("Unsupported option {word}"))
    }

    /// The error for an expiry of the command `name` that is not positive, or too far away.
    pub(crate) fn expire_time(name: &str) -> Self {
        Self::Quoting(format!("invalid expire time in '{name}' command"))
    }
}

/// At most the first `len_max` bytes of a word as text.
fn printable(word: &[u8], len_max: usize) -> String {
    let word = word.get(..len_max).unwrap_or(word);
    String::from_utf8_lossy(word).into_owned()
}

impl fmt::Display for CommandError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name, args) => write!(
                formatter,
                "ERR unknown command '{name}', with args beginning with: {args}"
            ),
            Self::Subcommand(command, name) => write!(
                formatter,
                "ERR unknown subcommand '{name}'. Try {command} HELP."
            ),
            Self::Syntax => write!(formatter, "ERR syntax error"),
            Self::NotAnInteger => write!(formatter, "ERR value is not an integer or out of range"),
            Self::Protocol => write!(formatter, "NOPROTO unsupported protocol version"),
            Self::Other(text) => write!(formatter, "ERR {text}"),
            Self::Quoting(text) => write!(formatter, "ERR {text}"),
        }
    }
}

impl Error for CommandError {}
