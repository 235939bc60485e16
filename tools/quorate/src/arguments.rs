//! The command line.

use std::path::{self, Path, PathBuf};
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::backups::Target;
use crate::disasters;
use crate::exit::Exit;

/// The deadline of a call that waits until data is copied.
const COPY_TIMEOUT: Duration = Duration::from_secs(600);

const EXIT_CODES: &str = "\
Exit codes:
  0  yes, or done
  1  no, or failed without an effect
  2  the command line is wrong
  3  no node was reached
  4  not finished; the change may still take effect";

/// Operates a service on Quorate, through the socket in a node's data directory.
#[derive(Parser)]
#[command(version = format!("of release {}", raft_driver::node_io::RELEASE).leak() as &str)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    /// The data directory of a node or a host on this machine; for `check` and `extract`, a backup
    pub(crate) directory: PathBuf,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// On a host: the group that the call is for
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) group: Option<String>,
    /// The call's deadline, such as 30s [default: the node's, and 10m while data is copied]
    #[arg(long, global = true, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) timeout: Option<Duration>,
    /// Prints the result as JSON, with all fields
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

// The help lists the commands in this order, under the headings of the module `help`.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Shows the members, and why the node waits
    Status,
    /// Succeeds if the node serves calls
    Ready {
        /// Keeps asking for this long, also while the node starts
        #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
        wait: Option<Duration>,
    },
    /// Succeeds if a member may be stopped or emptied now
    OkToStop {
        /// The member [default: this node]
        id: Option<u64>,
        /// Lets one of only one or two voters stop, if it will return with its data
        #[arg(long)]
        allow_outage: bool,
    },
    /// Makes this node the first member of a new cluster; on a host, creates the --group
    Create {
        /// The group's kind [default: the host's only one]
        #[arg(long)]
        kind: Option<String>,
        /// The group's number of members [default: 3, or as many as there are hosts]
        #[arg(long)]
        members: Option<usize>,
        /// The group's hosts, such as 1,2,3, of which the first leads
        #[arg(
            long,
            value_name = "IDS",
            value_delimiter = ',',
            conflicts_with = "members"
        )]
        on: Vec<u64>,
    },
    /// Adds a voter or a host, and waits until it has caught up
    Add {
        /// The id with which it is started
        id: u64,
        /// The HOST:PORT at which its peers reach it
        address: String,
        /// Gives it no vote
        #[arg(long)]
        learner: bool,
    },
    /// Gives a learner a vote
    Promote {
        /// The learner
        id: u64,
    },
    /// Makes a voter a learner
    Demote {
        /// The voter
        id: u64,
    },
    /// Removes a member, or drains and removes a host
    Remove {
        /// The member or the host
        id: u64,
    },
    /// Makes another voter the leader
    Transfer {
        /// The next leader [default: any other voter]
        id: Option<u64>,
    },
    /// Saves a snapshot at this node
    Snapshot,
    /// Writes a backup with all commands that were acknowledged before
    Backup(Target),
    /// Compares the states of all members, and succeeds if they agree
    Verify,
    /// Prints the node's latest events
    Events {
        /// Goes on until the node stops
        #[arg(long, short)]
        follow: bool,
    },
    /// Prints the metrics, in the format of Prometheus
    Metrics,
    /// Lists the groups of the cluster
    Groups,
    /// Deletes the --group and its data
    Destroy,
    /// Moves a member of the --group to another host, or to the same one to repair it
    Move {
        /// The host that has the member
        from: u64,
        /// The host that gets it
        to: u64,
    },
    /// Moves all members off a host
    Drain {
        /// That host
        id: u64,
    },
    /// Spreads members and leaders evenly
    Rebalance,
    #[command(flatten)]
    Disaster(disasters::Command),
    /// Verifies a backup's checksums, and prints its cluster, index, version, members and size
    Check,
    /// Writes the state in a backup, or in its --group, as the service has serialised it
    Extract {
        /// A file that does not exist yet
        file: PathBuf,
    },
}

impl Command {
    /// The default deadline, if it is not the node's.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        let copies_data = matches!(
            self,
            Command::Add { .. }
                | Command::Promote { .. }
                | Command::Remove { .. }
                | Command::Move { .. }
                | Command::Drain { .. }
                | Command::Rebalance
                | Command::Disaster(_)
        );
        copies_data.then_some(COPY_TIMEOUT)
    }

    /// Whether the command is of no use unless its result is printed.
    pub(crate) const fn only_reports(&self) -> bool {
        matches!(
            self,
            Command::Status
                | Command::Events { .. }
                | Command::Metrics
                | Command::Groups
                | Command::Check
                | Command::Disaster(disasters::Command::Inspect)
        )
    }
}

/// A path for the node, whose working directory is not this program's.
pub(crate) fn absolute(path: &Path) -> Result<PathBuf, Exit> {
    match path::absolute(path) {
        Ok(absolute) if absolute.to_str().is_some() => Ok(absolute),
        Ok(absolute) => Err(Exit::Usage(format!("{absolute:?} is not UTF-8"))),
        Err(error) => Err(Exit::Usage(format!("{path:?}: {error}"))),
    }
}
