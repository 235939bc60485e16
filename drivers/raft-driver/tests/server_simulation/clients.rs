//! Makes calls at any node, and checks each result against the history.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use proof_kit::Random;
use raft_driver::server::{Call, Error};

use super::ledger::{BONUS, Tally};
use super::run::World;
use super::sessions::Sessions;
use super::watch::ANSWER_TIME_MAX;
use super::{Flaw, Invariant, Operation};

/// A node looks for expired calls at most about once per millisecond.
const LATE_MAX: Duration = Duration::from_millis(5);

/// A call and its deadline.
pub(super) struct Timed<T> {
    call: Call<T>,
    pub(super) node: u64,
    began: Duration,
    deadline: Duration,
}

impl<T> Timed<T> {
    pub(super) fn new(world: &World, node: u64, timeout: Duration, call: Call<T>) -> Self {
        Timed {
            call,
            node,
            began: world.cluster.elapsed(),
            deadline: world.cluster.elapsed() + timeout + LATE_MAX,
        }
    }

    pub(super) fn poll(&mut self, world: &World) -> Option<Result<T, Error>> {
        match Pin::new(&mut self.call).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result),
            Poll::Pending if world.cluster.elapsed() <= self.deadline => None,
            Poll::Pending => Invariant::Deadline.broken(format!(
                "a call at node {} was due at {:?}\n{:?}",
                self.node, self.deadline, world.cluster
            )),
        }
    }

    /// As [`poll`](Self::poll), for a call that a ready node has to answer.
    fn poll_served(&mut self, world: &mut World) -> Option<Result<T, Error>> {
        let result = self.poll(world)?;
        if let Err(error @ (Error::Unavailable(_) | Error::Unknown)) = &result
            && world.cluster.elapsed() + LATE_MAX >= self.deadline
        {
            world.check_timeout(self.node, self.began, error);
        }
        Some(result)
    }
}

pub(super) struct Clients {
    random: Random,
    /// Pending commands, each with its id and key.
    commands: Vec<(Timed<u64>, u64, Option<u64>)>,
    /// Pending reads, each with the lowest count that it may see.
    reads: Vec<(Timed<Tally>, u64)>,
    last_id: u64,
    last_key: u64,
    /// The highest position that a finished call has shown.
    seen: u64,
    /// How many commands have succeeded within the default timeout.
    pub(super) served_in_time: u64,
    /// How many commands have got `Busy`.
    pub(super) busy: u64,
    refused: Vec<(u64, Error)>,
    unknown: Vec<u64>,
    sessions: Sessions,
}

impl Clients {
    pub(super) fn new(random: Random) -> Self {
        Clients {
            random,
            commands: Vec::new(),
            reads: Vec::new(),
            last_id: 0,
            last_key: 0,
            seen: 0,
            served_in_time: 0,
            busy: 0,
            refused: Vec::new(),
            unknown: Vec::new(),
            sessions: Sessions::default(),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.commands.is_empty() && self.reads.is_empty() && self.sessions.is_idle()
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Makes one call, or now and then a burst of them.
    pub(super) fn call(&mut self, world: &World) {
        let running = world.cluster.running();
        if running.is_empty() || self.commands.len() > 200 {
            return;
        }
        let node = self.random.pick(&running);
        if world.has(Operation::Sessions) && self.random.chance(500) {
            let id = self.next_id();
            return self.sessions.call(world, &mut self.random, node, id);
        }
        let timeout = Duration::from_millis(self.random.pick(&[3, 100, 1500, 10_000, 10_000]));
        // The longest is the node's own.
        let timeout = Some(timeout).filter(|it| it.as_secs() < 10);
        let burst = if self.random.chance(30) { 40 } else { 1 };
        for _ in 0..self.random.between(1, burst) {
            if self.random.chance(250) {
                self.read(world, node, timeout);
                continue;
            }
            let key = self.random.chance(300).then(|| {
                self.last_key += self.random.below(2);
                let age = self.random.below(64) >> self.random.below(7);
                self.last_key.saturating_sub(age)
            });
            let longest = world.plan.padding_max >> self.random.pick(&[0, 0, 3, 6]);
            let bytes = self.random.index(longest + 1);
            self.execute(world, node, timeout, key, bytes);
        }
    }

    pub(super) fn read(&mut self, world: &World, node: u64, timeout: Option<Duration>) {
        let process = &world.processes[&node];
        let (call, limit) = (process.read(timeout), process.limits.call_timeout);
        let call = Timed::new(world, node, timeout.unwrap_or(limit), call);
        self.reads.push((call, self.seen));
    }

    /// The command has `bytes` of padding, or as much as the node takes.
    pub(super) fn execute(
        &mut self,
        world: &World,
        node: u64,
        timeout: Option<Duration>,
        key: Option<u64>,
        bytes: usize,
    ) {
        let (process, id) = (&world.processes[&node], self.next_id());
        let limits = &process.limits;
        let mut padding = "x".repeat(bytes.min(limits.padding_max()));
        if world.watch.common_version(node) > 0 || world.flaw == Some(Flaw::EarlyFeature) {
            padding.insert(0, BONUS);
        }
        (world.oracle.history().retentions).insert(id, limits.key_retention);
        let call = process.execute(timeout, &(id, key, padding));
        let call = Timed::new(world, node, timeout.unwrap_or(limits.call_timeout), call);
        self.commands.push((call, id, key));
    }

    pub(super) fn collect(&mut self, world: &mut World) {
        self.sessions.collect(world);
        let mut commands = std::mem::take(&mut self.commands);
        commands.retain_mut(|(call, id, key)| {
            let result = if world.watch.is_flooded {
                call.poll(world)
            } else {
                call.poll_served(world)
            };
            let is_in_time = world.cluster.elapsed() <= call.began + ANSWER_TIME_MAX;
            self.served_in_time += u64::from(is_in_time && matches!(result, Some(Ok(_))));
            self.busy += u64::from(matches!(result, Some(Err(Error::Busy))));
            let ended = result.map(|result| self.check_command(world, *id, *key, result));
            ended.is_none()
        });
        self.commands = commands;
        self.reads.retain_mut(|(call, least)| {
            match call.poll_served(world) {
                None => return true,
                Some(Err(Error::Busy | Error::Unavailable(_) | Error::Stopped(_))) => {}
                Some(Err(error)) => Invariant::HonestError.broken(format!("a read: {error:?}")),
                Some(Ok(tally)) => {
                    check_read(world, call.node, tally, *least);
                    self.seen = self.seen.max(tally.count);
                    world.coverage.add("read", 1);
                }
            }
            false
        });
    }

    fn check_command(
        &mut self,
        world: &mut World,
        id: u64,
        key: Option<u64>,
        result: Result<u64, Error>,
    ) {
        let history = world.oracle.history();
        match result {
            Ok(position) => {
                let applied = history.applied.get(position as usize - 1);
                let how =
                    || format!("command {id} with the key {key:?} is answered by {applied:?}");
                match (applied, key) {
                    (Some(applied), _) if applied.id == id => world.coverage.add("acknowledged", 1),
                    (Some(applied), Some(_)) if applied.key == key => {
                        world.coverage.add("repeated key", 1);
                    }
                    (_, Some(_)) => Invariant::OncePerKey.broken(how()),
                    (_, None) => Invariant::Durable.broken(how()),
                }
                self.seen = self.seen.max(position);
            }
            Err(Error::AnswerLost)
                if world.oracle.is_on_disk
                    && key.is_some_and(|it| history.keys.contains_key(&it)) =>
            {
                world.coverage.add("answer lost", 1);
            }
            Err(Error::Unknown) => self.unknown.push(id),
            Err(
                error
                @ (Error::Busy | Error::StateFull | Error::Unavailable(_) | Error::Stopped(_)),
            ) => {
                self.refused.push((id, error));
            }
            // An earlier call may have applied the key, but this one has had no effect.
            Err(error @ Error::KeyExpired) if key.is_some() => self.refused.push((id, error)),
            // The leader may have a lower limit.
            Err(error @ Error::TooLarge { .. }) if world.has(Operation::Settings) => {
                self.refused.push((id, error));
            }
            Err(error) => Invariant::HonestError.broken(format!("command {id}: {error:?}")),
        }
    }

    /// Call this once all members have this state, and no command is in flight.
    pub(super) fn finish(&mut self, world: &mut World, tally: Tally) {
        let history = world.oracle.history();
        if Some(tally) != history.applied.last().map(|it| it.after) {
            let last = history.applied.last();
            Invariant::Durable.broken(format!("the members end with {tally:?}, after {last:?}"));
        }
        world.coverage.add("expired key", history.expired_keys);
        world.coverage.add("batch", history.batches);
        drop(history);
        self.check_failures(world);
    }

    /// Call this before a new cluster continues from the first `count` commands, with no call in
    /// flight.
    pub(super) fn fork(&mut self, world: &mut World, count: u64) {
        self.check_failures(world);
        self.seen = self.seen.min(count);
        self.sessions.fork();
    }

    fn check_failures(&mut self, world: &mut World) {
        let history = world.oracle.history();
        for (id, error) in &self.refused {
            if let Some(position) = history.positions.get(id) {
                let how = format!("command {id} is at position {position}, after {error:?}");
                Invariant::HonestError.broken(how);
            }
        }
        world.coverage.add("refused", self.refused.len() as u64);
        self.refused.clear();
        for id in self.unknown.drain(..) {
            match history.positions.contains_key(&id) {
                true => world.coverage.add("unknown and applied", 1),
                false => world.coverage.add("unknown and not applied", 1),
            }
        }
    }
}

pub(super) fn check_read(world: &World, node: u64, tally: Tally, least: u64) {
    if tally.count < least {
        Invariant::Linearizable.broken(format!("node {node} reads {tally:?} after {least}"));
    }
    let position = (tally.count as usize).checked_sub(1);
    let expected = position.map(|it| world.oracle.history().applied[it].after);
    if tally != expected.unwrap_or_default() {
        Invariant::Agreement.broken(format!("node {node} reads {tally:?}, not {expected:?}"));
    }
}
