//! Failure detection for clients: which nodes are online, still loading, or have failed.
//!
//! Each node reports its own state to the other members twice a second, and at once when it
//! changes. A member that is silent for three seconds has failed. The leader adds its *verdicts*,
//! which are the health of each member and the health that the other shards have reported, so all
//! nodes of a group tell clients the same. A node that gets no such report judges for itself.
//! Verdicts are not stored, and safety does not depend on them.
//!
//! Time is counted in *ticks* of a tenth of a second, not read from a clock, so a process that was
//! suspended hears its peers before it judges them. `run::routing` calls `tick`. If the ticks end,
//! the verdicts expire by the clock.
//!
//! A report has this layout. Earlier builds omit some of the last three fields: the phase of the
//! group's bootstrap (`founding`), the voters that keep up with the log (`soundness`), and whether
//! the sender has hardly any room for more clients.
//!
//! ```text
//! ff ff ff ff | own health u8 | from a leader: its members' health, and that of each other shard
//!             | the phase of its founding u8 | the sound voters | is full u8
//! ```

use core::cell::RefCell;
use core::time::Duration;
use std::collections::BTreeMap;

use quorum::NodeId;

use super::founding::Founding;
use super::info::RaftFacts;
use super::replica::Replica;
use super::soundness::Soundness;
use crate::base::watch::Instant;
use crate::io::slots::Health;
use crate::state::operation::{Layout, layout};

/// The first bytes of a report. No frame of Raft or Paxos begins like this.
const PREFIX: [u8; 4] = [0xff; 4];
/// The interval between reports. A tick is a tenth of a second.
const REPORT_TICKS: u32 = 5;
/// After this many ticks without a report, a member has failed, and a leader's verdicts expire.
const SILENT_TICKS_MAX: u32 = 30;
/// Verdicts that no tick has renewed for this long are no longer believed.
const AGE_MAX: Duration = Duration::from_secs(3);

/// The id and the health of each node of a group.
pub(crate) type Members = Vec<(u64, Health)>;
/// The sender's own health. A leader adds its verdicts: the health of its members, and the health
/// of the other shards' members by shard id.
type Report = (Health, Option<(Members, Vec<(u16, Members)>)>);

layout!(enum Health { 0 Online {} 1 Loading {} 2 Failed {} });

/// One node's knowledge of the health of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Monitor(RefCell<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The health that each other member has last reported, and how many ticks ago.
    reports: BTreeMap<u64, (Health, u32)>,
    /// The current verdicts on this group, including this node.
    members: Members,
    /// The health of the nodes of each other shard.
    shards: BTreeMap<u16, Members>,
    /// For how many more ticks the leader's verdicts hold.
    verdict_ticks_left: u32,
    /// The latest report that was sent, and how many connections to peers had been made by then.
    sent: (Vec<u8>, u64),
    /// The ticks since the last periodic report.
    ticks: u32,
    start: Start,
    /// The latest phase of the group's bootstrap that a member has reported, as `Founding::number`.
    furthest_phase: u8,
    /// Tracks which voters keep up with the log.
    soundness: Soundness,
    /// When the latest tick began.
    renewed: Option<Instant>,
    /// For how many ticks this node has had no connection to its leader.
    unlinked_ticks: u32,
    /// For how many ticks its leader has not been sound.
    unsound_leader_ticks: u32,
    /// With this many clients, this node reports that it is full.
    full_at: Option<usize>,
    is_leader_full: bool,
}

/// The data that a node had when its process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Start {
    /// All data, because it was the only member.
    Alone,
    /// No log: it has just joined.
    Empty,
    /// A log, as one of several members.
    #[default]
    Member,
}

/// The health of `node` in `members`. A node that is not listed yet has just joined, and counts as
/// loading.
fn find(members: &Members, node: u64) -> Health {
    let found = members.iter().find(|(id, _)| *id == node);
    found.map_or(Health::Loading, |(_, health)| *health)
}

impl Monitor {
    /// Records the state in which the process starts.
    pub(crate) fn begin(&self, facts: &RaftFacts) {
        self.0.borrow_mut().start = match facts {
            _ if facts.members == 1 && facts.is_voter => Start::Alone,
            RaftFacts { last: 0, .. } => Start::Empty,
            _ => Start::Member,
        };
    }

    /// Records how many clients this node takes.
    pub(crate) fn limit_clients(&self, clients_max: usize) {
        // Clients come and go between two reports.
        self.0.borrow_mut().full_at = Some(clients_max - clients_max / 10);
    }

    /// Whether the leader may refuse connections for lack of room, by its latest report.
    pub(crate) fn is_leader_full(&self) -> bool {
        self.0.borrow().is_leader_full
    }

    pub(super) fn start(&self) -> Start {
        self.0.borrow().start
    }

    pub(super) fn furthest_phase(&self) -> u8 {
        self.0.borrow().furthest_phase
    }

    /// The health of a member of this group.
    pub(crate) fn of(&self, node: u64) -> Health {
        find(&self.0.borrow().members, node)
    }

    /// Whether the group can commit, and how many failures it can take.
    pub(crate) fn group(&self) -> node_io::health::Health {
        let inner = self.0.borrow();
        let is_current = !inner.is_expired();
        let voters = inner.soundness.health.voters().iter();
        node_io::health::Health::new(voters.map(|&(id, is_sound)| (id, is_sound && is_current)))
    }

    /// The reason why a node without an [`obstacle`] would still fail its clients, if there is one.
    /// A node that `forwards` requests serves only while its leader does.
    pub(crate) fn doubt(&self, forwards: bool) -> Option<&'static str> {
        let inner = self.0.borrow();
        if inner.is_expired() {
            Some("this node has not checked its health for some seconds; see its log")
        } else if inner.unlinked_ticks > SILENT_TICKS_MAX {
            Some("this node cannot connect to its leader; see its log")
        } else if inner.is_in_minority() {
            Some("neither this node nor its leader hears a majority; see `kv status`")
        } else if forwards && inner.unsound_leader_ticks > SILENT_TICKS_MAX {
            Some("the leader cannot take writes; see `kv status`")
        } else {
            None
        }
    }

    /// At the leader: returns the reason why this voter must not lose its vote now, or `None` if it
    /// may.
    pub(crate) fn objection_to_removal(&self, node: u64) -> Option<String> {
        self.0.borrow().soundness.objection_to_removal(node)
    }

    /// The health of a node of another shard. The nodes of a shard that has not reported count as
    /// online.
    pub(crate) fn of_other_shard(&self, shard: u16, node: u64) -> Health {
        let shards = &self.0.borrow().shards;
        shards
            .get(&shard)
            .map_or(Health::Online, |members| find(members, node))
    }

    /// The verdicts on this group, which other shards are sent.
    pub(crate) fn members(&self) -> Members {
        self.0.borrow().members.clone()
    }

    /// Whether a recent report of the leader covers the other shards, so that this node need not
    /// ask them.
    pub(crate) fn has_leader_verdicts(&self) -> bool {
        self.0.borrow().verdict_ticks_left > 0
    }

    /// Records the health that another shard has reported; `None` if it cannot report, or is gone.
    pub(crate) fn note(&self, shard: u16, members: Option<Members>) {
        let shards = &mut self.0.borrow_mut().shards;
        match members {
            Some(members) => shards.insert(shard, members),
            None => shards.remove(&shard),
        };
    }
}

/// Handles a peer's frame if it is a health report, and returns whether it was one.
pub(crate) fn receive_report(engine: &dyn Replica, from: NodeId, frame: &[u8]) -> bool {
    let Some(mut rest) = frame.strip_prefix(&PREFIX) else {
        return false;
    };
    let common = engine.common();
    let Ok((health, verdicts)) = Report::take(&mut rest) else {
        common.metrics.bad_frames.inc();
        return true;
    };

    let inner = &mut *common.health.monitor.0.borrow_mut();
    if let Ok(phase) = u8::take(&mut rest) {
        inner.furthest_phase = inner.furthest_phase.max(phase);
    }

    // A node that can send but not receive falls behind, so it counts as silent.
    if common.peers.links.is_connected(from) {
        inner.reports.insert(from.value(), (health, 0));
    }

    // Only the current leader's verdicts count.
    if let Some((members, shards)) = verdicts.filter(|_| engine.other_leader() == Some(from)) {
        inner.shards = shards.into_iter().collect();
        inner.verdict_ticks_left = SILENT_TICKS_MAX;
        inner.soundness.from_leader = Vec::take(&mut rest).ok();
        inner.is_leader_full = matches!(u8::take(&mut rest), Ok(1));
        // This node knows its own health better than the leader does.
        let own_id = common.settings.id;
        let own_health = find(&inner.members, own_id);
        inner.members = members;
        inner.set(own_id, own_health);
    }
    true
}

/// Returns the reason why no clients should be sent to this node now, or `None` if it is ready.
pub(crate) fn obstacle(engine: &dyn Replica) -> Option<String> {
    if engine.is_loading() {
        return Some("a snapshot is being loaded".into());
    }

    let is_stalled = engine
        .common()
        .health
        .monitor
        .0
        .borrow()
        .soundness
        .is_commit_stalled();
    let stall =
        || is_stalled.then(|| "a majority does not store the writes; see `kv status`".into());
    let obstacle = engine
        .obstacle()
        .or_else(|| Founding::obstacle(engine))
        .or_else(stall)?;
    Some(match engine.common().peers.loopback() {
        Some(loopback) => format!("{obstacle}; {loopback}"),
        None => obstacle,
    })
}

/// Judges the members, and sends this node's report if it is due. Called ten times a second.
pub(crate) fn tick(engine: &dyn Replica) {
    let common = engine.common();
    let is_loading = engine.is_loading() || !engine.has_caught_up();
    let own_health = if !engine.leads() && common.storage_trouble().is_some() {
        Health::Failed
    } else if is_loading {
        Health::Loading
    } else {
        Health::Online
    };

    // These two calls borrow the monitor too, so they come first.
    let facts = engine.raft_facts();
    let is_ready = obstacle(engine).is_none();
    let inner = &mut *common.health.monitor.0.borrow_mut();
    inner
        .soundness
        .tick(&facts, is_ready, inner.verdict_ticks_left > 0);
    inner.renewed = Some(Instant::now());

    // Count for how long the leader has been of no use to this node.
    let leader = engine.other_leader();
    let count = |ticks: u32, goes_on| if goes_on { ticks.saturating_add(1) } else { 0 };
    let is_unlinked = leader.is_some_and(|leader| !common.peers.links.is_connected(leader));
    let is_unsound = leader.is_some() && inner.soundness.sound_voters().is_empty();
    inner.unlinked_ticks = count(inner.unlinked_ticks, is_unlinked);
    inner.unsound_leader_ticks = count(inner.unsound_leader_ticks, is_unsound);

    // Age the reports of the current members.
    let mut others = engine.members();
    others.retain(|node| node.value() != common.settings.id);
    inner
        .reports
        .retain(|node, _| others.contains(&NodeId::new(*node)));
    for node in others {
        let report = inner.reports.entry(node.value());
        let report = report.or_insert((Health::Loading, 0));
        let (health, silent_ticks) = report;
        if *silent_ticks >= SILENT_TICKS_MAX {
            *health = Health::Failed;
        } else {
            *silent_ticks += 1;
        }
    }

    // A leader judges the members itself, and so does a node without recent verdicts.
    inner.verdict_ticks_left = inner.verdict_ticks_left.saturating_sub(1);
    if engine.leads() || inner.verdict_ticks_left == 0 {
        let reports = inner.reports.iter();
        inner.members = reports.map(|(node, report)| (*node, report.0)).collect();
        inner.verdict_ticks_left = 0;
    }
    inner.set(common.settings.id, own_health);

    // Encode this node's report.
    let verdicts = || (inner.members.clone(), Vec::from_iter(inner.shards.clone()));
    let report: Report = (own_health, engine.leads().then(verdicts));
    let mut frame = PREFIX.to_vec();
    report.put(&mut frame);
    common.founding.number().put(&mut frame);
    inner.soundness.sound_voters().put(&mut frame);
    u8::from(inner.full_at.is_some_and(|count| common.clients >= count)).put(&mut frame);

    // A report is due periodically, when it has changed, and after a new connection.
    let links = || common.peers.links.iter().map(|(_, link)| link);
    let sent = (frame, links().map(|link| link.connections()).sum());
    inner.ticks = (inner.ticks + 1) % REPORT_TICKS;
    if inner.ticks == 0 || sent != inner.sent {
        for link in links().filter(|link| link.is_connected()) {
            // The history of committed terms is sent on the same schedule.
            common.decided.send(link);
            link.push_urgent(&[&sent.0]);
        }
        inner.sent = sent;
    }
}

impl Inner {
    fn is_expired(&self) -> bool {
        self.renewed.is_some_and(|at| at.elapsed() >= AGE_MAX)
    }

    /// Whether the voters that this node or its leader hears are no majority. A Paxos leader does not
    /// step down for that, so its followers still hear it.
    fn is_in_minority(&self) -> bool {
        let is_silent = |id: u64| {
            self.reports
                .get(&id)
                .is_some_and(|(_, ticks)| *ticks >= SILENT_TICKS_MAX)
                && find(&self.members, id) == Health::Failed
        };
        let voters = self.soundness.health.voters();
        let silent = voters
            .iter()
            .filter(|(id, _)| is_silent(id.value()))
            .count();
        silent > 0 && 2 * silent >= voters.len()
    }

    /// Replaces the verdict on one member.
    fn set(&mut self, node: u64, health: Health) {
        self.members.retain(|(id, _)| *id != node);
        self.members.push((node, health));
    }
}

#[test]
fn a_report_keeps_its_bytes() {
    let shards = vec![(7, vec![(3, Health::Online)])];
    let report: Report = (Health::Loading, Some((vec![(2, Health::Failed)], shards)));
    let fixture = b"\xff\xff\xff\xff\x01\x01\
        \x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x02\
        \x01\0\0\0\0\0\0\0\x07\0\x01\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\0";
    let mut frame = PREFIX.to_vec();
    report.put(&mut frame);
    assert_eq!(frame, fixture);
    assert_eq!(Report::take(&mut &fixture[4..]).unwrap(), report);
}

#[test]
fn verdicts_that_no_tick_renews_expire() {
    let monitor = Monitor::default();
    monitor.0.borrow_mut().soundness.health =
        node_io::health::Health::new([(NodeId::new(1), true)]);
    assert!(monitor.group().can_commit() && monitor.doubt(false).is_none());
    monitor.0.borrow_mut().renewed = Instant::now().checked_sub(AGE_MAX);
    assert!(!monitor.group().can_commit() && monitor.doubt(false).is_some());
}
