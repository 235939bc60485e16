//! Request errors, in Redis's exact wording, which clients and their tests compare.

use core::error::Error;
use core::fmt;

use super::Args;

/// How much of an unknown request is shown back to its sender.
const SHOWN_LEN_MAX: usize = 128;

/// Why a request is no command. Always the client's fault; nothing changed, the connection goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// There is no command of that name; holds the name and the beginnings of its arguments.
    Unknown(Box<str>, Box<str>),
    /// The command has no such subcommand; holds the command's name, then that.
    Subcommand(&'static str, Box<str>),
    /// Too few or too many arguments; holds the command's name.
    Arity(Box<str>),
    /// Options that do not exist or contradict each other.
    Syntax,
    /// A number was expected.
    NotAnInteger,
    /// An expiry that is not positive or too far away; holds the command's name.
    ExpireTime(&'static str),
    /// `EXPIRE` with options that exclude each other.
    ExpireOptions,
    /// `EXPIRE` with `GT` and `LT`.
    ExpireOrder,
    /// `DELEX` with a comparison it does not know.
    Comparison,
    /// `EXPIRE` with an option it does not know.
    ExpireOption(Box<str>),
    /// `SELECT` of a database other than 0.
    Database,
    /// `HELLO` with a version other than 2 and 3.
    Protocol,
    /// `HELLO` with a version that is no number.
    ProtocolNumber,
    /// A name with blanks or control characters; says what it is for.
    Name(&'static str),
    /// A word that is none of those that may stand there; says why, and which.
    Option(&'static str, Box<str>),
    /// What is no id of a client; says so.
    ClientId(&'static str),
    /// `SCAN` with a cursor that is no number.
    Cursor,
    /// `EVAL` with a number of keys that cannot be; says why.
    Keys(&'static str),
    /// `ZUNION` or the like without keys; holds the command's name.
    NoInput(&'static str),
    /// `DECRBY` of the least number.
    Decrement,
    /// A subcommand with options it does not know; holds the command's name, then the subcommand.
    Suboption(&'static str, Box<str>),
    /// `XREADGROUP` with `$` or `+`, as only `XREAD` takes them.
    GroupStart(char),
    /// Something else about a value; says what.
    Other(&'static str),
}

impl CommandError {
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

    pub(crate) fn subcommand(command: &'static str, word: &[u8]) -> Self {
        Self::Subcommand(command, printable(word, SHOWN_LEN_MAX).into())
    }

    pub(crate) fn suboption(command: &'static str, word: &[u8]) -> Self {
        Self::Suboption(command, printable(word, SHOWN_LEN_MAX).into())
    }

    /// Too few or too many arguments for a subcommand.
    pub(crate) fn arity_of(command: &str, word: &[u8]) -> Self {
        let word = printable(&word.to_ascii_lowercase(), SHOWN_LEN_MAX);
        Self::Arity(format!("{command}|{word}").into())
    }

    pub(crate) fn option(text: &'static str, word: &[u8]) -> Self {
        Self::Option(text, printable(word, SHOWN_LEN_MAX).into())
    }

    pub(crate) fn expire_option(word: &[u8]) -> Self {
        Self::ExpireOption(printable(word, SHOWN_LEN_MAX).into())
    }
}

/// At most the first `len_max` bytes of a word as text.
fn printable(word: &[u8], len_max: usize) -> String {
    let word = word.get(..len_max).unwrap_or(word);
    String::from_utf8_lossy(word).into_owned()
}

impl fmt::Display for CommandError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Unknown(name, args) => {
                return write!(
                    formatter,
                    "ERR unknown command '{name}', with args beginning with: {args}"
                );
            }
            Self::Subcommand(command, name) => {
                return write!(
                    formatter,
                    "ERR unknown subcommand '{name}'. Try {command} HELP."
                );
            }
            Self::Option(text, option) => return write!(formatter, "ERR {text} '{option}'"),
            Self::Keys(why) => return write!(formatter, "ERR Number of keys can't be {why}"),
            Self::Suboption(command, name) => {
                return write!(
                    formatter,
                    "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {command} HELP."
                );
            }
            Self::GroupStart(sign) => {
                return write!(
                    formatter,
                    "ERR The {sign} ID is meaningless in the context of XREADGROUP: you want to read the history of \
                     this consumer by specifying a proper ID, or use the > ID to get new messages. The {sign} ID would \
                     just return an empty result set."
                );
            }
            Self::ClientId(text) | Self::Other(text) => return write!(formatter, "ERR {text}"),
            Self::Name(what) => {
                return write!(
                    formatter,
                    "ERR {what} cannot contain spaces, newlines or special characters."
                );
            }
            Self::Arity(name) => {
                return write!(
                    formatter,
                    "ERR wrong number of arguments for '{name}' command"
                );
            }
            Self::NoInput(name) => {
                return write!(
                    formatter,
                    "ERR at least 1 input key is needed for '{name}' command"
                );
            }
            Self::ExpireTime(name) => {
                return write!(formatter, "ERR invalid expire time in '{name}' command");
            }
            Self::ExpireOption(option) => {
                return write!(formatter, "ERR Unsupported option {option}");
            }
            Self::ExpireOptions => {
                "ERR NX and XX, GT or LT options at the same time are not compatible"
            }
            Self::ExpireOrder => "ERR GT and LT options at the same time are not compatible",
            Self::Comparison => "ERR Invalid condition. Use IFEQ or IFNE",
            Self::Syntax => "ERR syntax error",
            Self::NotAnInteger => "ERR value is not an integer or out of range",
            Self::Database => "ERR SELECT is not allowed in cluster mode",
            Self::Protocol => "NOPROTO unsupported protocol version",
            Self::ProtocolNumber => "ERR Protocol version is not an integer or out of range",
            Self::Cursor => "ERR invalid cursor",
            Self::Decrement => "ERR decrement would overflow",
        };
        formatter.write_str(text)
    }
}

impl Error for CommandError {}
