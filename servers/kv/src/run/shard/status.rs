//! Reports the state of a shard: `SHARD STATUS`, `SHARD SIZES`, and the figures for monitoring.
//!
//! `operate` calls this module for the two commands, whose replies `kv cluster` parses. Most fields
//! come from the shard's *view*, its knowledge of the cluster. A *plan* names hash slots that are
//! to go to another shard, and a *move* transfers one batch of them. A move is *frozen* while it is
//! copied, and then *given* (committed) or *thawed* (aborted). It is *parked* if it was set aside
//! because its target could not be told that decision.

use core::fmt::{Display, Write as _};

use hashring::handoff::{Phase, Slots};
use resp::encode::Encoder;

use crate::io::slots::{self, format_range};
use crate::replicate::gate;
use crate::replicate::replica::Replica;
use crate::run::node::Node;
use crate::state::operation::ShardChange;
use crate::state::store::{ALL_SLOTS, Shard, Store, View, ranges};

/// The ranges of slots that the shard with this view owns.
pub(super) fn owned_slots(view: &View) -> impl Iterator<Item = Slots> {
    view.runs
        .iter()
        .filter(|run| run.is_held)
        .map(|run| run.slots)
}

/// Formats ranges of slots as a sorted, comma-separated list, with adjacent ranges merged.
fn format_ranges(slots: impl Iterator<Item = Slots>) -> String {
    let mut all: Vec<_> = slots.collect();
    all.sort_by_key(|slots| slots.first);
    let merged = ranges(all.into_iter().flat_map(Slots::iter));
    Vec::from_iter(merged.into_iter().map(format_range)).join(",")
}

/// Answers `SHARD STATUS` with lines of `name:value`, as `INFO` does.
pub(super) fn answer(node: &Node, engine: &dyn Replica, encoder: &mut Encoder<'_>) {
    let store = engine.store();
    let mut text = String::new();
    let mut line = |name: &str, value: &dyn Display| {
        // Writing into a string cannot fail.
        let _ = write!(text, "{name}:{value}\r\n");
    };

    let cluster = store.shard().map(|own| format!("{:016x}", own.cluster()));
    // The seconds since a request last had keys of several slots, which a shard would refuse.
    let crossed = engine
        .common()
        .gate
        .since_cross_slot()
        .map(|ago| ago.as_secs().to_string());
    line("cluster", &cluster.unwrap_or_default());
    line("group", &format!("{:016x}", node.group.value()));
    line("leads", &u8::from(engine.leads()));
    line("keys", &store.len());
    line("bytes", &store.used_memory());
    line(
        "node",
        &format!("{}@{}", node.id.value(), engine.settings().peer()),
    );
    line("crossed", &crossed.unwrap_or_default());
    if let Some(view) = store.view(None) {
        describe(&view, engine, &mut line);
        for (name, value) in node.sharding.troubles.borrow().fields() {
            line(name, &value);
        }
        #[cfg(feature = "trial")]
        line("held", &node.sharding.hold.reached.get());
    }

    encoder.spend(gate::SURVEY_STEPS);
    encoder.bulk(text.as_bytes());
}

/// Writes the fields that only a shard has.
fn describe(view: &View, engine: &dyn Replica, line: &mut dyn FnMut(&str, &dyn Display)) {
    let shard = engine.store().shard();
    let state = if shard.is_some_and(Shard::is_removed) {
        "removed"
    } else if gate::is_recovering(engine) {
        "recovering"
    } else {
        "serving"
    };
    let parked = shard.into_iter().flat_map(Shard::parked);
    let parked = Vec::from_iter(parked.map(|(of, decision)| match decision {
        ShardChange::Take { .. } => (of, Phase::Given),
        _ => (of, Phase::Thawed),
    }));
    // `move` shows the move in progress, or else the first parked one.
    let outgoing = view
        .outgoing
        .or(parked.first().copied())
        .map(|(of, phase)| {
            let phase = match phase {
                Phase::Frozen => "frozen",
                Phase::Given => "given",
                Phase::Thawed => "thawed",
            };
            format!(
                "{} {phase} {} {}",
                of.number,
                of.target,
                format_range(of.slots)
            )
        });

    line("shard", &view.own.id);
    line("state", &state);
    line("slots", &format_ranges(owned_slots(view)));
    line(
        "planned",
        &format_ranges(view.plans.iter().map(|plan| plan.slots)),
    );
    line(
        "skipped",
        &format_ranges(view.skipped.iter().copied().map(Slots::one)),
    );
    line("paused", &u8::from(view.paused_until > engine.time().time));
    line("move", &outgoing.unwrap_or_default());
    line(
        "parked",
        &format_ranges(parked.iter().map(|(of, _)| of.slots)),
    );
    line("arriving", &view.incoming.len());
    // The arriving moves that their source has not decided yet, as `source=slots`.
    let copies = shard.into_iter().flat_map(Shard::undecided);
    let copies = copies.map(|of| format!("{}={}", of.source, format_range(of.slots)));
    line("copies", &Vec::from_iter(copies).join(" "));

    // One line for each shard of the cluster, including this one.
    let map = gate::map(engine);
    // An IPv6 address needs brackets before its port.
    let address = |node: &slots::Node| {
        if node.host.contains(':') {
            format!("[{}]:{}", node.host, node.port)
        } else {
            format!("{}:{}", node.host, node.port)
        }
    };
    let mut live: Vec<_> = view
        .peers
        .iter()
        .chain([&view.own])
        .filter(|peer| !peer.is_removed)
        .collect();
    live.sort_by_key(|peer| peer.id);
    for id in live.iter().map(|peer| peer.id) {
        let group = map.shards.get(&id).cloned().unwrap_or_default();
        let leader = group.owner().map(address).unwrap_or_default();
        let members = Vec::from_iter(group.nodes.iter().map(address)).join(",");
        let slots = format_ranges(
            view.runs
                .iter()
                .filter(|run| run.claim.owner == id)
                .map(|run| run.slots),
        );
        line(
            &format!("shard_{id}"),
            &format!("leader={leader} members={members} slots={slots}"),
        );
    }
}

/// Answers `SHARD SIZES`: for each slot with keys, its number, its key count and its bytes.
pub(super) fn sizes(store: &Store, encoder: &mut Encoder<'_>) {
    let used: Vec<_> = ALL_SLOTS
        .iter()
        .filter(|slot| store.slot_len(*slot) > 0)
        .collect();
    encoder.spend(gate::SURVEY_STEPS);
    encoder.array(3 * used.len());
    for slot in used {
        encoder.count(slot.into());
        encoder.count(store.slot_len(slot));
        encoder.count(store.slot_bytes(slot));
    }
}

/// The name, the help text and the value of each figure for `INFO` and the metrics. An unsharded
/// group has none.
pub(crate) fn figures(node: &Node, engine: &dyn Replica) -> Vec<(&'static str, &'static str, u64)> {
    let Some(view) = engine.store().view(None) else {
        return Vec::new();
    };
    let sharding = &node.sharding;

    let count = |slots: Slots| slots.count() as u64;
    let planned = view.plans.iter().map(|plan| count(plan.slots)).sum();
    let moving = view.outgoing.map_or(0, |(of, _)| count(of.slots));
    vec![
        ("id", "The number of this shard.", view.own.id.into()),
        (
            "recovering",
            "1 until a recovered shard has heard the others.",
            gate::is_recovering(engine).into(),
        ),
        ("slots", "Slots owned.", owned_slots(&view).map(count).sum()),
        ("slots_planned", "Slots that are to leave.", planned),
        ("slots_moving", "Slots of the batch in flight.", moving),
        (
            "moved_bytes_total",
            "Bytes moved.",
            sharding.moved_bytes.get(),
        ),
        ("thaws_total", "Batches given up.", sharding.thaws.get()),
        (
            "refusals_total",
            "Requests redirected or refused for their slot.",
            sharding.refusals.get(),
        ),
        (
            "lost_messages_total",
            "Messages that another shard may have missed.",
            sharding.lost_messages.get(),
        ),
    ]
}
