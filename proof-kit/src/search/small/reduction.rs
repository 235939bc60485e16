//! The reduction that `Bounds::is_reduced` enables. Packets without effect are dropped, so that
//! states which differ only in such packets count once.

use super::cache::NOTHING;
use super::{Action, Small, State, ones};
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
            for word in 0..self.cache.bitmap_words() {
                for bit in ones(state.sent[word] & self.cache.inboxes[node][word]) {
                    if self.is_ineffective(state, node, word * 64 + bit) {
                        state.sent[word] &= !(1 << bit);
                    }
                }
            }
        }
    }

    /// Whether delivering a packet to `node` in this state has no effect that matters.
    fn is_ineffective(&mut self, state: &State, node: usize, packet: usize) -> bool {
        let host = state.hosts[node];
        let index = self.cache.on_packet(host, node, packet);
        // The index is out of range if it is `NOTHING`.
        let Some(transition) = self.cache.transitions.get(index as usize) else {
            return true;
        };
        if transition.host != host {
            return false;
        }

        // Facts matter only if they change the checker or violate an invariant.
        if !transition.facts.is_empty() {
            let action = Action::Deliver(node as u8, packet as u16);
            let judge = self.next_checker(state, host, action, index);
            if self.court.breach.take().is_some() || judge != state.judge {
                return false;
            }
        }

        // Each reply must be in flight already, or have no effect on its own receiver.
        let transition = &self.cache.transitions[index as usize];
        (0..transition.sent.len()).all(|nth| {
            let id = usize::from(self.cache.transitions[index as usize].sent[nth]);
            let is_sent = state.sent[id / 64] & (1 << (id % 64)) != 0;
            is_sent || {
                let to = self.cache.packets[id].1;
                self.cache.on_packet(state.hosts[to], to, id) == NOTHING
            }
        })
    }
}
