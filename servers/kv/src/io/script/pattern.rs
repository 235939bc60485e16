//! A backtracking matcher for Lua 5.1 patterns, with limits on time and recursion depth.
//!
//! Lua's own matcher cannot be interrupted and recurses without limit: a short pattern could stall
//! the leader for hours, and a long one could crash it. This matcher has the same semantics, and
//! checks the script's time limit. `strings` builds `string.find`, `gsub` and the others on it.
//!
//! Patterns are interpreted directly, without compilation. A *class* is a part of a pattern that
//! matches one byte: a literal, `.`, an escape such as `%d`, or a set such as `[a-z]`. A class may
//! be followed by a *quantifier*: `?`, `*`, `+`, or `-`, which is a lazy `*`.

use core::ops::Range;

use mlua::Error;

use super::bounds::Bounds;

/// The recursion limit, as in Lua 5.2. Each parenthesis and each quantifier takes one level.
const DEPTH_MAX: usize = 200;
/// The most captures in one pattern, as in Lua.
const CAPTURES_MAX: usize = 32;
/// Approximate bytes of text and pattern between time checks.
const CHECK_INTERVAL: usize = 4096;

/// The result of a parenthesised part of a pattern.
#[derive(Debug)]
pub(super) enum Capture {
    /// The capture starts at this offset, and its `)` has not been reached.
    Open(usize),
    /// The captured range of the text.
    Text(Range<usize>),
    /// A position capture, `()`, with its offset from 0.
    Position(usize),
}

/// Searches one text for patterns.
pub(super) struct Matcher<'a> {
    pub(super) text: &'a [u8],
    /// The captures of the latest match, in the order of their opening parentheses.
    pub(super) captures: Vec<Capture>,
    pub(super) bounds: &'a Bounds,
    /// The work done since the last time check.
    steps: usize,
}

/// The offset at which a match ends, or `None` if there is no match.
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

    /// Finds the first match that begins at an offset in `starts`. The caller handles a leading
    /// `^`.
    pub(super) fn find(
        &mut self,
        pattern: &[u8],
        starts: Range<usize>,
    ) -> mlua::Result<Option<Range<usize>>> {
        for start in starts {
            self.captures.clear();
            if let Some(end) = self.match_at(start, pattern, DEPTH_MAX)? {
                return Ok(Some(start..end));
            }
        }
        Ok(None)
    }

    /// Counts work, and checks the time limit after every `CHECK_INTERVAL` steps.
    pub(super) fn spend(&mut self, steps: usize) -> mlua::Result<()> {
        self.steps += steps;
        if self.steps < CHECK_INTERVAL {
            return Ok(());
        }
        self.steps = 0;
        self.bounds.check()
    }

    /// Matches `pattern` exactly at offset `at`.
    fn match_at(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> End {
        let depth = depth.checked_sub(1);
        let depth = depth.ok_or_else(|| Error::runtime("pattern too complex"))?;

        // An item that can only match in one way is consumed by the loop. Captures and quantifiers
        // may have to backtrack, so they match the rest of the pattern recursively.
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
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.back_reference(at, *digit)?, rest),
                _ => match split_class(pattern)? {
                    (class, [quantifier @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.match_repeated(at, class, *quantifier, rest, depth);
                    }
                    (class, rest) => (self.class_matches_at(at, class)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else {
                return Ok(None);
            };
            at = next;
            pattern = rest;
        }
    }

    /// Matches `class` as often as its `quantifier` allows, and then the `rest` of the pattern.
    fn match_repeated(
        &mut self,
        at: usize,
        class: &[u8],
        quantifier: u8,
        rest: &[u8],
        depth: usize,
    ) -> End {
        let mut end = at;

        // Lazy: try the rest first, and take one more byte only if that fails.
        if quantifier == b'-' {
            loop {
                let found = self.match_at(end, rest, depth)?;
                if found.is_some() || !self.class_matches_at(end, class)? {
                    return Ok(found);
                }
                end += 1;
            }
        }

        // Greedy: take the longest run, which for `?` is one byte. Then give back one byte at a
        // time until the rest matches.
        while (quantifier != b'?' || end == at) && self.class_matches_at(end, class)? {
            end += 1;
        }
        let shortest = at + usize::from(quantifier == b'+');
        for next in (shortest..=end).rev() {
            if let Some(found) = self.match_at(next, rest, depth)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Whether there is a byte at offset `at`, and it is in `class`.
    fn class_matches_at(&mut self, at: usize, class: &[u8]) -> mlua::Result<bool> {
        self.spend(class.len())?;
        Ok(self
            .text
            .get(at)
            .is_some_and(|byte| is_in_class(class, *byte)))
    }

    /// Starts a capture and matches the rest of the pattern. Removes the capture if that fails.
    fn open(&mut self, capture: Capture, at: usize, rest: &[u8], depth: usize) -> End {
        if self.captures.len() == CAPTURES_MAX {
            return Err(Error::runtime("too many captures"));
        }
        self.captures.push(capture);
        let found = self.match_at(at, rest, depth)?;
        if found.is_none() {
            self.captures.pop();
        }
        Ok(found)
    }

    /// Ends the innermost open capture and matches the rest of the pattern. Reopens the capture if
    /// that fails.
    fn close(&mut self, at: usize, rest: &[u8], depth: usize) -> End {
        let mut captures = self.captures.iter().enumerate().rev();
        let open = captures.find_map(|(index, capture)| match capture {
            Capture::Open(start) => Some((index, *start)),
            Capture::Text(_) | Capture::Position(_) => None,
        });
        let (index, start) = open.ok_or_else(|| Error::runtime("invalid pattern capture"))?;

        self.captures[index] = Capture::Text(start..at);
        let found = self.match_at(at, rest, depth)?;
        if found.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(found)
    }

    /// `%b()`: matches from an `open` bracket at `at` to the `close` bracket that balances it.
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

    /// `%f[set]`: matches the empty string if the byte at `at` is in the set, and the one before is
    /// not. `pattern` begins with the set. Returns `at` if it matches, and the pattern after the
    /// set.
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
        // Offsets outside the text count as a zero byte. That includes the wrapped one before 0.
        let is_in_set = |at: usize| is_in_class(class, self.text.get(at).copied().unwrap_or(0));
        let is_match = is_in_set(at) && !is_in_set(at.wrapping_sub(1));
        Ok((is_match.then_some(at), rest))
    }

    /// `%1` to `%9`: matches the text of an earlier capture again.
    fn back_reference(&mut self, at: usize, digit: u8) -> End {
        // `%0` wraps to an index that no capture has.
        let part = match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
            Some(Capture::Text(part)) => &self.text[part.clone()],
            Some(Capture::Position(_)) => return Ok(None),
            Some(Capture::Open(_)) | None => return Err(Error::runtime("invalid capture index")),
        };
        self.spend(part.len())?;
        Ok(self.text[at..].starts_with(part).then_some(at + part.len()))
    }
}

/// Splits a non-empty pattern into the class at its front, and the rest.
fn split_class(pattern: &[u8]) -> mlua::Result<(&[u8], &[u8])> {
    let len = match pattern {
        [b'%'] => return Err(Error::runtime("malformed pattern (ends with '%')")),
        [b'%', ..] => 2,
        [b'[', ..] => {
            // The first member may be a literal `]`, so each round skips a member before it looks
            // for the end of the set.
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

/// Whether `byte` is in a class that `split_class` returned.
fn is_in_class(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', name] => matches_escape(*name, byte),
        [b'[', b'^', members @ .., b']'] => !is_in_set(members, byte),
        [b'[', members @ .., b']'] => is_in_set(members, byte),
        plain => plain == [byte],
    }
}

/// Whether `byte` is in a set, given the text between its brackets.
fn is_in_set(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (is_match, rest) = match members {
            [] => return false,
            [b'%', name, rest @ ..] => (matches_escape(*name, byte), rest),
            [from, b'-', to, rest @ ..] => ((*from..=*to).contains(&byte), rest),
            [plain, rest @ ..] => (*plain == byte, rest),
        };
        if is_match {
            return true;
        }
        members = rest;
    }
}

/// Whether `byte` matches the escape `%name`. An upper-case class name means the complement. Any
/// other character stands for itself.
fn matches_escape(name: u8, byte: u8) -> bool {
    let is_match = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        // Unlike Rust, Lua counts the vertical tab (0x0b) as white space.
        b's' => byte.is_ascii_whitespace() || byte == 0x0b,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_match == name.is_ascii_lowercase()
}
