//! The options of `kv import`, and their conversion into the [`Options`] of the library's import.
//!
//! The options that begin with `--from` describe the source, a Redis or Valkey server. `--member`
//! and its companions describe the target. The doc comments in [`Import`] become the help text.

pub(super) mod source;

use core::time::Duration;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver};

use anyhow::{Context as _, ensure};
use clap::Args;
use kv::admin::import::{self, Mode, Options, Pinned, Rename, Server};
use kv::base::protection::Password;
use kv::base::tls;
use kv::io::access::Access;
use server_kit::parse;
use tokio_rustls::TlsConnector;

use super::{Member, consent, trust};
use source::Source;

/// The system's bundle of CAs on Debian, on Red Hat, and on Alpine and macOS.
const BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
];

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The source: a Redis or Valkey master, or any node of a cluster. It may be a `redis://` URL,
    /// or `rediss://` for TLS.
    #[arg(long, value_name = "HOST:PORT")]
    from: Source,
    #[command(flatten)]
    member: Member,
    /// Report what will not fit, and write nothing.
    #[arg(long, conflicts_with_all = ["follow", "pause"])]
    check: bool,
    /// After the copy, follow the source's writes until the line `cut` comes on the standard input.
    #[arg(long)]
    follow: bool,
    /// At the cut-over, pause the source's writes for this long. Shut it down within that time.
    #[arg(long, value_name = "SECONDS", value_parser = pause)]
    pause: Option<Duration>,
    /// Import this database, and leave the others behind. [default: 0, if the others are empty]
    #[arg(long, value_name = "NUMBER")]
    db: Option<u32>,
    /// Replace a prefix of the keys, such as 'bull:={bull}:'. Repeat it for further prefixes.
    #[arg(long, value_name = "OLD=NEW")]
    rename: Vec<Rename>,
    /// Leave the keys behind that match this pattern of SCAN, such as 'cache:*'. Repeatable.
    #[arg(long, value_name = "PATTERN")]
    skip: Vec<String>,
    /// When an unfinished import is repeated, delete the keys that only the target has.
    #[arg(long)]
    delete: bool,
    /// The source's ACL user.
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// A file whose only line is the source's password.
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// The CA certificate, if the source uses TLS.
    #[arg(long, value_name = "FILE")]
    from_tls_ca: Option<PathBuf>,
    /// The source's own certificate, to trust in place of a CA. Names and dates are not checked.
    #[arg(long, value_name = "FILE", conflicts_with = "from_tls_ca")]
    from_tls_pin: Option<PathBuf>,
    /// A client certificate, if the source asks for one.
    #[arg(long, value_name = "FILE", requires = "from_tls_key")]
    from_tls_cert: Option<PathBuf>,
    /// Its private key.
    // If the PEM text is passed by mistake, it begins with hyphens. Without `allow_hyphen_values`,
    // clap would print the secret key in its error message.
    #[arg(
        long,
        value_name = "FILE",
        requires = "from_tls_cert",
        allow_hyphen_values = true
    )]
    from_tls_key: Option<PathBuf>,
}

/// Returns a channel that gets a message when the operator types `cut`. Other lines are ignored, so
/// that a stray Enter does not begin the cut-over.
fn await_cut() -> Receiver<()> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let mut lines = std::io::stdin().lines().map_while(Result::ok);
        lines
            .any(|line| line.trim() == "cut")
            .then(|| sender.send(()))
    });
    receiver
}

/// Parses the length of the pause. A bare number counts seconds.
fn pause(text: &str) -> Result<Duration, String> {
    Some(parse::time(text, Some(1000))?)
        .filter(|time| (1..=u32::MAX.into()).contains(&time.as_secs()))
        .ok_or_else(|| "it has to be at least a second, and at most 136 years".into())
}

/// Returns a setting from the URL or from its flag. Fails if both give it, since they may differ.
fn either<T>(in_url: Option<T>, in_flag: Option<T>, flag: &str) -> anyhow::Result<Option<T>> {
    ensure!(
        in_url.is_none() || in_flag.is_none(),
        "the URL and {flag} give the same setting: leave one out"
    );
    Ok(in_url.or(in_flag))
}

impl Import {
    /// The connector for the source, if the URL or a flag asks for TLS.
    fn source_tls(&self) -> anyhow::Result<Option<TlsConnector>> {
        let certificate = self.from_tls_cert.as_deref();
        let identity = certificate.zip(self.from_tls_key.as_deref());
        let verifier = if let Some(pin) = &self.from_tls_pin {
            Pinned::read(pin)?
        } else if let Some(authority) = &self.from_tls_ca {
            tls::verifier(authority)?
        } else if self.from.is_tls {
            let bundle = BUNDLES.iter().map(Path::new).find(|path| path.exists());
            tls::verifier(bundle.context("this system has no bundle of CAs: give --from-tls-ca")?)?
        } else {
            ensure!(
                identity.is_none(),
                "--from-tls-cert needs --from-tls-ca, --from-tls-pin or a rediss:// URL"
            );
            return Ok(None);
        };
        tls::client_as(verifier, identity).map(Some)
    }

    /// Runs the import. Prints the findings and progress to the standard error, and the result to
    /// the standard output.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let tls = self.source_tls()?;
        let password = self.from_password_file.as_deref().map(Password::read);
        let password = either(
            self.from.password,
            password.transpose()?,
            "--from-password-file",
        )?;
        let user = either(self.from.user, self.from_user, "--from-user")?;
        ensure!(
            user.is_none() || password.is_some(),
            "the source has a user but no password: give --from-password-file"
        );

        let options = Options {
            source: Server {
                address: self.from.address,
                access: Access {
                    password,
                    tls,
                    trust: trust(self.member.insecure),
                },
                user,
                db: either(self.from.db, self.db, "--db")?,
            },
            target: Server {
                access: self.member.access()?,
                address: self.member.member,
                user: None,
                db: None,
            },
            mode: match (self.check, self.follow) {
                (true, _) => Mode::Check,
                (false, true) => Mode::Follow(await_cut()),
                (false, false) => Mode::Copy,
            },
            renames: self.rename,
            skips: self.skip,
            pause: self.pause,
            deletion: consent(self.delete),
        };

        println!("{}", import::run(options, &|line| eprintln!("{line}"))?);
        Ok(())
    }
}
