//! Glob patterns of `KEYS`, `SCAN` and `CONFIG GET`: `*`, `?`, `[abc]`, `[^a-c]`, and `\` to
//! escape.
//!
//! Backtracking over every `*` takes exponential time. Only the last one ever needs to be extended,
//! so the time is at most the pattern's length times the text's.

/// Whether `text` matches `pattern`.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_within(pattern, text, usize::MAX).is_some_and(|(is_met, _)| is_met)
}

/// Whether `text` matches `pattern`, and the number of steps that took. `None` if it takes more
/// than `steps_max`. A step examines one byte of the pattern.
pub fn matches_within(pattern: &[u8], text: &[u8], steps_max: usize) -> Option<(bool, usize)> {
    let (mut pattern, mut text, mut steps) = (pattern, text, 0usize);
    // What stands behind the last `*`, and the text that it was not tried for yet.
    let mut retry: Option<(&[u8], &[u8])> = None;
    while steps <= steps_max {
        if let [b'*', rest @ ..] = pattern {
            if rest.is_empty() {
                return Some((true, steps));
            }
            (pattern, steps) = (rest, steps.saturating_add(1));
            retry = Some((pattern, text));
            continue;
        }
        let [byte, rest @ ..] = text else {
            return Some((pattern.is_empty(), steps));
        };
        let (is_met, behind) = one(pattern, *byte);
        steps = steps.saturating_add(pattern.len() - behind.len());
        if is_met {
            (pattern, text) = (behind, rest);
            continue;
        }
        let Some((behind, [_, shorter @ ..])) = retry else {
            return (steps <= steps_max).then_some((false, steps));
        };
        (pattern, text) = (behind, shorter);
        retry = Some((behind, shorter));
    }
    None
}

/// Whether the first part of a pattern stands for this byte, and what follows that part.
fn one(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    match pattern {
        [] => (false, pattern),
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', rest @ ..] => {
            let (is_in, rest) = class(rest, byte);
            (!is_in, rest)
        }
        [b'[', rest @ ..] => class(rest, byte),
        [b'\\', escaped, rest @ ..] => (*escaped == byte, rest),
        [plain, rest @ ..] => (*plain == byte, rest),
    }
}

/// Whether a byte is among those up to the next `]`, and what follows that.
fn class(mut pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_in = false;
    loop {
        pattern = match pattern {
            [] => return (is_in, pattern),
            [b']', rest @ ..] => return (is_in, rest),
            [b'\\', escaped, rest @ ..] => {
                is_in |= *escaped == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                is_in |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [plain, rest @ ..] => {
                is_in |= *plain == byte;
                rest
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_to_redis() {
        for (pattern, yes, no) in [
            ("", "", "a"),
            ("*", "", "\0"),
            ("a*", "a", "ba"),
            ("*a*b*", "xaxbx", "xbxax"),
            ("*ab", "aab", "abb"),
            ("h?llo", "hello", "hllo"),
            ("h[ae]llo", "hallo", "hillo"),
            ("h[^e]llo", "hallo", "hello"),
            ("h[c-a]llo", "hbllo", "hdllo"),
            ("h[a-", "ha", "hb"),
            ("[\\]]", "]", "\\"),
            ("\\*", "*", "a"),
            ("a\\", "a\\", "a"),
        ] {
            assert!(matches(pattern.as_bytes(), yes.as_bytes()), "{pattern}");
            let is_all = pattern == "*";
            assert_eq!(
                matches(pattern.as_bytes(), no.as_bytes()),
                is_all,
                "{pattern}"
            );
        }
        let (many, long) = ("*a".repeat(50) + "b", "a".repeat(5000));
        assert!(!matches(many.as_bytes(), long.as_bytes()), "in no time");
        assert_eq!(matches_within(b"*[xyz]", b"abc", 16), Some((false, 16)));
        assert_eq!(matches_within(b"*[xyz]", b"abc", 15), None);
    }
}
