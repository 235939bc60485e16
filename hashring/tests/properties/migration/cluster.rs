//! A simulated store whose data moves while clients use it, with reordered messages and failures.

use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

use hashring::migration::{Migration, Pace, Progress};
use hashring::plan::{Move, Plan};
use hashring::{Placement, hash};

use super::placements::{
    KEYS, RANGE, Replicated, flat, key, random_below, random_placement, shuffle,
};

/// The planted bugs, each of which breaks one rule of the guarantee.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Fault {
    Nothing,
    WriteOldOnly,
    ReadOldOnly,
    ReadNewThenOld,
    CopyOverNewer,
    CopyBeforeAllKnow,
    CopyFromAnother,
    DropWhenMoved,
    ForgetBeforeDropping,
}

/// Counters that show which cases a run has reached.
#[derive(Default, Debug)]
pub(crate) struct Coverage {
    pub(crate) reads_of_two: u32,
    pub(crate) migrations: u32,
    pub(crate) failures: u32,
    pub(crate) restarts: u32,
    pub(crate) stops: u32,
}

/// A node's copy of a key. No value is a tombstone, and version 0 means that it was never written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
struct Cell {
    version: u64,
    value: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Operation {
    Write(Cell),
    Read { at_least: u64, found: Cell },
}

/// A request in flight. It completes when a quorum of each set has answered.
#[derive(Clone, Debug)]
struct Request {
    key: u32,
    what: Operation,
    sets: Vec<Vec<u8>>,
    /// The nodes that it has not reached yet.
    nodes: Vec<u8>,
    answered: Vec<u8>,
    routed: View,
}

/// The migration that a router knows of, and its progress.
#[derive(Clone, Copy, PartialEq, PartialOrd, Default, Debug)]
struct View {
    migration: usize,
    progress: Progress,
}

#[derive(Clone, Debug)]
struct Copier {
    piece: Move<u8>,
    /// The nodes that it reads from.
    sources: Vec<u8>,
    told: View,
    keys: Vec<u32>,
    carried: Option<(u32, Cell)>,
}

/// A store with `K` copies of each key and majority quorums.
pub(crate) struct Cluster<const K: usize> {
    rng: u64,
    fault: Fault,
    now: Duration,
    nodes: BTreeMap<(u8, u32), Cell>,
    /// The model: the last acknowledged write of each key.
    acknowledged: Vec<Cell>,
    /// The version of each key's last discarded tombstone. Nothing older may reappear.
    forgotten: Vec<u64>,
    version: u64,
    routers: Vec<View>,
    requests: Vec<Request>,
    plans: Vec<Plan<Replicated<K>, Replicated<K>, K>>,
    machine: Migration<Replicated<K>, Replicated<K>, 3, K>,
    saved: Progress,
    copiers: Vec<Copier>,
    /// Writes of abandoned copiers, which may still arrive.
    late: Vec<(u8, u32, Cell)>,
    pub(crate) seen: Coverage,
}

fn pace() -> Pace {
    Pace {
        rate: NonZeroU64::new(1).expect("not zero"),
        retry_after: Duration::from_secs(3),
        positions_max: NonZeroU32::new(RANGE + RANGE / 3).expect("not zero"),
    }
}

impl<const K: usize> Cluster<K> {
    /// The size of the write and read quorums.
    const QUORUM: usize = K / 2 + 1;

    pub(crate) fn new(seed: u64, routers: usize, fault: Fault) -> Self {
        let mut rng = hash::mix64(seed);
        let plan = Plan::new(random_placement(&mut rng), random_placement(&mut rng)).copies();
        Self {
            rng,
            fault,
            now: Duration::ZERO,
            nodes: BTreeMap::new(),
            acknowledged: vec![Cell::default(); KEYS as usize],
            forgotten: vec![0; KEYS as usize],
            version: 0,
            routers: vec![View::default(); routers],
            requests: Vec::new(),
            plans: vec![plan.clone()],
            machine: Migration::new(plan, pace()),
            saved: Progress::default(),
            copiers: Vec::new(),
            late: Vec::new(),
            seen: Coverage::default(),
        }
    }

    /// Runs random steps. An error is a read that missed an acknowledged write.
    pub(crate) fn run(&mut self, steps: u32) -> Result<(), String> {
        for _ in 0..steps {
            match random_below(&mut self.rng, 40) {
                0..8 => self.begin_request(),
                8..20 => self.deliver()?,
                20 => self.give_up(),
                21..25 => self.tell_a_router(),
                25..28 => self.saved = self.machine.progress(),
                28..30 => self.begin_piece(),
                30..37 => self.copy(),
                37 => self.late_copy(),
                38 => self.fail(),
                _ => match random_below(&mut self.rng, 20) {
                    0 => self.restart(),
                    1 => self.change_plans(),
                    _ => self.finish()?,
                },
            }
        }
        Ok(())
    }

    /// Runs without faults until the migration completes and the new owners agree with the model.
    pub(crate) fn settle(&mut self) -> Result<(), String> {
        let begun = self.seen.migrations;
        for _ in 0..100_000 {
            self.deliver()?;
            self.late_copy();
            self.saved = self.machine.progress();
            self.tell_a_router();
            self.begin_piece();
            self.copy();
            self.finish()?;
            if self.seen.migrations > begun {
                return Ok(());
            }
        }
        Err(format!(
            "the migration does not complete: {:?}",
            self.machine
        ))
    }

    /// Checks that every quorum of the owners has the acknowledged writes. A newer write that every
    /// quorum has counts as having happened, although it was never acknowledged.
    fn compare(&mut self, owners: &Replicated<K>) -> Result<(), String> {
        for (number, acknowledged) in (0..).zip(&mut self.acknowledged) {
            let owners = owners.holders::<K>(key(number));
            let cells = owners.nodes().iter().map(|owner| {
                let cell = self.nodes.get(&(*owner, number));
                cell.copied().unwrap_or_default()
            });
            let mut cells: Vec<Cell> = cells.collect();
            cells.sort_unstable();
            // The worst quorum consists of the oldest copies.
            let found = cells[Self::QUORUM - 1];
            let is_back = found.version != 0 && found.version <= self.forgotten[number as usize];
            if found < *acknowledged || is_back {
                return Err(format!("key {number}: {found:?}, not {acknowledged:?}"));
            }
            *acknowledged = found;
        }
        Ok(())
    }

    /// Discards a tombstone once no node has a value for its key, including nodes that missed the
    /// deletion.
    fn forget_deletions(&mut self) {
        let cells = self.nodes.iter();
        let mut alive: BTreeSet<u32> = cells
            .filter(|(_, cell)| cell.value.is_some())
            .map(|((_, number), _)| *number)
            .collect();
        if self.fault == Fault::ForgetBeforeDropping {
            alive.clear();
        }
        self.nodes
            .retain(|(_, number), cell| cell.value.is_some() || alive.contains(number));
        let forgotten = self.acknowledged.iter_mut().zip(&mut self.forgotten);
        for (number, (acknowledged, forgotten)) in (0..).zip(forgotten) {
            if acknowledged.value.is_none() && !alive.contains(&number) {
                *forgotten = acknowledged.version.max(*forgotten);
                *acknowledged = Cell::default();
            }
        }
    }

    fn begin_request(&mut self) {
        if self.requests.len() >= 8 {
            return;
        }
        let router = random_below(&mut self.rng, self.routers.len() as u64) as usize;
        let routed = self.routers[router];
        let number = random_below(&mut self.rng, u64::from(KEYS)) as u32;
        let route = routed
            .progress
            .holders(&self.plans[routed.migration], key(number));
        let sets = route.nodes().map(|holders| holders.nodes().to_vec());
        let mut sets: Vec<Vec<u8>> = sets.collect();
        let what = match random_below(&mut self.rng, 5) {
            0..3 => Operation::Read {
                at_least: self.acknowledged[number as usize].version,
                found: Cell::default(),
            },
            kind => {
                self.version += 1;
                let value = (kind == 3).then_some(self.version);
                Operation::Write(Cell {
                    version: self.version,
                    value,
                })
            }
        };
        match (self.fault, what) {
            (Fault::WriteOldOnly, Operation::Write(_))
            | (Fault::ReadOldOnly, Operation::Read { .. }) => {
                sets.truncate(1);
            }
            _ => {}
        }
        let mut nodes = Vec::new();
        for node in sets.iter().flatten() {
            if !nodes.contains(node) {
                nodes.push(*node);
            }
        }
        // This bug needs the nodes in this order; see `deliver`.
        if self.fault != Fault::ReadNewThenOld {
            shuffle(&mut self.rng, &mut nodes);
        }
        self.requests.push(Request {
            key: number,
            what,
            sets,
            nodes,
            answered: Vec::new(),
            routed,
        });
    }

    /// Delivers one request to one node, which answers at once.
    fn deliver(&mut self) -> Result<(), String> {
        if self.requests.is_empty() {
            return Ok(());
        }
        let index = random_below(&mut self.rng, self.requests.len() as u64) as usize;
        let request = &mut self.requests[index];
        let Some(node) = request.nodes.pop() else {
            // The key has too few holders for a quorum.
            self.requests.swap_remove(index);
            return Ok(());
        };
        request.answered.push(node);
        let cell = self.nodes.entry((node, request.key)).or_default();
        match &mut request.what {
            Operation::Write(new) if *new > *cell => *cell = *new,
            Operation::Write(_) => {}
            Operation::Read { found, .. } => {
                if *cell > *found {
                    *found = *cell;
                }
                if self.fault == Fault::ReadNewThenOld && cell.value.is_some() {
                    request.sets.clear();
                }
            }
        }
        let answered = |set: &Vec<u8>| {
            set.iter()
                .filter(|node| request.answered.contains(node))
                .count()
        };
        if request.sets.iter().any(|set| answered(set) < Self::QUORUM) {
            return Ok(());
        }
        let Request {
            key,
            what,
            routed,
            sets,
            ..
        } = self.requests.swap_remove(index);
        self.seen.reads_of_two +=
            u32::from(matches!(what, Operation::Read { .. }) && sets.len() > 1);
        let acknowledged = &mut self.acknowledged[key as usize];
        match what {
            Operation::Write(cell) if cell > *acknowledged => *acknowledged = cell,
            Operation::Write(_) => {}
            Operation::Read { at_least, found } => {
                let is_back = found.version != 0 && found.version <= self.forgotten[key as usize];
                if found.version < at_least || is_back {
                    return Err(format!(
                        "key {key}: {found:?}, but {at_least} was acknowledged; {routed:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// A client gives up, so that only some nodes may have its write.
    fn give_up(&mut self) {
        self.requests.pop();
    }

    fn view(&self) -> View {
        View {
            migration: self.plans.len() - 1,
            progress: self.saved,
        }
    }

    fn tell_a_router(&mut self) {
        let router = random_below(&mut self.rng, self.routers.len() as u64) as usize;
        self.routers[router] = self.view();
    }

    /// Whether all routers follow `told`, and no request that was routed earlier is in flight.
    fn all_follow(&self, told: View) -> bool {
        let requests = self.requests.iter().map(|request| request.routed);
        let follows = |view: View| {
            view.migration == told.migration && view.progress.opened >= told.progress.opened
        };
        self.routers.iter().copied().chain(requests).all(follows)
    }

    fn begin_piece(&mut self) {
        self.now += Duration::from_secs(1);
        if let Some(piece) = self.machine.poll_piece(self.now) {
            let progress = self.machine.progress();
            let keys = (0..KEYS).filter(|number| piece.positions.contains(key(*number)));
            let sources = self.sources(piece);
            self.copiers.push(Copier {
                sources,
                piece,
                told: View {
                    progress,
                    ..self.view()
                },
                keys: keys.collect(),
                carried: None,
            });
            assert!(self.copiers.len() <= 3, "too many chunks in flight");
        }
    }

    /// The node that leaves, or a quorum if it is dead or no node leaves.
    fn sources(&mut self, piece: Move<u8>) -> Vec<u8> {
        let plan = &self.plans[self.plans.len() - 1];
        let all: Vec<u8> = plan.sources(piece).collect();
        let is_dead = all.len() > Self::QUORUM && random_below(&mut self.rng, 3) == 0;
        match self.fault {
            Fault::CopyFromAnother => vec![all[all.len() - 1]],
            _ if is_dead => all[1..=Self::QUORUM].to_vec(),
            _ if all.len() < K => all[..Self::QUORUM].to_vec(),
            _ => vec![piece.from],
        }
    }

    /// A copier reads a key, or writes what it has read.
    fn copy(&mut self) {
        if self.copiers.is_empty() {
            return;
        }
        let index = random_below(&mut self.rng, self.copiers.len() as u64) as usize;
        if !self.all_follow(self.copiers[index].told) && self.fault != Fault::CopyBeforeAllKnow {
            return;
        }
        let copier = &mut self.copiers[index];
        let Move { from, to, .. } = copier.piece;
        let read = |key| {
            let sources = copier.sources.iter();
            let cells = sources.filter_map(|source| self.nodes.get(&(*source, key)));
            cells.copied().max()
        };
        if let Some((key, cell)) = copier.carried.take() {
            self.arrive(to, key, cell);
        } else if let Some(key) = copier.keys.pop() {
            copier.carried = read(key).map(|cell| (key, cell));
        } else {
            let Copier { piece, .. } = self.copiers.swap_remove(index);
            self.machine.handle_moved(self.now, piece, 2);
            if self.fault == Fault::DropWhenMoved {
                self.nodes.retain(|(node, number), _| {
                    *node != from || !piece.positions.contains(key(*number))
                });
            }
        }
    }

    fn arrive(&mut self, node: u8, key: u32, copy: Cell) {
        let cell = self.nodes.entry((node, key)).or_default();
        if copy > *cell || self.fault == Fault::CopyOverNewer {
            *cell = copy;
        }
    }

    fn late_copy(&mut self) {
        if let Some((node, key, cell)) = self.late.pop() {
            self.arrive(node, key, cell);
        }
    }

    fn abandon(&mut self, copier: Copier) {
        let carried = copier.carried;
        self.late
            .extend(carried.map(|(key, cell)| (copier.piece.to, key, cell)));
    }

    fn fail(&mut self) {
        if let Some(copier) = self.copiers.pop() {
            self.seen.failures += 1;
            self.machine.handle_failed(self.now, copier.piece);
            self.abandon(copier);
        }
    }

    fn abandon_all(&mut self) {
        while let Some(copier) = self.copiers.pop() {
            self.abandon(copier);
        }
    }

    /// Restarts the migration from its saved progress.
    fn restart(&mut self) {
        self.seen.restarts += 1;
        self.abandon_all();
        let plan = self.plans[self.plans.len() - 1].clone();
        self.now = Duration::ZERO;
        self.machine = Migration::restore(plan, pace(), self.saved);
    }

    /// The ring changes again before the migration is done.
    fn change_plans(&mut self) {
        self.seen.stops += 1;
        self.abandon_all();
        let midway = self.machine.clone().stop();
        self.begin(flat(&midway));
    }

    fn begin(&mut self, old: Replicated<K>) {
        let plan = Plan::new(old, random_placement(&mut self.rng)).copies();
        self.plans.push(plan.clone());
        self.machine = Migration::new(plan, pace());
        self.saved = Progress::default();
    }

    /// Once the migration is done and all routers know: drops unowned data, discards tombstones,
    /// and starts the next one.
    fn finish(&mut self) -> Result<(), String> {
        let is_quiet = self.requests.is_empty() && self.late.is_empty();
        let all_know = self.routers.iter().all(|view| *view == self.view());
        if !self.saved.is_done() || !all_know || !is_quiet {
            return Ok(());
        }
        self.seen.migrations += 1;
        let new: Replicated<K> = flat(&self.machine.clone().stop());
        self.compare(&new)?;
        if self.fault != Fault::ForgetBeforeDropping {
            self.nodes.retain(|(node, number), _| {
                let holders = new.holders::<K>(key(*number));
                holders.nodes().contains(node)
            });
        }
        self.forget_deletions();
        self.begin(new);
        Ok(())
    }
}
