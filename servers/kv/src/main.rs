//! The `kv` command: founds a group of key-value servers, joins one, runs a node, and demonstrates.

#![forbid(unsafe_code)]

use core::net::SocketAddr;
use core::time::Duration;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use kv::admin::{backup, overview, recover, restore};
use kv::base::endpoint::Endpoint;
use kv::base::protection::{Password, Protection, Trust};
use kv::base::protocol::Protocol;
use kv::base::tls::{self, Files};
use kv::io::access::Access;
use kv::io::settings::{Changes, Settings};
use kv::{chaos, replicate::setup, run::server, state::archive};

/// A replicated key-value server that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Found a group: make the data directory of its first node.
    Init {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        agreement: Agreement,
    },
    /// Join a group: make the data directory of a new node and ask the group to add it.
    Join {
        #[command(flatten)]
        place: Place,
        /// Where any member of the group serves clients.
        #[arg(long, value_name = "ADDRESS")]
        member: Endpoint,
        #[command(flatten)]
        secret: Secret,
    },
    /// Run a node that has a data directory.
    Serve {
        /// The data directory, as `init` or `join` made it.
        #[arg(long, value_name = "DIRECTORY")]
        dir: PathBuf,
        /// Megabytes of log in memory; a snapshot is made when half of it is used.
        #[arg(long, value_name = "MEGABYTES", default_value_t = 64,
              value_parser = clap::value_parser!(u16).range(4..=2048))]
        window: u16,
        /// Where to serve `/metrics`, `/livez` and `/readyz` over HTTP.
        #[arg(long, value_name = "ADDRESS")]
        metrics: Option<SocketAddr>,
        /// Answer reads without asking the others, trusting that the clock of each member is wrong by at most so many
        /// millionths over a second. Give the same on all.
        #[arg(long, value_name = "MILLIONTHS", value_parser = clap::value_parser!(u32).range(0..1_000_000))]
        lease_drift: Option<u32>,
        #[command(flatten)]
        moves: Moves,
        #[command(flatten)]
        secret: Secret,
        #[command(flatten)]
        shield: Shield,
        /// End when the standard input is closed.
        #[arg(long, hide = true)]
        exit_with_stdin: bool,
    },
    /// Go on without the group, with what this node holds, when a majority of the voters is lost for good.
    ///
    /// Without --accept-data-loss it changes nothing and says what the node holds: ask all survivors, and recover the
    /// one with the highest last term, among those the one with the longest log. It founds a new group; the others join
    /// it with empty directories. What the old group had confirmed and this node does not hold is lost; what this node
    /// holds and nobody had confirmed comes true. Nodes of the old group must never serve clients again.
    Recover {
        /// The data directory of the survivor, which is not running.
        #[arg(long, value_name = "DIRECTORY")]
        dir: PathBuf,
        /// Megabytes of log in memory, as for `serve`.
        #[arg(long, value_name = "MEGABYTES", default_value_t = 64,
              value_parser = clap::value_parser!(u16).range(4..=2048))]
        window: u16,
        /// Do it.
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Copy the map of a running group into one file, which names its place in the log.
    Backup {
        #[command(flatten)]
        member: Member,
        /// The file, which is not there yet.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
    },
    /// Found a new group with the map of a backup: make the data directory of its first node.
    Restore {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        agreement: Agreement,
        /// The backup.
        #[arg(long, value_name = "FILE")]
        from: PathBuf,
    },
    /// Write the keys of a backup as plain commands, which `redis-cli --pipe` takes.
    Export {
        /// The backup.
        #[arg(long, value_name = "FILE")]
        from: PathBuf,
    },
    /// Show all members of a group, what each says of itself and how far the leader sees it.
    Status {
        #[command(flatten)]
        member: Member,
    },
    /// Start three nodes, write to them while their leaders are killed, and check that nothing is lost.
    Demo(Demo),
    /// Use every command while nodes are killed, stopped, cut off and removed, and check that all answers fit together.
    ///
    /// Starts three nodes on loopback, in a temporary directory. Two faults strike at a time; then all is mended. Exits with 0 if
    /// one order of all requests explains every answer, as if there were one server; else with 1, and prints the requests that
    /// show it. The seed decides what happens, but not how fast: the same one makes a similar storm.
    Storm(Storm),
}

/// A group as its clients reach it.
#[derive(Debug, Args)]
struct Member {
    /// Where any member of the group serves clients.
    #[arg(long, value_name = "ADDRESS")]
    member: Endpoint,
    #[command(flatten)]
    secret: Secret,
    /// The certificate of the group's authority, if connections are encrypted.
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Say the password to other machines although it is not encrypted.
    #[arg(long)]
    insecure: bool,
}

impl Member {
    fn access(&self) -> anyhow::Result<Access> {
        Ok(Access {
            password: self.secret.read()?,
            tls: self.tls_ca.as_deref().map(tls::client).transpose()?,
            trust: trust(self.insecure),
        })
    }
}

#[derive(Debug, Args)]
struct Agreement {
    /// By what the members agree.
    #[arg(long, value_name = "raft|paxos", default_value = "raft", value_parser = protocol)]
    protocol: Protocol,
}

fn protocol(name: &str) -> Result<Protocol, String> {
    Protocol::find(name).ok_or_else(|| "there are raft and paxos".into())
}

#[derive(Debug, Args)]
struct Place {
    /// The data directory; it must not exist or be empty.
    #[arg(long, value_name = "DIRECTORY")]
    dir: PathBuf,
    /// The node's id, which no other node of the group has.
    #[arg(long)]
    id: u64,
    /// Where to serve clients.
    #[arg(long, value_name = "ADDRESS")]
    listen: SocketAddr,
    /// Where to listen for the other nodes.
    #[arg(long, value_name = "ADDRESS")]
    peer_listen: SocketAddr,
    /// Where clients reach it, if not there: HOST:PORT, the host a name or an address.
    #[arg(long, value_name = "HOST:PORT")]
    announce: Option<Endpoint>,
    /// Where other nodes reach it, if not where it listens.
    #[arg(long, value_name = "HOST:PORT")]
    peer_announce: Option<Endpoint>,
    #[command(flatten)]
    shield: Shield,
}

/// Where a node is from now on. It is remembered, so it has to be said once.
#[derive(Debug, Args)]
struct Moves {
    /// Serve clients there from now on.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Listen for other nodes there from now on.
    #[arg(long, value_name = "ADDRESS")]
    peer_listen: Option<SocketAddr>,
    /// Tell clients from now on that they reach this node there.
    #[arg(long, value_name = "HOST:PORT")]
    announce: Option<Endpoint>,
    /// Tell other nodes from now on that they reach this one there.
    #[arg(long, value_name = "HOST:PORT")]
    peer_announce: Option<Endpoint>,
    /// Where another node listens for nodes now; for each of them if all have moved at once.
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = peer)]
    peer: Vec<(u64, Endpoint)>,
}

fn peer(text: &str) -> Result<(u64, Endpoint), String> {
    let words = text.split_once('=');
    let id = words.and_then(|(id, at)| Some((id.parse().ok()?, at)));
    let (id, at) = id.ok_or("it has to be ID=HOST:PORT, as 2=10.0.0.2:8001")?;
    Ok((id, at.parse()?))
}

impl Place {
    fn settings(&self) -> anyhow::Result<Settings> {
        let settings = Settings {
            id: self.id,
            listen: self.listen,
            peer_listen: self.peer_listen,
            announce: self.announce.clone(),
            peer_announce: self.peer_announce.clone(),
            is_moved: false,
        };
        settings.check(&self.shield.protection())?;
        Ok(settings)
    }
}

#[derive(Debug, Args)]
struct Shield {
    /// The certificate of this node, in PEM: it names node-ID.kv and the addresses that clients use.
    #[arg(long, value_name = "FILE", requires_all = ["tls_key", "tls_ca"])]
    tls_cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// The certificate of the authority that signs those of all nodes of the group, and nothing else.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_ca: Option<PathBuf>,
    /// Allow addresses that other machines reach without certificates, and without a password.
    #[arg(long)]
    insecure: bool,
}

impl Shield {
    fn protection(&self) -> Protection {
        let files = match (&self.tls_cert, &self.tls_key, &self.tls_ca) {
            (Some(certificate), Some(key), Some(authority)) => Some(Files {
                certificate: certificate.clone(),
                key: key.clone(),
                authority: authority.clone(),
            }),
            _ => None,
        };
        Protection {
            files,
            trust: trust(self.insecure),
        }
    }
}

fn trust(insecure: bool) -> Trust {
    match insecure {
        true => Trust::Network,
        false => Trust::Machine,
    }
}

#[derive(Debug, Args)]
struct Secret {
    /// A file whose first line is the password that clients have to give.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

impl Secret {
    fn read(&self) -> anyhow::Result<Option<Password>> {
        self.password_file
            .as_deref()
            .map(Password::read)
            .transpose()
    }
}

#[derive(Debug, Args)]
struct Demo {
    #[command(flatten)]
    agreement: Agreement,
    /// Write the lines of this file instead of those of the Markdown files around.
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Write at least so many lines.
    #[arg(long, default_value_t = 200_000)]
    writes: usize,
    /// Write for at least so many seconds.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Connections to write over.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=1000))]
    connections: u16,
    /// Writes in flight on each connection.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    in_flight: u16,
    /// Write at most so many lines per second; 0 for as many as possible. Everything written stays in the
    /// memory of three processes.
    #[arg(long, default_value_t = 60_000)]
    rate: u32,
}

#[derive(Debug, Args)]
struct Storm {
    #[command(flatten)]
    agreement: Agreement,
    /// How long it lasts.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// What happens, and what is asked for; any, unless told.
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    mix: chaos::storm::Mix,
}

fn main() -> ExitCode {
    proof_kit::pipe::end_with_reader();
    let arguments = Arguments::parse();
    if matches!(arguments.command, Command::Serve { .. }) {
        kv::base::allocator::fix_bounds();
    }
    let is_colourless = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    tracing_subscriber::fmt()
        .with_env_filter(
            tracing_subscriber::EnvFilter::try_from_default_env()
                .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info")),
        )
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal() && !is_colourless)
        // Where the log cannot be written, as on a full disk, a word about that cannot either; to try it ends the process.
        .log_internal_errors(false)
        .init();
    match run(arguments.command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("kv: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Init { place, agreement } => {
            let settings = place.settings()?;
            // A wrong certificate is found before anything is made.
            place.shield.protection().load(place.id)?;
            setup::init(&place.dir, &settings, agreement.protocol)?;
        }
        Command::Join {
            place,
            member,
            secret,
        } => {
            let settings = place.settings()?;
            let protection = place.shield.protection();
            protection.load(place.id)?;
            let authority = protection.files.as_ref().map(|files| &*files.authority);
            let access = Access {
                password: secret.read()?,
                tls: authority.map(tls::client).transpose()?,
                trust: protection.trust,
            };
            let joined = setup::join(&place.dir, &settings, &member, &access);
            tokio::runtime::Runtime::new()?.block_on(joined)?;
        }
        Command::Serve {
            dir,
            window,
            metrics,
            lease_drift,
            moves,
            secret,
            shield,
            exit_with_stdin,
        } => server::serve(&server::Options {
            directory: dir,
            window_len: usize::from(window) * 1024 * 1024,
            changes: Changes {
                listen: moves.listen,
                peer_listen: moves.peer_listen,
                announce: moves.announce,
                peer_announce: moves.peer_announce,
            },
            peers: moves.peer,
            password: secret.read()?,
            protection: shield.protection(),
            drift: lease_drift,
            metrics,
            exits_with_stdin: exit_with_stdin,
        })?,
        Command::Recover {
            dir,
            window,
            accept_data_loss,
        } => {
            let window_len = usize::from(window) * 1024 * 1024;
            let consent = match accept_data_loss {
                true => recover::Consent::Given,
                false => recover::Consent::Withheld,
            };
            print!("{}", recover::recover(&dir, window_len, consent)?);
        }
        Command::Backup { member, to } => {
            let access = member.access()?;
            let saving = backup::save(&member.member, &access, &to);
            println!("{}", tokio::runtime::Runtime::new()?.block_on(saving)?);
        }
        Command::Restore {
            place,
            agreement,
            from,
        } => {
            let settings = place.settings()?;
            place.shield.protection().load(place.id)?;
            let restored = restore::restore(&place.dir, &settings, agreement.protocol, &from);
            println!("{}", restored?);
        }
        Command::Export { from } => {
            let keys = archive::export(&from, &mut std::io::stdout().lock())?;
            eprintln!("{keys} keys");
        }
        Command::Status { member } => {
            let access = member.access()?;
            let table = overview::table(&member.member, &access);
            print!("{}", tokio::runtime::Runtime::new()?.block_on(table)?);
        }
        Command::Demo(demo) => {
            let options = chaos::demo::Options {
                protocol: demo.agreement.protocol,
                input: demo.input,
                writes_min: demo.writes,
                time_min: Duration::from_secs(demo.seconds),
                connections: demo.connections.into(),
                window: demo.in_flight.into(),
                rate: Some(demo.rate).filter(|rate| *rate > 0),
            };
            let run = chaos::demo::run(&options);
            let is_flawless = tokio::runtime::Runtime::new()?.block_on(run)?;
            return Ok(match is_flawless {
                true => ExitCode::SUCCESS,
                false => ExitCode::FAILURE,
            });
        }
        Command::Storm(storm) => {
            let options = chaos::storm::Options {
                protocol: storm.agreement.protocol,
                time: Duration::from_secs(storm.seconds),
                seed: storm.seed.unwrap_or_else(any_seed),
                mix: storm.mix,
            };
            let report = tokio::runtime::Runtime::new()?.block_on(chaos::storm::run(&options))?;
            println!("\n{report}");
            return Ok(match report.is_sound() {
                true => ExitCode::SUCCESS,
                false => ExitCode::FAILURE,
            });
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Short enough to be typed again.
fn any_seed() -> u64 {
    std::time::UNIX_EPOCH
        .elapsed()
        .map_or(0, |time| time.subsec_micros().into())
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Arguments>("kv");
}
