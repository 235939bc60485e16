//! A server's client password: reads it from a file, and checks `AUTH` against it.
//!
//! A server calls [`Password::read`] at its start, and [`check`] for each `AUTH` or `HELLO`. Client
//! tools read the same file. Editors can add invisible characters to it, so a password may have two
//! accepted forms, called *spellings*.

use core::fmt;
use std::path::Path;

use anyhow::{Context as _, bail};
use node_io::text;
use subtle::{Choice, ConstantTimeEq as _};
use tracing::warn;

/// Redis's reply to a wrong user or password.
const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// Redis's reply to `AUTH` if no password is configured.
const UNEXPECTED: &str = "ERR AUTH <password> called without any password configured for the \
                          default user. Are you sure your configuration is correct?";

/// A password. `Debug` does not show it.
#[derive(Clone)]
pub struct Password {
    /// The accepted forms, the preferred one first. There is a second one only if the file has a
    /// byte order mark or trailing blanks, see `read`.
    spellings: Vec<String>,
}

impl Password {
    /// A password that is exactly `text`.
    pub fn new(text: &str) -> Self {
        let spellings = vec![text.to_owned()];
        Self { spellings }
    }

    /// Reads the first line of a file, without a byte order mark and without blanks at its end.
    ///
    /// Earlier releases of kv treated those characters as part of the password, and their clients
    /// still send them. So the unchanged line is accepted as a second spelling, with a warning. For
    /// the same reason a comment is not skipped, but causes a warning.
    ///
    /// # Errors
    ///
    /// The file cannot be read, is not UTF-8, or its first line is empty.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        let bytes = text::read_unchanged(path).context("cannot read the password")?;
        // `clean` is the text without the byte order mark and the trailing blanks.
        let (Ok(clean), Ok(unchanged)) = (
            String::from_utf8(text::clean(&bytes)),
            String::from_utf8(bytes),
        ) else {
            bail!("cannot read the password in {shown}: it is not UTF-8; save it as UTF-8");
        };

        let doubt = reason_for_doubt(&clean);
        let [clean, unchanged] = [&clean, &unchanged].map(|text| text.lines().next().unwrap_or(""));
        // U+FEFF is the byte order mark.
        if matches!(unchanged, "" | "\u{feff}") {
            bail!("there is no password in {shown}: write it on the first line");
        }

        let mut password = Self::new(unchanged);
        if clean.is_empty() {
            warn!("the password in {shown} consists of blanks: write a real one on the first line");
        } else if clean != unchanged {
            warn!(
                "the password in {shown} has a byte order mark or ends in blanks. It is accepted \
                 with and without them; remove them from the file once no client sends them"
            );
            password.spellings.insert(0, clean.to_owned());
        }

        if !clean.is_empty() && clean.starts_with([' ', '\t']) {
            warn!("the password in {shown} begins with a blank, which clients have to send too");
        }
        if let Some(doubt) = doubt {
            warn!(
                "{shown} {doubt}, but its whole first line is the password: if that is not meant, \
                 leave only the password in the file"
            );
        }
        Ok(password)
    }

    /// The accepted forms of the password. A client tries them in order until `AUTH` succeeds.
    pub fn spellings(&self) -> impl Iterator<Item = &str> {
        self.spellings.iter().map(String::as_str)
    }

    /// Whether `guess` is one of the spellings. Every byte of it is compared, so the timing reveals
    /// neither how much of it is right nor whether its length is.
    fn accepts(&self, guess: &[u8]) -> bool {
        let is_equal = |secret: &str| {
            // The secret is repeated, so that the number of comparisons depends only on the guess.
            let pairs = guess.iter().zip(secret.as_bytes().iter().cycle());
            let is_same_length = guess.len().ct_eq(&secret.len());
            pairs.fold(is_same_length, |all, (left, right)| all & left.ct_eq(right))
        };
        let results = self.spellings().map(is_equal);
        results.fold(Choice::from(0), |any, one| any | one).into()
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
    fn a_byte_order_mark_and_trailing_blanks_are_optional() {
        for (file, spellings) in [
            ("sesame", &["sesame"][..]),
            ("sesame\r\nmore\r\n", &["sesame"]),
            ("\u{feff}sesame\r\n", &["sesame", "\u{feff}sesame"]),
            ("sesame \t\n", &["sesame", "sesame \t"]),
            (" open sésame\n", &[" open sésame"]),
            ("  \n", &["  "]),
        ] {
            let password = read(file.as_bytes()).unwrap();
            assert_eq!(password.spellings().collect::<Vec<_>>(), spellings);
            for right in spellings {
                assert_eq!(check(None, right.as_bytes(), Some(&password)), Ok(()));
            }
            for wrong in ["", "sesam", "sesamesesame", "Sesame", "sesame  "] {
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
            (b"\xff\xfes\0e\0", "UTF-16"),
            (b"\0s\0e", "UTF-16"),
            (b"s\xe9same\n", "not UTF-8"),
        ] {
            let error = read(file).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
