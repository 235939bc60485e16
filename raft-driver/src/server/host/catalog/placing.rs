//! Chooses the hosts of a group: those with the fewest replicas, and as its leader the one of them
//! that leads the fewest groups.

use super::{Applied, CATALOG, Catalog, Duty, Group, MEMBERS_MAX, Seat, unknown_host};
use crate::server::host::placement::Choice;
use crate::server::prelude::*;

impl Catalog {
    fn is_serving(&self, host: u64) -> bool {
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
        placement: &Choice,
        founder: Option<u64>,
        down: &[u64],
    ) -> Result<Vec<u64>, String> {
        placement.check()?;
        let mut hosts = match placement {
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

    /// A host that is to get a member of the catalog, which has one on each host up to its limit.
    pub(super) fn lacks_catalog(&self) -> Option<u64> {
        let group = (self.groups.get(&CATALOG)).filter(|it| it.seats.len() < MEMBERS_MAX)?;
        let mut hosts = self.hosts.keys().copied();
        hosts.find(|host| self.is_serving(*host) && group.seat(*host).is_none())
    }

    /// Gives a member a successor, which takes its place in the order of leaders. A successor that
    /// was leaving keeps its seat, so a move can be undone.
    fn replace(&mut self, id: u32, from: u64, to: Option<u64>) -> [u32; 2] {
        self.reseat(id, |catalog, seats| {
            let Some(position) = seats.iter().position(|seat| seat.host == from) else {
                return;
            };
            let mut old = seats.remove(position);
            old.is_leaving = true;
            if let Some(to) = to {
                let leaving = seats.extract_if(.., |seat| seat.host == to).next();
                let mut new = leaving.unwrap_or_else(|| catalog.new_seat(to));
                (new.is_leaving, new.is_new) = (false, true);
                seats.insert(position.min(seats.len()), new);
            }
            seats.push(old);
        })
    }

    pub(super) fn move_member(&mut self, name: &str, from: u64, to: u64, down: &[u64]) -> Applied {
        let unknown = || format!("there is no group {name:?}");
        let (id, group) = self.find(name).ok_or_else(unknown)?;
        let is_sound = |it: &&Seat| it.host != from && !it.is_new && !down.contains(&it.host);
        let others_suffice = 2 * group.seats.iter().filter(is_sound).count() > group.seats.len();
        match (group.stays(from), group.stays(to)) {
            (false, _) if !self.hosts.contains_key(&from) => Err(unknown_host(from)),
            // It is the same call again.
            (false, true) => Ok(Vec::new()),
            (false, false) => Err(format!("the group {name:?} has no member on host {from}")),
            (true, true) if from != to => {
                Err(format!("the group {name:?} has a member on host {to}"))
            }
            (true, true) if !others_suffice => Err(format!(
                "the group {name:?} could lose its majority; wait until it is settled and its \
                 hosts are up, or move the member to another host"
            )),
            // Its copy must not begin again each time that the call is repeated.
            (true, true) if group.seat(from).is_some_and(|it| it.is_new) => Ok(Vec::new()),
            (true, true) => Ok(self.renew(id, from).into()),
            (true, false) => {
                self.check_serving(to)?;
                check_move(group, from, to)?;
                Ok(self.replace(id, from, Some(to)).into())
            }
        }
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

fn describe(group: &Group) -> String {
    match group.name.as_str() {
        "" => "the catalog".into(),
        name => format!("the group {name:?}"),
    }
}

fn check_move(group: &Group, from: u64, to: u64) -> Result<(), String> {
    let is_founder = group.founder == group.seat(from).map(|it| it.number);
    // Another host may have another file at that path.
    if is_founder && group.backup.is_some() {
        let group = describe(group);
        Err(format!(
            "host {from} is restoring {group} from its backup; wait for that, or destroy the group"
        ))
    } else if group.is_full() && group.seat(to).is_none() {
        let leaving = group.seats.iter().filter(|it| it.is_leaving);
        let (group, hosts) = (
            describe(group),
            leaving.map(|it| it.host).collect::<Vec<_>>(),
        );
        Err(format!(
            "too many members of {group} are moving; wait for them, or call `add_host` for one \
             of the hosts {hosts:?} and move the member back there"
        ))
    } else {
        Ok(())
    }
}
