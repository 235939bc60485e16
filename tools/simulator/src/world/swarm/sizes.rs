//! Hosts with different capacities and timeouts, which need the capability handshake.

use clocks::Duration;

use super::{FRAME_BYTES_MAX, HOSTS_MAX, Swarm};
use crate::world::Differing;
use crate::world::memory::WINDOW_BYTES_MAX;
use crate::world::random::Random;

/// The longest command of any world, in bytes.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 1500;

/// One host's capacities and timeouts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    /// Bytes of its log window.
    pub window_bytes: usize,
    /// Bytes of a frame, at most.
    pub frame_bytes: usize,
    /// The range of its election timeouts.
    pub election_timeout: (Duration, Duration),
}

impl Size {
    fn draw(swarm: &Swarm, random: &mut Random) -> Self {
        let longer = |time: Duration, percent| time.saturating_mul(percent).saturating_div(100);
        let percent = random.pick(&[100, 100, 130, 200]);
        let (min, max) = swarm.election_timeout;
        Size {
            window_bytes: random.pick(&[1400, 2000, 3000, WINDOW_BYTES_MAX]),
            // The names of seven members take more than a hundred bytes of each frame with a piece
            // of a snapshot.
            frame_bytes: random.pick(&[200, 256, 512, FRAME_BYTES_MAX]),
            election_timeout: (longer(min, percent), longer(max, percent)),
        }
    }
}

impl Swarm {
    /// In some groups, or in all, no host is like the other.
    pub(super) fn with_sizes(mut self, random: &mut Random, differing: Differing) -> Self {
        if random.chance(250) || differing == Differing::All {
            let mut sizes = [self.size(0); HOSTS_MAX];
            sizes.fill_with(|| Size::draw(&self, random));
            // The bootstrap node's election timeout becomes the cluster's.
            sizes[0].election_timeout = self.election_timeout;
            self.sizes = Some(sizes);
            // Some commands are longer than some frames and windows take.
            self.payload_bytes_max = random.pick(&[60, 300, PAYLOAD_BYTES_MAX as u64]);
            // What a small window cannot hold may wait for its commit with those alone who are
            // frozen: then the group rightly stands still until they are back.
            self.has_frozen_minority = false;
            // The servers' defaults: the handshake, no leases, and members that are alike.
            if self.has_fast_failover() && differing != Differing::All && random.chance(250) {
                self.sizes = Some([sizes[0]; HOSTS_MAX]);
            }
        }
        self
    }

    /// Whether hosts have the handshake, and may declare that their limits are the same.
    pub(crate) fn are_members_alike(&self) -> bool {
        self.sizes.is_some_and(|it| it == [it[0]; HOSTS_MAX])
    }

    /// The capacities and timeouts of this host.
    pub fn size(&self, number: usize) -> Size {
        match &self.sizes {
            Some(sizes) => sizes[number],
            None => Size {
                window_bytes: self.window_bytes,
                frame_bytes: self.frame_bytes,
                election_timeout: self.election_timeout,
            },
        }
    }

    /// The longest frame of any host.
    pub fn frame_bytes_max(&self) -> usize {
        let frames = (0..HOSTS_MAX).map(|number| self.size(number).frame_bytes);
        frames.max().unwrap_or(self.frame_bytes)
    }
}
