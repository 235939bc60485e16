//! Byzantine input for one honest node: packets that are mutated, delayed, replayed, invented or
//! sent under a false name.
//!
//! The node must not panic, and must keep its local invariants ([`own_law`](crate::own_law)).

use crate::clock::Moment;
use crate::crash::Finding;
use crate::decision::Decision;
use crate::disk::Fate;
use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::law::{Court, Judge, Law};
use crate::process::Process;
use crate::random::{Random, Stream};
use crate::storm::{Options, Storm};
use crate::story::{Lines, play_events};

/// The number of events in an episode.
pub const STEPS: u64 = 200;
/// The limit on packets recorded for mutation and replay.
const HEARD_MAX: usize = 1_000;
/// Boundary values for mutated bytes.
const BYTES: [u8; 6] = [0, 1, 0x7f, 0x80, 0xfe, 0xff];

/// Runs one episode: partway through a normal run, all peers of one node turn Byzantine.
pub fn episode<P: Process, J: Judge<P>>(seed: u64) -> Result<(), Box<Finding<P::Wish>>> {
    let options = Options {
        keeps_story: true,
        ..Options::default()
    };
    let mut storm = Storm::<P, (PacketRecorder, J)>::new(seed, options);
    while !storm.world.is_calm && !storm.is_over() {
        storm.step();
    }
    let heard = core::mem::take(&mut storm.world.judge.0.0);
    let mut chance = Random::new(seed, Stream::Network);
    let Some(mut story) = storm.into_story() else {
        return Ok(());
    };
    let is_calm = |line: &(Moment, Decision<P::Wish>)| matches!(line.1, Decision::Calm);
    let storm = story.lines.iter().position(is_calm).unwrap_or(0);
    let later = story.lines.split_off(chance.index(storm + 1));
    let group = story.group::<P>();
    let peers = ByzantinePeers {
        members: group.0,
        victim: chance.index(group.0),
        patience: P::patience(&group.1).as_micros(),
        heard,
    };
    let now = story.lines.last().map_or(0, |(at, _)| at.as_micros());
    let lies = peers.lie::<P>(now, later, &mut chance);
    story.lines.extend(lies);
    let Ok(world) = story.begin::<P, J>(group) else {
        return Ok(());
    };
    match play_events(world, &story.lines) {
        None => Ok(()),
        Some(breach) => {
            story.expect = Some(breach.law.into());
            Err(Box::new(Finding { breach, story }))
        }
    }
}

struct ByzantinePeers {
    members: usize,
    victim: usize,
    patience: u64,
    heard: Vec<(usize, usize, Vec<u8>)>,
}

impl ByzantinePeers {
    /// Generates the episode's events from time `at`. Client requests come from the rest of the
    /// original run.
    fn lie<P: Process>(
        &self,
        mut at: u64,
        later: Lines<P::Wish>,
        chance: &mut Random,
    ) -> Lines<P::Wish> {
        let me = self.victim;
        let mut wishes = later
            .into_iter()
            .filter_map(|(_, decision)| match decision {
                Decision::Ask(_, wish) => Some(Decision::Ask(me, wish)),
                _ => None,
            });
        let others = (0..self.members).filter(|other| *other != me);
        // Crash the Byzantine nodes, so that checkers see only the honest one.
        let mut lies: Vec<Decision<P::Wish>> =
            others.map(|other| Decision::Crash(other, 0)).collect();
        lies.push(Decision::Start(me));
        let mut lines: Lines<P::Wish> = Vec::new();
        for _ in 0..STEPS {
            match chance.below(20) {
                0 => lies.extend([Decision::Crash(me, chance.index(3)), Decision::Start(me)]),
                1 => lies.push(Decision::Written(me, chance.below(3) as u8, Fate::Failed)),
                2..5 => lies.push(Decision::Written(me, chance.below(3) as u8, Fate::Stored)),
                5..8 => lies.push(Decision::Wake(me)),
                8 => lies.extend(wishes.next()),
                _ => lies.extend(self.packet::<P>(chance)),
            }
            at += chance.pick(&[0, 0, 100, self.patience / 4, self.patience]);
            let now = Moment::from_micros(at);
            lines.extend(lies.drain(..).map(|decision| (now, decision)));
        }
        lines
    }

    fn packet<P: Process>(&self, chance: &mut Random) -> Option<Decision<P::Wish>> {
        let anybody = chance.index(self.members);
        if chance.chance(100)
            && let Some(packet) = P::invent(chance)
        {
            return Some(Decision::Lie(anybody, self.victim, packet));
        }
        let heard = self.heard.get(chance.index(self.heard.len()))?;
        let (from, _, mut bytes) = heard.clone();
        for _ in 0..chance.below(4) {
            let place = chance.index(bytes.len());
            let near = bytes.get(place).copied()?;
            let bent = match chance.below(3) {
                0 => chance.pick(&BYTES),
                1 => near ^ 1 << chance.below(8),
                _ => near.wrapping_add(chance.pick(&[1, 0xff])),
            };
            bytes[place] = bent;
        }
        match chance.below(20) {
            0 => bytes.truncate(chance.index(bytes.len())),
            1 => bytes.push(chance.pick(&BYTES)),
            _ => {}
        }
        let from = if chance.chance(100) { anybody } else { from };
        Some(Decision::Lie(from, self.victim, bytes))
    }
}

/// A checker that only records the packets sent.
#[derive(Clone, Default)]
struct PacketRecorder(Vec<(usize, usize, Vec<u8>)>);

impl<P: Process> Judge<P> for PacketRecorder {
    fn laws() -> Vec<Law> {
        Vec::new()
    }

    fn look(&mut self, _: &Group<'_, P>, event: &Event<'_, P>, _: &mut Court) {
        if let Event::Sent(from, to, bytes) = event
            && self.0.len() < HEARD_MAX
        {
            self.0.push((*from, *to, bytes.to_vec()));
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}
