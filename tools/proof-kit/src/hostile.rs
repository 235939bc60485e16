//! Byzantine input for one honest node: packets that are mutated, delayed, replayed, invented or
//! sent under a false name.
//!
//! The node must not panic, and must keep its local invariants ([`own_law`](crate::own_law)).
//!
//! An *episode* is one such test, run by the subcommand `byzantine`. It takes the beginning of a
//! normal simulation's trace, appends forged input for one node, and replays the result. A forged
//! packet is a `Decision::Lie`.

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
const BOUNDARY_BYTES: [u8; 6] = [0, 1, 0x7f, 0x80, 0xfe, 0xff];

/// Runs one episode: partway through a normal run, all peers of one node turn Byzantine. Returns
/// the violation and its trace as an error, if there is one.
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
    let recorded = core::mem::take(&mut storm.world.judge.0.packets);
    let mut rng = Random::new(seed, Stream::Network);
    let Some(mut story) = storm.into_story() else {
        return Ok(());
    };

    // Cut the trace at a random point before the recovery phase.
    let is_calm = |line: &(Moment, Decision<P::Wish>)| matches!(line.1, Decision::Calm);
    let recovery_start = story.lines.iter().position(is_calm).unwrap_or(0);
    let later = story.lines.split_off(rng.index(recovery_start + 1));

    // The cluster is a pair of its size and its parameters.
    let cluster = story.group::<P>();
    let peers = ByzantinePeers {
        members: cluster.0,
        victim: rng.index(cluster.0),
        timeout: P::patience(&cluster.1).as_micros(),
        recorded,
    };
    let now = story.lines.last().map_or(0, |(at, _)| at.as_micros());
    let forged = peers.generate_events::<P>(now, later, &mut rng);
    story.lines.extend(forged);

    // With forged packets in the trace, `begin` enforces only the local invariants.
    let Ok(world) = story.begin::<P, J>(cluster) else {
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
    /// The number of nodes, including the honest one.
    members: usize,
    /// The honest node.
    victim: usize,
    /// The nodes' retry timeout, in microseconds.
    timeout: u64,
    /// The sender, receiver and bytes of the packets of the original run.
    recorded: Vec<(usize, usize, Vec<u8>)>,
}

impl ByzantinePeers {
    /// Generates the episode's events, starting at `at` microseconds. Client requests are taken
    /// from `later`, which is the rest of the original run.
    fn generate_events<P: Process>(
        &self,
        mut at: u64,
        later: Lines<P::Wish>,
        rng: &mut Random,
    ) -> Lines<P::Wish> {
        let victim = self.victim;
        let mut requests = later
            .into_iter()
            .filter_map(|(_, decision)| match decision {
                Decision::Ask(_, request) => Some(Decision::Ask(victim, request)),
                _ => None,
            });

        let others = (0..self.members).filter(|other| *other != victim);
        // Crash the Byzantine nodes, so that checkers see only the honest one.
        let mut decisions: Vec<Decision<P::Wish>> =
            others.map(|other| Decision::Crash(other, 0)).collect();
        decisions.push(Decision::Start(victim));

        let mut lines: Lines<P::Wish> = Vec::new();
        for _ in 0..STEPS {
            // Ordinary events are mixed in, so that the node reaches more states: a restart with up
            // to two pending writes kept, the end of a write to one of the first three files, a
            // timer, or a client request. The other 11 in 20 events are forged packets.
            match rng.below(20) {
                0 => decisions.extend([
                    Decision::Crash(victim, rng.index(3)),
                    Decision::Start(victim),
                ]),
                1 => decisions.push(Decision::Written(victim, rng.below(3) as u8, Fate::Failed)),
                2..5 => decisions.push(Decision::Written(victim, rng.below(3) as u8, Fate::Stored)),
                5..8 => decisions.push(Decision::Wake(victim)),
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
        // Probabilities are in thousandths, so this tries to invent one packet in ten.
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
                0 => rng.pick(&BOUNDARY_BYTES),
                1 => original ^ (1 << rng.below(8)),
                _ => original.wrapping_add(rng.pick(&[1, 0xff])),
            };
            bytes[index] = mutated;
        }

        // Sometimes change the length or the sender too.
        match rng.below(20) {
            0 => bytes.truncate(rng.index(bytes.len())),
            1 => bytes.push(rng.pick(&BOUNDARY_BYTES)),
            _ => {}
        }
        let from = if rng.chance(100) { any_sender } else { from };
        Some(Decision::Lie(from, self.victim, bytes))
    }
}

/// A checker that only records the packets sent.
#[derive(Clone, Default)]
struct PacketRecorder {
    /// The sender, receiver and bytes of each packet.
    packets: Vec<(usize, usize, Vec<u8>)>,
}

impl<P: Process> Judge<P> for PacketRecorder {
    fn laws() -> Vec<Law> {
        Vec::new()
    }

    fn look(&mut self, _: &Group<'_, P>, event: &Event<'_, P>, _: &mut Court) {
        if let Event::Sent(from, to, bytes) = event
            && self.packets.len() < RECORDED_MAX
        {
            self.packets.push((*from, *to, bytes.to_vec()));
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}
