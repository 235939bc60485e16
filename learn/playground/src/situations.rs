//! The preset scenarios that the page offers.
//!
//! Each is a script that waits for conditions, such as two nodes being leader, instead of fixed
//! times. Seeds are tried in turn until the script succeeds, which yields an ordinary scenario. So
//! a preset still shows what its name says when the protocol's timing changes.

mod eight;

use crate::Play;
use crate::action::Deed;
use crate::group::{Place, Role};
use crate::play::Fate;
use crate::scenario::Story;

/// Seeds that are tried at most.
const SEEDS: u64 = 200;
/// A second.
const SECOND: u64 = 10_000;

/// Something to watch.
pub(crate) struct Situation {
    pub(crate) name: &'static str,
    /// What to look at.
    pub(crate) about: &'static str,
    /// How the link begins: what the nodes run, and how many there are.
    group: &'static str,
    /// What happens after 50 quiet milliseconds.
    plan: fn(&mut Play) -> Option<()>,
}

pub(crate) const SITUATIONS: [Situation; 11] = [
    Situation {
        name: "the leader dies",
        about: "How long until there is another one? The arcs are the nodes' election timeouts. The first node to time out asks for votes.",
        group: "5",
        plan: leader_dies,
    },
    Situation {
        name: "two leaders",
        about: "The network is partitioned, and both sides have a leader. Do both decide? Watch what becomes of each write.",
        group: "5",
        plan: two_leaders,
    },
    Situation {
        name: "figure 8",
        about: "When is an entry safe? Most disks have A, yet the next leader overwrites it: A is of an earlier term, so no leader had counted it as committed. (Figure 8 of the Raft paper.)",
        group: "n5",
        plan: eight::figure_8,
    },
    Situation {
        name: "a link is cut",
        about: "One node does not hear the leader, and all others do. Must the group care? It asks for votes in vain, and the leader stays.",
        group: "5",
        plan: link_is_cut,
    },
    Situation {
        name: "a clock jump",
        about: "A follower's clock jumps an hour ahead, then the leader's. Time may cost an election. Can it cost an entry?",
        group: "5",
        plan: clock_runs_away,
    },
    Situation {
        name: "a removed node",
        about: "It was cut off while it was removed, so it does not know. Can it disturb the others when it comes back?",
        group: "5",
        plan: removed_node,
    },
    Situation {
        name: "a frozen leader",
        about: "It resumes and still acts as leader. What makes it step down?",
        group: "5",
        plan: frozen_leader,
    },
    Situation {
        name: "a leadership transfer",
        about: "A leader that is to be switched off transfers leadership first. Compare the time without a leader with that after a crash.",
        group: "5",
        plan: planned_handover,
    },
    Situation {
        name: "a snapshot is sent",
        about: "While a node was off the leader dropped its old entries. The node gets a snapshot instead, and then the rest.",
        group: "3",
        plan: snapshot,
    },
    Situation {
        name: "a disk that forgets",
        about: "Raft rests on disks that keep what they stored. This one does not, and an invariant is violated. The page says which.",
        group: "3",
        plan: disk_forgets,
    },
    Situation {
        name: "the same with Paxos",
        about: "The leader dies, and the nodes run paxos-core. What differs? Its terms are called ballots, and no node copies a log.",
        group: "p5",
        plan: leader_dies,
    },
];

impl Situation {
    /// Searches for a scenario in which this situation occurs.
    pub(crate) fn story(&self) -> Option<Story> {
        (1..=SEEDS).find_map(|seed| {
            let mut play = Play::new(Story::parse(&format!("{}.{seed}", self.group)).ok()?);
            wait(&mut play, 500);
            (self.plan)(&mut play).map(|()| play.story)
        })
    }
}

/// Runs until the condition holds. Returns `None` if that takes more than `within` ticks.
fn until(play: &mut Play, within: u64, is_so: impl Fn(&Play) -> bool) -> Option<()> {
    let end = play.now + within;
    while !is_so(play) {
        if play.now >= end || play.ended.is_some() {
            return None;
        }
        play.go_to(play.now + 1);
    }
    Some(())
}

fn wait(play: &mut Play, ticks: u64) {
    play.go_to(play.now + ticks);
}

fn leads(play: &Play, node: usize) -> bool {
    play.group.look(node).role == Role::Leads
}

fn asks(play: &Play, node: usize) -> bool {
    play.group.look(node).role == Role::Asks
}

/// Another leader than this one comes.
fn another_leads(play: &mut Play, old: usize) -> Option<usize> {
    let other = |play: &Play| play.group.leader().filter(|leader| *leader != old);
    until(play, 2 * SECOND, |play| other(play).is_some())?;
    other(play)
}

/// The position of the latest write, while it is undecided.
fn place(play: &Play) -> Option<Place> {
    match play.wishes.last()?.fate {
        Fate::Waits(place) => Some(place),
        _ => None,
    }
}

/// How many disks have an entry.
fn copies(play: &Play, place: Place) -> usize {
    let nodes = 0..play.story.nodes;
    nodes
        .filter(|node| play.group.has_stored(*node, place))
        .count()
}

fn is_committed(play: &Play) -> bool {
    let last = play.wishes.last();
    last.is_some_and(|wish| matches!(wish.fate, Fate::Committed(..)))
}

/// A client writes at the leader and is told that it is done.
fn write(play: &mut Play) -> Option<()> {
    play.act(Deed::Write(None));
    until(play, SECOND, is_committed)
}

fn leader_dies(play: &mut Play) -> Option<()> {
    write(play)?;
    wait(play, 300);
    let old = play.group.leader()?;
    play.act(Deed::Crash(old));
    another_leads(play, old)?;
    wait(play, 300);
    write(play)?;
    wait(play, 500);
    play.act(Deed::Start(old));
    let last = play.group.stored(play.group.leader()?);
    until(play, SECOND, |play| play.group.stored(old) >= last)
}

fn two_leaders(play: &mut Play) -> Option<()> {
    write(play)?;
    let old = play.group.leader()?;
    let friend = (old + 1) % play.story.nodes;
    play.act(Deed::Split(1 << old | 1 << friend));
    wait(play, 300);
    play.act(Deed::Write(Some(old)));
    let lost = play.wishes.len() - 1;
    until(play, 2 * SECOND, |play| play.leaders == 2)?;
    let new = (0..play.story.nodes).find(|node| *node != old && leads(play, *node))?;
    wait(play, 50);
    play.act(Deed::Write(Some(old)));
    play.act(Deed::Write(Some(new)));
    // It has to last long enough to be seen.
    wait(play, 250);
    if !leads(play, old) {
        return None;
    }
    until(play, 400, is_committed)?;
    until(play, SECOND, |play| play.leaders == 1)?;
    wait(play, 300);
    play.act(Deed::Heal);
    until(play, SECOND, |play| play.wishes[lost].fate == Fate::Lost)
}

fn link_is_cut(play: &mut Play) -> Option<()> {
    let leader = play.group.leader()?;
    let deaf = (leader + 2) % play.story.nodes;
    play.act(Deed::Cut(leader, deaf));
    until(play, SECOND, |play| asks(play, deaf))?;
    wait(play, 2_000);
    write(play)?;
    wait(play, 2_000);
    play.act(Deed::Mend(leader, deaf));
    let last = play.group.stored(leader);
    until(play, SECOND, |play| play.group.stored(deaf) >= last)?;
    leads(play, leader).then_some(())
}

fn clock_runs_away(play: &mut Play) -> Option<()> {
    write(play)?;
    let leader = play.group.leader()?;
    let other = (leader + 1) % play.story.nodes;
    play.act(Deed::Clock(other));
    until(play, SECOND, |play| asks(play, other))?;
    wait(play, 3_000);
    if !leads(play, leader) {
        return None;
    }
    write(play)?;
    play.act(Deed::Clock(leader));
    wait(play, SECOND);
    write(play)
}

fn removed_node(play: &mut Play) -> Option<()> {
    let leader = play.group.leader()?;
    let out = (leader + 2) % play.story.nodes;
    play.act(Deed::Isolate(out));
    wait(play, 300);
    play.act(Deed::Remove(out));
    until(play, SECOND, |play| play.members >> out & 1 == 0)?;
    until(play, SECOND, |play| asks(play, out))?;
    wait(play, 500);
    play.act(Deed::Rejoin(out));
    wait(play, SECOND);
    write(play)?;
    leads(play, leader).then_some(())
}

fn frozen_leader(play: &mut Play) -> Option<()> {
    write(play)?;
    let old = play.group.leader()?;
    play.act(Deed::Pause(old));
    another_leads(play, old)?;
    if !play.group.is_paused(old) {
        return None;
    }
    write(play)?;
    until(play, SECOND, |play| !play.group.is_paused(old))?;
    until(play, SECOND, |play| !leads(play, old))?;
    wait(play, 300);
    write(play)
}

fn planned_handover(play: &mut Play) -> Option<()> {
    write(play)?;
    let old = play.group.leader()?;
    let heir = (old + 1) % play.story.nodes;
    play.act(Deed::Lead(heir));
    until(play, 1_000, |play| leads(play, heir))?;
    wait(play, 200);
    play.act(Deed::Crash(old));
    wait(play, 200);
    write(play)
}

fn snapshot(play: &mut Play) -> Option<()> {
    let leader = play.group.leader()?;
    let late = (leader + 1) % play.story.nodes;
    play.act(Deed::Crash(late));
    for _ in 0..4 {
        wait(play, 200);
        write(play)?;
    }
    play.act(Deed::Snapshot(leader));
    wait(play, 500);
    play.act(Deed::Start(late));
    let has_snapshot = |play: &Play| play.group.view(late).is_some_and(|view| view.base > 0);
    until(play, 2 * SECOND, has_snapshot)?;
    write(play)
}

fn disk_forgets(play: &mut Play) -> Option<()> {
    let leader = play.group.leader()?;
    let forgets = (leader + 1) % play.story.nodes;
    play.act(Deed::Break(2));
    write(play)?;
    wait(play, 300);
    play.act(Deed::Crash(forgets));
    wait(play, 1_000);
    play.act(Deed::Start(forgets));
    until(play, 2 * SECOND, |play| play.ended.is_some())
}

#[cfg(test)]
mod tests;
