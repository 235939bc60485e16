//! The placement rule of commit 639d299d. **It is frozen**, down to the order in which it breaks ties.
//!
//! That release stores `Create`, `Drain` and `Rebalance` without their outcome, and each start
//! computes it again. A host deletes the replicas that the result does not give it, so another
//! result would delete data. To place groups differently, give the [planner](super::plan) a rule of
//! its own.
//!
//! The rule takes the hosts with the fewest replicas, and as leader the one of them that leads the
//! fewest groups.

use super::placing::{check_move, describe};
use super::{Applied, CATALOG, Catalog, Duty, Group, MEMBERS_MAX, Seat, unknown_host};
use crate::server::prelude::*;

impl Catalog {
    /// The hosts that take replicas, the one with the fewest first.
    fn by_load(&self) -> Vec<(u32, u64)> {
        let hosts = self.hosts.iter().filter(|(id, _)| self.is_serving(**id));
        let mut hosts: Vec<_> = hosts.map(|(id, it)| (it.staying, *id)).collect();
        hosts.sort_unstable();
        hosts
    }

    fn leading(&self, host: u64) -> u32 {
        self.hosts.get(&host).map_or(0, |it| it.leading)
    }

    /// The hosts of a new group, in a cluster that has this many `groups`.
    pub(super) fn choose_hosts(
        &self,
        members: usize,
        founder: Option<u64>,
        down: &[u64],
        groups: usize,
    ) -> Result<Vec<u64>, String> {
        let mut hosts: Vec<u64> = self.by_load().into_iter().map(|it| it.1).collect();
        if hosts.len() < members {
            return Err(format!(
                "the group needs {members} hosts, and {} take replicas; add a host",
                hosts.len()
            ));
        }
        hosts.sort_by_key(|it| (Some(*it) != founder, down.contains(it)));
        hosts.truncate(members);
        // The second takes over when the first fails, so that varies too.
        hosts.rotate_left(groups / members % members);
        let leader = (0..hosts.len()).min_by_key(|at| hosts.get(*at).map(|it| self.leading(*it)));
        hosts.swap(0, leader.unwrap_or(0));
        Ok(hosts)
    }

    /// A host that is to get a member of the catalog, which has one on each host up to its limit.
    pub(super) fn lacks_catalog(&self) -> Option<u64> {
        let group = (self.groups.get(&CATALOG)).filter(|it| it.seats.len() < MEMBERS_MAX)?;
        let mut hosts = self.hosts.keys().copied();
        hosts.find(|host| self.is_serving(*host) && group.seat(*host).is_none())
    }

    /// After an error the catalog has to be discarded.
    pub(super) fn drain(&mut self, host: u64, duty: Duty, down: &[u64]) -> Applied {
        match self.hosts.get_mut(&host) {
            Some(known) => known.duty = duty,
            None if duty == Duty::Removed => return Ok(Vec::new()),
            None => return Err(unknown_host(host)),
        }
        let mut changed = Vec::new();
        for id in self.groups_on(host) {
            let Some(group) = self.groups.get(&id).filter(|it| it.stays(host)) else {
                continue;
            };
            let free = self.by_load().into_iter().map(|(_, host)| host);
            let lacks_room = |to: u64| group.is_full() && group.seat(to).is_none();
            let to = (free.filter(|to| !group.stays(*to)))
                .min_by_key(|to| (lacks_room(*to), down.contains(to)));
            match to {
                Some(to) => check_move(group, host, to)?,
                None if id == CATALOG && group.staying().count() > 1 => {}
                None => {
                    let group = describe(group);
                    return Err(format!(
                        "no other host can take the replica of {group}; add a host first"
                    ));
                }
            }
            changed.extend(self.replace(id, host, to));
        }
        Ok(changed)
    }

    /// Moves one member of a group, or else its leadership, where that makes the hosts more even.
    pub(super) fn rebalance(&mut self) -> Vec<u32> {
        let movable = |(id, it): (&u32, &Group)| (*id != CATALOG && it.is_settled).then_some(*id);
        let ids: Vec<u32> = self.groups.iter().filter_map(movable).collect();
        let mut changed = Vec::new();
        for id in &ids {
            let (hosts, Some(group)) = (self.by_load(), self.groups.get(id)) else {
                continue;
            };
            let has_seat = |it: &&(u32, u64)| group.seat(it.1).is_some();
            if let Some(&(most, from)) = hosts.iter().rfind(has_seat)
                && let Some(&(least, to)) = hosts.iter().find(|it| !has_seat(it))
                && most > least + 1
            {
                changed.extend(self.replace(*id, from, Some(to)));
            }
        }
        for id in ids {
            let Some(mut group) = self.take(id) else {
                continue;
            };
            let load = |(_, it): &(usize, &Seat)| (it.is_leaving, self.leading(it.host));
            let least = group.seats.iter().enumerate().min_by_key(load);
            if let Some((position @ 1.., _)) = least {
                group.seats.swap(0, position);
                changed.push(id);
            }
            self.put(id, group);
        }
        changed
    }
}
