//! The options of `kv import`.

use core::time::Duration;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver};

use clap::Args;
use kv::admin::import::{self, Mode, Options, Rename, Server};
use kv::base::endpoint::Endpoint;
use kv::base::protection::Password;
use kv::base::tls;
use kv::io::access::Access;

use super::{Member, trust};

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The source: a Redis or Valkey master, or any node of a cluster.
    #[arg(long, value_name = "HOST:PORT")]
    from: Endpoint,
    #[command(flatten)]
    member: Member,
    /// Report what will not fit, and write nothing.
    #[arg(long, conflicts_with_all = ["follow", "pause"])]
    check: bool,
    /// After the copy, follow the source's writes until the line `cut` comes on the standard input.
    #[arg(long)]
    follow: bool,
    /// At the cut-over, pause the source's writes for this long. Shut it down within that time.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    pause: Option<u32>,
    /// Import this database, and leave the others behind. [default: 0, if the others are empty]
    #[arg(long, value_name = "NUMBER")]
    db: Option<u32>,
    /// Replace a prefix of the keys, such as 'bull:={bull}:'. Repeat it for further prefixes.
    #[arg(long, value_name = "OLD=NEW")]
    rename: Vec<Rename>,
    /// The source's ACL user.
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    from_user: Option<String>,
    /// A file whose first line is the source's password.
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// The CA certificate, if the source uses TLS.
    #[arg(long, value_name = "FILE")]
    from_tls_ca: Option<PathBuf>,
    /// A client certificate, if the source asks for one.
    #[arg(long, value_name = "FILE", requires_all = ["from_tls_ca", "from_tls_key"])]
    from_tls_cert: Option<PathBuf>,
    /// Its private key.
    // A key that is given in place of its file begins with hyphens, and clap would quote it.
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

impl Import {
    /// Prints the report and progress to the standard error, and the result to the standard output.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let identity = self
            .from_tls_cert
            .as_deref()
            .zip(self.from_tls_key.as_deref());
        let tls = self.from_tls_ca.as_deref();
        let password = self.from_password_file.as_deref();

        let options = Options {
            source: Server {
                address: self.from,
                access: Access {
                    password: password.map(Password::read).transpose()?,
                    tls: tls.map(|ca| tls::client_as(ca, identity)).transpose()?,
                    trust: trust(self.member.insecure),
                },
                user: self.from_user,
                db: self.db,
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
            pause: self
                .pause
                .map(|seconds| Duration::from_secs(seconds.into())),
        };

        println!("{}", import::run(options, &|line| eprintln!("{line}"))?);
        Ok(())
    }
}
