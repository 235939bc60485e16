//! Glob patterns of `KEYS`, `SCAN` and `CONFIG GET`: `*`, `?`, `[abc]`, `[^a-c]`, and `\` to
//! escape.
//!
//! Backtracking over every `*` takes exponential time. Only the last one ever needs to be extended,
//! so the time is at most the pattern's length times the text's.

/// Whether `text` matches `pattern`.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_within(pattern, text, usize::MAX).is_some_and(|(is_match, _)| is_match)
}

/// Matches with a limit on the work, so that a pattern from a client cannot block a server. Returns
/// whether `text` matches `pattern`, and the number of steps that took, or `None` if it takes more
/// than `steps_max`. A step examines one byte of the pattern.
pub fn matches_within(pattern: &[u8], text: &[u8], steps_max: usize) -> Option<(bool, usize)> {
    let mut pattern = pattern;
    let mut text = text;
    let mut steps = 0usize;
    // The backtracking point: the pattern after the last `*`, and the text that it is being matched
    // against.
    let mut retry: Option<(&[u8], &[u8])> = None;
    while steps <= steps_max {
        if let [b'*', rest @ ..] = pattern {
            if rest.is_empty() {
                return Some((true, steps));
            }
            pattern = rest;
            steps = steps.saturating_add(1);
            retry = Some((pattern, text));
            continue;
        }

        let [byte, rest @ ..] = text else {
            return Some((pattern.is_empty(), steps));
        };
        let (is_match, after) = match_token(pattern, *byte);
        steps = steps.saturating_add(pattern.len() - after.len());
        if is_match {
            pattern = after;
            text = rest;
            continue;
        }

        // On a mismatch, the last `*` consumes one more byte, and matching resumes after it.
        let Some((after, [_, shorter @ ..])) = retry else {
            return (steps <= steps_max).then_some((false, steps));
        };
        pattern = after;
        text = shorter;
        retry = Some((after, shorter));
    }
    None
}

/// Matches `byte` against the first token of `pattern`. Returns whether it matches, and the rest of
/// the pattern.
fn match_token(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    match pattern {
        [] => (false, pattern),
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', rest @ ..] => {
            let (is_in_class, rest) = match_class(rest, byte);
            (!is_in_class, rest)
        }
        [b'[', rest @ ..] => match_class(rest, byte),
        [b'\\', escaped, rest @ ..] => (*escaped == byte, rest),
        [plain, rest @ ..] => (*plain == byte, rest),
    }
}

/// Matches `byte` against the character class up to the next `]`. Returns whether it is in the
/// class, and the rest of the pattern.
fn match_class(mut pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_in_class = false;
    loop {
        pattern = match pattern {
            // As in Redis, an unclosed class ends with the pattern.
            [] => return (is_in_class, pattern),
            [b']', rest @ ..] => return (is_in_class, rest),
            [b'\\', escaped, rest @ ..] => {
                is_in_class |= *escaped == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                is_in_class |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [plain, rest @ ..] => {
                is_in_class |= *plain == byte;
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
        for (pattern, matching, other) in [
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
            assert!(
                matches(pattern.as_bytes(), matching.as_bytes()),
                "{pattern}"
            );
            // The second text must not match, except that `*` matches everything.
            let is_all = pattern == "*";
            assert_eq!(
                matches(pattern.as_bytes(), other.as_bytes()),
                is_all,
                "{pattern}"
            );
        }

        // Backtracking over every `*` would never finish this match.
        let many = "*a".repeat(50) + "b";
        let long = "a".repeat(5000);
        assert!(!matches(many.as_bytes(), long.as_bytes()), "in no time");
        assert_eq!(matches_within(b"*[xyz]", b"abc", 16), Some((false, 16)));
        assert_eq!(matches_within(b"*[xyz]", b"abc", 15), None);
    }
}
