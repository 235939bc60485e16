//! Lets only a few groups of a host at a time make a snapshot for a member that catches up.
//!
//! Such a snapshot freezes a state in memory, and doubles a state on disk until a checkpoint has
//! replaced it. When a host's disk is replaced, all groups need one at once.

use clocks::{Duration, Instant};

use crate::server::replica::Replica;
use crate::server::shared::CATALOG_NAME;

const EXPORTS_MAX: usize = 4;
/// An export without progress for this long gives its turn to another.
const STALL_TIME: Duration = Duration::from_secs(10);
/// The same while the state is written, which shows no progress.
const WRITING_TIME_MAX: Duration = Duration::from_secs(120);

/// How many exports of a host are in each state.
pub(super) struct Exports {
    active: usize,
    stalled: u64,
}

impl Exports {
    pub(super) const NONE: Self = Exports {
        active: 0,
        stalled: 0,
    };
}

#[derive(Default)]
pub(super) enum Export {
    #[default]
    None,
    /// Whether the state is being written and the bytes that members have acknowledged, and since
    /// when that is so.
    Active((bool, u64), Instant),
    Stalled,
}

impl Export {
    pub(super) fn review(&mut self, replica: &mut Replica, all: &mut Exports) {
        let (store, env) = (&replica.store, &replica.env);
        let progress = (store.is_writing(), replica.outgoing.acknowledged_bytes());
        let is_catalog =
            || (env.shared.hosting.as_ref()).is_some_and(|it| it.group == CATALOG_NAME);
        // Stalled exports keep their room, so each of them makes the host more patient. Otherwise a
        // receiver that hangs would soon have doubled every state here.
        let patience = if store.is_writing() {
            WRITING_TIME_MAX
        } else {
            STALL_TIME
        };
        let patience = patience.saturating_mul((all.stalled + 1).saturating_pow(2));
        match *self {
            _ if !store.is_exporting() => self.end(all),
            Export::None if store.is_wanted && (all.active < EXPORTS_MAX || is_catalog()) => {
                all.active += 1;
                *self = Export::Active(progress, env.now);
            }
            Export::Active(before, _) if before != progress => {
                *self = Export::Active(progress, env.now)
            }
            Export::Active(_, since) if env.since(since) > patience => {
                all.active -= 1;
                all.stalled += 1;
                *self = Export::Stalled;
            }
            Export::None | Export::Active(..) | Export::Stalled => {}
        }
        replica.store.may_export = !matches!(self, Export::None);
    }

    pub(super) fn end(&mut self, all: &mut Exports) {
        match std::mem::take(self) {
            Export::None => {}
            Export::Active(..) => all.active -= 1,
            Export::Stalled => all.stalled -= 1,
        }
    }
}
