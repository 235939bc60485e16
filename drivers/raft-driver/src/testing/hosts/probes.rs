//! Hooks into the simulated [`Hosts`] for this workspace's own tests. They inject faults that the
//! documented API does not offer, and expose the frames in flight. They are hidden from the
//! documentation, and none of them is a stable API.

use std::mem;
use std::time::Duration;

use quorum::NodeId;

use super::{Hosts, process_of};
use crate::testing::network::{Chaos, micros};

#[doc(hidden)]
impl Hosts {
    /// Sets the minimum and maximum latency, the share of lost frames, and each link's bandwidth in
    /// bytes per second, where `None` is unlimited.
    pub fn set_links(&mut self, latency: (Duration, Duration), loss: f64, bandwidth: Option<u64>) {
        self.network.latency = (micros(latency.0), micros(latency.1));
        self.network.loss = loss;
        self.network.bandwidth = bandwidth;
    }

    /// Sets the random task delays, duplicated frames and congestion.
    pub const fn set_chaos(&mut self, chaos: Chaos) {
        self.network.chaos = chaos;
    }

    /// Slows a host down, also after a restart: each turn of one of its replicas takes this long.
    pub fn set_turn_time(&mut self, id: u64, time: Duration) {
        self.clock_steps.insert(id, micros(time));
    }

    /// Makes the replicas with these slot numbers on the host `id` hang: they are not opened, and
    /// apply nothing more. Replicas that an earlier call has made hang resume, unless they are
    /// listed again.
    pub fn hang(&mut self, id: u64, replicas: &[u32]) {
        if let Some(process) = process_of(&mut self.machines, id) {
            process.hung_replicas = replicas.iter().copied().collect();
            for task in mem::take(&mut process.hung_tasks) {
                process.schedule(task, false, &mut self.network);
            }
            process.due = self.network.now;
        }
    }

    /// Makes each command take this long in the replica with this slot number on the host `id`.
    pub fn set_command_time(&mut self, id: u64, replica: u32, time: Duration) {
        if let Some(process) = process_of(&mut self.machines, id) {
            process.costs.entry(replica).or_default().command = micros(time);
        }
    }

    /// Makes the states of the host `id` take turns, as if they shared one device.
    pub fn share_device(&mut self, id: u64) {
        if let Some(process) = process_of(&mut self.machines, id) {
            process.device_free_at = Some(0);
        }
    }

    /// Tells a host, if it runs, that the process of `peer` has ended, as the TCP transport would.
    pub fn report_down(&mut self, id: u64, peer: u64) {
        if let Some(process) = process_of(&mut self.machines, id) {
            let now = process.clock(self.network.now);
            process.core.handle_peer_down(now, NodeId::new(peer));
            process.due = self.network.now;
        }
    }

    /// The frames in flight, each with its sender and receiver.
    pub fn frames(&self) -> impl Iterator<Item = (u64, u64, &[u8])> {
        self.network.frames()
    }

    /// Drops all frames from one host to another, and none in the other direction.
    pub fn cut(&mut self, from: u64, to: u64) {
        self.network
            .cuts
            .insert((NodeId::new(from), NodeId::new(to)));
    }

    /// Whether frames of one host reach the other.
    #[must_use]
    pub fn connects(&self, from: u64, to: u64) -> bool {
        self.network.connects(NodeId::new(from), NodeId::new(to))
    }

    /// Delivers these bytes to a host as a frame from another, when the hosts run next.
    pub fn inject(&mut self, from: u64, to: u64, frame: &[u8]) {
        self.network
            .push(NodeId::new(from), NodeId::new(to), frame, 0);
    }
}
