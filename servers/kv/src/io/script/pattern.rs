//! Lua 5.1 patterns, with limits on time and recursion depth.
//!
//! Lua's own matcher cannot be interrupted and recurses without limit: a short pattern could stall
//! the leader for hours, and a long one could crash it. This matcher has the same semantics, and
//! checks the script's time limit.

use core::ops::Range;

use mlua::Error;

use super::bounds::Bounds;

/// How many captures and repetitions may be open at a time, as in Lua 5.2.
const DEPTH_MAX: usize = 200;
const CAPTURES_MAX: usize = 32;
/// Approximate bytes of text and pattern between time checks.
const CHECK_INTERVAL: usize = 4096;

/// What stands between parentheses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Capture {
    /// It began here, and has not ended.
    Open(usize),
    /// This part of the text.
    Text(Range<usize>),
    /// `()`: this place, counted from 0.
    Position(usize),
}

/// Looks for a pattern in a text.
pub(super) struct Matcher<'a> {
    pub(super) text: &'a [u8],
    /// Those of the latest match.
    pub(super) captures: Vec<Capture>,
    bounds: &'a Bounds,
    steps: usize,
}

/// Where a match ends, if there is one.
type End = mlua::Result<Option<usize>>;

impl<'a> Matcher<'a> {
    pub(super) fn new(text: &'a [u8], bounds: &'a Bounds) -> Self {
        Self {
            text,
            captures: Vec::new(),
            bounds,
            steps: 0,
        }
    }

    /// The first match that begins at one of these places.
    pub(super) fn find(
        &mut self,
        pattern: &[u8],
        starts: Range<usize>,
    ) -> mlua::Result<Option<Range<usize>>> {
        for start in starts {
            self.captures.clear();
            if let Some(end) = self.follow(start, pattern, DEPTH_MAX)? {
                return Ok(Some(start..end));
            }
        }
        Ok(None)
    }

    /// Counts work, and checks the time now and then.
    pub(super) fn spend(&mut self, steps: usize) -> mlua::Result<()> {
        self.steps += steps;
        if self.steps < CHECK_INTERVAL {
            return Ok(());
        }
        self.steps = 0;
        self.bounds.check()
    }

    /// Matches a pattern right at a place.
    fn follow(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> End {
        let depth = depth.checked_sub(1);
        let depth = depth.ok_or_else(|| Error::runtime("pattern too complex"))?;
        loop {
            self.spend(1)?;
            let (next, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok(Some(at).filter(|at| *at == self.text.len())),
                [b'(', b')', rest @ ..] => {
                    return self.open(Capture::Position(at), at, rest, depth);
                }
                [b'(', rest @ ..] => return self.open(Capture::Open(at), at, rest, depth),
                [b')', rest @ ..] => return self.close(at, rest, depth),
                [b'%', b'b', open, close, rest @ ..] => (self.balance(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err(Error::runtime("unbalanced pattern")),
                [b'%', b'f', rest @ ..] => self.frontier(at, rest)?,
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.repeat(at, *digit)?, rest),
                _ => match split_class(pattern)? {
                    (class, [sign @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.expand(at, class, *sign, rest, depth);
                    }
                    (class, rest) => (self.is_at(at, class)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else {
                return Ok(None);
            };
            (at, pattern) = (next, rest);
        }
    }

    /// Matches a class as often as its sign allows, and then the rest.
    fn expand(&mut self, at: usize, class: &[u8], sign: u8, rest: &[u8], depth: usize) -> End {
        let mut end = at;
        if sign == b'-' {
            loop {
                let found = self.follow(end, rest, depth)?;
                if found.is_some() || !self.is_at(end, class)? {
                    return Ok(found);
                }
                end += 1;
            }
        }
        while (sign != b'?' || end == at) && self.is_at(end, class)? {
            end += 1;
        }
        for next in (at + usize::from(sign == b'+')..=end).rev() {
            if let Some(found) = self.follow(next, rest, depth)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn is_at(&mut self, at: usize, class: &[u8]) -> mlua::Result<bool> {
        self.spend(class.len())?;
        Ok(self.text.get(at).is_some_and(|byte| is_in(class, *byte)))
    }

    fn open(&mut self, capture: Capture, at: usize, rest: &[u8], depth: usize) -> End {
        if self.captures.len() == CAPTURES_MAX {
            return Err(Error::runtime("too many captures"));
        }
        self.captures.push(capture);
        let found = self.follow(at, rest, depth)?;
        if found.is_none() {
            self.captures.pop();
        }
        Ok(found)
    }

    fn close(&mut self, at: usize, rest: &[u8], depth: usize) -> End {
        let mut captures = self.captures.iter().enumerate().rev();
        let open = captures.find_map(|(index, capture)| match capture {
            Capture::Open(start) => Some((index, *start)),
            Capture::Text(_) | Capture::Position(_) => None,
        });
        let (index, start) = open.ok_or_else(|| Error::runtime("invalid pattern capture"))?;
        self.captures[index] = Capture::Text(start..at);
        let found = self.follow(at, rest, depth)?;
        if found.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(found)
    }

    /// `%b()`: up to the bracket that closes the one at this place.
    fn balance(&mut self, at: usize, open: u8, close: u8) -> End {
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut unclosed = 1usize;
        for (index, byte) in self.text.iter().enumerate().skip(at + 1) {
            self.spend(1)?;
            if *byte == close {
                unclosed -= 1;
            } else if *byte == open {
                unclosed += 1;
            }
            if unclosed == 0 {
                return Ok(Some(index + 1));
            }
        }
        Ok(None)
    }

    /// `%f[set]`: the byte at this place is in the set, and the one before is not.
    fn frontier<'p>(
        &mut self,
        at: usize,
        pattern: &'p [u8],
    ) -> mlua::Result<(Option<usize>, &'p [u8])> {
        if !pattern.starts_with(b"[") {
            return Err(Error::runtime("missing '[' after '%f' in pattern"));
        }
        let (class, rest) = split_class(pattern)?;
        self.spend(class.len())?;
        let is_member = |at: usize| is_in(class, self.text.get(at).copied().unwrap_or(0));
        let is_met = is_member(at) && !is_member(at.wrapping_sub(1));
        Ok((is_met.then_some(at), rest))
    }

    /// `%1`: the text of a capture once more.
    fn repeat(&mut self, at: usize, digit: u8) -> End {
        let part = match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
            Some(Capture::Text(part)) => &self.text[part.clone()],
            Some(Capture::Position(_)) => return Ok(None),
            Some(Capture::Open(_)) | None => return Err(Error::runtime("invalid capture index")),
        };
        self.spend(part.len())?;
        Ok(self.text[at..].starts_with(part).then_some(at + part.len()))
    }
}

/// What stands for one byte at the front of a pattern, and the rest.
fn split_class(pattern: &[u8]) -> mlua::Result<(&[u8], &[u8])> {
    let len = match pattern {
        [b'%'] => return Err(Error::runtime("malformed pattern (ends with '%')")),
        [b'%', ..] => 2,
        [b'[', ..] => {
            // The first member may be a bracket.
            let mut end = if pattern.starts_with(b"[^") { 2 } else { 1 };
            loop {
                end += match pattern.get(end) {
                    Some(b'%') => 2,
                    Some(_) => 1,
                    None => return Err(Error::runtime("malformed pattern (missing ']')")),
                };
                if pattern.get(end) == Some(&b']') {
                    break end + 1;
                }
            }
        }
        _ => 1,
    };
    Ok(pattern.split_at(len))
}

fn is_in(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', name] => is_named(*name, byte),
        [b'[', b'^', members @ .., b']'] => !is_member(members, byte),
        [b'[', members @ .., b']'] => is_member(members, byte),
        plain => plain == [byte],
    }
}

fn is_member(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (is_met, rest) = match members {
            [] => return false,
            [b'%', name, rest @ ..] => (is_named(*name, byte), rest),
            [from, b'-', to, rest @ ..] => ((*from..=*to).contains(&byte), rest),
            [plain, rest @ ..] => (*plain == byte, rest),
        };
        if is_met {
            return true;
        }
        members = rest;
    }
}

/// Whether a byte is what `%` and this name stand for.
fn is_named(name: u8, byte: u8) -> bool {
    let is_met = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 0x0b,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_met == name.is_ascii_lowercase()
}
