//! A shard's state in a snapshot. The fields use the same [layout](Layout) as operations.
//!
//! The order in which `save` writes and `load` reads them is part of the snapshot format.

use std::collections::BTreeMap;
use std::io;

use hashring::handoff::{Inbound, Run};

use super::{Machine, Peer, Pieces, Relays, Shard};
use crate::base::version::Version;
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::input::Input;

impl Shard {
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
            .filter_map(|open| self.pieces.get(&open.of.source))
            .try_for_each(|pieces| pieces.save(write))
    }

    pub(in crate::state::store) fn load(
        input: &mut Input<'_>,
        version: Version,
    ) -> Result<Self, DecodeError> {
        let own: Peer = input.take()?;
        let (next_number, outgoing) = input.take()?;
        let (runs, inbound): (Vec<Run>, Vec<Inbound>) = input.take()?;
        let handoff = Machine::restore(own.id, next_number, outgoing, &runs, &inbound);
        let peers: Vec<Peer> = input.take()?;

        // The fields are read in the order in which they are written here.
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

        for open in shard.handoff.transfers() {
            let (first_at, count): (_, u64) = input.take()?;
            let mut pieces = Pieces::new(first_at);
            for _ in 0..count {
                input
                    .item(|rest| <&[u8]>::take(rest).map(|piece| pieces.push(piece, open.total)))?;
            }
            shard.pieces.insert(open.of.source, pieces);
        }
        Ok(shard)
    }
}
