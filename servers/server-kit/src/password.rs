//! The password of a server: how it is read from a file, and how a client's guess is checked.

use std::path::Path;

use anyhow::{Context, ensure};

/// Reads the first line of a file, without a byte order mark and without blanks at its end.
///
/// # Errors
/// The file cannot be read, is not UTF-8, or has an empty first line.
pub fn read(path: &Path) -> anyhow::Result<String> {
    let shown = path.display();
    let text = node_io::text::read(path).context("cannot read the password")?;
    let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    ensure!(!line.is_empty(), "there is no password in {shown}");
    let password = String::from_utf8(line.to_vec()).ok();
    password.with_context(|| format!("cannot read the password in {shown}; save it as UTF-8"))
}

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";

/// Checks the arguments of `AUTH` against the password of the server, if it has one.
///
/// # Errors
/// What Redis replies.
pub fn check(
    user: Option<&[u8]>,
    guess: &[u8],
    password: Option<&str>,
) -> Result<(), &'static str> {
    let is_default = user.is_none_or(|user| user == b"default");
    let Some(password) = password else {
        // The default user needs none: whatever is said is right.
        if user.is_some() && is_default {
            return Ok(());
        }
        if user.is_some() {
            return Err(WRONG);
        }
        return Err(
            "ERR AUTH <password> called without any password configured for the default user. Are you \
             sure your configuration is correct?",
        );
    };
    let right = same(guess, password.as_bytes());
    match is_default && right {
        true => Ok(()),
        false => Err(WRONG),
    }
}

/// Compares without telling by the time it takes how much of a guess was right.
fn same(guess: &[u8], secret: &[u8]) -> bool {
    let differences = guess
        .iter()
        .zip(secret)
        .fold(0, |sum, (a, b)| sum | (a ^ b));
    guess.len() == secret.len() && core::hint::black_box(differences) == 0
}
