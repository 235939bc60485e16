//! The status summaries that members send to each other, once per election timeout and on every
//! change. They travel beside the consensus protocol. The checks of health, the priorities for
//! leadership and the comparison of states all read them through [`Env::summary`].
//!
//! A *read replica* is a learner that is not to be promoted. Two of them exchange summaries only
//! while they compare states, so idle traffic grows linearly with their number. Every member's
//! summary is accepted, because this node may have missed a promotion.
//!
//! A message is the byte [`KIND`], then a [`Summary`] encoded by postcard, then its fields
//! `unheard`, `priority` and `announcement`. A missing priority is sent as zero, which never
//! attracts the leadership.

use std::mem;

use clocks::{Duration, Instant};
use node_io::sorted::SortedMap;
use quorum::NodeId;
use raft_core::{GroupId, LogIndex, Standing};
use serde::{Deserialize, Serialize};

use super::Replica;
use super::contacts::Contacts;
use super::env::Env;
use super::verify::announcement::Announcement;
use crate::message::DriverMessage;
use crate::server::Consensus;
use crate::server::NetworkAlarm;
use crate::server::format::digest::shape::Shape;
use crate::server::format::roster::Roster;
use crate::server::link::Link;

/// The first byte of a summary.
pub(super) const KIND: u8 = 11;

/// A member's report of its own status.
#[derive(Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Summary {
    /// The id of the member's cluster.
    cluster: u64,
    /// The index up to which the member has applied and stored the log: its [`Summaries::stored`].
    pub(super) applied: u64,
    /// The [`VERSION`](crate::server::StateMachine::VERSION) of its state machine.
    pub(super) version: u8,
    /// Whether it can serve calls.
    pub(super) is_ready: bool,
    /// The longest payload that its log window accepts, or zero if it does not know yet.
    payload_bytes_max: u64,
    /// The index of the latest digest of its state, or zero.
    pub(super) digested: u64,
    /// It is always empty. It keeps its place, because release 9 decodes the fields by position.
    old_digest: (Option<u64>, bool),
    /// Whether it is computing a later digest.
    pub(super) is_digesting: bool,
    /// The set of members from which it has no current summary, or with which it could not connect
    /// again because of the certificates. Each has one [bit](bit_of).
    #[serde(skip)]
    pub(super) unheard: u64,
    /// Its priority for leadership, once it [has been ready for a while](super::preference).
    #[serde(skip)]
    pub(super) priority: Option<u8>,
    /// Its digest, and its part in comparisons. `None` if it runs another release.
    #[serde(skip)]
    pub(super) announcement: Option<Announcement>,
    /// Never sent. A host of many groups sets it in a received summary while the sender is down.
    #[serde(skip)]
    pub(super) is_suspected: bool,
}

/// The summaries that this node has received, and the state for sending its own.
#[derive(Default)]
pub(super) struct Summaries {
    /// Each member's latest summary, and when it arrived.
    pub(super) received: SortedMap<NodeId, (Summary, Instant)>,
    /// The shapes that have come with those summaries.
    pub(super) shapes: SortedMap<NodeId, Shape>,
    /// The last summary that this node has sent, and when the next one is due.
    sent: (Summary, Instant),
    /// An applied index that the journal has kept up with. Paxos applies entries before it has
    /// stored them, so the applied index alone would hide a disk that hangs.
    pub(super) stored: LogIndex,
    /// The applied index and the number of journal writes at the last call of `review_stored`.
    reviewed: (LogIndex, u64),
    /// An [`ok_to_stop`](super::soundness) at another member may be waiting to hear that this node
    /// has reached this index.
    pub(super) awaited: LogIndex,
    /// Until when a read replica sends its summaries to the others too, which need its digest.
    comparing_until: Instant,
    /// At the leader: how long the members' answers take.
    pub(super) contacts: Contacts,
}

impl Summaries {
    /// The latest summary of a member, however old it is.
    pub(super) fn latest(&self, node: NodeId) -> Option<&Summary> {
        self.received.get(&node).map(|(summary, _)| summary)
    }

    /// When that summary has arrived.
    pub(super) fn last_heard(&self, node: NodeId) -> Option<Instant> {
        self.received.get(&node).map(|(_, at)| *at)
    }
}

impl Env {
    /// How long a summary counts as current.
    pub(super) const fn summary_age_max(&self) -> Duration {
        self.election_max.saturating_mul(2)
    }

    /// The latest summary of a member, if it is still current.
    pub(super) fn summary(&self, node: NodeId) -> Option<&Summary> {
        let (summary, at) = self.summaries.received.get(&node)?;
        (self.silence(*at) < self.summary_age_max()).then_some(summary)
    }

    /// In a quiescent group: whether a summary is still current but keeps ageing, because its
    /// sender fell silent before the quiescence. The status will change when it expires.
    pub(super) fn has_expiring_summary(&self) -> bool {
        self.summaries.received.values().any(|(_, at)| {
            let age = self.silence(*at);
            Duration::ZERO < age && age < self.summary_age_max()
        })
    }

    /// Whether a member is known to lack the room for an entry with this payload.
    pub(super) fn is_too_long_for(&self, node: NodeId, payload: &[u8]) -> bool {
        // A limit of zero is unknown.
        self.summary(node)
            .is_some_and(|summary| (1..payload.len() as u64).contains(&summary.payload_bytes_max))
    }
}

/// A member's bit in a set of members, by the order of their ids.
pub(super) fn bit_of(raft: &Consensus, node: NodeId) -> u64 {
    1 << raft
        .members()
        .filter(|member| member.identity.node < node)
        .count()
}

impl Summary {
    fn read(bytes: &[u8]) -> Option<(Self, Option<Shape>)> {
        let (mut summary, rest) = postcard::take_from_bytes::<Summary>(bytes).ok()?;
        let (unheard, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
        summary.unheard = unheard;
        summary.priority = rest.first().copied().filter(|priority| *priority > 0);
        let (announcement, shape) = rest.get(1..).and_then(Announcement::read).unzip();
        summary.announcement = announcement;
        Some((summary, shape.flatten()))
    }

    fn to_bytes(self, shape: Option<&Shape>) -> Vec<u8> {
        let fields = (self, self.unheard, self.priority.unwrap_or(0));
        // Cannot fail: postcard can encode every part of a summary.
        let mut bytes = postcard::serialize_with_flavor(&fields, vec![KIND]).unwrap_or_default();
        if let Some(announcement) = self.announcement {
            bytes.extend(announcement.to_bytes(shape.filter(|_| announcement.shows_shape)));
        }
        bytes
    }
}

impl Replica {
    /// Whether both this node and `other` are read replicas, as far as this node knows.
    pub(super) fn is_fellow_replica(&self, raft: &Consensus, other: NodeId) -> bool {
        other != raft.node()
            && self.is_read_replica(raft, raft.node())
            && self.is_read_replica(raft, other)
    }

    /// The members to which this node sends nothing while the cluster is idle.
    pub(crate) fn fellow_replicas(&self) -> impl Iterator<Item = NodeId> {
        self.raft().into_iter().flat_map(move |raft| {
            let listed = self
                .membership
                .list(raft)
                .into_iter()
                .flat_map(Roster::iter);
            let nodes = raft.nodes().chain(listed.map(|(node, _)| node));
            nodes.filter(move |node| self.is_fellow_replica(raft, *node))
        })
    }

    /// Whether a node has no vote, and is not known to be getting one. A host has no read replicas.
    fn is_read_replica(&self, raft: &Consensus, node: NodeId) -> bool {
        let listing = self.membership.list(raft).and_then(|list| list.get(node));
        !self.env.is_hosted()
            && listing.is_none_or(|listing| !listing.is_voter)
            && raft
                .member(node)
                .is_none_or(|member| member.standing == Standing::Learner)
            && raft.leader() != Some(node)
    }

    /// Whether a new summary shows this read replica that the cluster is idle, that it has the
    /// whole log, and that its leader is ready and hears it.
    fn shows_idle_leader(&self, raft: &Consensus, from: NodeId, summary: &Summary) -> bool {
        let earlier = self.env.summary(from);
        self.env.live_leader(raft) == Some(from)
            && self.is_read_replica(raft, raft.node())
            && summary.is_ready
            && summary.unheard & bit_of(raft, raft.node()) == 0
            && earlier.is_some_and(|earlier| earlier.applied == summary.applied)
            && raft.delivered().value() == summary.applied
            && raft.has_matched_leader()
    }

    /// Advances `Summaries::stored` as far as the journal is known to have kept up.
    fn review_stored(&mut self) {
        let applied = self.applying.applied;
        let writes = self.env.counters.journal_writes;
        let summaries = &mut self.env.summaries;
        let (applied_before, writes_before) =
            mem::replace(&mut summaries.reviewed, (applied, writes));

        // `store.log` is present while no write runs, and an idle journal has kept up. A busy one
        // that has finished a write since the last call is credited with the index of that call.
        if self.store.log.is_some() {
            summaries.stored = applied;
        } else if writes > writes_before {
            summaries.stored = applied_before;
        }
    }

    /// Stores a summary, if it comes from another member of this cluster.
    pub(super) fn handle_summary(&mut self, from: NodeId, bytes: &[u8]) {
        let (summary, shape) = Summary::read(bytes).unzip();
        if let (None, Some(summary)) = (self.raft(), summary) {
            self.refuse_creation(from, GroupId::new(summary.cluster));
        }

        if let (Some(raft), Some(mut summary)) = (self.raft(), summary)
            && summary.cluster == raft.group().value()
            && raft.others().any(|node| node == from)
        {
            // That saves the read by which a follower checks itself. Each such read makes the
            // leader send a heartbeat to every member.
            if self.shows_idle_leader(raft, from, &summary) {
                self.reads.note_idle_leader(&self.env);
            }

            let env = &mut self.env;
            // A member forgets its digest when it restarts. Keep the earlier digest, because a
            // restart does not cure a state that differs.
            if let Some(earlier) = env.summaries.latest(from)
                && (summary.digested, summary.version) == (0, earlier.version)
                && let Some(announcement) = &mut summary.announcement
            {
                summary.digested = earlier.digested;
                announcement.digest = earlier.announcement.and_then(|earlier| earlier.digest);
            }
            match shape.flatten() {
                Some(shape) => env.summaries.shapes.insert(from, shape),
                None => env.summaries.shapes.remove(&from),
            };

            // A step in a comparison or a change of readiness is acted on at once.
            let before = env.summaries.received.insert(from, (summary, env.now));
            let key_fields = |it: Summary| (it.digested, it.announcement, it.is_ready);
            if before.is_none_or(|(before, _)| key_fields(before) != key_fields(summary)) {
                env.review_soon();
            }
        }
    }

    /// Sends this node's summary to the other members, if it has changed or is due.
    pub(super) fn send_summary(&mut self, link: &mut dyn Link) {
        self.review_stored();
        let is_ready = self.waiting().is_none();
        let env = &mut self.env;
        let Some(raft) = self.machine.raft() else {
            return;
        };

        let is_member = |node: &NodeId| raft.others().any(|other| other == *node);
        env.summaries.received.retain(|node, _| is_member(node));
        env.summaries.shapes.retain(|node, _| is_member(node));
        let alarms = env.shared.network().alarms();
        let is_refused = |node| alarms.contains(&NetworkAlarm::CertificateRefused(node));
        let unheard = raft
            .others()
            .filter(|node| env.summary(*node).is_none() || is_refused(*node));
        let summary = Summary {
            cluster: raft.group().value(),
            applied: env.summaries.stored.value(),
            version: env.format.version,
            is_ready,
            // The protocol reports this node's own limit only until it learns of a smaller one, so
            // keep the largest value seen.
            payload_bytes_max: (raft.payload_bytes_max() as u64)
                .max(env.summaries.sent.0.payload_bytes_max),
            digested: self.verifier.digested.value(),
            old_digest: (None, false),
            is_digesting: self.verifier.is_digesting(),
            unheard: unheard.fold(0, |bits, node| bits | bit_of(raft, node)),
            priority: self.preference.offer(env),
            announcement: Some(self.verifier.announcement(env, raft)),
            is_suspected: false,
        };

        if summary.is_digesting || summary.digested != env.summaries.sent.0.digested {
            env.summaries.comparing_until = env.now.saturating_add(env.summary_age_max());
        }

        let (sent, due) = &mut env.summaries.sent;
        // The applied index changes with each command, so it counts as a change only while a call
        // of `ok_to_stop` may be waiting for it.
        if sent.applied >= env.summaries.awaited.value() {
            sent.applied = summary.applied;
        }
        // An unchanged summary is repeated only when it is due, and never in a quiescent group.
        if mem::replace(sent, summary) == summary && (env.now < *due || raft.is_quiet()) {
            return;
        }

        *due = env.now.saturating_add(env.election_min);
        let mut bytes = summary.to_bytes(self.verifier.shape());
        // Without the shape, a member whose state differs only raises the alarm.
        if bytes.len() > env.frame.len() {
            bytes = summary.to_bytes(None);
        }
        let is_comparing = env.now < env.summaries.comparing_until;
        // A new member knows only its leader, which needs its version to choose what to send it.
        let leader = raft.leader().filter(|_| raft.members().next().is_none());
        for to in raft.others().chain(leader) {
            if is_comparing || !self.is_fellow_replica(raft, to) {
                self.env.send(link, to, DriverMessage::Frame(&bytes));
            }
        }
    }
}

/// Pins the wire format. `tests/server/verify.rs` does that for a summary with a digest.
#[test]
fn a_summary_keeps_its_bytes() {
    let mut summary = Summary {
        cluster: 300,
        applied: 4,
        version: 5,
        is_ready: true,
        payload_bytes_max: 6,
        ..Summary::default()
    };
    let read = |bytes: &[u8]| Summary::read(&bytes[1..]).map(|(summary, _)| summary);
    // Release 8 leaves out the empty fields at the end.
    let mut bytes = vec![11, 172, 2, 4, 5, 1, 6, 0, 0, 0, 0];
    assert!(read(&bytes) == Some(summary));
    summary.unheard = 5;
    bytes.push(5);
    assert!(read(&bytes) == Some(summary));
    bytes.push(0);
    assert_eq!(summary.to_bytes(None), bytes);
    assert!(read(&bytes) == Some(summary));

    summary.priority = Some(200);
    summary.announcement = Some(Announcement::default());
    assert_eq!(
        summary.to_bytes(None)[11..],
        [5, 200, 2, 0, 0, 0, 0, 0, 0, 0]
    );
    assert!(read(&summary.to_bytes(None)) == Some(summary));
}
