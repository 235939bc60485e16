//! Clients that read their own writes at any node, and that watch any node's state.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use proof_kit::Random;
use raft_driver::server::{Call, Error, Position};

use super::clients::{Timed, check_read};
use super::ledger::Tally;
use super::run::World;
use super::{Flaw, Invariant};

const TIMEOUT: Duration = Duration::from_secs(3);

/// The answer and the position of a command.
type Written = (u64, Position);

struct Watching {
    call: Call<Tally>,
    node: u64,
    /// The count that it waits for.
    least: u64,
    has_looked: Arc<AtomicBool>,
}

#[derive(Default)]
pub(super) struct Sessions {
    writes: Vec<(Timed<Written>, u64)>,
    /// Each with the count that it must see, or `None` if its position is of the lost cluster.
    reads: Vec<(Timed<Tally>, Option<u64>)>,
    watches: Vec<Watching>,
    latest: Option<Written>,
    lost: Option<Position>,
}

impl Sessions {
    pub(super) fn is_idle(&self) -> bool {
        self.writes.is_empty() && self.reads.is_empty()
    }

    /// A new cluster replaces the old one.
    pub(super) fn fork(&mut self) {
        self.lost = self.latest.take().map(|it| it.1);
    }

    /// `id` is a new id for a command.
    pub(super) fn call(&mut self, world: &World, random: &mut Random, node: u64, id: u64) {
        let process = &world.processes[&node];
        let mut read = |mut position: Position, least| {
            position.index -= u64::from(world.flaw == Some(Flaw::EarlyRead));
            let call = process.read_after(TIMEOUT, position);
            (self.reads).push((Timed::new(world, node, TIMEOUT, call), least));
        };
        match (random.below(6), self.latest, self.lost) {
            (0, _, Some(lost)) => read(lost, None),
            (0..3, Some((count, position)), _) => read(position, Some(count)),
            (3, ..) => {
                let least = world.oracle.history().applied.len() as u64 + random.below(20);
                let has_looked = Arc::new(AtomicBool::new(false));
                let (flag, flaw) = (Arc::clone(&has_looked), world.flaw);
                let call = process.watch(move |tally| {
                    let is_blind =
                        flag.swap(true, Ordering::Relaxed) && flaw == Some(Flaw::OneLook);
                    (tally.count >= least && !is_blind).then_some(tally)
                });
                self.watches.push(Watching {
                    call,
                    node,
                    least,
                    has_looked,
                });
                // The oldest is dropped, so that watches do not fill a small queue.
                self.watches.drain(..self.watches.len().saturating_sub(8));
            }
            _ => {
                let call = process.execute_indexed(TIMEOUT, &(id, None, String::new()));
                (self.writes).push((Timed::new(world, node, TIMEOUT, call), id));
            }
        }
    }

    pub(super) fn collect(&mut self, world: &mut World) {
        self.writes.retain_mut(|(call, id)| {
            let result = call.poll(world);
            if let Some(Ok((count, position))) = result {
                let applied = &world.oracle.history().applied[count as usize - 1];
                if (applied.id, applied.context.index) != (*id, position.index) {
                    Invariant::Durable.broken(format!("{position} of {id} is {applied:?}"));
                }
                self.latest = Some((count, position));
            }
            result.is_none()
        });
        self.reads.retain_mut(|(call, least)| {
            match (call.poll(world), *least) {
                (None, _) => return true,
                (Some(Err(Error::Busy | Error::Unavailable(_) | Error::Stopped(_))), _) => {}
                (Some(Err(Error::NotReached { .. })), _) => {}
                (Some(Err(Error::Invalid(_))), None) => world.coverage.add("lost position", 1),
                (Some(Ok(tally)), Some(least)) if tally.count >= least => {
                    check_read(world, call.node, tally, 0);
                    world.coverage.add("read after", 1);
                }
                (Some(result), _) => Invariant::OwnWrites.broken(format!(
                    "node {} reads {result:?} after {least:?}",
                    call.node
                )),
            }
            false
        });
        self.watches.retain_mut(|watch| watch.is_open(world));
    }
}

impl Watching {
    fn is_open(&mut self, world: &mut World) -> bool {
        let (node, least) = (self.node, self.least);
        match Pin::new(&mut self.call).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(tally)) => {
                check_read(world, node, tally, least);
                world.coverage.add("watch answered", 1);
            }
            Poll::Ready(Err(Error::Unavailable(_))) => world.coverage.add("watch not ready", 1),
            Poll::Ready(Err(Error::Busy | Error::Stopped(_))) => {}
            Poll::Ready(Err(error)) => Invariant::HonestError.broken(format!("a watch: {error:?}")),
            Poll::Pending => {
                let count = world.oracle.history().states[&node].tally.count;
                let is_silent = || count >= least || !world.may_keep_watches(node);
                if world.cluster.stop_reason(node).is_some()
                    || (self.has_looked.load(Ordering::Relaxed) && is_silent())
                {
                    Invariant::Notified.broken(format!(
                        "node {node} has {count}, and a watch waits for {least}\n{:?}",
                        world.cluster
                    ));
                }
                return true;
            }
        }
        false
    }
}
