//! The catalog: the hosts of a cluster, and each group's name, kind and placement.
//!
//! It is the state of a group of its own, with up to five members. Every host has a
//! [copy](super::view) and runs exactly the replicas that its copy gives it. Commands are applied to
//! both, so they must be deterministic, and their effect is part of the stored format. So a host
//! [chooses](plan) a placement before it proposes it.
//!
//! A *seat* is one incarnation of one member: its number names the replica's stream and files. Ids
//! and seats come from one counter and are never used again, so nothing that is late can reach a
//! later group or revive a replica. A host with another directory gets new seats. That may be a
//! mistake, so until a group has replaced the member, the old directory can get its seat back.
//!
//! One seat *founds* a new group, and the others join it. The group takes no calls until the catalog
//! has recorded it as *formed*, and from then on no seat may found it. It also records Raft's
//! id of the group, in case a founder whose directory was rolled back founds a second one.

mod placing;
mod plan;
mod released;
mod seats;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::placement::Choice;
use crate::server::prelude::*;
use crate::server::replica::hosted::Progress;
pub(super) use placing::describe;

/// The id of the catalog's own group. Its name is empty.
pub(super) const CATALOG: u32 = 0;
/// A member that moves needs a second seat, and a group has at most seven.
pub(super) const MEMBERS_MAX: usize = 5;
/// The whole catalog has to fit into one frame.
const GROUPS_MAX: usize = 100_000;
pub(super) const HOSTS_MAX: usize = 256;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Seat {
    pub(crate) host: u64,
    pub(crate) number: u32,
    /// It is dropped once the group has removed its member.
    pub(crate) is_leaving: bool,
    /// The group has not settled with it, so it may have neither data nor a vote.
    pub(crate) is_new: bool,
    /// The directories and the seats of the incarnations that the group may still have.
    former: Vec<(u64, u32)>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(super) name: String,
    pub(super) kind: String,
    /// In the order in which they are to lead.
    pub(crate) seats: Vec<Seat>,
    /// Counts the changes of the seats.
    pub(crate) epoch: u64,
    /// The group's members are those of this epoch.
    pub(crate) is_settled: bool,
    /// The seat that may found the group, until it is formed.
    pub(super) founder: Option<u32>,
    /// Raft's id of the group, once it is formed.
    pub(crate) formed_as: Option<u64>,
    /// The file on the founder's machine that the group begins with.
    pub(super) backup: Option<String>,
}

impl Group {
    pub(crate) fn hosts(&self) -> impl Iterator<Item = NodeId> {
        self.seats.iter().map(|seat| NodeId::new(seat.host))
    }

    pub(crate) fn staying(&self) -> impl Iterator<Item = NodeId> {
        let staying = self.seats.iter().filter(|seat| !seat.is_leaving);
        staying.map(|seat| NodeId::new(seat.host))
    }

    pub(crate) const fn is_formed(&self) -> bool {
        self.founder.is_none()
    }

    pub(crate) fn seat(&self, host: u64) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.host == host)
    }

    fn stays(&self, host: u64) -> bool {
        self.seat(host).is_some_and(|seat| !seat.is_leaving)
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.seats.iter().any(|seat| seat.is_leaving)
    }

    /// Whether it has no room for another seat.
    pub(crate) const fn is_full(&self) -> bool {
        self.seats.len() >= MEMBERS_MAX + 2
    }
}

/// The order of the variants is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Duty {
    Serving,
    /// It gets no seats.
    Drained,
    /// It is forgotten once it has no seats.
    Removed,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Host {
    pub(super) address: String,
    /// The random id of its directory, once it has joined.
    pub(super) disk: Option<u64>,
    pub(super) duty: Duty,
    /// Its seats: all, and of the users' groups those that stay and those that are to lead.
    pub(super) seats: u32,
    staying: u32,
    leading: u32,
}

/// The order of the variants is stored. `down` has the hosts that the caller does not hear, which
/// are chosen last and not relied on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Create {
        name: String,
        kind: String,
        placement: Choice,
        /// The caller's host, and the file there.
        backup: Option<(u64, String)>,
        down: Vec<u64>,
    },
    Destroy(String),
    Move {
        name: String,
        from: u64,
        to: u64,
        down: Vec<u64>,
    },
    /// It also changes the address, and ends a drain.
    AddHost(u64, String),
    Drain {
        host: u64,
        duty: Duty,
        down: Vec<u64>,
    },
    /// A host has another directory than the `previous` one.
    Register {
        host: u64,
        disk: u64,
        previous: Option<u64>,
    },
    /// Groups with an epoch each, and how far they have got with it.
    Report(Vec<(u32, u64, Progress)>),
    Rebalance,
    /// The replica in this seat is no member: it got the seat back too late, or is of a second group.
    Rejoin(u32, u32),
    /// In place of `Drain` and `Rebalance`, once all hosts read it.
    Apply(plan::Plan),
    /// In place of a `Move` within one host, once all hosts read it: a group, the epoch in which it
    /// was found to have a majority without one of its seats, and that seat.
    Renew(u32, u64, u32),
}

/// The address and the directory of each initial host.
pub(super) type Genesis = BTreeMap<u64, (String, u64)>;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Catalog {
    pub(super) cluster: u64,
    /// From this a new member of the catalog's group makes its initial state.
    pub(super) genesis: Genesis,
    /// One, plus the commands that were accepted.
    pub(super) version: u64,
    /// The last id or seat.
    counter: u32,
    pub(super) hosts: BTreeMap<u64, Host>,
    pub(super) groups: BTreeMap<u32, Group>,
    names: BTreeMap<String, u32>,
    /// How many of the users' groups are not settled.
    pub(super) unsettled: u32,
}

/// The ids of the groups that a command has changed, or why it has changed nothing.
type Applied = Result<Vec<u32>, String>;

pub(super) fn unknown_host(host: u64) -> String {
    format!("host {host} is not in the cluster; call `add_host` first")
}

impl Catalog {
    pub(super) fn new(cluster: u64, genesis: Genesis) -> Self {
        let mut catalog = Catalog {
            cluster,
            genesis: genesis.clone(),
            version: 1,
            counter: 0,
            hosts: BTreeMap::new(),
            groups: BTreeMap::new(),
            names: BTreeMap::new(),
            unsettled: 0,
        };
        let first: Vec<u64> = genesis.keys().copied().take(MEMBERS_MAX).collect();
        for (id, (address, disk)) in genesis {
            catalog.add_host(id, address).disk = Some(disk);
        }
        let group = catalog.new_group(String::new(), String::new(), &first, None);
        catalog.put(CATALOG, group);
        catalog
    }

    pub(super) fn find(&self, name: &str) -> Option<(u32, &Group)> {
        let id = *self.names.get(name)?;
        Some((id, self.groups.get(&id)?))
    }

    pub(super) fn apply(&mut self, command: &Command) -> Applied {
        // One command takes a few numbers for each group at most.
        if self.counter > u32::MAX / 2 && !matches!(command, Command::Report(_)) {
            return Err(
                "the cluster has used up its ids; restore its groups into a new one".into(),
            );
        }
        let mut changed = match command {
            Command::Create {
                name,
                kind,
                placement,
                backup,
                down,
            } => self.create(name, kind, placement, backup.as_ref(), down)?,
            Command::Destroy(name) => {
                let id = self.find(name).map(|(id, _)| id);
                id.inspect(|id| drop(self.take(*id))).into_iter().collect()
            }
            Command::Move {
                name,
                from,
                to,
                down,
            } => self.move_member(name, *from, *to, down)?,
            Command::AddHost(id, address) => {
                if self.hosts.len() >= HOSTS_MAX && !self.hosts.contains_key(id) {
                    return Err(format!("a cluster has at most {HOSTS_MAX} hosts"));
                }
                self.add_host(*id, address.clone());
                Vec::new()
            }
            Command::Drain { host, duty, down } => {
                // It may fail at any of the groups.
                let mut changed = self.clone();
                let ids = changed.drain(*host, *duty, down)?;
                *self = changed;
                ids
            }
            Command::Register {
                host,
                disk,
                previous,
            } => self.register(*host, *disk, *previous)?,
            Command::Report(all) => (all.iter())
                .filter_map(|(id, epoch, progress)| self.report(*id, *epoch, *progress))
                .collect(),
            Command::Rebalance => self.rebalance(),
            Command::Apply(plan) => {
                let mut changed = self.clone();
                let ids = changed.apply_plan(plan)?;
                *self = changed;
                ids
            }
            Command::Renew(id, epoch, number) => self.renew_checked(*id, *epoch, *number)?,
            Command::Rejoin(id, number) => match self.may_rejoin(*id, *number) {
                Some(host) => self.renew(*id, host).into(),
                None => Vec::new(),
            },
        };
        while let Some(host) = self.lacks_catalog() {
            changed.extend(self.reseat(CATALOG, |it, seats| seats.push(it.new_seat(host))));
        }
        (self.hosts).retain(|_, host| host.duty != Duty::Removed || host.seats > 0);
        self.version += 1;
        Ok(changed)
    }

    fn add_host(&mut self, id: u64, address: String) -> &mut Host {
        let host = self.hosts.entry(id).or_insert(Host {
            address: String::new(),
            disk: None,
            duty: Duty::Serving,
            seats: 0,
            staying: 0,
            leading: 0,
        });
        (host.address, host.duty) = (address, Duty::Serving);
        host
    }

    const fn draw(&mut self) -> u32 {
        self.counter += 1;
        self.counter
    }

    const fn new_seat(&mut self, host: u64) -> Seat {
        Seat {
            host,
            number: self.draw(),
            is_leaving: false,
            is_new: true,
            former: Vec::new(),
        }
    }

    fn new_group(
        &mut self,
        name: String,
        kind: String,
        hosts: &[u64],
        backup: Option<String>,
    ) -> Group {
        let seats: Vec<Seat> = hosts.iter().map(|host| self.new_seat(*host)).collect();
        Group {
            name,
            kind,
            founder: seats.first().map(|seat| seat.number),
            formed_as: None,
            seats,
            epoch: 1,
            is_settled: false,
            backup,
        }
    }

    fn count(&mut self, group: &Group, step: i32) {
        let is_users = !group.name.is_empty();
        let leader = group
            .staying()
            .next()
            .filter(|_| is_users)
            .map(NodeId::value);
        let add = |count: &mut u32, holds: bool| {
            *count = count.saturating_add_signed(step * i32::from(holds));
        };
        add(&mut self.unsettled, is_users && !group.is_settled);
        for seat in &group.seats {
            if let Some(host) = self.hosts.get_mut(&seat.host) {
                add(&mut host.seats, true);
                add(&mut host.staying, is_users && !seat.is_leaving);
                add(&mut host.leading, leader == Some(seat.host));
            }
        }
    }

    fn put(&mut self, id: u32, group: Group) {
        self.count(&group, 1);
        if id != CATALOG {
            self.names.insert(group.name.clone(), id);
        }
        self.groups.insert(id, group);
    }

    fn take(&mut self, id: u32) -> Option<Group> {
        let group = self.groups.remove(&id)?;
        self.count(&group, -1);
        self.names.remove(&group.name);
        Some(group)
    }

    /// Changes a group's seats, and returns the ids that it had and has. A group that is not formed
    /// has no data and may have lost its founder, so it begins again under a new id.
    fn reseat(&mut self, id: u32, change: impl FnOnce(&mut Self, &mut Vec<Seat>)) -> [u32; 2] {
        let (mut new_id, Some(mut group)) = (id, self.take(id)) else {
            return [id; 2];
        };
        change(self, &mut group.seats);
        (group.epoch, group.is_settled) = (group.epoch + 1, false);
        if !group.is_formed() && id != CATALOG {
            let hosts: Vec<u64> = group.staying().map(NodeId::value).collect();
            new_id = self.draw();
            group = self.new_group(group.name, group.kind, &hosts, group.backup);
        }
        self.put(new_id, group);
        [id, new_id]
    }

    fn create(
        &mut self,
        name: &str,
        kind: &str,
        placement: &Choice,
        backup: Option<&(u64, String)>,
        down: &[u64],
    ) -> Applied {
        let (founder, backup) = backup.cloned().unzip();
        match self.find(name) {
            Some((_, group)) if group.kind != kind => {
                let kind = &group.kind;
                return Err(format!(
                    "the group {name:?} exists, and is of the kind {kind:?}"
                ));
            }
            Some((_, group)) if backup.is_some() && group.backup != backup => {
                return Err(format!(
                    "the group {name:?} exists, and has not begun with this backup; give every host \
                     the same files, or leave this one out, or destroy the group to go back to it"
                ));
            }
            Some(_) => return Ok(Vec::new()),
            None if self.names.len() >= GROUPS_MAX => {
                return Err(format!("a cluster has at most {GROUPS_MAX} groups"));
            }
            None => {}
        }
        let hosts = self.place(placement, founder, down)?;
        let id = self.draw();
        let group = self.new_group(name.into(), kind.into(), &hosts, backup);
        self.put(id, group);
        Ok(vec![id])
    }
}
