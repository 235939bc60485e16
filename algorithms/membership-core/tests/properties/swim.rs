//! The harness for tests of SWIM groups.

mod groups;
mod invariants;
mod model;
mod traps;
mod wire;

use clocks::{Duration, Instant};
use harness::network::{NetworkFaults, Node, Sent, World};
use membership_core::swim::{Config, Event, Swim};

/// The packet size, which is typical of most networks.
pub(super) const PACKET: usize = 1_400;
pub(super) const SECOND: Duration = Duration::from_secs(1);

/// A member with its driver, and the events that it has reported.
pub(super) struct Member<const N: usize> {
    pub(super) swim: Swim<u16, N>,
    pub(super) events: Vec<(Instant, Event<u16>)>,
    pub(super) packet: usize,
}

impl<const N: usize> Member<N> {
    pub(super) fn new(now: Instant, me: u16, seed: u64) -> Self {
        Member {
            swim: Swim::new(now, me, [], Config::new(0), seed << 16 | u64::from(me)),
            events: Vec::new(),
            packet: PACKET,
        }
    }

    pub(super) fn drain(&mut self, now: Instant, sent: &mut Sent) {
        let mut buffer = vec![0; self.packet];
        while let Some((to, frame)) = self.swim.poll_transmit(&mut buffer) {
            assert!(frame.len() <= self.packet);
            sent.push((to.into(), frame.to_vec()));
        }
        while let Some(event) = self.swim.poll_event() {
            self.events.push((now, event));
        }
        assert!(
            self.swim.poll_timeout().is_none_or(|next| next > now),
            "it spins"
        );
    }

    pub(super) fn present(&self) -> Vec<u16> {
        self.swim.members().map(|member| member.name()).collect()
    }
}

impl<const N: usize> Node for Member<N> {
    fn hear(&mut self, now: Instant, _: usize, frame: &[u8], sent: &mut Sent) {
        // Copying large tables would dominate the run time.
        let before = (N <= 64).then(|| self.swim.clone());
        if self.swim.handle_frame(now, frame).is_err() {
            assert_eq!(
                before.as_ref().unwrap_or(&self.swim),
                &self.swim,
                "refused, and changed"
            );
        }
        // Like a driver that reads all pending frames before it checks the clock.
        if self.swim.poll_timeout().is_some_and(|at| at <= now) {
            self.swim.handle_timeout(now);
        }
        self.drain(now, sent);
    }

    fn wake(&mut self, now: Instant, sent: &mut Sent) {
        self.swim.handle_timeout(now);
        self.drain(now, sent);
    }

    fn alarm(&self) -> Option<Instant> {
        self.swim.poll_timeout()
    }
}

pub(super) const fn lossy_network(lost: u64) -> NetworkFaults {
    NetworkFaults {
        lost,
        delay: [Duration::from_millis(1), Duration::from_millis(20)],
    }
}

/// A group whose members have all joined through the first one.
pub(super) fn group<const N: usize>(len: u16, lost: u64, seed: u64) -> World<Member<N>> {
    let members = (0..len).map(|me| Member::new(Instant::ZERO, me, seed));
    let mut world = World::new(members.collect(), lossy_network(lost), seed);
    for me in 1..len {
        join(&mut world, me, 0);
    }
    world
}

pub(super) fn join<const N: usize>(world: &mut World<Member<N>>, me: u16, contact: u16) {
    world.tend(me.into(), |member, now, sent| {
        member.swim.join(now, contact).expect("there is room");
        member.drain(now, sent);
    });
}

/// Whether every running member considers exactly the running members live.
pub(super) fn is_agreed<const N: usize>(world: &World<Member<N>>) -> bool {
    let up = world.up();
    up.iter().all(|(me, member)| {
        let others = up.keys().filter(|other| *other != me);
        member
            .present()
            .iter()
            .map(|it| usize::from(*it))
            .eq(others.copied())
    })
}

/// How long it takes until all agree.
pub(super) fn settle<const N: usize>(world: &mut World<Member<N>>, seconds: u64) -> u64 {
    for second in 0..seconds {
        if is_agreed(world) {
            return second;
        }
        world.run(SECOND);
    }
    let tables: Vec<_> = world
        .up()
        .values()
        .map(|member| member.present().len())
        .collect();
    panic!("no agreement after {seconds} s: they know {tables:?}");
}

/// The reported failures, with the members that reported them.
pub(super) fn failures<const N: usize>(world: &World<Member<N>>) -> Vec<(usize, Event<u16>)> {
    let up = world.up();
    let events = up
        .iter()
        .flat_map(|(me, member)| member.events.iter().map(|it| (*me, it.1)));
    events
        .filter(|(_, event)| matches!(event, Event::Failed(_)))
        .collect()
}
