//! What determines a run: the protocol, the node count, the seed and the visitor's timed actions.
//!
//! `5.7` is a group of five with seed 7. In `5.7~8000x1~9500w~20000s1` node 1 crashes after 800 ms,
//! a client writes 150 ms later, and node 1 starts again. Times are tenths of a millisecond.

use core::fmt;
use core::ops::RangeInclusive;
use std::rc::Rc;

use crate::action::{Deed, NODES_MAX};
use crate::film::Trace;
use crate::play::TICKS_MAX;

/// The most actions of a run. Going back replays all of them.
pub(crate) const DEEDS_MAX: usize = 5_000;
/// How much of a part that cannot be read is quoted, in characters.
const QUOTED_MAX: usize = 24;

/// What the nodes of a group run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Kind {
    /// `raft-core`.
    #[default]
    Raft,
    /// `raft-core`, over links whose frames hold one command.
    Narrow,
    /// `paxos-core`.
    Paxos,
    /// No live protocol: a simulator scenario is played back.
    Told,
}

impl Kind {
    /// Every kind, with its prefix in a link.
    const ALL: [(&'static str, Kind); 4] = [
        ("t", Kind::Told),
        ("p", Kind::Paxos),
        ("n", Kind::Narrow),
        // The empty prefix matches every link, so it comes last.
        ("", Kind::Raft),
    ];

    /// The node counts of a live group.
    pub(crate) fn sizes(self) -> RangeInclusive<usize> {
        match self {
            // The members of a larger group do not fit into a narrow frame.
            Kind::Narrow => 3..=5,
            Kind::Raft | Kind::Paxos | Kind::Told => 3..=NODES_MAX,
        }
    }
}

/// A scenario: everything that determines a run.
#[derive(Clone, Debug)]
pub(crate) struct Story {
    pub(crate) kind: Kind,
    pub(crate) nodes: usize,
    /// The seed of all random choices.
    pub(crate) seed: u64,
    /// The actions, with their times in tenths of a millisecond.
    pub(crate) deeds: Vec<(u64, Deed)>,
    /// The trace of [`Kind::Told`], and otherwise an empty one.
    pub(crate) trace: Rc<Trace>,
}

impl Default for Story {
    fn default() -> Self {
        Story {
            kind: Kind::Raft,
            nodes: 5,
            seed: 7,
            deeds: Vec::new(),
            trace: Rc::default(),
        }
    }
}

impl Story {
    /// Reads a story whole, or says which part cannot be read.
    pub(crate) fn parse(text: &str) -> Result<Story, String> {
        let strip = |(letter, kind)| Some((kind, text.strip_prefix(letter)?));
        let (kind, rest) = Kind::ALL.into_iter().find_map(strip).unwrap_or_default();
        if kind == Kind::Told {
            return Story::of_trace(rest);
        }
        let mut parts = rest.split('~');
        let head = parts.next().unwrap_or_default();
        let (nodes, seed) = group(head, kind)
            .ok_or_else(|| format!("{} is not a node count and a seed", quoted(head)))?;
        let deed = |part| {
            timed_deed(part, nodes)
                .ok_or_else(|| format!("{} is not an action of {nodes} nodes", quoted(part)))
        };
        let deeds: Vec<_> = parts.map(deed).collect::<Result<_, _>>()?;
        if !deeds.is_sorted_by_key(|(at, _)| *at) {
            return Err("its actions are not in the order of their times".into());
        }
        if deeds.len() > DEEDS_MAX {
            return Err(format!("it has more than {DEEDS_MAX} actions"));
        }
        Ok(Story {
            kind,
            nodes,
            seed,
            deeds,
            trace: Rc::default(),
        })
    }

    /// The playback of a simulator trace, or why there is none.
    pub(crate) fn of_trace(text: &str) -> Result<Story, String> {
        let trace = Trace::read(text)?;
        Ok(Story {
            kind: Kind::Told,
            nodes: trace.hosts,
            trace: Rc::new(trace),
            ..Story::default()
        })
    }

    /// Why this group cannot perform an action after the `earlier` ones.
    pub(crate) fn obstacle(&self, earlier: &[(u64, Deed)], deed: Deed) -> Option<String> {
        let is_off = |node| {
            let mut deeds = earlier.iter().map(|(_, deed)| *deed);
            let switch = deeds.rfind(|it| [Deed::Crash(node), Deed::Start(node)].contains(it));
            switch == Some(Deed::Crash(node))
        };
        let all = (1 << self.nodes) - 1;
        match (self.kind, deed) {
            (Kind::Told, _) => Some("a trace can only be watched".into()),
            (Kind::Paxos, Deed::Clock(_)) => Some("Paxos has no clock jumps here".into()),
            (Kind::Paxos, Deed::Snapshot(_)) => Some("Paxos takes no snapshots on request".into()),
            (Kind::Paxos, Deed::Break(_)) => Some("Paxos has no injected bugs here".into()),
            (Kind::Paxos, Deed::Remove(_) | Deed::Admit(_)) => {
                Some("Paxos has no membership changes here".into())
            }
            (_, Deed::Pause(node)) if is_off(node) => {
                Some(format!("node {} cannot freeze while it is off", node + 1))
            }
            (_, Deed::Split(side)) if side & all == 0 || side & all == all => {
                Some("a partition needs nodes on both sides".into())
            }
            _ if Deed::parse(&deed.to_string(), self.nodes).is_none() => {
                Some(format!("the group has only {} nodes", self.nodes))
            }
            _ => None,
        }
    }

    /// Removes the actions that this group cannot perform. Returns a sentence if there were any.
    pub(crate) fn drop_impossible(&mut self) -> Option<String> {
        let (mut kept, mut causes) = (Vec::new(), Vec::new());
        for (at, deed) in self.deeds.iter().copied() {
            match self.obstacle(&kept, deed) {
                None => kept.push((at, deed)),
                Some(cause) if causes.contains(&cause) => {}
                Some(cause) => causes.push(cause),
            }
        }
        let dropped = match self.deeds.len() - kept.len() {
            0 => return None,
            1 => "one action is".into(),
            count => format!("{count} actions are"),
        };
        self.deeds = kept;
        let causes = causes.join("; ");
        Some(format!(
            "This is another run, as {dropped} left out: {causes}."
        ))
    }
}

/// Reads `5.7`.
fn group(text: &str, kind: Kind) -> Option<(usize, u64)> {
    let (nodes, seed) = text.split_once('.')?;
    let nodes = nodes.parse().ok().filter(|it| kind.sizes().contains(it))?;
    Some((nodes, seed.parse().ok()?))
}

/// Reads `8000x1`.
fn timed_deed(text: &str, nodes: usize) -> Option<(u64, Deed)> {
    let (time, deed) = text.split_at(text.find(|char: char| !char.is_ascii_digit())?);
    let time = time.parse().ok().filter(|time| *time <= TICKS_MAX)?;
    Some((time, Deed::parse(deed, nodes)?))
}

fn quoted(part: &str) -> String {
    let start: String = part.chars().take(QUOTED_MAX).collect();
    format!("\u{201c}{start}\u{201d}")
}

impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letter = Kind::ALL.iter().find(|(_, kind)| *kind == self.kind);
        let letter = letter.map_or("", |(letter, _)| letter);
        if self.kind == Kind::Told {
            return write!(f, "{letter}{}", self.trace.text);
        }
        write!(f, "{letter}{}.{}", self.nodes, self.seed)?;
        for (time, deed) in &self.deeds {
            write!(f, "~{time}{deed}")?;
        }
        Ok(())
    }
}
