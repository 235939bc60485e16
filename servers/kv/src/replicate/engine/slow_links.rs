//! Informs Raft about slow links, on which entries take long to arrive.

use clocks::Instant;
use quorum::NodeId;

use super::Engine;

impl Engine {
    /// More of an unfinished frame has arrived.
    pub(super) fn hear_part(&mut self, from: NodeId) {
        let now = self.now();
        self.raft.handle_partial_frame(now, from);
        if let Some((_, at)) = self.heard.as_mut().filter(|(leader, _)| *leader == from) {
            *at = now;
        }
    }

    /// A leader does not step down while its transfers advance.
    pub(super) fn report_contacts(&mut self, now: Instant) {
        let links = self.common.links.iter();
        let ages = links.filter_map(|(node, link)| Some((node, link.advanced()?)));
        let contacts: Vec<_> = ages
            .map(|(node, age)| (node, now.saturating_sub(age.into())))
            .collect();
        if !contacts.is_empty() {
            self.raft.handle_contacts(&contacts);
        }
    }

    /// Call it before the other frames are made.
    pub(super) fn overtake_backlogs(&mut self) {
        for (node, link) in self.common.links.iter() {
            if link.was_congested()
                && link.is_connected()
                && let Some(frame) = self.raft.poll_overtaking_heartbeat(node, &mut self.frame)
            {
                link.push_urgent(&[frame]);
            }
        }
    }
}
