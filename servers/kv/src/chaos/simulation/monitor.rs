//! Looks into the running nodes, and compares their maps and their health with the truth.

use core::time::Duration;
use std::rc::Rc;

use tokio::time::sleep;

use super::host::Host;
use super::world::{HOSTS, Invariant, World};
use crate::base::watch::Instant;
use crate::replicate::replica::Replica;

const INTERVAL: Duration = Duration::from_millis(250);
/// A leader notices a silent member after three seconds, and its verdict holds for three more.
const DETECTION_TIME_MAX: Duration = Duration::from_secs(7);

pub(super) async fn run(world: Rc<World>) {
    let mut leader = None;
    let mut stuck_rounds = [0; HOSTS as usize];
    for round in 0_u64.. {
        sleep(INTERVAL).await;
        for (host, stuck_rounds) in world.hosts.iter().zip(&mut stuck_rounds) {
            check_hung_disk(&world, host, stuck_rounds);
            host.has_been_ready
                .update(|was_ready| was_ready || host.is_ready());
            check_health(&world, host);
        }
        world.excuses.look_for_outage(&world);
        if round.is_multiple_of(8) {
            compare_replicas(&world);
        }
        if let Some(new) = world.leader()
            && leader.replace(new).is_some_and(|old| old != new)
        {
            world.count("changes of leader", 1);
        }
    }
}

/// Checks that the others have noticed if `host` has long been silent, and that it has too.
fn check_health(world: &World, host: &Host) {
    let id = host.id();
    let others = || world.hosts.iter().filter(|other| other.id() != id);
    let is_isolated = others().all(|other| {
        [host.route_to(other.id()), other.route_to(id)]
            .iter()
            .all(|route| route.cut.has_lasted(DETECTION_TIME_MAX))
    });
    let is_silent = is_isolated
        || host.down.has_lasted(DETECTION_TIME_MAX)
        || host.paused.has_lasted(DETECTION_TIME_MAX);
    // A node counts silence only while it runs.
    let was_paused = |host: &Host| host.paused.was_active_within(DETECTION_TIME_MAX);
    if !is_silent || others().any(|other| was_paused(other)) {
        return;
    }

    world.count("checks of health during a fault", 1);
    let health = |host: &Host| {
        host.look(|engine| engine.common().health.group())
            .unwrap_or_default()
    };
    for other in others() {
        if health(other)
            .voters()
            .contains(&(quorum::NodeId::new(id), true))
        {
            world.fail(
                Invariant::TrueHealth,
                format!("node {} calls the silent node {id} sound", other.id()),
            );
        }
    }
    let own = health(host);
    if is_isolated
        && !was_paused(host)
        && own.voters().len() > 1
        && (own.can_commit() || host.is_ready())
    {
        world.fail(
            Invariant::TrueHealth,
            format!("the isolated node {id} is ready, or says that it commits: {own}"),
        );
    }
}

/// Checks that a node is not ready long after its disk has stopped taking committed entries.
fn check_hung_disk(world: &World, host: &Host, stuck_rounds: &mut u32) {
    let is_behind = |engine: &dyn Replica| {
        let facts = engine.raft_facts();
        facts.durable < facts.commit
    };
    let is_stuck =
        Instant::now() < host.machine.disk_hangs_until.get() && host.look(is_behind) == Some(true);
    *stuck_rounds = if is_stuck { *stuck_rounds + 1 } else { 0 };
    if INTERVAL * *stuck_rounds > DETECTION_TIME_MAX && host.is_ready() {
        world.fail(
            Invariant::TrueHealth,
            format!("node {} is ready with a hung disk", host.id()),
        );
    }
}

fn compare_replicas(world: &World) {
    let position =
        |engine: &dyn Replica| (!engine.is_loading()).then(|| (engine.group(), engine.applied()));
    let differ = |one: &dyn Replica, other: &dyn Replica| {
        position(one).is_some() && position(one) == position(other) && one.store() != other.store()
    };
    for (index, first) in world.hosts.iter().enumerate() {
        for second in &world.hosts[..index] {
            if first.look(|one| second.look(|other| differ(one, other))) == Some(Some(true)) {
                world.fail(
                    Invariant::EqualReplicas,
                    format!(
                        "the maps of nodes {} and {} differ",
                        second.id(),
                        first.id()
                    ),
                );
            }
        }
    }
}

/// Waits until all members are ready, call each other sound voters, and have applied the same log.
pub(super) async fn settle(world: &World) {
    let members = world.member_ids();
    let all_sound = Vec::from_iter(members.iter().map(|id| (quorum::NodeId::new(*id), true)));
    let applied = |id: u64| world.host(id).look(|engine| engine.applied());
    let is_settled = |id: &u64| {
        let host = world.host(*id);
        let is_sound = |engine: &dyn Replica| engine.common().health.group().voters() == all_sound;
        host.is_ready()
            && host.has_been_ready.get()
            && host.look(is_sound) == Some(true)
            && applied(*id) == applied(members[0])
    };
    while !members.iter().all(is_settled) {
        sleep(INTERVAL / 2).await;
    }
    compare_replicas(world);
}

/// A line about each node, for the report of a group that is stuck.
pub(super) fn describe(world: &World) -> String {
    let line = |host: &Rc<Host>| {
        let state = host.look(|engine| {
            let facts = engine.raft_facts();
            let log = [facts.snapshot, facts.applied, facts.commit, facts.last];
            let health = engine.common().health.group();
            let voters = Vec::from_iter(
                health
                    .voters()
                    .iter()
                    .map(|(id, is_sound)| (id.value(), is_sound)),
            );
            format!(
                "{} in term {}, log {log:?}, voters {voters:?}, {:?}",
                facts.role,
                facts.term,
                engine.obstacle()
            )
        });
        format!(
            "  node {} ({:?}): {}\n",
            host.id(),
            host.duty.get(),
            state.unwrap_or_default()
        )
    };
    world.hosts.iter().map(line).collect()
}
