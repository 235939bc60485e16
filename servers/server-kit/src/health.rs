//! The one option of `ok-to-stop`, as a flag and as the query of a route.

use node_io::health::SmallGroups;

/// The flag.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Outage {
    /// Accept that a group of one or two stands still until the node returns with its data.
    #[arg(long)]
    pub allow_outage: bool,
}

impl Outage {
    /// What the flag asks for.
    #[must_use]
    pub fn small_groups(self) -> SmallGroups {
        if self.allow_outage {
            SmallGroups::AllowOutage
        } else {
            SmallGroups::Protect
        }
    }
}

/// Reads the query of `/ok-to-stop`.
///
/// # Errors
/// The query has anything else. To ignore an `id` would give a yes for the wrong node.
pub fn small_groups(query: Option<&str>) -> Result<SmallGroups, &'static str> {
    match query {
        None | Some("" | "allow-outage=false") => Ok(SmallGroups::Protect),
        Some("allow-outage=true") => Ok(SmallGroups::AllowOutage),
        Some(_) => Err("this route is about this node, and takes only ?allow-outage=true"),
    }
}
