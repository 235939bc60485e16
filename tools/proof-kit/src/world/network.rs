//! The network of a simulated cluster: finding and delivering packets, and cutting links.
//!
//! [`World::perform`] calls these methods for the events that concern the network. [`Which`]
//! identifies a packet in flight, either by its slot, as the scheduler does, or by its link and its
//! description, as a trace does. [`Members`] is a set of nodes, as a bit mask.

use super::World;
use crate::decision::{Decision, Members, Which};
use crate::law::{Fault, Judge};
use crate::process::{Input, Process};

impl<P: Process, J: Judge<P>> World<P, J> {
    /// Replaces a packet's slot with its description, for the trace.
    pub(super) fn with_packet_description(&self, decision: Decision<P::Wish>) -> Decision<P::Wish> {
        let name = |which: Which| match which {
            Which::Place(slot) => self.packets.name::<P>(slot).unwrap_or(which),
            named => named,
        };
        match decision {
            Decision::Deliver(which, is_duplicated) => {
                Decision::Deliver(name(which), is_duplicated)
            }
            Decision::Lose(which) => Decision::Lose(name(which)),
            other => other,
        }
    }

    /// The slot of the packet that `which` identifies.
    pub(crate) fn find(&self, which: &Which) -> Option<u32> {
        match which {
            Which::Place(slot) => Some(*slot),
            Which::Named { from, to, words } => self.packets.find::<P>(*from, *to, words),
        }
    }

    /// Passes a packet to its receiver, and returns whether the event applied. With
    /// `is_duplicated`, a copy stays in flight.
    pub(super) fn deliver(&mut self, which: &Which, is_duplicated: bool) -> bool {
        let Some(slot) = self.find(which) else {
            return false;
        };
        let Some((from, to, number, mut bytes)) = self.packets.take(slot) else {
            return false;
        };

        // Two injected faults act here, to show that an invariant detects them. `MixesUp` gives
        // every tenth packet a wrong sender, and `Bends` modifies or drops packets.
        let claimed_sender = match self.host_config.fault {
            Fault::MixesUp if number.is_multiple_of(10) => to,
            _ => from,
        };
        let applied = if let Fault::Bends(_, modify) = self.host_config.fault {
            // The fault modifies a copy, so that a duplicate keeps the original bytes.
            let mut modified = bytes.clone();
            !modify(&mut modified) || self.drive(to, Some(Input::Packet(claimed_sender, &modified)))
        } else {
            self.drive(to, Some(Input::Packet(claimed_sender, &bytes)))
        };

        if is_duplicated {
            self.packets.put_back(slot, bytes);
        } else {
            self.packets.remove(slot);
            bytes.clear();
            self.out.spare.push(bytes);
        }
        applied
    }

    /// Cuts or heals the links from one set of nodes to another, and returns whether any changed.
    /// For each sender, `change` gets the set of nodes that it cannot reach, and the receivers to
    /// add to that set or to remove from it.
    pub(super) fn change_links(
        &mut self,
        from: Members,
        to: Members,
        change: fn(&mut Members, Members),
    ) -> bool {
        let before = self.cut.clone();
        for (sender, cut) in self.cut.iter_mut().enumerate() {
            if from.contains(sender) {
                // A node's link to itself is never cut.
                change(cut, Members(to.0 & !(1 << sender)));
            }
        }
        self.cut != before
    }
}
