//! The heartbeats between hosts, which stand in for those of all quiet groups.
//!
//! They only decide when a group is woken, and so when an election may begin. They count for no
//! vote, commit or read.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::catalog::HOSTS_MAX;
use crate::server::prelude::*;

/// A host that has missed more stops of replicas wakes all groups that it shares with the sender.
const STOPS_MAX: usize = 32;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Heartbeat {
    /// The random ids of the sender's directory and of its start.
    pub(super) disk: u64,
    pub(super) start: u64,
    /// The receiver's start, as the sender has last heard it.
    pub(super) echo: u64,
    /// Of the sender's catalog.
    pub(super) version: u64,
    /// It is shutting down, or its journal has stalled. It should get no groups to lead.
    pub(super) is_unfit: bool,
    /// How many replicas have stopped since its start, and the groups of the recent ones.
    pub(super) stops: u64,
    pub(super) stopped: Vec<u32>,
    /// Whether the sender reads the catalog's plans. It is a byte after the message, which commit
    /// 639d299d neither sends nor reads.
    #[serde(skip)]
    pub(super) reads_plans: bool,
}

#[derive(Default)]
struct Peer {
    heard: Instant,
    is_up: bool,
    is_unfit: bool,
    start: u64,
    stops: u64,
    reads_plans: bool,
    /// Its directory, if it has had no cluster at some time since this host's start.
    blank_disk: Option<u64>,
}

pub(super) struct Peers {
    pub(super) start: u64,
    /// A host that is silent for this long is down.
    timeout: Duration,
    peers: BTreeMap<NodeId, Peer>,
    /// The hosts that have failed, restarted or returned since the last call.
    changed: Vec<NodeId>,
    stops: u64,
    /// Each is named for a while, since a late frame of its replica may send a follower to sleep.
    stopped: VecDeque<(u32, Instant)>,
    /// Some host has a cluster.
    pub(super) has_heard_cluster: bool,
}

impl Peers {
    pub(super) const fn new(start: u64, timeout: Duration) -> Self {
        Peers {
            start,
            timeout,
            peers: BTreeMap::new(),
            changed: Vec::new(),
            stops: 0,
            stopped: VecDeque::new(),
            has_heard_cluster: false,
        }
    }

    pub(super) fn is_up(&self, host: NodeId) -> bool {
        (self.peers.get(&host)).is_some_and(|it| it.is_up && !it.is_unfit)
    }

    /// The hosts that are heard, whether the catalog lists them or not.
    pub(super) fn heard(&self) -> impl Iterator<Item = NodeId> {
        let up = self.peers.iter().filter(|(_, peer)| peer.is_up);
        up.map(|(host, _)| *host)
    }

    /// By its last heartbeat, however old that is.
    pub(super) fn reads_plans(&self, host: NodeId) -> bool {
        self.peers.get(&host).is_some_and(|it| it.reads_plans)
    }

    pub(super) fn blank_disk(&self, host: NodeId) -> Option<u64> {
        self.peers.get(&host).filter(|it| it.is_up)?.blank_disk
    }

    /// Anything has arrived from a host.
    pub(super) fn note_heard(&mut self, now: Instant, host: NodeId) {
        if self.peers.len() >= 2 * HOSTS_MAX {
            self.peers.retain(|_, peer| peer.is_up);
        }
        let peer = self.peers.entry(host).or_default();
        peer.heard = now;
        if !mem::replace(&mut peer.is_up, true) {
            self.changed.push(host);
        }
    }

    /// There is evidence that a host's process has ended. Says whether that is still news.
    pub(super) fn note_down(&mut self, now: Instant, host: NodeId) -> bool {
        let Some(peer) = self.peers.get_mut(&host) else {
            return false;
        };
        if mem::take(&mut peer.is_up) {
            self.changed.push(host);
        }
        now.saturating_since(peer.heard) < self.timeout.saturating_mul(4)
    }

    pub(super) fn handle_heartbeat(&mut self, host: NodeId, cluster: Option<u64>, it: &Heartbeat) {
        let peer = self.peers.entry(host).or_default();
        self.has_heard_cluster |= cluster.is_some();
        peer.blank_disk = (cluster.is_none() && it.echo == self.start).then_some(it.disk);
        let has_restarted = mem::replace(&mut peer.start, it.start) != it.start;
        let missed = it.stops.saturating_sub(peer.stops);
        (peer.stops, peer.is_unfit) = (it.stops, it.is_unfit);
        peer.reads_plans = it.reads_plans;
        if has_restarted || missed > it.stopped.len() as u64 {
            self.changed.push(host);
        }
    }

    pub(super) fn note_stopped(&mut self, now: Instant, group: u32) {
        self.stops += 1;
        self.stopped.truncate(STOPS_MAX - 1);
        self.stopped.push_front((group, now));
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        for (host, peer) in &mut self.peers {
            if peer.is_up && now.saturating_since(peer.heard) >= self.timeout {
                peer.is_up = false;
                self.changed.push(*host);
            }
        }
        let oldest = now.saturating_sub(self.timeout.saturating_mul(4));
        self.stopped.retain(|(_, at)| *at >= oldest);
    }

    pub(super) fn poll_changed(&mut self) -> Vec<NodeId> {
        mem::take(&mut self.changed)
    }

    pub(super) fn heartbeat(&self, to: NodeId, disk: u64, version: u64) -> Heartbeat {
        Heartbeat {
            disk,
            start: self.start,
            echo: self.peers.get(&to).map_or(0, |peer| peer.start),
            version,
            is_unfit: false,
            stops: self.stops,
            stopped: self.stopped.iter().map(|(group, _)| *group).collect(),
            reads_plans: true,
        }
    }
}
