//! Three miners under proof-kit. They store nothing, and fetch the chain after a restart.

use std::collections::BTreeMap;

use chains::Hash;
use chains::work::{Config, Header, Node};
use proof_kit::*;

use crate::gossip::{self, EVENTS, Follower, Gossip, NODES, Packet, Ticks};

#[derive(Clone)]
struct Miner {
    node: Node<128>,
    gossip: Gossip<Header>,
    follower: Follower,
    follows_longest: bool,
}

impl Miner {
    fn head(&self) -> Hash {
        let longest = self.gossip.items.iter().rev().max_by_key(|it| it.height);
        longest
            .filter(|_| self.follows_longest)
            .map_or(self.node.head().hash, Header::hash)
    }
}

impl Process for Miner {
    type Plan = Config;
    type Wish = u64;
    /// An accepted header, and the head after it.
    type Fact = (Header, Hash);

    fn plan(random: &mut Random) -> (usize, Config) {
        let period_blocks = random.pick(&[1, 2, 4]);
        (
            NODES,
            Config {
                chain: 1,
                difficulty: 16,
                period_blocks,
                period_seconds: period_blocks,
                skew_seconds: 2,
                depth: 60,
            },
        )
    }

    fn foreign_plan(plan: &Config) -> Config {
        Config { chain: 2, ..*plan }
    }

    fn start(seat: Seat<'_, Config>) -> Self {
        let node = Node::new(*seat.plan).unwrap();
        Self {
            follower: Follower::new(node.head().hash, seat.fault),
            node,
            gossip: Gossip::new(seat.me, seat.now),
            follows_longest: seat.fault == "follows-longest",
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, u64>, out: &mut Out<Self::Fact>) {
        let mut headers = self.gossip.handle(now, input, out);
        let clock = self.gossip.clock(now);
        if let Input::Wish(tick) = input {
            let mut header = self.node.candidate(clock, *tick);
            if header.mine(256) {
                self.gossip.announce(&header, out);
                headers.push(header);
            }
        }
        for header in headers {
            if self.node.handle_header(clock, &header).is_ok() && self.gossip.add(&header) {
                out.tell((header, self.head()));
            }
        }
        while let Some(event) = self.node.poll_event() {
            self.follower.follow(event);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.gossip.due)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.node, &self.follower));
        self.gossip.print(print);
    }

    fn words(packet: &[u8]) -> String {
        words::<Packet<Header>>(packet)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::Slowdown => {
                Response::CallersDuty("Make the time between blocks longer than a block travels.")
            }
            _ => Response::Survives,
        })
    }
}

#[derive(Clone, Default, Hash)]
struct Checker {
    ticks: Ticks,
    last_faulty_tick: u64,
    /// The work of the chain that each block ends.
    work: BTreeMap<Hash, u64>,
}

impl Judge<Miner> for Checker {
    fn laws() -> Vec<Law> {
        let says = "the head is the first block seen with the most work";
        vec![
            EVENTS,
            own_law("most-work", says, Fault::Own("follows-longest")),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["a shorter chain has more work"]
    }

    fn look(&mut self, group: &Group<'_, Miner>, event: &Event<'_, Miner>, court: &mut Court) {
        match *event {
            Event::Asked(_, tick) => {
                self.ticks.advance(group, *tick, court);
                if !group.is_calm() {
                    self.last_faulty_tick = *tick;
                }
            }
            Event::Told(me, (header, head)) => {
                let before = self.work.get(&header.parent).copied().unwrap_or(0);
                self.work
                    .insert(header.hash(), before + u64::from(header.difficulty));
                let Some(miner) = group.member(me) else {
                    return;
                };
                let seen = miner
                    .gossip
                    .items
                    .iter()
                    .rev()
                    .skip_while(|it| *it != header);
                let work = |it: &&Header| {
                    self.work.get(&it.parent).unwrap_or(&0) + u64::from(it.difficulty)
                };
                let best = seen.max_by_key(work).unwrap();
                court.must("most-work", best.hash() == *head, || {
                    format!("{me} follows {head:?}, not {best:?}")
                });
                court.meet(Self::cases()[0], u64::from(best.height < header.height));
                let tip = miner.follower.tip;
                court.must("events", tip == Some(miner.node.head().hash), || {
                    format!("the events of {me} lead to {tip:?}")
                });
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Miner>, random: &mut Random) -> Option<(usize, u64)> {
        Some((random.index(NODES), self.ticks.next(group)?))
    }

    fn is_well(&self, group: &Group<'_, Miner>) -> bool {
        let healthy = group.members().filter(|(me, ..)| !group.is_faulty(*me));
        let heads: Vec<_> = healthy.map(|(_, miner, _)| miner.node.head()).collect();
        heads
            .iter()
            .all(|it| *it == heads[0] && it.payload > self.last_faulty_tick)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

#[test]
fn invariants_hold_under_faults() {
    gossip::check_invariants::<Miner, Checker>();
}

#[test]
fn each_invariant_catches_its_planted_bug() {
    gossip::check_planted_bugs::<Miner, Checker>();
}

#[test]
fn hazards_have_the_declared_effects() {
    gossip::check_hazards::<Miner, Checker>("`chains`: proof of work");
}

/// If blocks come faster than they travel, the miners may never have the same head at one moment.
#[test]
fn a_slowdown_keeps_miners_apart_but_each_follows_the_most_work() {
    let is_violated = |fault| {
        let options = storm::Options {
            fault,
            only: Some("most-work"),
            ..Default::default()
        };
        let run = |seed| hazard::run::<Miner, Checker>(Hazard::Slowdown, seed, options);
        harness::soak::seeds(1..11).any(|seed| run(seed).breach.is_some())
    };
    assert!(!is_violated(Fault::None));
    assert!(is_violated(Fault::Own("follows-longest")));
}
