//! The option `allow-outage` of the `ok-to-stop` check, as a command-line flag and as an HTTP
//! query.
//!
//! `ok-to-stop` tells an operator whether a node can be stopped without its Raft or Paxos group
//! losing its majority. In a group of one or two voters that is never the case. With
//! `allow-outage`, the operator accepts that such a group is unavailable meanwhile.

use node_io::health::SmallGroups;

/// The flag.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Outage {
    /// Accept that a group of one or two stands still until the node returns with its data.
    #[arg(long)]
    pub allow_outage: bool,
}

impl Outage {
    /// The policy for groups of one or two nodes that the flag selects.
    #[must_use]
    pub fn small_groups(self) -> SmallGroups {
        if self.allow_outage {
            SmallGroups::AllowOutage
        } else {
            SmallGroups::Protect
        }
    }
}

/// Reads the policy for groups of one or two nodes from the query string of `/ok-to-stop`.
///
/// # Errors
/// The query has any other parameter. A caller that passes an `id` expects an answer about that
/// node, so ignoring it could approve stopping the wrong one.
pub fn small_groups(query: Option<&str>) -> Result<SmallGroups, &'static str> {
    match query {
        None | Some("" | "allow-outage=false") => Ok(SmallGroups::Protect),
        Some("allow-outage=true") => Ok(SmallGroups::AllowOutage),
        Some(_) => Err("this route is about this node, and takes only ?allow-outage=true"),
    }
}
