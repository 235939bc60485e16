//! A server's client password: reads it from a file, and checks `AUTH` against it.
//!
//! A server calls [`Password::read`] at its start, and [`check`] for each `AUTH` or `HELLO`. Client
//! tools read the same file.

use core::fmt;
use std::path::Path;

use anyhow::{Context as _, bail};
use node_io::text;
use subtle::ConstantTimeEq as _;
use tracing::warn;

/// Redis's reply to a wrong user or password.
const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// Redis's reply to `AUTH` if no password is configured.
const UNEXPECTED: &str = "ERR AUTH <password> called without any password configured for the \
                          default user. Are you sure your configuration is correct?";

/// A password. `Debug` does not show it.
#[derive(Clone)]
pub struct Password(String);

impl Password {
    /// A password that is exactly `text`.
    pub fn new(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// Reads the first line of a file, without a byte order mark and without blanks at its end.
    /// A comment is not skipped, because a password may look like one. It causes a warning.
    ///
    /// # Errors
    ///
    /// The file cannot be read, is not UTF-8, or its first line is blank.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        let bytes = text::read(path).context("cannot read the password")?;
        let Ok(text) = String::from_utf8(bytes) else {
            bail!("cannot read the password in {shown}: it is not UTF-8; save it as UTF-8");
        };
        let Some(line) = text.lines().next().filter(|line| !line.is_empty()) else {
            bail!("there is no password in {shown}: write it on the first line");
        };

        if line.starts_with([' ', '\t']) {
            warn!("the password in {shown} begins with a blank, which clients have to send too");
        }
        if let Some(doubt) = reason_for_doubt(&text) {
            warn!(
                "{shown} {doubt}, but its whole first line is the password: if that is not meant, \
                 leave only the password in the file"
            );
        }
        Ok(Self::new(line))
    }

    /// The text that a client sends with `AUTH`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether `guess` is the password. Every byte of it is compared, so the timing reveals neither
    /// how much of it is right nor whether its length is.
    fn accepts(&self, guess: &[u8]) -> bool {
        // The secret is repeated, so that the number of comparisons depends only on the guess.
        let pairs = guess.iter().zip(self.0.as_bytes().iter().cycle());
        let is_same_length = guess.len().ct_eq(&self.0.len());
        let is_equal = pairs.fold(is_same_length, |all, (left, right)| all & left.ct_eq(right));
        is_equal.into()
    }
}

/// Why the file's first line may not be the password that its author intended, if there is a
/// reason.
fn reason_for_doubt(text: &str) -> Option<&'static str> {
    let mut lines = text.lines();
    let mut words = lines.next()?.split_whitespace();
    if lines.any(|line| !line.is_empty()) {
        return Some("has several lines");
    }
    let is_comment = |word: &str| word.starts_with(['#', ';']) || word.starts_with("//");
    words.any(is_comment).then_some("seems to have a comment")
}

impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Password")
    }
}

/// Checks the credentials of `AUTH` or `HELLO` against the server's `password`, if it has one.
/// `guess` is the password that the client has sent. The only valid `user` is `default`.
///
/// # Errors
///
/// The error reply that Redis gives.
pub fn check(
    user: Option<&[u8]>,
    guess: &[u8],
    password: Option<&Password>,
) -> Result<(), &'static str> {
    let is_default = user.is_none_or(|user| user == b"default");
    let is_right = match password {
        Some(password) => password.accepts(guess),
        None if user.is_none() => return Err(UNEXPECTED),
        // As in Redis, a default user without a password accepts any guess.
        None => true,
    };
    if is_default && is_right {
        Ok(())
    } else {
        Err(WRONG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Password, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        Password::read(file.path()).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn a_byte_order_mark_and_trailing_blanks_are_no_part_of_the_password() {
        for (file, right) in [
            ("sesame", "sesame"),
            ("sesame\r\nmore\r\n", "sesame"),
            ("\u{feff}sesame\r\n", "sesame"),
            ("sesame \t\n", "sesame"),
            (" open sésame\n", " open sésame"),
        ] {
            let password = read(file.as_bytes()).unwrap();
            assert_eq!(password.as_str(), right);
            assert_eq!(check(None, right.as_bytes(), Some(&password)), Ok(()));
            let unclean = ["\u{feff}sesame", "sesame \t"];
            for wrong in ["", "sesam", "sesamesesame", "Sesame"]
                .iter()
                .chain(&unclean)
            {
                assert_eq!(check(None, wrong.as_bytes(), Some(&password)), Err(WRONG));
            }
        }
    }

    #[test]
    fn a_comment_or_a_second_line_raises_doubt() {
        for file in [
            "# of kv\nsesame\n",
            "note\n\nsesame",
            "#sesame\n",
            "sesame // old\n",
        ] {
            assert!(reason_for_doubt(file).is_some(), "{file:?}");
        }
        for file in ["sesame", "open sesame\n\n", "se#sa;me//\n"] {
            assert_eq!(reason_for_doubt(file), None, "{file:?}");
        }
    }

    #[test]
    fn an_empty_file_and_another_encoding_are_named() {
        for (file, cause) in [
            (&b""[..], "there is no password"),
            (b"\r\nsesame\r\n", "on the first line"),
            (b"\xef\xbb\xbf\r\n", "there is no password"),
            (b"  \n", "there is no password"),
            (b"\xff\xfes\0e\0", "UTF-16"),
            (b"\0s\0e", "UTF-16"),
            (b"s\xe9same\n", "not UTF-8"),
        ] {
            let error = read(file).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
