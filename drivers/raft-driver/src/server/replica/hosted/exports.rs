//! Limits how many groups of a host make an *export* at a time: a snapshot for a member that
//! catches up.
//!
//! An export freezes a state in memory, and for a state that has its own storage it writes a second
//! copy to the disk. That copy stays until a *checkpoint*, a snapshot without the state, has
//! replaced it. When a host's disk is replaced, all groups need an export at once.

use clocks::{Duration, Instant};

use crate::server::channels::mailbox::CATALOG_NAME;
use crate::server::replica::Replica;

/// The most active exports on one host. The group of the catalog (the cluster's table of hosts and
/// groups) may exceed it.
const EXPORTS_MAX: usize = 4;
/// An export without progress for this long no longer counts as active, so another can begin.
const STALL_TIME: Duration = Duration::from_secs(10);
/// Replaces `STALL_TIME` while the state is being written, because that shows no progress.
const WRITING_TIME_MAX: Duration = Duration::from_secs(120);

/// How many exports of a host are in each state.
#[derive(Default)]
pub(super) struct Exports {
    active: usize,
    stalled: u64,
}

/// The state of one group's export.
#[derive(Default)]
pub(super) enum Export {
    /// The group makes no export, or waits for its turn.
    #[default]
    None,
    /// The export's progress, and when that last changed. The progress is whether the state is
    /// being written, and the bytes that members have acknowledged.
    Active((bool, u64), Instant),
    /// The export goes on, but does not count against the limit.
    Stalled,
}

impl Export {
    /// Starts, stalls or ends this group's export, and tells the replica's store whether it may
    /// make one. `host_exports` has the counts for the whole host.
    pub(super) fn review(&mut self, replica: &mut Replica, host_exports: &mut Exports) {
        let store = &replica.store;
        let env = &replica.env;
        let progress = (store.is_writing(), replica.outgoing.acknowledged_bytes());
        let is_catalog = || {
            env.shared
                .hosting
                .as_ref()
                .is_some_and(|hosting| hosting.group == CATALOG_NAME)
        };

        // A stalled export still takes its space, so the timeout grows quadratically with their
        // number. Otherwise a receiver that hangs would soon have doubled every state on this host.
        let timeout = if store.is_writing() {
            WRITING_TIME_MAX
        } else {
            STALL_TIME
        };
        let timeout = timeout.saturating_mul((host_exports.stalled + 1).saturating_pow(2));

        match *self {
            _ if !store.is_exporting() => self.end(host_exports),
            Export::None
                if store.wanted.is_some()
                    && (host_exports.active < EXPORTS_MAX || is_catalog()) =>
            {
                host_exports.active += 1;
                *self = Export::Active(progress, env.now);
            }
            Export::Active(before, _) if before != progress => {
                *self = Export::Active(progress, env.now)
            }
            Export::Active(_, since) if env.since(since) > timeout => {
                host_exports.active -= 1;
                host_exports.stalled += 1;
                *self = Export::Stalled;
            }
            Export::None | Export::Active(..) | Export::Stalled => {}
        }
        replica.store.may_export = !matches!(self, Export::None);
    }

    /// Ends this group's export, if any, and removes it from the host's counts.
    pub(super) fn end(&mut self, host_exports: &mut Exports) {
        match std::mem::take(self) {
            Export::None => {}
            Export::Active(..) => host_exports.active -= 1,
            Export::Stalled => host_exports.stalled -= 1,
        }
    }
}
