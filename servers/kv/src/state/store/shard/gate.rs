//! Decides whether a shard serves a request, and builds the Redis Cluster error if it does not:
//! `MOVED`, `TRYAGAIN`, `CLUSTERDOWN` or `CROSSSLOT`.
//!
//! The store asks when it applies a log entry, and the read path when it answers, because a hash
//! slot may have moved to another shard since the request arrived.

use hashring::handoff::{Access, Route};

use super::{Peer, Shard};
use crate::state::operation::Change;
use crate::state::store::slot_of;

/// The exact text that Redis uses, because client libraries recognise the error by it.
pub const CROSSSLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";
const MOVING: &str = "TRYAGAIN the slot is moving to another shard";
const RECOVERING: &str =
    "CLUSTERDOWN this shard was recovered, and has not heard all other shards yet";
const UNSERVED: &str = "CLUSTERDOWN Hash slot not served";

impl Shard {
    /// Whether this shard now serves both reads and writes for a slot.
    #[inline(always)]
    pub fn is_writable(&self, slot: u16) -> bool {
        self.holds(slot) && self.route(slot, Access::Write) == Route::Here
    }

    /// Returns the error for a request to a slot, or `None` if this shard serves it now.
    #[inline]
    pub fn refusal(&self, slot: u16, access: Access) -> Option<String> {
        match self.route(slot, access) {
            Route::Here => None,
            Route::Wait => Some(MOVING.into()),
            Route::Down if self.is_recovering() => Some(RECOVERING.into()),
            Route::Down => Some(UNSERVED.into()),
            Route::Elsewhere(owner) => Some(self.redirection(slot, owner)),
        }
    }

    /// The `MOVED` error that points to a slot's owner, or `CLUSTERDOWN` if its address is unknown.
    #[cold]
    fn redirection(&self, slot: u16, owner: u16) -> String {
        let Some(address) = self.peer(owner).and_then(Peer::address) else {
            return UNSERVED.into();
        };
        let (host, port) = address.client_host_and_port();
        format!("MOVED {slot} {host}:{port}")
    }

    /// Like [`refusal`](Self::refusal), for a request with any number of keys, which `keys` passes
    /// to its callback. All must be in one slot. A request without keys is always served.
    pub fn refusal_of(
        &self,
        access: Access,
        keys: impl FnOnce(&mut dyn FnMut(&[u8])),
    ) -> Option<String> {
        let mut first_slot = None;
        let mut is_cross_slot = false;
        keys(&mut |key| {
            let slot = slot_of(key);
            is_cross_slot |= *first_slot.get_or_insert(slot) != slot;
        });

        if is_cross_slot {
            Some(CROSSSLOT.into())
        } else {
            self.refusal(first_slot?, access)
        }
    }

    /// Checks that this shard serves a log entry, or returns the error for the client. For a `Set`
    /// it returns the slot, so that the table need not compute it again.
    #[inline]
    pub(in crate::state::store) fn admit_entry(
        &self,
        change: &Change<'_>,
    ) -> Result<Option<u16>, String> {
        if let Change::Set { key, .. } = change
            && let slot = slot_of(key)
            && self.is_writable(slot)
        {
            return Ok(Some(slot));
        }
        self.refusal_of_change(change).map_or(Ok(None), Err)
    }

    /// Returns the error for a change that this shard must not apply now, or `None` if it may.
    fn refusal_of_change(&self, change: &Change<'_>) -> Option<String> {
        // These changes have no keys, but still depend on the state of slots.
        let keyless_refusal = |change: Change<'_>| match change {
            Change::Clear if self.is_recovering() => Some(RECOVERING.into()),
            Change::Clear if self.is_removed() => Some(UNSERVED.into()),
            Change::Clear if !self.can_clear() => Some(MOVING.into()),
            Change::Publish {
                channel,
                is_sharded: true,
                ..
            } => self.refusal(slot_of(channel), Access::Read),
            _ => None,
        };

        let refusal = self.refusal_of(Access::Write, |visit| change.keys(&mut |key| visit(key)));
        refusal.or_else(|| match change {
            Change::Transaction(transaction) => transaction.changes().find_map(keyless_refusal),
            single => keyless_refusal(*single),
        })
    }
}
