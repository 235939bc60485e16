//! Schedules the steps of the repair. The leader (`server::leader`) puts each new plan into the
//! [`Queue`], and takes steps from it as concurrency slots become free.
//!
//! Each target server has its own queue and concurrency slots, so a slow server delays only the
//! copies to itself. Among the queues with a free slot, the most urgent step goes first. A plan
//! stays in force until the next one replaces it, and a chunk has at most one step in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Step;
use crate::chunk::{ChunkId, ServerId};

/// The total number of concurrency slots, which is divided evenly among the targets' queues.
const SLOTS: usize = 128;
/// The most slots for one target.
const TARGET_SLOTS_MAX: usize = 32;
/// The slots that a copy of more than 1 MiB takes. Any other step takes one.
const LARGE_COPY_SLOTS: usize = 4;

/// The waiting and running steps, by target server. `Unlist` steps share the target `None`.
#[derive(Default)]
pub struct Queue {
    /// The steps that wait, each with its rank in the plan. A lower rank is more urgent.
    queues: BTreeMap<Option<ServerId>, VecDeque<(usize, Step)>>,
    used_slots: BTreeMap<Option<ServerId>, usize>,
    in_flight: BTreeSet<ChunkId>,
    /// The chunks that have had a step in flight since `begin_plan`. The new plan may be out of
    /// date for them, so its steps for them are dropped.
    touched: BTreeSet<ChunkId>,
}

/// The number of slots that a step occupies while it runs.
fn slots(step: Step) -> usize {
    match step {
        Step::Copy { len, .. } if len > 1 << 20 => LARGE_COPY_SLOTS,
        Step::Copy { .. } | Step::Unlist(..) => 1,
    }
}

impl Queue {
    /// Starts to track the chunks for which the next plan may be out of date. Call it before
    /// reading the metadata for that plan.
    pub fn begin_plan(&mut self) {
        self.touched.clone_from(&self.in_flight);
    }

    /// Replaces all waiting steps with those of a new plan, which has the most urgent first.
    pub fn replace(&mut self, steps: Vec<Step>) {
        self.queues.clear();
        for (rank, step) in steps.into_iter().enumerate() {
            let queue = self.queues.entry(step.target()).or_default();
            if !self.touched.contains(&step.chunk()) {
                queue.push_back((rank, step));
            }
        }
    }

    /// Whether some target has started all its steps. A plan has a limited number of steps for each
    /// target, so a new plan may have more.
    pub fn has_drained_queue(&self) -> bool {
        self.queues.values().any(VecDeque::is_empty)
    }

    /// Takes the most urgent step whose target has enough free slots, and counts it as in flight.
    pub fn start(&mut self) -> Option<Step> {
        let share = (SLOTS / self.queues.len().max(1)).clamp(LARGE_COPY_SLOTS, TARGET_SLOTS_MAX);
        let used = |step: Step| self.used_slots.get(&step.target()).unwrap_or(&0);
        let heads = self.queues.values().filter_map(VecDeque::front);
        let fitting = heads.filter(|(_, step)| used(*step) + slots(*step) <= share);
        let (_, step) = *fitting.min_by_key(|(rank, _)| *rank)?;

        self.queues.get_mut(&step.target())?.pop_front();
        *self.used_slots.entry(step.target()).or_default() += slots(step);
        self.in_flight.insert(step.chunk());
        self.touched.insert(step.chunk());
        Some(step)
    }

    /// Frees the slots of a started step, whether it has succeeded or failed.
    pub fn finish(&mut self, step: Step) {
        *self.used_slots.entry(step.target()).or_default() -= slots(step);
        self.in_flight.remove(&step.chunk());
    }
}
