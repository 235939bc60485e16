//! The state-space reduction that `Bounds::is_reduced` enables.
//!
//! In a model, a packet stays in flight after it was delivered, so old packets accumulate. After
//! each step, this drops the packets that no longer have an effect, so that states which differ
//! only in such packets count once. That is sound only if such a packet cannot matter later, so it
//! is off by default.

use super::cache::NOTHING;
use super::{Action, Small, State, set_bits};
use crate::law::Judge;
use crate::process::Process;

impl<P: Process, J: Judge<P>> Small<P, J> {
    /// Drops packets whose delivery would change neither their receiver nor the packets in flight,
    /// apart from replies that have no effect either.
    pub(super) fn drop_ineffective_packets(&mut self, state: &mut State) {
        for node in 0..self.cache.members {
            let host = state.hosts[node];
            // A packet may have an effect once the pending writes of its receiver have ended.
            if !self.cache.hosts[host as usize].writing.is_empty() {
                continue;
            }
            // Visit each packet that is in flight to this node. Packet `n` is bit `n` of a bitmap.
            for word in 0..self.cache.bitmap_words() {
                for bit in set_bits(state.in_flight[word] & self.cache.inboxes[node][word]) {
                    if self.is_ineffective(state, node, word * 64 + bit) {
                        state.in_flight[word] &= !(1 << bit);
                    }
                }
            }
        }
    }

    /// Whether delivering a packet to `node` in this state has no effect that matters.
    fn is_ineffective(&mut self, state: &State, node: usize, packet: usize) -> bool {
        let host = state.hosts[node];
        let index = self.cache.on_packet(host, node, packet);
        // The index is out of range if it is `NOTHING`, which marks a delivery without any effect.
        let Some(transition) = self.cache.transitions.get(index as usize) else {
            return true;
        };
        if transition.host != host {
            return false;
        }

        // The facts that the node reports matter only if they change the checker's state or violate
        // an invariant.
        if !transition.facts.is_empty() {
            let action = Action::Deliver(node as u8, packet as u16);
            let checker = self.next_checker(state, host, action, index);
            if self.court.breach.take().is_some() || checker != state.checker {
                return false;
            }
        }

        // Each reply must be in flight already, or have no effect on its own receiver.
        let transition = &self.cache.transitions[index as usize];
        (0..transition.sent.len()).all(|nth| {
            let id = usize::from(self.cache.transitions[index as usize].sent[nth]);
            let is_in_flight = state.in_flight[id / 64] & (1 << (id % 64)) != 0;
            is_in_flight || {
                let (_, to, _) = self.cache.packets[id];
                self.cache.on_packet(state.hosts[to], to, id) == NOTHING
            }
        })
    }
}
