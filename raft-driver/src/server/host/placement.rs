//! Where a new group is to be.

use serde::{Deserialize, Serialize};

use super::catalog::MEMBERS_MAX;
use crate::server::prelude::*;

/// The hosts of a new group. A group has one to five members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Placement(pub(super) Choice);

/// The order of the variants is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Choice {
    Any(usize),
    On(Vec<u64>),
}

impl Placement {
    /// This many members, on the hosts with the fewest replicas. Leaders are spread evenly.
    #[must_use]
    pub const fn any(members: usize) -> Self {
        Placement(Choice::Any(members))
    }

    /// One member on each of these hosts. The first of them that is ready leads. A drain or a
    /// rebalance may move them later.
    #[must_use]
    pub fn on(hosts: &[u64]) -> Self {
        Placement(Choice::On(hosts.to_vec()))
    }
}

impl Choice {
    pub(super) fn check(&self) -> Result<(), String> {
        let (members, hosts) = match self {
            Choice::Any(members) => (*members, &[][..]),
            Choice::On(hosts) => (hosts.len(), hosts.as_slice()),
        };
        let is_repeated = |host: &&u64| hosts.iter().filter(|it| it == host).count() > 1;
        if !(1..=MEMBERS_MAX).contains(&members) {
            Err(format!("a group has 1 to {MEMBERS_MAX} members"))
        } else if let Some(host) = hosts.iter().find(is_repeated) {
            Err(format!("the placement has host {host} twice"))
        } else {
            Ok(())
        }
    }
}
