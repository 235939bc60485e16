//! The JSON sent to the page. It is simple enough to be serialized by hand.

use crate::Play;
use crate::group::Flight;
use crate::play::Fate;
use crate::scenario::Kind;
use crate::situations::SITUATIONS;
use crate::version;

/// The maximum numbers of log entries, client requests and sentences shown.
const ENTRIES: usize = 24;
const WISHES: usize = 12;
const NEWS: usize = 8;
/// How long a message on a cut link stays visible.
const DIES: u64 = 60;
/// No message is in flight for longer than a node can be paused.
const FLIGHT_MAX: u64 = 6_000;

/// Writes into a string, which does not fail.
macro_rules! put {
    ($out:expr, $($words:tt)*) => {{
        use std::fmt::Write as _;
        let _ = write!($out, $($words)*);
    }};
}
pub(crate) use put;

pub(crate) fn text(out: &mut String, words: &str) {
    out.push('"');
    for char in words.chars() {
        match char {
            '"' | '\\' => out.extend(['\\', char]),
            '\n' => out.push_str("\\n"),
            char if char < ' ' => out.push(' '),
            char => out.push(char),
        }
    }
    out.push('"');
}

pub(crate) fn list<T>(
    out: &mut String,
    items: impl IntoIterator<Item = T>,
    mut one: impl FnMut(&mut String, T),
) {
    out.push('[');
    for (place, item) in items.into_iter().enumerate() {
        if place > 0 {
            out.push(',');
        }
        one(out, item);
    }
    out.push(']');
}

/// The situation now.
pub(crate) fn state(play: &Play, out: &mut String) {
    let (group, now) = (&play.group, play.now);
    put!(out, "{{\"now\":{now},\"story\":");
    text(out, &play.story.to_string());
    let version = version::of(play.story.kind);
    let is_paxos = play.story.kind == Kind::Paxos;
    put!(
        out,
        ",\"version\":\"{version}\",\"foreign\":{}",
        play.is_foreign
    );
    put!(out, ",\"paxos\":{is_paxos},\"nodes\":");
    list(out, 0..play.story.nodes, |out, at| node(play, at, out));
    out.push_str(",\"cuts\":");
    let nodes = play.story.nodes;
    let pairs = (0..nodes).flat_map(|a| (a + 1..nodes).map(move |b| (a, b)));
    let cuts = pairs.filter(|(a, b)| !group.reaches(*a, *b));
    list(out, cuts, |out, (a, b)| put!(out, "[{a},{b}]"));
    out.push_str(",\"flights\":");
    let flights = &play.flights;
    let recent = flights.partition_point(|flight| flight.sent + FLIGHT_MAX < now);
    let is_seen = |flight: &&Flight| flight.arrives.unwrap_or(flight.sent + DIES) > now;
    let under_way = flights[recent..].iter().filter(is_seen);
    list(out, under_way, |out, flight| self::flight(flight, out));
    out.push_str(",\"wishes\":");
    let skipped = play.wishes.len().saturating_sub(WISHES);
    list(out, &play.wishes[skipped..], |out, wish| {
        let (fate, after, seen) = match &wish.fate {
            Fate::Refused => ("refused", 0, ""),
            Fate::Waits(_) | Fate::Asked(_) => ("waits", now - wish.at, ""),
            Fate::Committed(_, after) => ("committed", *after, ""),
            Fate::Lost => ("lost", 0, ""),
            Fate::Saw(seen, after) => ("saw", *after, seen.as_str()),
        };
        put!(out, "[\"{}\",\"{fate}\",{after},\"{seen}\"]", wish.label);
    });
    let end = group.end().unwrap_or(0);
    put!(out, ",\"film\":{},\"end\":{end}", group.end().is_some());
    put!(out, ",\"steady\":{}", play.steady.is_some());
    put!(out, ",\"sabotage\":{}", play.broken);
    put!(out, ",\"told\":{},\"news\":", play.news.len());
    let skipped = play.news.len().saturating_sub(NEWS);
    list(out, &play.news[skipped..], |out, (at, words)| {
        put!(out, "[{at},");
        text(out, words);
        out.push(']');
    });
    put!(out, ",\"judged\":{},\"broken\":", group.judged());
    match &play.ended {
        Some(broken) => text(out, &broken.what),
        None => out.push_str("null"),
    }
    out.push('}');
}

fn node(play: &Play, node: usize, out: &mut String) {
    let group = &play.group;
    let (_, look) = play.lanes[node].last().copied().unwrap_or_default();
    put!(out, "{{\"role\":{},\"term\":{}", look.role as u8, look.term);
    let is_member = play.members >> node & 1 == 1;
    put!(
        out,
        ",\"member\":{is_member},\"paused\":{}",
        group.is_paused(node)
    );
    let stored = group.stored(node);
    put!(out, ",\"stored\":{stored}");
    if let Some(view) = group.view(node) {
        let patience = view.deadline.map_or(0, |at| at.saturating_sub(play.now));
        put!(out, ",\"commit\":{},\"base\":{}", view.commit, view.base);
        put!(out, ",\"votes\":{},\"patience\":{patience}", view.votes);
    }
    let log = group.cells(node);
    let skipped = log.len().saturating_sub(ENTRIES);
    let first = log.get(skipped).map_or(stored + 1, |(index, _)| *index);
    put!(out, ",\"first\":{first},\"log\":");
    list(out, &log[skipped..], |out, (_, cell)| {
        put!(out, "[{},\"{}\"]", cell.term, cell.label);
    });
    out.push('}');
}

fn flight(flight: &Flight, out: &mut String) {
    let arrives = flight.arrives.map_or(-1, |at| at as i64);
    let (from, to, sent, kind) = (flight.from, flight.to, flight.sent, flight.kind);
    let is_refusal = u8::from(flight.is_refusal);
    put!(
        out,
        "[{from},{to},{sent},{arrives},\"{kind}\",{},{is_refusal}]",
        flight.term
    );
}

/// What happened between two moments: lanes, arrows, writes.
pub(crate) fn past(play: &Play, from: u64, to: u64, out: &mut String) {
    out.push_str("{\"lanes\":");
    list(out, &play.lanes, |out, lane| {
        let begin = lane.partition_point(|(at, _)| *at <= from);
        let seen = lane[begin.saturating_sub(1)..].iter();
        list(
            out,
            seen.take_while(|(at, _)| *at <= to),
            |out, (at, look)| {
                put!(out, "[{at},{},{}]", look.role as u8, look.term);
            },
        );
    });
    out.push_str(",\"arrows\":");
    let is_seen =
        |arrow: &&Flight| arrow.sent <= to && arrow.arrives.unwrap_or(arrow.sent + DIES) >= from;
    let arrows = play.arrows.iter().filter(is_seen);
    list(out, arrows, |out, arrow| flight(arrow, out));
    out.push_str(",\"writes\":");
    let seen = play.wishes.iter();
    let seen = seen.filter(|wish| (from..=to).contains(&wish.at) && !wish.label.is_empty());
    list(out, seen, |out, wish| {
        let node = wish.node.map_or(-1, |node| node as i64);
        put!(out, "[{},{node},\"{}\"]", wish.at, wish.label);
    });
    out.push('}');
}

/// A node at one moment: its causal past and future, and its latest event with its timestamps.
pub(crate) fn point(play: &Play, node: usize, time: u64, out: &mut String) {
    out.push_str("{\"cone\":");
    list(out, play.cone(node, time), |out, times| {
        list(out, times, |out, time| match time {
            Some(time) => put!(out, "{time}"),
            None => out.push_str("null"),
        });
    });
    out.push_str(",\"event\":");
    match play.latest_event(node, time) {
        Some(event) => {
            put!(out, "{{\"at\":{},\"lamport\":{}", event.at, event.lamport);
            put!(out, ",\"vector\":{:?},\"words\":", event.vector);
            text(out, &event.words);
            out.push('}');
        }
        None => out.push_str("null"),
    }
    out.push('}');
}

/// What the page offers to watch.
pub(crate) fn situations(out: &mut String) {
    list(out, &SITUATIONS, |out, situation| {
        out.push('[');
        text(out, situation.name);
        out.push(',');
        text(out, situation.about);
        out.push(']');
    });
}
