//! The commands for disasters. All but `maintenance` are calls to a process in maintenance.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use raft_driver::server::socket::{self, Disaster, Operation, Restore, Terms};

use crate::arguments::{Arguments, absolute};
use crate::backups::{self, Kind, Target};
use crate::call;
use crate::exit::Exit;
use crate::output::Output;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Makes the next start open only its socket, and wait for the commands below
    Maintenance {
        /// Ends the maintenance, so that the node starts as usual
        #[arg(long)]
        end: bool,
    },
    /// In maintenance: prints the node's cluster and the end of its log
    Inspect,
    /// In maintenance: starts a node whose cluster was replaced, or whose start was refused
    Resume,
    /// In maintenance: begins a cluster with a backup; on a running host, restores its own groups
    Restore {
        /// A file, or for a host a directory or its tar archive
        backup: PathBuf,
        /// Lets the node open the path, and sends it no copy
        #[arg(long)]
        by_node: bool,
        /// The first members; make the same call at each [default: the list of the service's
        /// `bootstrap`, or else this node alone]
        #[arg(long, value_name = "ID=HOST:PORT,...", value_delimiter = ',', value_parser = member)]
        members: Vec<(u64, String)>,
        /// On a host: each group's number of members [default: 3, or as many as there are hosts]
        #[arg(long, value_name = "COUNT")]
        group_members: Option<usize>,
        /// On a host: accepts a backup that lacks some groups
        #[arg(long)]
        allow_missing_groups: bool,
        #[command(flatten)]
        choice: Choice,
    },
    /// In maintenance: begins a cluster with this node's log, after a majority is lost for good
    Recover {
        /// The lost cluster, as `inspect` prints it
        #[arg(value_name = "CLUSTER-ID", value_parser = cluster_id)]
        lost: u64,
        #[command(flatten)]
        choice: Choice,
    },
    /// On a host, also in maintenance: writes all that it has of its groups, without a majority
    Salvage(Target),
}

/// What a new cluster is to the one that its data comes from.
#[derive(Args)]
pub(crate) struct Choice {
    /// A successor replaces the old cluster, and is refused while that runs. A copy runs beside it
    #[arg(long = "as", value_parser = ["successor", "copy"])]
    intent: Option<String>,
    /// Replaces this cluster even while it runs, and so stops it
    #[arg(long, value_name = "CLUSTER-ID", value_parser = cluster_id)]
    replace: Option<u64>,
    /// Only asks the old members, and changes nothing
    #[arg(long)]
    dry_run: bool,
}

impl Choice {
    fn terms(&self) -> Terms {
        Terms {
            intent: self.intent.clone(),
            replaces: self.replace,
            is_dry_run: self.dry_run,
        }
    }
}

fn member(text: &str) -> Result<(u64, String), &'static str> {
    let parts = text.split_once('=');
    let member = parts.and_then(|(id, address)| Some((id.parse().ok()?, address.to_owned())));
    member.ok_or("a member is written as 1=10.0.0.1:7001")
}

fn cluster_id(text: &str) -> Result<u64, &'static str> {
    u64::from_str_radix(text, 16).map_err(|_| "a cluster's id has 16 hexadecimal digits")
}

impl Command {
    pub(crate) fn run(&self, arguments: &Arguments, output: &mut Output) -> Result<(), Exit> {
        let disaster = match self {
            Command::Maintenance { end: false } => {
                return begin_maintenance(&arguments.directory, output);
            }
            Command::Maintenance { end: true } => return end_maintenance(arguments, output),
            Command::Inspect => Disaster::Inspect,
            Command::Resume => Disaster::Resume,
            Command::Restore {
                backup,
                by_node,
                members,
                group_members,
                allow_missing_groups,
                choice,
            } => {
                let restore = Restore {
                    backup: absolute(backup)?,
                    is_offered: !by_node,
                    members: members.clone(),
                    group_members: *group_members,
                    allows_missing_groups: *allow_missing_groups,
                    terms: choice.terms(),
                };
                return backups::restore(arguments, restore, output);
            }
            Command::Recover { lost, choice } => Disaster::Recover {
                lost: *lost,
                terms: choice.terms(),
            },
            Command::Salvage(target) => {
                return backups::write(arguments, Kind::Salvage, target, output);
            }
        };
        call::make(arguments, Operation::Disaster(disaster), output)
    }
}

fn begin_maintenance(directory: &Path, output: &mut Output) -> Result<(), Exit> {
    socket::mark_for_maintenance(directory).map_err(|error| unwritable(directory, &error))?;
    output
        .lines
        .push("the node's next start is in maintenance".into());
    Ok(())
}

/// Starts a process that is in maintenance, or else withdraws the marker.
fn end_maintenance(arguments: &Arguments, output: &mut Output) -> Result<(), Exit> {
    let called = call::make(arguments, Operation::Disaster(Disaster::End), output);
    let (Ok(()) | Err(Exit::Absent(_))) = called else {
        return called;
    };
    let directory = &arguments.directory;
    let unmarked = socket::unmark_for_maintenance(directory);
    if unmarked.map_err(|error| unwritable(directory, &error))? {
        output
            .lines
            .push("the node is no longer marked for maintenance".into());
        return Ok(());
    }
    if called.is_ok() && output.lines.is_empty() {
        output
            .lines
            .push("the node runs, and is not marked for maintenance".into());
    }
    called
}

fn unwritable(directory: &Path, error: &io::Error) -> Exit {
    Exit::Refused(format!("cannot write to {}: {error}", directory.display()))
}
