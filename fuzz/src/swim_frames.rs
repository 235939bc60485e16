//! Three SWIM members, given arbitrary bytes as frames.

use clocks::{Duration, Instant};
use membership_core::swim::{Config, Event, Swim};

use crate::Bytes;

const MEMBERS: usize = 3;
const STEPS_MAX: usize = 400;
/// Frames on their way, at most: the oldest is lost.
const FRAMES_MAX: usize = 50;
const PACKET: usize = 40;
const SECOND: Duration = Duration::from_secs(1);

type Member = Swim<u8, 3, u8>;

/// Runs the operations in `data` on a group of three.
///
/// # Panics
///
/// If a refused frame changes a member, a timer spins, or a member never stops sending. Without
/// forged frames, also if the group does not converge.
pub fn swim_frames(data: &[u8]) {
    play(data);
}

struct World {
    now: Instant,
    members: [Member; MEMBERS],
    frames: Vec<(u8, Vec<u8>)>,
    joined: usize,
    starts: u64,
    /// Bytes in a packet.
    packet: usize,
}

impl World {
    fn start(now: Instant, me: usize, seed: u64) -> Member {
        let name = u8::try_from(me).expect("few members");
        let mut member = Member::new(now, name, 0, Config::new(0), seed);
        member.join(now, (name + 1) % 3).expect("there is room");
        member
    }

    fn deliver(&mut self, to: u8, frame: &[u8]) {
        // Frames that were made up are for anybody.
        if let Some(member) = self.members.get_mut(usize::from(to)) {
            let before = member.clone();
            if member.handle_frame(self.now, frame).is_err() {
                assert!(*member == before, "nothing changed");
            }
        }
    }

    fn wake(&mut self, me: usize) {
        let member = &mut self.members[me];
        member.handle_timeout(self.now);
        assert!(member.poll_timeout().is_none_or(|next| next > self.now));
    }

    fn drain(&mut self) {
        for member in &mut self.members {
            let buffer = &mut [0; PACKET][..self.packet];
            for count in 0.. {
                assert!(count <= 8, "it talks without end");
                let Some((to, frame)) = member.poll_transmit(buffer) else {
                    break;
                };
                self.frames.push((to, frame.to_vec()));
            }
            let events = std::iter::from_fn(|| member.poll_event()).take(10);
            let events: Vec<_> = events.collect();
            assert!(events.len() <= 6);
            let joined = events.iter().filter(|it| matches!(it, Event::Joined(_)));
            self.joined += joined.count();
        }
        let late = self.frames.len().saturating_sub(FRAMES_MAX);
        self.frames.drain(..late);
    }

    /// Nothing is lost any more, and everybody knows everybody in the end.
    fn settle(&mut self) {
        for me in 0..MEMBERS {
            let contact = u8::try_from((me + 1) % 3).expect("few members");
            // A member that has left rejoins.
            self.members[me].join(self.now, contact).expect("a member");
        }
        for _ in 0..200 {
            self.now = self.now.saturating_add(SECOND.saturating_div(2));
            (0..MEMBERS).for_each(|me| self.wake(me));
            self.drain();
            while let Some((to, frame)) = self.frames.pop() {
                self.deliver(to, &frame);
                self.drain();
            }
        }
        assert!(self.members.iter().all(|it| it.members().count() == 2));
    }
}

/// Returns how often somebody found somebody.
fn play(data: &[u8]) -> usize {
    let mut bytes = Bytes::new(data);
    let now = Instant::ZERO;
    let mut world = World {
        now,
        members: [0, 1, 2].map(|me| World::start(now, me, me as u64)),
        frames: Vec::new(),
        joined: 0,
        starts: 3,
        packet: PACKET,
    };
    let mut has_lied = false;
    for _ in 0..STEPS_MAX {
        let Some(step) = bytes.first() else {
            break;
        };
        world.drain();
        let me = bytes.below(MEMBERS);
        let which = bytes.below(world.frames.len().max(1));
        let frame = world.frames.get(which).cloned();
        match (step % 12, frame) {
            (0..=3, Some((to, frame))) => {
                world.frames.remove(which);
                world.deliver(to, &frame);
            }
            (4, Some((to, frame))) => world.deliver(to, &frame),
            (5, Some(_)) => drop(world.frames.remove(which)),
            (6, Some((to, mut frame))) => {
                let place = bytes.below(frame.len());
                frame[place] = bytes.u8();
                has_lied = true;
                world.deliver(to, &frame);
            }
            (7, _) => {
                has_lied = true;
                let frame = bytes.take(60);
                world.deliver(me as u8, frame);
            }
            (8, _) if step > 200 => {
                world.starts += 1;
                world.members[me] = World::start(world.now, me, world.starts);
            }
            (8, _) => world.members[me].publish(bytes.u8()),
            (9, _) if step > 200 => world.members[me].leave(),
            (9, _) if step > 180 => world.packet = Member::FRAME_MIN + bytes.below(12),
            // One reading of the clock is wrong.
            (9, _) if step > 160 => {
                let wrong = Instant::from_micros(bytes.number(u64::MAX));
                let far = world.now.saturating_add(Duration::from_secs(100_000));
                world.members[me].handle_timeout(wrong.max(far));
            }
            _ => {
                let passes = Duration::from_millis(bytes.u16().into());
                world.now = world.now.saturating_add(passes);
                world.wake(me);
            }
        }
    }
    if !has_lied {
        world.settle();
    }
    world.joined
}

#[cfg(test)]
mod tests {
    use super::play;

    #[test]
    fn members_in_the_corpus_find_each_other() {
        let joined = play(&harness::corpus::committed("swim_frames")["talks"]);
        assert!(joined >= 6, "{joined}");
    }
}
