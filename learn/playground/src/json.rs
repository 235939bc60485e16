//! The JSON sent to the page. It is simple enough to be serialized by hand.

use std::fmt::Display;

use crate::Play;
use crate::export::Export;
use crate::group::Flight;
use crate::play::Fate;
use crate::scenario::Kind;
use crate::situations::SITUATIONS;

/// The maximum numbers of log entries, client requests and sentences shown.
const ENTRIES: usize = 24;
const WISHES: usize = 12;
const NEWS: usize = 8;
/// How long a message on a cut link stays visible.
const DIES: u64 = 60;
/// No message is in flight for longer than a node can be paused.
const FLIGHT_MAX: u64 = 6_000;
/// How long a story goes on after its last action.
const AFTERMATH: u64 = 5_000;

/// An object's fields, in the order in which they were added.
#[derive(Default)]
pub(crate) struct Object(Vec<String>);

impl Object {
    /// Adds a field whose value is JSON already.
    pub(crate) fn with(mut self, name: &str, value: impl Display) -> Self {
        self.0.push(format!("\"{name}\":{value}"));
        self
    }

    pub(crate) fn end(self) -> String {
        format!("{{{}}}", self.0.join(","))
    }
}

pub(crate) fn text(words: &str) -> String {
    let words = words.replace('\\', "\\\\").replace('"', "\\\"");
    let words = words.replace('\n', "\\n").replace(|char| char < ' ', " ");
    format!("\"{words}\"")
}

pub(crate) fn list<T>(items: impl IntoIterator<Item = T>, one: impl Fn(T) -> String) -> String {
    format!("[{}]", Vec::from_iter(items.into_iter().map(one)).join(","))
}

fn or_null(value: Option<impl Display>) -> String {
    value.map_or("null".into(), |value| value.to_string())
}

fn last<T>(items: &[T], count: usize) -> &[T] {
    &items[items.len().saturating_sub(count)..]
}

/// The step that a trace shows at a tick. A live run has times instead.
fn step(play: &Play, tick: u64) -> String {
    or_null((play.story.kind == Kind::Told).then(|| play.story.trace.step_at(tick)))
}

/// The situation now.
pub(crate) fn state(play: &Play) -> String {
    let (group, now, nodes) = (&play.group, play.now, play.story.nodes);
    let links = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    let cuts = links.filter(|(from, to)| !group.reaches(*from, *to));
    let last_deed = play.story.deeds.last().map(|(at, _)| at + AFTERMATH);
    let flights = &play.flights;
    let recent = flights.partition_point(|flight| flight.sent + FLIGHT_MAX < now);
    let under_way = flights[recent..].iter().filter(|it| end_of(it) > now);
    let wishes = list(last(&play.wishes, WISHES), |wish| {
        let (fate, after, seen) = match &wish.fate {
            Fate::Refused => ("refused", 0, ""),
            Fate::Waits(_) if wish.is_remarked => ("undecided", now - wish.at, ""),
            Fate::Waits(_) | Fate::Asked(_) => ("waits", now - wish.at, ""),
            Fate::Committed(_, after) => ("committed", *after, ""),
            Fate::Lost => ("lost", 0, ""),
            Fate::Saw(seen, after) => ("saw", *after, seen.as_str()),
        };
        format!("[\"{}\",\"{fate}\",{after},\"{seen}\"]", wish.label)
    });
    let news = list(last(&play.news, NEWS), |(at, words)| {
        format!("[{at},{},{}]", text(words), step(play, *at))
    });
    let broken = play.ended.as_ref().map(|broken| text(&broken.what));
    Object::default()
        .with("now", now)
        .with("step", step(play, now))
        .with("notice", text(&play.notices.join(" ")))
        .with("paxos", play.story.kind == Kind::Paxos)
        .with("seed", text(&play.story.seed.to_string()))
        .with("later", play.story.deeds.len() - play.performed().len())
        .with("nodes", list(0..nodes, |at| node(play, at)))
        .with("cuts", list(cuts, |(a, b)| format!("[{a},{b}]")))
        .with("flights", list(under_way, flight))
        .with("wishes", wishes)
        .with("film", group.end().is_some())
        .with("end", group.end().or(last_deed).unwrap_or(0))
        .with("split", text(&play.split_or_heal().to_string()))
        .with("steady", play.steady.is_some())
        .with("sabotage", play.broken)
        .with("told", play.news.len())
        .with("news", news)
        .with("judged", group.judged())
        .with("broken", or_null(broken))
        .end()
}

fn node(play: &Play, node: usize) -> String {
    let group = &play.group;
    let (_, look) = play.lanes[node].last().copied().unwrap_or_default();
    let stored = group.stored(node);
    let mut object = Object::default()
        .with("role", look.role as u8)
        .with("term", look.term)
        .with("member", play.members >> node & 1 == 1)
        .with("paused", group.is_paused(node))
        .with("stored", stored);
    if let Some(view) = group.view(node) {
        object = object
            .with("commit", view.commit)
            .with("base", view.base)
            .with("votes", view.votes)
            .with(
                "patience",
                view.deadline.map_or(0, |at| at.saturating_sub(play.now)),
            );
    }
    let log = group.cells(node);
    let log = last(&log, ENTRIES);
    let cells = list(log, |(_, cell)| {
        format!("[{},\"{}\"]", cell.term, cell.label)
    });
    object
        .with("first", log.first().map_or(stored + 1, |(index, _)| *index))
        .with("log", cells)
        .end()
}

/// Until when a message is visible.
fn end_of(flight: &Flight) -> u64 {
    flight.arrives.unwrap_or(flight.sent + DIES)
}

fn flight(flight: &Flight) -> String {
    let Flight {
        from,
        to,
        sent,
        kind,
        term,
        ..
    } = flight;
    let arrives = flight.arrives.map_or(-1, |at| at as i64);
    let is_refusal = u8::from(flight.is_refusal);
    format!("[{from},{to},{sent},{arrives},\"{kind}\",{term},{is_refusal}]")
}

/// What happened between two moments: lanes, arrows, writes.
pub(crate) fn past(play: &Play, from: u64, to: u64) -> String {
    let lanes = list(&play.lanes, |lane| {
        let begin = lane.partition_point(|(at, _)| *at <= from);
        let seen = lane[begin.saturating_sub(1)..].iter();
        list(seen.take_while(|(at, _)| *at <= to), |(at, look)| {
            format!("[{at},{},{}]", look.role as u8, look.term)
        })
    });
    let arrows = play
        .arrows
        .iter()
        .filter(|it| it.sent <= to && end_of(it) >= from);
    let seen = play.wishes.iter();
    let seen = seen.filter(|wish| (from..=to).contains(&wish.at) && !wish.label.is_empty());
    let writes = list(seen, |wish| {
        let node = wish.node.map_or(-1, |node| node as i64);
        format!("[{},{node},\"{}\"]", wish.at, wish.label)
    });
    Object::default()
        .with("lanes", lanes)
        .with("arrows", list(arrows, flight))
        .with("writes", writes)
        .end()
}

/// A node at one moment: its causal past and future, and its latest event with its timestamps.
pub(crate) fn point(play: &Play, node: usize, time: u64) -> String {
    let event = play.latest_event(node, time).map(|event| {
        Object::default()
            .with("at", event.at)
            .with("step", step(play, event.at))
            .with("lamport", event.lamport)
            .with("vector", format!("{:?}", event.vector))
            .with("words", text(&event.words))
            .end()
    });
    Object::default()
        .with(
            "cone",
            list(play.cone(node, time), |times| list(times, or_null)),
        )
        .with("event", or_null(event))
        .end()
}

/// A trace, and what it cannot hold.
pub(crate) fn export(export: &Export) -> String {
    Object::default()
        .with("text", text(&export.text))
        .with("lacks", text(&export.lacks.join(" ")))
        .end()
}

/// What the page offers to watch.
pub(crate) fn situations() -> String {
    list(&SITUATIONS, |it| list([it.name, it.about], text))
}
