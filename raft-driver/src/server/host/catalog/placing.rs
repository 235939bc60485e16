//! Gives groups their seats on the hosts that a command names.

use super::{Applied, Catalog, Duty, Group, Seat, unknown_host};
use crate::server::host::placement::Choice;
use crate::server::prelude::*;

impl Catalog {
    pub(super) fn is_serving(&self, host: u64) -> bool {
        (self.hosts.get(&host)).is_some_and(|it| it.duty == Duty::Serving && it.disk.is_some())
    }

    pub(super) fn check_serving(&self, host: u64) -> Result<(), String> {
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
            Choice::Any(members) => self.choose_hosts(*members, founder, down, self.names.len())?,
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

    /// Gives a member a successor, which takes its place in the order of leaders. A successor that
    /// was leaving keeps its seat, so a move can be undone.
    pub(super) fn replace(&mut self, id: u32, from: u64, to: Option<u64>) -> [u32; 2] {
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

    /// The group with this name, if it has a member that stays on this host.
    pub(in crate::server::host) fn find_member(
        &self,
        name: &str,
        host: u64,
    ) -> Result<(u32, &Group), String> {
        match self.find(name) {
            Some((id, group)) if group.stays(host) => Ok((id, group)),
            Some(_) => Err(format!("the group {name:?} has no member on host {host}")),
            None => Err(format!("there is no group {name:?}")),
        }
    }

    /// Stored commands replay this, so its guard stays as it is. The real one is in `checks`.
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
}

pub(in crate::server::host) fn describe(group: &Group) -> String {
    match group.name.as_str() {
        "" => "the catalog".into(),
        name => format!("the group {name:?}"),
    }
}

pub(super) fn check_move(group: &Group, from: u64, to: u64) -> Result<(), String> {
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
