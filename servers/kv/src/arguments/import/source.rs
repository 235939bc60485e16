//! Parses `kv import --from`: `HOST:PORT`, or a URL such as `rediss://USER:PASSWORD@HOST:PORT/DB`.
//!
//! A URL may hold a password, so no message here quotes any part of it.

use core::str::FromStr;

use kv::base::endpoint::Endpoint;
use kv::base::protection::Password;
use percent_encoding::percent_decode_str;

const URL_ADVICE: &str = "a URL is redis://USER:PASSWORD@HOST:PORT/DB, or rediss:// for TLS, and \
    only the host is required. It takes no options, so write a ? in a password as %3F";
const FILE_ADVICE: &str = "The import reads no dump.rdb and no AOF: load a copy into a \
    redis-server or valkey-server, and give that server's address. docs/import.md has the steps";

/// The source's address, and the settings that its URL gives.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) address: Endpoint,
    pub(super) is_tls: bool,
    pub(super) user: Option<String>,
    pub(super) password: Option<Password>,
    pub(super) db: Option<u32>,
}

/// Decodes a user or a password. An empty one counts as absent.
fn decode(text: &str) -> Result<Option<String>, &'static str> {
    let decoded = percent_decode_str(text).decode_utf8();
    let decoded = decoded.map_err(|_| "the user and the password have to be UTF-8")?;
    Ok((!decoded.is_empty()).then(|| decoded.into()))
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = text.split_once("://") else {
            let advice = |error| format!("{error}, or a redis:// URL. {FILE_ADVICE}");
            return Ok(Self {
                address: text.parse().map_err(advice)?,
                is_tls: false,
                user: None,
                password: None,
                db: None,
            });
        };
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            _ if rest.contains('?') => return Err(URL_ADVICE.into()),
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            "file" => return Err(FILE_ADVICE.into()),
            _ => return Err(URL_ADVICE.into()),
        };

        // Split at the last @, so that no part of a password with an @ or a / becomes the host.
        let (credentials, rest) = rest.rsplit_once('@').unwrap_or((":", rest));
        // Credentials without a colon are ambiguous, and so refused: redis-cli reads them as the
        // password, and most libraries as the user.
        let (user, password) = credentials
            .split_once(':')
            .ok_or("write :PASSWORD@ for a password, and USER:PASSWORD@ or USER:@ for a user")?;
        let (host, db) = rest.split_once('/').unwrap_or((rest, ""));
        // Without a port, use Redis's default.
        let address = host.parse().or_else(|_| format!("{host}:6379").parse());
        let db = (!db.is_empty()).then(|| db.parse()).transpose();
        Ok(Self {
            address: address.map_err(|_| URL_ADVICE)?,
            is_tls,
            user: decode(user)?,
            password: decode(password)?.as_deref().map(Password::new),
            db: db.map_err(|_| "the database in a URL is a number, as in redis://HOST:PORT/0")?,
        })
    }
}

/// Returns one of clap's error messages with `<hidden>` in place of each argument that may hold a
/// password. Those messages quote values, even a URL that was given to the wrong flag, or to none.
pub(crate) fn hide_urls(message: &str, arguments: impl Iterator<Item = String>) -> String {
    let mut values: Vec<String> = arguments
        .map(|argument| match argument.split_once('=') {
            Some((flag, value)) if flag.starts_with("--") => value.to_owned(),
            _ => argument,
        })
        .filter(|value| value.contains("://") || value.contains('@'))
        .collect();

    // A short value may be part of a longer one, which would then no longer be found.
    values.sort_by_key(|value| core::cmp::Reverse(value.len()));
    values.iter().fold(message.to_owned(), |message, value| {
        message.replace(value, "<hidden>")
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::arguments::Command;

    #[test]
    fn a_url_is_hidden_whole_although_another_argument_is_part_of_it() {
        let arguments = ["@", "redis://:secret@host"].map(String::from);
        assert_eq!(
            hide_urls(&arguments[1], arguments.iter().cloned()),
            "<hidden>"
        );
    }

    #[test]
    fn a_url_gives_tls_user_password_and_database() {
        let source: Source = "rediss://a%3Ab:p%40/:@+@[::1]:7/3".parse().unwrap();
        assert_eq!(source.address.as_str(), "[::1]:7");
        assert_eq!((source.is_tls, source.db), (true, Some(3)));
        assert_eq!(source.user.unwrap(), "a:b");
        assert_eq!(source.password.unwrap().as_str(), "p@/:@+");

        let source: Source = "redis://host/".parse().unwrap();
        assert_eq!(source.address.as_str(), "host:6379");
        assert!(!source.is_tls && source.password.is_none() && source.db.is_none());
    }

    #[test]
    fn a_refused_source_gets_advice_without_its_password() {
        for (line, advice) in [
            ("--from dump.rdb", "redis-server"),
            ("--from redis://sesame@host", ":PASSWORD@"),
            ("--from=redis://:sesame=@host/x", "is a number"),
            ("--from redis://host?password=a@sesame", "no options"),
            ("--from :sesame@host:1", "redis://"),
            ("--member redis://:sesame@host", "HOST:PORT"),
            ("redis://:sesame@host", "unexpected"),
        ] {
            let words = || ["kv", "import"].into_iter().chain(line.split(' '));
            let error = Command::try_parse_from(words()).unwrap_err();
            let said = hide_urls(&error.to_string(), words().map(String::from));
            assert!(said.contains(advice) && !said.contains("sesame"), "{said}");
        }
    }
}
