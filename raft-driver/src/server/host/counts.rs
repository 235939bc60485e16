//! Sums up the states of a host's members as they change, so that its status takes constant time.

use node_io::health::Gauges;

use crate::member::MEMBERS_MAX;
use crate::server::replica::hosted::{Condition, Hosted};

/// What one member adds to the counts. The default adds nothing.
#[derive(Clone, Copy, PartialEq, Default)]
pub(super) struct Share {
    /// The catalog's member counts only for the health.
    is_users: bool,
    is_running: bool,
    leads: bool,
    is_asleep: bool,
    has_leader: bool,
    condition: Condition,
}

impl Share {
    pub(super) fn of(replica: &Hosted, is_users: bool) -> Self {
        let raft = replica.raft();
        Share {
            is_users,
            is_running: true,
            leads: raft.is_some_and(|raft| raft.is_leader()),
            is_asleep: replica.is_asleep(),
            has_leader: raft.is_some_and(|raft| raft.leader().is_some()),
            condition: replica.condition(),
        }
    }
}

/// The fields are those of [`Status`](super::Status).
#[derive(Default)]
pub(super) struct Counts {
    pub(super) running: usize,
    pub(super) leading: usize,
    pub(super) asleep: usize,
    pub(super) with_leader: usize,
    pub(super) ready: usize,
    pub(super) alarmed: usize,
    /// These three include the catalog's member.
    committing: usize,
    dispensable: usize,
    by_tolerance: [usize; MEMBERS_MAX],
}

impl Counts {
    pub(super) fn replace(&mut self, old: Share, new: Share) {
        self.add(old, -1);
        self.add(new, 1);
    }

    fn add(&mut self, share: Share, step: isize) {
        let add = |count: &mut usize, holds: bool| {
            *count = count.saturating_add_signed(step * isize::from(holds));
        };
        let condition = share.condition;
        if share.is_users {
            add(&mut self.running, share.is_running);
            add(&mut self.leading, share.leads);
            add(&mut self.asleep, share.is_asleep);
            add(&mut self.with_leader, share.has_leader);
            add(&mut self.ready, condition.is_ready);
            add(&mut self.alarmed, condition.has_alarm);
        }
        let health = condition.health;
        add(&mut self.committing, health.can_commit);
        add(&mut self.dispensable, health.is_ok_to_stop);
        if let Some(count) = health
            .failure_tolerance
            .and_then(|it| self.by_tolerance.get_mut(it))
        {
            add(count, true);
        }
    }

    /// The worst answers of a host with this many members, of which some may not run.
    pub(super) fn health(&self, members: usize) -> Gauges {
        Gauges {
            can_commit: self.committing >= members,
            failure_tolerance: self.by_tolerance.iter().position(|count| *count > 0),
            is_ok_to_stop: self.dispensable >= members,
        }
    }
}
