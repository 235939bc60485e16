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
const RECORDED_MAX: usize = 1_000;
/// Boundary values for mutated bytes.
const BYTES: [u8; 6] = [0, 1, 0x7f, 0x80, 0xfe, 0xff];

/// Runs one episode: partway through a normal run, all peers of one node turn Byzantine.
pub fn episode<P: Process, J: Judge<P>>(seed: u64) -> Result<(), Box<Finding<P::Wish>>> {
    // Run the fault phase of a normal simulation, to record its trace and its packets.
    let options = Options {
        keeps_story: true,
        ..Options::default()
    };
    let mut storm = Storm::<P, (PacketRecorder, J)>::new(seed, options);
    while !storm.world.is_calm && !storm.is_over() {
        storm.step();
    }
    let recorded = core::mem::take(&mut storm.world.judge.0.0);
    let mut rng = Random::new(seed, Stream::Network);
    let Some(mut story) = storm.into_story() else {
        return Ok(());
    };

    // Cut the trace at a random point before the recovery phase.
    let is_calm = |line: &(Moment, Decision<P::Wish>)| matches!(line.1, Decision::Calm);
    let recovery_start = story.lines.iter().position(is_calm).unwrap_or(0);
    let later = story.lines.split_off(rng.index(recovery_start + 1));

    let group = story.group::<P>();
    let peers = ByzantinePeers {
        members: group.0,
        victim: rng.index(group.0),
        timeout: P::patience(&group.1).as_micros(),
        recorded,
    };
    let now = story.lines.last().map_or(0, |(at, _)| at.as_micros());
    let forged = peers.generate_events::<P>(now, later, &mut rng);
    story.lines.extend(forged);

    // With forged packets in the trace, `begin` enforces only the local invariants.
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

/// Generates the input of the one honest node.
struct ByzantinePeers {
    members: usize,
    /// The honest node.
    victim: usize,
    /// The nodes' retry timeout, in microseconds.
    timeout: u64,
    /// The sender, receiver and bytes of the packets of the original run.
    recorded: Vec<(usize, usize, Vec<u8>)>,
}

impl ByzantinePeers {
    /// Generates the episode's events from time `at`. Client requests come from the rest of the
    /// original run.
    fn generate_events<P: Process>(
        &self,
        mut at: u64,
        later: Lines<P::Wish>,
        rng: &mut Random,
    ) -> Lines<P::Wish> {
        let me = self.victim;
        let mut requests = later
            .into_iter()
            .filter_map(|(_, decision)| match decision {
                Decision::Ask(_, request) => Some(Decision::Ask(me, request)),
                _ => None,
            });

        let others = (0..self.members).filter(|other| *other != me);
        // Crash the Byzantine nodes, so that checkers see only the honest one.
        let mut decisions: Vec<Decision<P::Wish>> =
            others.map(|other| Decision::Crash(other, 0)).collect();
        decisions.push(Decision::Start(me));

        let mut lines: Lines<P::Wish> = Vec::new();
        for _ in 0..STEPS {
            // Ordinary events are mixed in, so that the node reaches more states.
            match rng.below(20) {
                0 => decisions.extend([Decision::Crash(me, rng.index(3)), Decision::Start(me)]),
                1 => decisions.push(Decision::Written(me, rng.below(3) as u8, Fate::Failed)),
                2..5 => decisions.push(Decision::Written(me, rng.below(3) as u8, Fate::Stored)),
                5..8 => decisions.push(Decision::Wake(me)),
                8 => decisions.extend(requests.next()),
                _ => decisions.extend(self.forge_packet::<P>(rng)),
            }
            at += rng.pick(&[0, 0, 100, self.timeout / 4, self.timeout]);
            let now = Moment::from_micros(at);
            lines.extend(decisions.drain(..).map(|decision| (now, decision)));
        }
        lines
    }

    /// Forges a packet for the honest node: an invented one, or a recorded one with some mutations.
    fn forge_packet<P: Process>(&self, rng: &mut Random) -> Option<Decision<P::Wish>> {
        let any_sender = rng.index(self.members);
        if rng.chance(100)
            && let Some(packet) = P::invent(rng)
        {
            return Some(Decision::Lie(any_sender, self.victim, packet));
        }

        // Change up to three bytes: to a boundary value, by one bit, or by one up or down.
        let recorded = self.recorded.get(rng.index(self.recorded.len()))?;
        let (from, _, mut bytes) = recorded.clone();
        for _ in 0..rng.below(4) {
            let index = rng.index(bytes.len());
            let original = bytes.get(index).copied()?;
            let mutated = match rng.below(3) {
                0 => rng.pick(&BYTES),
                1 => original ^ (1 << rng.below(8)),
                _ => original.wrapping_add(rng.pick(&[1, 0xff])),
            };
            bytes[index] = mutated;
        }

        // Sometimes change the length or the sender too.
        match rng.below(20) {
            0 => bytes.truncate(rng.index(bytes.len())),
            1 => bytes.push(rng.pick(&BYTES)),
            _ => {}
        }
        let from = if rng.chance(100) { any_sender } else { from };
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
            && self.0.len() < RECORDED_MAX
        {
            self.0.push((*from, *to, bytes.to_vec()));
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}
