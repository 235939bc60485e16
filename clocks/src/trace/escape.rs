//! Escaping and truncation of user-supplied text.

use core::fmt::{self, Display, Write};

/// A writer that passes each character to a closure.
pub(super) struct Letters<F>(pub(super) F);

impl<F: FnMut(char) -> fmt::Result> Write for Letters<F> {
    fn write_str(&mut self, words: &str) -> fmt::Result {
        words.chars().try_for_each(&mut self.0)
    }
}

/// Whether `letter` is a control character or a line or paragraph separator.
pub(super) fn is_break(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}')
}

/// The number of characters in the formatted value.
pub(super) fn len(words: impl Display) -> usize {
    let mut len = 0;
    // Counting cannot fail. If the value's `Display` fails, the count so far is used.
    let _ = write!(
        Letters(|_| {
            len += 1;
            Ok(())
        }),
        "{words}"
    );
    len
}

/// The text on one line, truncated to `len_max` characters.
pub(super) fn short(words: impl Display, len_max: usize) -> impl Display {
    fmt::from_fn(move |f| {
        let is_long = len(&words) > len_max;
        let room = if is_long {
            len_max.saturating_sub(1)
        } else {
            len_max
        };
        let mut at = 0;
        write!(
            Letters(|letter: char| {
                at += 1;
                match letter {
                    _ if at > room => Ok(()),
                    _ if is_break(letter) => f.write_char(' '),
                    _ => f.write_char(letter),
                }
            }),
            "{words}"
        )?;
        f.write_str(if is_long && len_max > 0 { "…" } else { "" })
    })
}

/// The text, escaped for XML content or an attribute.
pub(super) fn xml(words: impl Display) -> impl Display {
    fmt::from_fn(move |f| {
        write!(
            Letters(|letter| match letter {
                '&' => f.write_str("&amp;"),
                '<' => f.write_str("&lt;"),
                '>' => f.write_str("&gt;"),
                '"' => f.write_str("&quot;"),
                '\'' => f.write_str("&apos;"),
                // XML cannot represent these.
                '\u{fffe}' | '\u{ffff}' => f.write_char(char::REPLACEMENT_CHARACTER),
                _ if is_break(letter) => f.write_char(' '),
                _ => f.write_char(letter),
            }),
            "{words}"
        )
    })
}
