//! Saves and loads a [`Shard`], a group's sharding state, as part of a snapshot.
//!
//! `store::snapshot` calls both functions. The fields use the same [encoding](Layout) as log
//! entries, and their order is part of the snapshot format. After them comes the data received so
//! far (the *pieces*) of each incoming slot move.

use std::collections::BTreeMap;
use std::io;

use hashring::handoff::{Inbound, Run};

use super::{Machine, Peer, Pieces, Relays, Shard};
use crate::base::version::Version;
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::input::Input;

impl Shard {
    /// Passes the encoded state to `write`. `version` is that of the log's operations, which
    /// decides the fields that the format has.
    pub(in crate::state::store) fn save(
        &self,
        version: Version,
        write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let out = &mut Vec::new();
        self.own.put(out);
        (self.handoff.next_number(), self.outgoing()).put(out);
        (self.runs(), Vec::from_iter(self.handoff.inbound().copied())).put(out);
        Vec::from_iter(self.peers.values().cloned()).put(out);
        self.cluster.put(out);
        self.plans.put(out);
        self.moved_at.put(out);
        self.answered_by.put(out);
        self.is_replaced.put(out);
        (self.has_recovered, self.changes).put(out);
        if version >= Version::SEVENTH {
            self.parked.put(out);
        }
        write(out)?;

        // The pieces follow in the order of the open transfers, which `load` knows by then.
        self.handoff
            .transfers()
            .filter_map(|transfer| self.pieces.get(&transfer.of.source))
            .try_for_each(|pieces| pieces.save(write))
    }

    /// Reads the state that `save` wrote at the same `version`. The counts of relayed messages are
    /// stored after it, and are left to the caller.
    pub(in crate::state::store) fn load(
        input: &mut Input<'_>,
        version: Version,
    ) -> Result<Self, DecodeError> {
        let own: Peer = input.take()?;
        let (next_number, outgoing) = input.take()?;
        let (runs, inbound): (Vec<Run>, Vec<Inbound>) = input.take()?;
        let handoff = Machine::restore(own.id, next_number, outgoing, &runs, &inbound);
        let peers: Vec<Peer> = input.take()?;

        // The initializers run from top to bottom, so their order must match that of `save`.
        let mut shard = Self {
            own,
            handoff: Box::new(handoff.map_err(|_| DecodeError::Length)?),
            peers: peers.into_iter().map(|peer| (peer.id, peer)).collect(),
            cluster: input.take()?,
            plans: input.take()?,
            moved_at: input.take()?,
            answered_by: input.take()?,
            is_replaced: input.take()?,
            has_recovered: input.take()?,
            changes: input.take()?,
            parked: if version >= Version::SEVENTH {
                input.take()?
            } else {
                Vec::new()
            },
            relays: Relays::default(),
            pieces: BTreeMap::new(),
        };

        // Each incoming move has the time of its first piece, the number of pieces, and the pieces.
        for transfer in shard.handoff.transfers() {
            let (first_at, count): (_, u64) = input.take()?;
            let mut pieces = Pieces::new(first_at);
            for _ in 0..count {
                input.item(|rest| {
                    <&[u8]>::take(rest).map(|piece| pieces.push(piece, transfer.total))
                })?;
            }
            shard.pieces.insert(transfer.of.source, pieces);
        }
        Ok(shard)
    }
}
