//! What an operator says and is told about a restored or recovered cluster.
//!
//! The operator states an [`Intent`]. The start is then refused with an [`Objection`], or the
//! cluster's status has a [`Succession`]. The `peer` module has the rules.

use std::str::FromStr;
use std::{error, fmt, io};

use quorum::NodeId;

use crate::ClusterId;

/// What a restored or recovered cluster is to the cluster that its data comes from.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Intent {
    /// It takes the old cluster's place, at any addresses. Old members stop when they meet it.
    Successor,
    /// It runs beside the original, as for a drill or for staging, and stops nothing.
    Copy,
}

impl fmt::Display for Intent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Successor => "successor",
            Self::Copy => "copy",
        })
    }
}

impl FromStr for Intent {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "successor" => Ok(Self::Successor),
            "copy" => Ok(Self::Copy),
            _ => Err("say `successor` to replace the old cluster, or `copy` to run beside it"),
        }
    }
}

/// The stored decision about a restored or recovered cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Succession {
    /// Whether the cluster is a successor or a copy.
    pub intent: Intent,
    /// An earlier release has created the cluster without a stated intent, so that was inferred
    /// from the addresses of the first start.
    pub is_inferred: bool,
    /// The cluster that the data comes from. Backups of release 4 and earlier may not name it.
    pub predecessor: Option<ClusterId>,
    /// An alarm that this node has raised. It ends a minute after its last cause.
    pub conflict: Option<Conflict>,
}

impl fmt::Display for Succession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.predecessor {
            Some(cluster) => write!(f, "{} of cluster {cluster}", self.intent)?,
            None => write!(f, "{} of an unknown cluster", self.intent)?,
        }
        if self.is_inferred {
            f.write_str(" (inferred from its addresses)")?;
        }
        Ok(())
    }
}

/// Two clusters may serve the same clients, and only the operator knows which is to go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Conflict {
    /// This cluster was inferred to be a copy, but a member of the given original dials it.
    DialledByOriginal(ClusterId),
    /// The given cluster is a successor of the same predecessor, and both have several members.
    SecondSuccessor(ClusterId),
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DialledByOriginal(cluster) => write!(
                f,
                "this cluster was taken for a copy, but members of the original, {cluster}, dial \
                 it, so clients may write to both; to replace the original, stop its members and \
                 restart one node here with `--as successor`; otherwise with `--as copy`"
            ),
            Self::SecondSuccessor(cluster) => write!(
                f,
                "cluster {cluster} has replaced the same cluster as this one, so clients may write \
                 to both; stop one of the two, and move its directories aside"
            ),
        }
    }
}

/// Why a restore, a recovery or the promotion of a copy is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Objection {
    /// A voter of the cluster that was to be replaced answers. In the dry run of a restore it may
    /// also be a member of any cluster, at the address of a new member.
    Running {
        /// That cluster.
        cluster: ClusterId,
        /// The voter, unless its release does not tell.
        node: Option<NodeId>,
        /// Where it answers.
        address: String,
    },
    /// A listener at an old member's address hangs or requires another certificate.
    Unidentified {
        /// That address.
        address: String,
    },
    /// Another successor of the same cluster answers.
    Rival {
        /// That successor.
        cluster: ClusterId,
        /// Where it answers.
        address: String,
    },
    /// A copy would announce an address of the original.
    OriginalAddress {
        /// That address.
        address: String,
    },
    /// The operator has named a cluster to replace, and the data does not come from it.
    OtherCluster {
        /// The cluster that was named.
        named: ClusterId,
        /// The cluster that the data comes from, if that is known.
        found: Option<ClusterId>,
    },
    /// The operator has asked for the opposite of this intent, which is stored or was also stated.
    Contradicts(Intent),
    /// A member of an ordinary cluster was started as a copy. It would dial that cluster.
    NotRestored,
    /// The operator has not said whether the new cluster is a successor or a copy.
    Unstated,
    /// Nobody objects now, but an earlier start from this directory was refused, with this cause.
    /// The old cluster may only be down for a while.
    RefusedBefore(String),
}

impl Objection {
    /// What is wrong, without the advice.
    pub fn cause(&self) -> String {
        match self {
            Self::Running {
                cluster,
                node,
                address,
            } => {
                let node = node.map_or("a node".to_owned(), |node| format!("node {node}"));
                format!("{node} of cluster {cluster} is still running at {address}")
            }
            Self::Unidentified { address } => format!(
                "an old member seems to be running at {address}, where a listener hangs or \
                 requires another certificate"
            ),
            Self::Rival { cluster, address } => format!(
                "the old cluster was replaced already, by cluster {cluster}, which is running at \
                 {address}"
            ),
            Self::OriginalAddress { address } => {
                format!("the copy would announce {address}, which is an address of the original")
            }
            Self::OtherCluster { named, found } => match found {
                Some(found) => format!("the data is that of cluster {found}, and not of {named}"),
                None => format!("the backup does not name cluster {named}, because it is too old"),
            },
            Self::Contradicts(intent) => {
                format!("this cluster is a {intent}, and cannot also be the opposite")
            }
            Self::NotRestored => "this is the directory of a member, and not of a copy".to_owned(),
            Self::Unstated => "a restore or a recovery needs its intent".to_owned(),
            Self::RefusedBefore(cause) => {
                format!("an earlier start was refused, and that still holds ({cause})")
            }
        }
    }

    /// What the operator should do.
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Running { .. } | Self::Unidentified { .. } => {
                "while a majority runs, start this node as before or let it join again; to replace \
                 the cluster, stop all members first, and after a refused start run `resume`; for a \
                 drill, use `--as copy` and other addresses"
            }
            Self::Rival { .. } => {
                "keep this directory aside and let the node join that cluster, or stop that \
                 cluster for good first, and after a refused start run `resume`; for a drill, use \
                 `--as copy` and other addresses"
            }
            Self::OriginalAddress { .. } => "give every node of a copy addresses of its own",
            Self::OtherCluster { .. } => "correct `--replace` (`replacing`), or leave it out",
            Self::Contradicts(_) => {
                "leave out `--as` and `--replace`, or create another cluster by a restore or a \
                 recovery"
            }
            Self::NotRestored => "recover it as a copy first, or leave out `--as copy`",
            Self::Unstated => {
                "say `--as successor` (`intent`) to replace the old cluster, or `--as copy` to run \
                 beside it"
            }
            Self::RefusedBefore(_) => {
                "if that cluster is to go on, start this node as before or let it join again; if it \
                 is gone for good, run `resume` for this directory, and start again"
            }
        }
    }

    /// The objection inside an error, if it has one.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause(), self.advice())
    }
}

impl error::Error for Objection {}

impl From<Objection> for io::Error {
    fn from(objection: Objection) -> Self {
        Self::new(io::ErrorKind::InvalidInput, objection)
    }
}
