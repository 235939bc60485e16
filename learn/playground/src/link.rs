//! Links: a [`Story`], a moment of it, and a seal.
//!
//! `5.7~8000x1@9000!3f9ac1d204` shows the moment after 900 ms. Its seal has the
//! [version] 3f9ac1 of the code, and the checksum d204 of what precedes the seal.
//! The seals of release 8 have no checksum, and a link that is written by hand has no seal.

use crate::play::TICKS_MAX;
use crate::scenario::{Kind, Story};
use crate::version;

/// The longest link. Browsers take addresses of twice this length.
pub(crate) const LINK_BYTES_MAX: usize = 1 << 20;
/// Room in a link for all but the story.
const REST_BYTES_MAX: usize = 32;
const VERSION_DIGITS: usize = 6;
const CHECKSUM_DIGITS: usize = 4;
/// Mail programs take these for part of a link when they follow it in a sentence.
const PUNCTUATION: [char; 11] = ['.', ',', ';', ':', '!', '?', ')', ']', '>', '"', '\''];

const UNSEALED: &str = "This link lacks its end, so it was cut short or written by hand. \
    What you see may not be what its sender saw.";
const FOREIGN: &str = "This link was made with another version of the code. \
    What you see may not be what its sender saw.";
/// A link that has lost exactly its checksum cannot be told from one of release 8.
const SIMULTANEOUS: &str = "This link lacks its checksum, so it was cut short or made with \
    release 8. Release 8 may have shown several actions at one moment in another order.";

/// A link that was read whole.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) story: Story,
    pub(crate) at: u64,
    /// Why the run may differ from the one that the sender saw.
    pub(crate) doubt: Option<&'static str>,
}

impl Link {
    /// Reads a link, or says why it cannot be read.
    pub(crate) fn parse(text: &str) -> Result<Link, String> {
        if text.len() > LINK_BYTES_MAX {
            return Err("it is too long".into());
        }
        let text = decoded(text);
        let text = text.trim_end().trim_end_matches(PUNCTUATION);
        let (text, seal) = match text.rsplit_once('!') {
            Some((text, seal)) => (text, Some(Seal::parse(seal, text)?)),
            None if text.starts_with('t') || text.ends_with('~') => {
                return Err("it is cut short".into());
            }
            None => (text, None),
        };
        // An @ may also stand in a comment of a trace.
        let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
        let (story, at) = match text.rsplit_once('@') {
            Some((story, at)) if is_number(at) => (story, at),
            Some(_) | None => (text, "0"),
        };
        let at = at.parse().ok().filter(|at| *at <= TICKS_MAX);
        let at = at.ok_or("what follows @ is not a moment of the first ten minutes")?;
        let story = Story::parse(story)?;
        let doubt = seal.map_or(Some(UNSEALED), |seal| seal.doubt(&story));
        Ok(Link { story, at, doubt })
    }
}

/// The link to a story. The page waits at the moment that a link names, and otherwise plays.
pub(crate) fn format(story: &Story, at: Option<u64>) -> String {
    let text = match at {
        None => story.to_string(),
        Some(at) => format!("{story}@{at}"),
    };
    let seal = format!("{}{}", version::of(story.kind), checksum(&text));
    match story.kind {
        Kind::Told => format!("{}!{seal}", encoded(&text)),
        Kind::Raft | Kind::Narrow | Kind::Paxos => format!("{text}!{seal}"),
    }
}

/// Whether a link can hold this trace.
pub(crate) fn holds(trace: &str) -> bool {
    encoded(trace).len() + REST_BYTES_MAX <= LINK_BYTES_MAX
}

/// What follows the `!` of a link.
struct Seal<'a> {
    version: &'a str,
    has_checksum: bool,
}

impl<'a> Seal<'a> {
    fn parse(seal: &'a str, sealed: &str) -> Result<Self, &'static str> {
        let is_hexadecimal = seal.bytes().all(|byte| byte.is_ascii_hexdigit());
        let has_checksum = seal.len() == VERSION_DIGITS + CHECKSUM_DIGITS;
        if !is_hexadecimal || !(has_checksum || seal.len() == VERSION_DIGITS) {
            return Err("its end is cut short or changed");
        }
        let (version, sum) = seal.split_at(VERSION_DIGITS);
        if has_checksum && sum != checksum(sealed) {
            return Err("it was changed after it was copied");
        }
        Ok(Seal {
            version,
            has_checksum,
        })
    }

    fn doubt(&self, story: &Story) -> Option<&'static str> {
        if self.version != version::of(story.kind) {
            return Some(FOREIGN);
        }
        // While a visitor played, release 8 ran no events between two such actions.
        let mut pairs = story.deeds.windows(2);
        (!self.has_checksum && pairs.any(|pair| pair[0].0 == pair[1].0)).then_some(SIMULTANEOUS)
    }
}

fn checksum(text: &str) -> String {
    format!("{:04x}", version::hash(text) >> 16)
}

/// Escapes text for a URL. Bytes that are not alphanumeric are written in hexadecimal.
fn encoded(text: &str) -> String {
    let bytes = text.bytes().map(|byte| match byte {
        byte if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        byte => format!("%{byte:02X}"),
    });
    bytes.collect()
}

/// Reverses percent-encoding. A `%` without two hexadecimal digits stays as it is.
fn decoded(text: &str) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let digits = after.get(..2).filter(|_| *first == b'%');
        let digits = digits.and_then(|digits| core::str::from_utf8(digits).ok());
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.unwrap_or(*first));
        rest = if byte.is_some() { &after[2..] } else { after };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
