//! What only the tests of the engine itself need of a cluster. None of it is a stable API.

use std::io;
use std::path::Path;
use std::time::Duration;

use quorum::NodeId;
use raft_core::GroupId;

use super::Cluster;
use crate::protocol::Server;
use crate::server::Machine;
use crate::server::job::Job;
use crate::server::prelude::*;
use crate::server::replica::open::Begin;
use crate::server::{Handle, Settings, StateMachine};
use crate::testing::host::handle_of;
use crate::testing::network::{Chaos, micros};

#[doc(hidden)]
impl<S: StateMachine, P: Server> Cluster<S, P> {
    pub const fn set_chaos(&mut self, chaos: Chaos) {
        self.host.network.chaos = chaos;
    }

    /// Limits each link, in each direction. By default there is no limit.
    pub const fn set_bandwidth(&mut self, bytes_per_second: Option<u64>) {
        self.host.network.bandwidth = bytes_per_second;
    }

    /// Starts a node that is down, with arguments of its own and any program. It restores a
    /// `backup`, or recovers from the cluster `lost`; else it bootstraps if it is one of the
    /// `members`, and joins if not. Only the returned handle can read the state.
    pub fn start<T: StateMachine>(
        &mut self,
        id: u64,
        settings: &Settings,
        members: &[(u64, String)],
        (backup, lost): (Option<&Path>, Option<GroupId>),
        state: T,
    ) -> io::Result<Handle<T>> {
        assert!(!self.node(id).is_running(), "node {id} runs already");
        settings.check()?;
        let begin = match (backup, lost) {
            (Some(backup), _) => Begin::Restore(backup.to_owned()),
            (None, Some(lost)) => Begin::Recover(lost),
            (None, None) => Begin::Seeds,
        };
        let listed = members
            .iter()
            .map(|(id, at)| (NodeId::new(*id), at.clone()));
        let shared = self.launch(id, settings, listed.collect(), begin, state)?;
        Ok(handle_of(&shared, settings))
    }

    /// The node's consensus protocol, while it runs and has a cluster.
    #[must_use]
    pub fn raft(&self, id: u64) -> Option<&Machine> {
        self.node(id).raft()
    }

    /// Whether frames of one node reach the other.
    #[must_use]
    pub fn connects(&self, from: u64, to: u64) -> bool {
        self.host
            .network
            .connects(NodeId::new(from), NodeId::new(to))
    }

    /// Drops a node's frames of one kind, as if it ran a release without them.
    pub const fn drop_frames(&mut self, id: u64, kind: u8) {
        self.host.network.dropped = Some((NodeId::new(id), kind));
    }

    /// Gives a node these bytes as a frame from another, when the cluster runs next.
    pub fn inject(&mut self, from: u64, to: u64, frame: &[u8]) {
        (self.host.network).push(NodeId::new(from), NodeId::new(to), frame, 0);
    }

    /// Tells a node, if it runs, what TCP reports when the process of `peer` has ended.
    pub fn report_down(&mut self, id: u64, peer: u64) {
        let (position, now) = (self.position(id), self.host.network.now);
        self.host.nodes[position].report_down(NodeId::new(peer), now);
    }

    /// The frames on their way, each with its sender and receiver.
    pub fn frames(&self) -> impl Iterator<Item = (u64, u64, &[u8])> {
        let frames = self.host.network.in_flight.iter();
        frames.map(|it| (it.0.from.value(), it.0.to.value(), &it.0.bytes[..]))
    }

    /// Lets a node's jobs of one kind take this much longer: `journal`, `apply`, `save`, `receive`
    /// or `fetch`. With `Duration::MAX` they hang until the next call.
    pub fn delay_jobs(&mut self, id: u64, kind: &str, delay: Duration) {
        let (position, kind) = (
            self.position(id),
            Job::KINDS.iter().position(|it| *it == kind),
        );
        let (kind, now) = (kind.expect("a kind of job"), self.host.network.now);
        self.host.nodes[position].delay_jobs(kind, micros(delay), now);
    }
}
