//! Gives members new seats on their hosts, and records how far groups have got with theirs.

use super::{Applied, Catalog, Group, describe, unknown_host};
use crate::server::prelude::*;
use crate::server::replica::hosted::Progress;

/// A seat remembers the last directory and this many of the first ones, since a host without its
/// disk may have another at each start.
const FIRST_DIRECTORIES_MAX: usize = 3;

impl Catalog {
    pub(super) fn register(&mut self, id: u64, disk: u64, previous: Option<u64>) -> Applied {
        let host = self.hosts.get_mut(&id).ok_or_else(|| unknown_host(id))?;
        if host.disk != previous {
            return Ok(Vec::new());
        }
        host.disk = Some(disk);
        let mut changed = Vec::new();
        for group in self.groups_on(id) {
            changed.extend(self.reseat(group, |catalog, seats| {
                for seat in seats.iter_mut().filter(|seat| seat.host == id) {
                    let own = seat.former.extract_if(.., |it| it.0 == disk).next();
                    seat.former.truncate(FIRST_DIRECTORIES_MAX);
                    seat.former.extend(previous.zip(Some(seat.number)));
                    seat.number = own.map_or_else(|| catalog.draw(), |(_, number)| number);
                    seat.is_new = true;
                }
            }));
        }
        Ok(changed)
    }

    /// The host of a seat that stays, if there is another member from which it could be copied.
    pub(in crate::server::host) fn may_rejoin(&self, id: u32, number: u32) -> Option<u64> {
        let group = self.groups.get(&id).filter(|it| it.seats.len() > 1)?;
        let seat = group.seats.iter().find(|seat| seat.number == number)?;
        (!seat.is_leaving).then_some(seat.host)
    }

    /// Gives a member a new seat on the same host, so that it joins with an empty replica.
    pub(super) fn renew(&mut self, id: u32, host: u64) -> [u32; 2] {
        self.reseat(id, |catalog, seats| {
            let own = seats.iter_mut().filter(|seat| seat.host == host);
            own.for_each(|seat| (seat.number, seat.is_new) = (catalog.draw(), true));
        })
    }

    /// Two members must not both be deleted on the strength of one epoch's majority.
    pub(super) fn renew_checked(&mut self, id: u32, epoch: u64, number: u32) -> Applied {
        // Without the seat, the same call has come before.
        let (Some(group), Some(host)) = (self.groups.get(&id), self.may_rejoin(id, number)) else {
            return Ok(Vec::new());
        };
        if group.epoch != epoch {
            let group = describe(group);
            return Err(format!(
                "{group} could lose its majority: its members have just changed; call again"
            ));
        }
        Ok(self.renew(id, host).into())
    }

    pub(super) fn report(&mut self, id: u32, epoch: u64, progress: Progress) -> Option<u32> {
        self.groups
            .get(&id)
            .filter(|it| it.is_news(epoch, progress))?;
        let mut group = self.take(id)?;
        (group.founder, group.formed_as) = (None, Some(progress.group));
        group.seats.retain(|seat| !seat.is_leaving);
        group.is_settled = progress.is_settled;
        for seat in group.seats.iter_mut().filter(|_| progress.is_settled) {
            (seat.is_new, seat.former) = (false, Vec::new());
        }
        self.put(id, group);
        Some(id)
    }
}

impl Group {
    pub(in crate::server::host) fn is_news(&self, epoch: u64, progress: Progress) -> bool {
        self.epoch == epoch
            && self.formed_as.is_none_or(|it| it == progress.group)
            && (!self.is_formed() || self.is_moving() || (progress.is_settled && !self.is_settled))
    }
}
