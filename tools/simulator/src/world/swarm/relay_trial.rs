//! Runs that target follower reads, which are forwarded to a leader that may have been deposed.
//!
//! In a cluster of three, a follower and its leader form a majority, so skipping the quorum check
//! is harmless. With five it can cause a stale read: the leader is cut off with one follower, the
//! others elect a new leader and answer a client, and the pair continues until it notices. With all
//! faults enabled, that almost never happens. Some seeds therefore use few faults, split the
//! cluster in two, and read from followers constantly.

use crate::world::quiet::Quiet;
use crate::world::random::Random;
use crate::world::swarm::{HOSTS_MAX, Swarm, Weights, scale};

/// In how many of a thousand seeds.
pub(super) const PERMILLE: u64 = 40;

impl Swarm {
    /// The same settings in a world that is about relayed reads.
    pub(super) fn relay_trial(self, random: &mut Random) -> Self {
        let shortest = self.election_timeout.0;
        let part = |hundredths: u64| scale(shortest, hundredths * 1000);
        let fine = |parts: u64| scale(shortest, parts);
        let hosts = random.pick(&[5, 5, 6, 7]);
        let delay = random.pick(&[(fine(50), fine(100)), (fine(100), part(2))]);
        Swarm {
            hosts,
            founders: hosts,
            storm: part(6000),
            loss: random.pick(&[0, 0, 10]),
            duplication: 0,
            delay,
            tail: random.pick(&[0, 0, 20]),
            tail_delay: part(150),
            busy: 0,
            calm_delay: delay,
            fault_interval: random.pick(&[part(36), part(72)]),
            weights: Weights {
                split: 6,
                any_links: random.pick(&[0, 2]),
                crash_leader: random.pick(&[0, 0, 1]),
                ..Weights::default()
            },
            write: random.pick(&[(fine(0), fine(0)), (fine(100), fine(300))]),
            slow_disk: None,
            write_failure: 0,
            propose_interval: random.pick(&[part(2), part(4)]),
            reconfigure_interval: None,
            burst: 1,
            corruption: 0,
            quiet: Quiet::default(),
            lags: [0; HOSTS_MAX],
            witnesses: 0,
            reads_at_leaders: false,
            reads_at_followers: true,
            ..self
        }
    }
}
