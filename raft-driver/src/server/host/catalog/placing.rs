//! Chooses the hosts of a group: those with the fewest replicas, and as its leader the one of them
//! that leads the fewest groups.

use super::{Applied, CATALOG, Catalog, Duty, Group, MEMBERS_MAX, unknown_host};
use crate::server::host::Placement;
use crate::server::host::placement::Choice;
use crate::server::prelude::*;

impl Catalog {
    pub(super) fn is_serving(&self, host: u64) -> bool {
        (self.hosts.get(&host)).is_some_and(|it| it.duty == Duty::Serving && it.disk.is_some())
    }

    fn check_serving(&self, host: u64) -> Result<(), String> {
        match self.hosts.get(&host) {
            None => Err(unknown_host(host)),
            Some(_) if self.is_serving(host) => Ok(()),
            Some(_) => Err(format!(
                "host {host} is drained or has not joined yet; start it, and call `add_host`"
            )),
        }
    }

    pub(super) fn groups_on(&self, host: u64) -> Vec<u32> {
        let groups = self.groups.iter().filter(|(_, it)| it.seat(host).is_some());
        groups.map(|(id, _)| *id).collect()
    }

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

    /// The hosts of a new group, its founder first.
    pub(super) fn place(
        &self,
        placement: &Placement,
        founder: Option<u64>,
        down: &[u64],
    ) -> Result<Vec<u64>, String> {
        placement.check()?;
        let mut hosts = match &placement.0 {
            Choice::On(hosts) => hosts.clone(),
            Choice::Any(members) => {
                let mut hosts: Vec<u64> = self.by_load().into_iter().map(|it| it.1).collect();
                if hosts.len() < *members {
                    return Err(format!(
                        "the group needs {members} hosts, and {} take replicas; add a host",
                        hosts.len()
                    ));
                }
                hosts.sort_by_key(|it| (Some(*it) != founder, down.contains(it)));
                hosts.truncate(*members);
                // The second takes over when the first fails, so that varies too.
                hosts.rotate_left(self.names.len() / members % members);
                let leader =
                    (0..hosts.len()).min_by_key(|at| hosts.get(*at).map(|it| self.leading(*it)));
                hosts.swap(0, leader.unwrap_or(0));
                hosts
            }
        };
        hosts.iter().try_for_each(|it| self.check_serving(*it))?;
        hosts.sort_by_key(|it| (Some(*it) != founder, down.contains(it)));
        match founder.filter(|it| hosts.first() != Some(it)) {
            Some(host) => Err(format!(
                "host {host} has the backup, so it must be among the group's hosts"
            )),
            None => Ok(hosts),
        }
    }

    /// Gives a member a successor, which takes its place in the order of leaders.
    fn replace(&mut self, id: u32, from: u64, to: Option<u64>) -> [u32; 2] {
        self.reseat(id, |catalog, seats| {
            let Some(position) = seats.iter().position(|seat| seat.host == from) else {
                return;
            };
            let mut old = seats.remove(position);
            old.is_leaving = true;
            to.into_iter()
                .for_each(|to| seats.insert(position, catalog.new_seat(to)));
            seats.push(old);
        })
    }

    pub(super) fn move_member(&mut self, name: &str, from: u64, to: u64) -> Applied {
        let unknown = || format!("there is no group {name:?}");
        let (id, group) = self.find(name).ok_or_else(unknown)?;
        let stays = |host| group.seat(host).is_some_and(|seat| !seat.is_leaving);
        match (stays(from), group.seat(to)) {
            // It is the same call again.
            (false, Some(_)) if stays(to) => Ok(Vec::new()),
            (false, _) => Err(format!("the group {name:?} has no member on host {from}")),
            (true, Some(_)) if from == to && group.staying().count() < 3 => Err(format!(
                "the group {name:?} would lose its majority; move the member to another host"
            )),
            (true, Some(_)) if from == to => Ok(self.renew(id, from).into()),
            (true, Some(_)) => Err(format!("the group {name:?} has a member on host {to}")),
            (true, None) => {
                self.check_serving(to)?;
                check_room(group)?;
                Ok(self.replace(id, from, Some(to)).into())
            }
        }
    }

    /// After an error the catalog has to be discarded.
    pub(super) fn drain(&mut self, host: u64, duty: Duty) -> Applied {
        match self.hosts.get_mut(&host) {
            Some(known) => known.duty = duty,
            None if duty == Duty::Removed => return Ok(Vec::new()),
            None => return Err(unknown_host(host)),
        }
        let mut changed = Vec::new();
        for id in self.groups_on(host) {
            let stays = |it: &&Group| it.seat(host).is_some_and(|seat| !seat.is_leaving);
            let Some(group) = self.groups.get(&id).filter(stays) else {
                continue;
            };
            check_room(group)?;
            let mut free = self.by_load().into_iter().map(|(_, host)| host);
            let to = free.find(|host| group.seat(*host).is_none());
            // The catalog has as many members as there are hosts, up to its limit.
            if to.is_none() && (id != CATALOG || group.staying().count() == 1) {
                let name = &group.name;
                return Err(format!(
                    "no other host can take the replica of the group {name:?}; add a host first"
                ));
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
            let load = |(_, it): &(usize, &super::Seat)| (it.is_leaving, self.leading(it.host));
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

fn check_room(group: &Group) -> Result<(), String> {
    match group.seats.len() < MEMBERS_MAX + 2 {
        true => Ok(()),
        false => Err(format!(
            "too many members of the group {:?} are moving; wait for them",
            group.name
        )),
    }
}
