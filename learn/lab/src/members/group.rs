//! A group with gossip-based membership and failure detection.

use anyhow::{Result, ensure};
use harness::network::{NetworkFaults, Node, Sent, World};
use membership_core::swim::{Config, Event, Swim};
use membership_core::{Duration, Instant};

use crate::report::say;

const SECOND: Duration = Duration::from_secs(1);
const PACKET: usize = 1_400;

struct Member {
    swim: Swim<u16, 256>,
    failures: Vec<u16>,
}

impl Member {
    fn drain(&mut self, sent: &mut Sent) {
        let mut packet = [0; PACKET];
        while let Some((to, frame)) = self.swim.poll_transmit(&mut packet) {
            sent.push((to.into(), frame.to_vec()));
        }
        while let Some(event) = self.swim.poll_event() {
            if let Event::Failed(name) = event {
                self.failures.push(name);
            }
        }
    }
}

impl Node for Member {
    fn hear(&mut self, now: Instant, _: usize, frame: &[u8], sent: &mut Sent) {
        // All members use the same format and have room for all, so this cannot fail.
        let _ = self.swim.handle_frame(now, frame);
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

/// The seconds until every live member knows `others` other members.
fn seconds(world: &mut World<Member>, others: usize) -> Result<u32> {
    for second in 0..600 {
        if world
            .up()
            .values()
            .all(|it| it.swim.members().count() == others)
        {
            return Ok(second);
        }
        world.run(SECOND);
    }
    anyhow::bail!("after ten minutes not all members know {others} others")
}

/// Takes the members that have been declared dead since the last call.
fn failures(world: &mut World<Member>) -> Vec<u16> {
    let members = world.nodes.iter_mut().flatten();
    members
        .flat_map(|it| std::mem::take(&mut it.failures))
        .collect()
}

/// Prints one run: ten minutes with message loss, a pause, a crash and a partition.
pub(super) fn tell(len: u16, seed: u64) -> Result<()> {
    let network_faults = NetworkFaults {
        lost: 100,
        delay: [Duration::from_millis(1), Duration::from_millis(20)],
    };
    let member = |me: u16| Member {
        swim: Swim::new(
            Instant::ZERO,
            me,
            [],
            Config::new(0),
            seed << 16 | u64::from(me),
        ),
        failures: Vec::new(),
    };
    let mut world = World::new((0..len).map(member).collect(), network_faults, seed);
    for me in 1..usize::from(len) {
        world.tend(me, |member, now, sent| {
            let _ = member.swim.join(now, 0);
            member.drain(sent);
        });
    }
    let others = usize::from(len) - 1;
    say!(
        "{len} members watch each other by gossip (SWIM), one probe a second each, and one frame in ten is lost."
    );
    say!(
        "- They have joined through one member, and know each other after {} s.",
        seconds(&mut world, others)?
    );
    world.frames = (0, 0);
    world.run(SECOND.saturating_mul(600));
    let wrong = failures(&mut world).len();
    let frames = world.frames.0 as f64 / 600.0 / f64::from(len);
    say!(
        "- In ten minutes a live member is declared dead {wrong} times. Each member sends {frames:.1} frames a second; with a \
         heartbeat to every member it would be {others}."
    );
    world.suspend(1, SECOND.saturating_mul(30));
    world.run(SECOND.saturating_mul(30));
    let back = seconds(&mut world, others)?;
    world.run(SECOND.saturating_mul(60_u64.saturating_sub(back.into())));
    let blamed = failures(&mut world)
        .iter()
        .filter(|name| **name != 1)
        .count();
    say!(
        "- Member 1 is suspended for 30 s. When it wakes up it blames {blamed} others. All list it as alive {back} s later."
    );
    ensure!(blamed == 0, "a pause was blamed on others");
    world.crash(2);
    say!(
        "- Member 2 crashes. All know it after {} s.",
        seconds(&mut world, others - 1)?
    );
    let cut = usize::from(len) / 3;
    world.sides[..cut].fill(1);
    world.run(SECOND.saturating_mul(120));
    world.sides.fill(0);
    say!(
        "- A third of them is cut off for two minutes. {} s later all know each other again.",
        seconds(&mut world, others - 1)?
    );
    Ok(())
}
