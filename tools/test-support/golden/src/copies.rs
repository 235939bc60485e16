//! Golden runs of a register, chain replication and causal broadcast on a lossy network.

use quorum::systems::Sizes;
use replication_core::causal::Broadcast;
use replication_core::chain::{Config, Node, Step, View};
use replication_core::quorum_register::{Client, Outcome, Replica, Writer};
use replication_core::{Duration, Instant, Member, MemberSet};

/// For each of the three: how many things were read or delivered, and a sum of them in their order.
const EXPECTED: [(u32, u32); 3] = [
    (64, 1_142_304_224),
    (135, 980_862_480),
    (341, 3_774_502_508),
];
const RETRY_TIMEOUT: Duration = Duration::from_millis(4);
const ROUNDS: u32 = 200;

/// Checks the three runs, and fails with the number of the first wrong one. `spoiled` corrupts the
/// last one.
pub fn check(spoiled: bool) -> Result<(), i32> {
    let runs = [register, chain, causal];
    for (number, (run, expected)) in (1..).zip(runs.iter().zip(EXPECTED)) {
        let mut world = World::default();
        if run(&mut world).is_none() || world.seen != expected || (spoiled && number == 3) {
            return Err(number);
        }
    }
    Ok(())
}

#[derive(Default)]
struct World {
    chance: u32,
    seen: (u32, u32),
}

impl World {
    /// One message in five is lost.
    fn passes(&mut self) -> bool {
        self.chance = self
            .chance
            .wrapping_mul(1_664_525)
            .wrapping_add(1_013_904_223);
        self.chance >> 24 >= 51
    }

    fn see(&mut self, value: u32) {
        self.seen = (
            self.seen.0 + 1,
            self.seen.1.wrapping_mul(31).wrapping_add(value),
        );
    }
}

fn at(round: u32) -> Instant {
    Instant::from_micros(u64::from(round) * 1_000)
}

/// One client writes and reads in turn.
#[inline(never)]
fn register(world: &mut World) -> Option<()> {
    let quorums = Sizes { read: 2, write: 2 }
        .among(MemberSet::first(3))
        .ok()?;
    let mut client = Client::new(Writer(1), quorums, RETRY_TIMEOUT);
    let mut replicas: [Replica<u32, 1>; 3] = Default::default();
    for round in 0..ROUNDS {
        let (now, until) = (at(round), at(round + 10));
        let _ = match round % 2 {
            0 => client.write(now, round, until).is_ok(),
            _ => client.read(now, until).is_ok(),
        };
        client.handle_timeout(now);
        while let Some(it) = client.poll_transmit() {
            let replica = &mut replicas[it.to.index()];
            replica.handle_message(Member::FIRST, &it.message);
            if let Some(tag) = replica.poll_persist().map(|version| version.tag) {
                replica.handle_persisted(tag);
            }
            if let Some(answer) = replica.poll_transmit().filter(|_| world.passes()) {
                client.handle_message(now, it.to, &answer.message);
            }
        }
        if let Some(Outcome::Read(Some(value))) = client.poll_outcome() {
            world.see(value);
        }
    }
    Some(())
}

/// Halfway the head is removed, does not hear of it, and goes on taking commands.
#[inline(never)]
fn chain(world: &mut World) -> Option<()> {
    let members = [Member::FIRST, Member::new(1)?, Member::new(2)?];
    let mut view = View::new(&members).ok()?;
    let (lease, drift, life) = (RETRY_TIMEOUT.saturating_mul(4), 200, 1);
    let found = |me| {
        Node::<u32, 3, 4>::found(
            Config {
                me,
                lease,
                drift,
                life,
            },
            2,
            view.clone(),
            at(0),
        )
    };
    let mut nodes = members.map(found);
    for round in 0..ROUNDS {
        if round == ROUNDS / 2 {
            view.apply(view.change(Step::Remove(Member::FIRST))).ok()?;
            nodes[1..]
                .iter_mut()
                .try_for_each(|it| it.handle_view(at(round), &view))
                .ok()?;
        }
        for (me, from) in members.into_iter().enumerate() {
            let _ = nodes[me].propose(round);
            nodes[me].handle_timeout(at(round));
            if let Some(ticket) = nodes[me].poll_persist().map(|record| record.ticket()) {
                nodes[me].handle_persisted(ticket);
            }
            while let Some(it) = nodes[me].poll_transmit() {
                if world.passes() {
                    nodes[it.to.index()].handle_message(at(round), from, &it.message);
                }
            }
            while let Some((index, command)) = nodes[me].poll_committed() {
                world.see(*command);
                nodes[me].compact(index);
            }
        }
    }
    Some(())
}

/// Two members say as much as their windows allow.
#[inline(never)]
fn causal(world: &mut World) -> Option<()> {
    let members = [Member::FIRST, Member::new(1)?];
    let new = |me| Broadcast::<u32, 2, 2>::new(me, RETRY_TIMEOUT).ok();
    let mut nodes = [new(members[0])?, new(members[1])?];
    for round in 0..ROUNDS {
        for (me, from) in members.into_iter().enumerate() {
            let _ = nodes[me].broadcast(round);
            nodes[me].handle_timeout(at(round));
            while let Some(message) = nodes[me].poll_deliver() {
                world.see(message.payload);
            }
            let delivered = nodes[me].delivered().clone();
            nodes[me].handle_persisted(at(round), &delivered);
            while let Some(it) = nodes[me].poll_transmit() {
                if world.passes() {
                    nodes[it.to.index()]
                        .handle_message(from, &it.message)
                        .ok()?;
                }
            }
        }
    }
    Some(())
}
