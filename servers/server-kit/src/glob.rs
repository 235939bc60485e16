//! Patterns as `KEYS`, `SCAN` and `CONFIG GET` take them: `*`, `?`, `[abc]`, `[^a-c]`, and `\` before what is meant as it is.
//!
//! Trying out what each `*` might stand for takes time that grows exponentially with their number. Only the last one ever
//! has to stand for more, so the time is at most that of the pattern times the text.

/// Whether a text looks like that.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut pattern, mut text) = (pattern, text);
    // What stands behind the last `*`, and the text that it was not tried for yet.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            pattern = rest;
            retry = Some((pattern, text));
            continue;
        }
        let Some((byte, rest)) = text.split_first() else {
            return pattern.is_empty();
        };
        if let Some(behind) = one(pattern, *byte) {
            (pattern, text) = (behind, rest);
            continue;
        }
        let Some((behind, [_, shorter @ ..])) = retry else {
            return false;
        };
        (pattern, text) = (behind, shorter);
        retry = Some((behind, shorter));
    }
}

/// What is left of a pattern whose first part stands for this byte.
fn one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_met, rest) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', rest @ ..] => {
            let (is_in, rest) = class(rest, byte);
            (!is_in, rest)
        }
        [b'[', rest @ ..] => class(rest, byte),
        [b'\\', escaped, rest @ ..] => (*escaped == byte, rest),
        [plain, rest @ ..] => (*plain == byte, rest),
    };
    is_met.then_some(rest)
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
    }
}
