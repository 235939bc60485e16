//! The text forms of ids, numbers and roles. An id or a number is parsed as it is printed.
//!
//! Random ids are hexadecimal, and must have their full width. So an id that was cut short, or
//! that was copied in decimal from `{:?}`, is refused unless it happens to have that width.

use core::fmt;
use core::num::ParseIntError;
use core::str::FromStr;

use super::{GroupId, Identity, Incarnation, LogIndex, Role, Term, low_half};

/// Why a text is not a [`GroupId`], an [`Incarnation`] or an [`Identity`]. Pass the text that `{}`
/// prints, without spaces or a line break around it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ParseIdError {
    /// A group id must be 16 hexadecimal digits.
    Group,
    /// An incarnation must be 8 hexadecimal digits.
    Incarnation,
    /// An identity must be a decimal node id, a slash and an incarnation.
    Identity,
}

impl fmt::Display for ParseIdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ParseIdError::Group => "expected a group id of 16 hexadecimal digits",
            ParseIdError::Incarnation => "expected an incarnation of 8 hexadecimal digits",
            ParseIdError::Identity => "expected NODE/INCARNATION, such as 2/0000beef",
        })
    }
}

impl core::error::Error for ParseIdError {}

impl fmt::Display for LogIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for LogIndex {
    type Err = ParseIntError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(LogIndex)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Term {
    type Err = ParseIntError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Term)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for GroupId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let number = parse_hexadecimal(text, 16).ok_or(ParseIdError::Group)?;
        Ok(GroupId(number))
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl FromStr for Incarnation {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let number = parse_hexadecimal(text, 8).ok_or(ParseIdError::Incarnation)?;
        Ok(Incarnation(low_half(number)))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.node, self.incarnation)
    }
}

impl FromStr for Identity {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        parse_identity(text).ok_or(ParseIdError::Identity)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        })
    }
}

fn parse_identity(text: &str) -> Option<Identity> {
    // `str::split_once` would link in code that can panic.
    let slash = text.bytes().position(|byte| byte == b'/')?;
    let node = text.get(..slash)?.parse().ok()?;
    let incarnation = text.get(slash + 1..)?.parse().ok()?;
    Some(Identity { node, incarnation })
}

/// Parses exactly `digits` digits, at most 16. Unlike `from_str_radix`, it rejects a leading `+`.
fn parse_hexadecimal(text: &str, digits: usize) -> Option<u64> {
    if text.len() != digits {
        return None;
    }
    text.bytes().try_fold(0, |number, byte| {
        Some(number << 4 | u64::from(char::from(byte).to_digit(16)?))
    })
}
