//! The option `allow-outage` of the `ok-to-stop` check, as a command-line flag and as an HTTP
//! query.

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

/// Reads the same policy from the query of `/ok-to-stop`.
///
/// # Errors
/// The query has any other parameter. Ignoring an `id` would approve stopping the wrong node.
pub fn small_groups(query: Option<&str>) -> Result<SmallGroups, &'static str> {
    match query {
        None | Some("" | "allow-outage=false") => Ok(SmallGroups::Protect),
        Some("allow-outage=true") => Ok(SmallGroups::AllowOutage),
        Some(_) => Err("this route is about this node, and takes only ?allow-outage=true"),
    }
}
