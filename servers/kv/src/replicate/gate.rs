//! Decides whether a shard accepts a request for a slot now, and where to redirect it otherwise.
//!
//! The map checks ownership again when a write is applied and when a read is answered. The check on
//! arrival keeps such refusals rare: it lets requests wait while their slot is moving.

use core::cell::{Cell, RefCell};
use core::time::Duration;
use std::collections::BTreeMap;
use std::time::Instant;

use hashring::handoff::{Access, Route, Slots};
use hashring::interop::redis::SLOTS;

use super::common::Common;
use super::replica::Replica;
use crate::base::budget::ITEM;
use crate::base::version::Version;
use crate::io::slots::{Health, Map, Node, Topology};
use crate::state::store::{Peer, Shard, View, slot_of};

/// How long a request waits for a move, and a move for its target, without progress.
pub(crate) const WAITING_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a request with keys of two slots counts against `kv cluster create`.
const CROSSING_TIME_MAX: Duration = Duration::from_secs(600);

/// The steps of a look at every slot and every shard.
pub(crate) const SURVEY_STEPS: usize = 512 * ITEM;

pub(crate) const MOVING: &str = "TRYAGAIN the slot is moving, or its shard has a new leader";
const RECOVERED: &str = "CLUSTERDOWN this shard was recovered, and has not heard the others yet";

/// What a node knows about slots besides its log.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    /// The slots of a `Freeze` that is in flight.
    pub(crate) freezing: Cell<Option<Slots>>,
    /// When the target of a move last made progress.
    pub(crate) progress: Cell<Option<Instant>>,
    /// What the other shards say while this one has no leader to put it into the log.
    pub(crate) heard: RefCell<BTreeMap<u16, View>>,
    /// For each source, the move for whose decision requests have waited here, and since when.
    awaited: RefCell<BTreeMap<u16, (u64, Instant)>>,
    /// At the end of the last turn this node led the shard, and had applied what it inherited.
    is_established: Cell<bool>,
    /// At the last tick this node heard no leader, or led without hearing a majority.
    pub(crate) is_cut_off: Cell<bool>,
    crossed: Cell<Option<Instant>>,
}

impl Gate {
    /// Lets a request for these slots wait. But a source that is down must not stall the target's
    /// connections again and again, so the time counts once for each arriving batch.
    fn wait(&self, shard: &Shard, is_meant: impl Fn(Slots) -> bool) -> Verdict {
        let (mut awaited, now) = (self.awaited.borrow_mut(), Instant::now());
        for of in shard.undecided().filter(|of| is_meant(of.slots)) {
            let known = awaited.entry(of.source).or_insert((of.number, now));
            if known.0 != of.number {
                *known = (of.number, now);
            }
            if now - known.1 >= WAITING_TIME_MAX {
                return Verdict::Refuse(MOVING.into());
            }
        }
        Verdict::Wait
    }

    /// A request has keys of two slots.
    pub(crate) fn cross(&self) {
        self.crossed.set(Some(Instant::now()));
    }

    /// How long ago that was, if it was lately.
    pub(crate) fn crossed(&self) -> Option<Duration> {
        Some(self.crossed.get()?.elapsed()).filter(|ago| *ago < CROSSING_TIME_MAX)
    }
}

/// What becomes of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It is served as in an unsharded group.
    Pass,
    /// Only a leader says this.
    Wait,
    /// It is answered with this error.
    Refuse(String),
}

/// Whether the group is a shard, or may turn out to be one when a new leader has applied its log.
pub(crate) fn is_sharded(common: &Common) -> bool {
    common.store.shard().is_some() || common.links.version() >= Version::SIXTH
}

/// The usual case, in which [`judge`] lets any request for this one key pass.
#[inline]
pub(crate) fn is_open<'k>(engine: &dyn Replica, key: impl FnOnce() -> Option<&'k [u8]>) -> bool {
    let common = engine.common();
    let Some(shard) = common.store.shard() else {
        return !is_sharded(common);
    };
    common.gate.freezing.get().is_none()
        && common.gate.is_established.get()
        && key().is_some_and(|key| shard.is_writable(slot_of(key)))
}

/// The engine has taken a turn. It cannot lose and regain the leadership before the next one.
pub(crate) fn follow(engine: &dyn Replica) {
    let common = engine.common();
    if common.store.shard().is_some() {
        let is_established = engine.leads() && !engine.is_taking_over() && !is_recovering(engine);
        common.gate.is_established.set(is_established);
    }
}

/// Judges a request for a slot.
pub(crate) fn judge(engine: &dyn Replica, slot: u16, access: Access) -> Verdict {
    let common = engine.common();
    // Its predecessor may have frozen or received the slot.
    if is_sharded(common) && engine.is_taking_over() {
        return Verdict::Wait;
    }
    let Some(shard) = common.store.shard() else {
        return Verdict::Pass;
    };
    if shard.group() != engine.group().value() {
        return Verdict::Refuse(RECOVERED.into());
    }
    let is_freezing = common
        .gate
        .freezing
        .get()
        .is_some_and(|it| it.contains(slot));
    match shard.route(slot, access) {
        Route::Here if !is_freezing || access == Access::Read => Verdict::Pass,
        Route::Here | Route::Wait if engine.leads() => {
            common.gate.wait(shard, |slots| slots.contains(slot))
        }
        Route::Here | Route::Wait if shard.holds(slot) => Verdict::Pass,
        Route::Here | Route::Wait => Verdict::Refuse(engine.topology().redirection(slot)),
        Route::Elsewhere(_) | Route::Down => {
            let heard = common.gate.heard.borrow();
            let owner = heard
                .values()
                .find(|view| claims(view, shard).any(|it| it.contains(slot)));
            let moved = owner.map(|view| topology(&view.own).redirection(slot));
            moved
                .or_else(|| shard.refusal(slot, access))
                .map_or(Verdict::Pass, Verdict::Refuse)
        }
    }
}

/// Judges `FLUSHALL`.
pub(crate) fn judge_clear(engine: &dyn Replica) -> Verdict {
    if is_sharded(engine.common()) && engine.is_taking_over() {
        return Verdict::Wait;
    }
    let Some(shard) = engine.store().shard().filter(|_| engine.leads()) else {
        return Verdict::Pass;
    };
    if is_recovering(engine) {
        return Verdict::Refuse(RECOVERED.into());
    }
    match shard.can_clear() && engine.common().gate.freezing.get().is_none() {
        true => Verdict::Pass,
        false => engine.common().gate.wait(shard, |_| true),
    }
}

/// Whether the shard serves nothing because it may have forgotten moves.
pub(crate) fn is_recovering(engine: &dyn Replica) -> bool {
    let shard = engine.store().shard();
    shard.is_some_and(|it| it.is_recovering() || it.group() != engine.group().value())
}

/// The slot for a redirection to the leader. Clients note it, so it should not be another shard's.
pub(super) fn own_slot(shard: Option<&Shard>, key: Option<&[u8]>) -> u16 {
    let slot = key.map_or(0, slot_of);
    let held = shard.and_then(|shard| (slot..SLOTS).chain(0..slot).find(|it| shard.holds(*it)));
    held.unwrap_or(slot)
}

/// Whether a reply sends its client to another shard.
pub(crate) fn leads_abroad(engine: &dyn Replica, reply: &[u8]) -> bool {
    let (true, Some(shard)) = (reply.starts_with(b"-MOVED "), engine.store().shard()) else {
        return false;
    };
    let text = String::from_utf8_lossy(reply);
    let address = text.split_whitespace().nth(2);
    let mut members = shard.peers().flat_map(|peer| &peer.members);
    members.any(|(_, at)| Some(&*at.client.replace(['[', ']'], "")) == address)
}

/// The slots that another shard says it holds, unless this one knows better.
fn claims(view: &View, shard: &Shard) -> impl Iterator<Item = Slots> {
    let held = view.runs.iter().filter(|run| run.is_held);
    held.filter(|run| run.claim >= shard.claim(run.slots.first))
        .map(|run| run.slots)
}

fn topology(peer: &Peer) -> Topology {
    let nodes = peer.members.iter().map(|(id, address)| {
        let (host, port) = address.client_host_and_port();
        Node {
            id: *id,
            host: host.into(),
            port,
            health: Health::Online,
        }
    });
    Topology {
        group: peer.group,
        leader: peer.leader,
        nodes: nodes.collect(),
        ..Topology::default()
    }
}

/// The cluster as clients see it.
pub(crate) fn map(engine: &dyn Replica) -> Map {
    let own = engine.topology();
    let Some(shard) = engine.store().shard() else {
        return own.into();
    };
    let heard = engine.common().gate.heard.borrow();
    let peers = shard.peers().chain(heard.values().map(|view| &view.own));
    let peers = peers.filter(|peer| !peer.members.is_empty());
    let mut shards: BTreeMap<_, _> = peers.map(|peer| (peer.id, topology(peer))).collect();
    for (id, group) in &mut shards {
        for node in &mut group.nodes {
            node.health = engine.common().health.abroad(*id, node.id);
        }
    }
    shards.insert(shard.id(), own);
    let mut runs: Vec<_> = shard
        .runs()
        .iter()
        .map(|run| (run.slots, run.claim.owner))
        .collect();
    if !heard.is_empty() {
        let mut owners: Vec<_> = (0..SLOTS).map(|slot| shard.claim(slot).owner).collect();
        for (id, view) in heard.iter() {
            for slots in claims(view, shard) {
                owners[slots.first.into()..=slots.last.into()].fill(*id);
            }
        }
        runs = (0..SLOTS).map(Slots::one).zip(owners).collect();
    }
    // Some clients cannot connect unless every slot has an owner.
    for (_, owner) in runs
        .iter_mut()
        .filter(|(_, owner)| !shards.contains_key(owner))
    {
        *owner = shard.id();
    }
    runs.dedup_by(|next, run| {
        if next.1 == run.1 {
            run.0.last = next.0.last;
        }
        next.1 == run.1
    });
    Map {
        own: shard.id(),
        is_recovering: is_recovering(engine),
        shards,
        runs,
    }
}
