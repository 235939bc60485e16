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
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// No command has this name. Holds the name, and the beginning of the arguments.
    Unknown(Box<str>, Box<str>),
    /// The command has no such subcommand. Holds the names of both.
    Subcommand(&'static str, Box<str>),
    /// Too few or too many arguments; holds the command's name.
    Arity(Box<str>),
    /// Options that do not exist or contradict each other.
    Syntax,
    /// A number was expected.
    NotAnInteger,
    /// An expiry that is not positive or too far away; holds the command's name.
    ExpireTime(&'static str),
    /// `EXPIRE` with `NX` and one of `XX`, `GT` and `LT`.
    ExpireOptions,
    /// `EXPIRE` with `GT` and `LT`.
    ExpireOrder,
    /// `DELEX` with an unknown comparison.
    Comparison,
    /// `EXPIRE` with an unknown option; holds the option.
    ExpireOption(Box<str>),
    /// `SELECT` of a database other than 0.
    Database,
    /// `HELLO` with a version other than 2 and 3.
    Protocol,
    /// `HELLO` with a version that is not a number.
    ProtocolNumber,
    /// A name with spaces or control characters; holds the kind of name.
    Name(&'static str),
    /// An argument that is not allowed in its position; holds the message and the argument.
    Option(&'static str, Box<str>),
    /// An invalid client id; holds the message.
    ClientId(&'static str),
    /// `SCAN` with a cursor that is not a number.
    Cursor,
    /// `EVAL` with an impossible number of keys; holds the reason.
    Keys(&'static str),
    /// `ZUNION` or the like without keys; holds the command's name.
    NoInput(&'static str),
    /// `DECRBY` by `i64::MIN`, which cannot be negated.
    Decrement,
    /// A subcommand with unknown options; holds the command's name, then the subcommand.
    Suboption(&'static str, Box<str>),
    /// `XREADGROUP` with `$` or `+`, as only `XREAD` takes them.
    GroupStart(char),
    /// Any other invalid argument; holds the message.
    Other(&'static str),
}

impl CommandError {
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
        Self::Suboption(command, printable(word, SHOWN_LEN_MAX).into())
    }

    /// Too few or too many arguments for a subcommand.
    pub(crate) fn arity_of(command: &str, word: &[u8]) -> Self {
        let word = printable(&word.to_ascii_lowercase(), SHOWN_LEN_MAX);
        Self::Arity(format!("{command}|{word}").into())
    }

    /// The error with the message `text`, followed by the quoted argument.
    pub(crate) fn option(text: &'static str, word: &[u8]) -> Self {
        Self::Option(text, printable(word, SHOWN_LEN_MAX).into())
    }

    /// The error for an unknown option of `EXPIRE`.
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
