//! Counts false positives in a simulated cluster of a thousand members, for our SWIM and for foca.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::num::NonZeroU32;

use clocks::{Duration, Instant};
use foca::Timer;
use harness::network::{NetworkFaults, Node, Sent, World};
use membership_core::swim::{Config, Event, Swim};

use super::foca::{Member, Name, Wants, member};

const MEMBERS: u32 = 1_000;
const CRASHED: u32 = 500;
const WARM_UP: Duration = Duration::from_secs(60);
const WATCHED: Duration = Duration::from_secs(120);

/// Members of both kinds.
trait Contender: Node {
    fn new(me: u32) -> Self;
    fn join(&mut self, now: Instant, sent: &mut Sent);
    fn present(&self) -> usize;
    /// Those that were taken for dead, and forgets them.
    fn take_dead(&mut self) -> Vec<u32>;
}

struct Ours {
    swim: Box<Swim<u32, 1_000>>,
    dead: Vec<u32>,
}

impl Ours {
    fn drain(&mut self, sent: &mut Sent) {
        let mut buffer = [0; 1_400];
        while let Some((to, frame)) = self.swim.poll_transmit(&mut buffer) {
            sent.push((to as usize, frame.to_vec()));
        }
        while let Some(event) = self.swim.poll_event() {
            if let Event::Failed(name) = event {
                self.dead.push(name);
            }
        }
    }
}

impl Node for Ours {
    fn hear(&mut self, now: Instant, _: usize, frame: &[u8], sent: &mut Sent) {
        self.swim.handle_frame(now, frame).expect("a frame");
        self.drain(sent);
    }

    fn wake(&mut self, now: Instant, sent: &mut Sent) {
        self.swim.handle_timeout(now);
        self.drain(sent);
    }

    fn alarm(&self) -> Option<Instant> {
        self.swim.poll_timeout()
    }
}

impl Contender for Ours {
    fn new(me: u32) -> Self {
        let swim = Swim::new(Instant::ZERO, me, [], Config::new(0), me.into());
        Ours {
            swim: Box::new(swim),
            dead: Vec::new(),
        }
    }

    fn join(&mut self, now: Instant, sent: &mut Sent) {
        self.swim.join(now, 0).expect("there is room");
        self.drain(sent);
    }

    fn present(&self) -> usize {
        self.swim.members().count()
    }

    fn take_dead(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.dead)
    }
}

struct Theirs {
    member: Member,
    wants: Wants,
    timers: BinaryHeap<Reverse<(Instant, Timer<Name>)>>,
}

impl Theirs {
    fn drain(&mut self, now: Instant, sent: &mut Sent) {
        let frames = self.wants.frames.drain(..);
        sent.extend(frames.map(|(to, frame)| (to as usize, frame)));
        for (timer, after) in self.wants.timers.drain(..) {
            self.timers
                .push(Reverse((now.saturating_add(after.into()), timer)));
        }
    }
}

impl Node for Theirs {
    fn hear(&mut self, now: Instant, _: usize, frame: &[u8], sent: &mut Sent) {
        // Some are refused on purpose, such as those of members that were renewed.
        let _ = self.member.handle_data(frame, &mut self.wants);
        self.drain(now, sent);
    }

    fn wake(&mut self, now: Instant, sent: &mut Sent) {
        while let Some(Reverse((at, timer))) = self.timers.pop() {
            if at > now {
                self.timers.push(Reverse((at, timer)));
                break;
            }
            let _ = self.member.handle_timer(timer, &mut self.wants);
        }
        self.drain(now, sent);
    }

    fn alarm(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((at, _))| *at)
    }
}

impl Contender for Theirs {
    fn new(me: u32) -> Self {
        let size = NonZeroU32::new(MEMBERS).expect("members");
        Theirs {
            member: member(me, foca::Config::new_lan(size)),
            wants: Wants::default(),
            timers: BinaryHeap::new(),
        }
    }

    fn join(&mut self, now: Instant, sent: &mut Sent) {
        self.member
            .announce(Name::new(0), &mut self.wants)
            .expect("a member");
        self.drain(now, sent);
    }

    fn present(&self) -> usize {
        self.member.num_members()
    }

    fn take_dead(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.wants.downs)
    }
}

fn run<C: Contender>(name: &str) {
    let network_faults = NetworkFaults {
        lost: 100,
        delay: [Duration::from_millis(1), Duration::from_millis(20)],
    };
    let mut world = World::new((0..MEMBERS).map(C::new).collect(), network_faults, 1);
    for me in 1..MEMBERS as usize {
        world.tend(me, C::join);
    }
    world.run(WARM_UP);
    let nodes = || 0..MEMBERS as usize;
    let dead = |world: &mut World<C>| -> Vec<u32> {
        nodes()
            .filter_map(|me| Some(world.nodes[me].as_mut()?.take_dead()))
            .flatten()
            .collect()
    };
    dead(&mut world);
    world.frames = (0, 0);
    world.run(WATCHED);
    let wrong = dead(&mut world).len();
    let bytes = world.frames.1 / WATCHED.as_millis() * 1_000 / u64::from(MEMBERS);
    let known: usize = world.nodes.iter().flatten().map(C::present).sum();

    world.crash(CRASHED as usize);
    let began = world.now;
    let mut told = 0;
    let mut first = None;
    // Those that know it twice were wrong once.
    while told < MEMBERS as usize - 1 && world.now.saturating_since(began) < WATCHED {
        world.run(Duration::from_millis(500));
        told += dead(&mut world)
            .iter()
            .filter(|name| **name == CRASHED)
            .count();
        if told > 0 {
            first = first.or(Some(world.now));
        }
    }
    let seconds = |at: Instant| at.saturating_since(began).as_millis() as f64 / 1_000.0;
    println!(
        "| {name} | {} | {wrong} | {} s | {} s | {bytes} |",
        known / MEMBERS as usize,
        first.map_or("-".into(), |at| seconds(at).to_string()),
        if told >= MEMBERS as usize - 1 {
            seconds(world.now).to_string()
        } else {
            "-".into()
        },
    );
}

/// One table.
pub(crate) fn print() {
    println!(
        "### {MEMBERS} members, of ten frames one is lost, two minutes without a crash, then one\n"
    );
    println!(
        "| | others that a member knows | false positives | a crash is known to one | to all | bytes a member and second |"
    );
    println!("|---|---:|---:|---:|---:|---:|");
    run::<Ours>("membership-core");
    run::<Theirs>("foca, for a LAN");
}
