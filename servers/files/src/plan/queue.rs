//! The order in which the steps of successive plans are started.
//!
//! Each target server has its own queue and concurrency slots, so a slow server delays only the
//! copies to itself. Among the queues with a free slot, the most urgent step goes first. A plan
//! stays in force until the next one replaces it, and a chunk has at most one step in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Step;
use crate::chunk::{ChunkId, ServerId};

/// The slots are divided among the lanes. A copy of more than a MiB takes several.
const SLOTS: usize = 128;
const TARGET_SLOTS_MAX: usize = 32;
const LARGE_COPY_SLOTS: usize = 4;

#[derive(Default)]
pub struct Queue {
    /// The steps that wait, each with its position in the plan.
    lanes: BTreeMap<Option<ServerId>, VecDeque<(usize, Step)>>,
    used_slots: BTreeMap<Option<ServerId>, usize>,
    in_flight: BTreeSet<ChunkId>,
    /// The chunks that have had a step in flight since the next plan was begun.
    touched: BTreeSet<ChunkId>,
}

fn slots(step: Step) -> usize {
    match step {
        Step::Copy { len, .. } if len > 1 << 20 => LARGE_COPY_SLOTS,
        Step::Copy { .. } | Step::Unlist(..) => 1,
    }
}

impl Queue {
    /// To be called before the names are read for the next plan.
    pub fn begin_plan(&mut self) {
        self.touched.clone_from(&self.in_flight);
    }

    pub fn replace(&mut self, steps: Vec<Step>) {
        self.lanes.clear();
        for (rank, step) in steps.into_iter().enumerate() {
            let lane = self.lanes.entry(step.target()).or_default();
            lane.extend((!self.touched.contains(&step.chunk())).then_some((rank, step)));
        }
    }

    /// Whether a server's queue has started all its steps, so that a new plan may have more for it.
    pub fn has_drained_queue(&self) -> bool {
        self.lanes.values().any(VecDeque::is_empty)
    }

    pub fn start(&mut self) -> Option<Step> {
        let share = (SLOTS / self.lanes.len().max(1)).clamp(LARGE_COPY_SLOTS, TARGET_SLOTS_MAX);
        let used = |step: Step| self.used_slots.get(&step.target()).unwrap_or(&0);
        let heads = self.lanes.values().filter_map(VecDeque::front);
        let fitting = heads.filter(|it| used(it.1) + slots(it.1) <= share);
        let (_, step) = *fitting.min_by_key(|it| it.0)?;
        self.lanes.get_mut(&step.target())?.pop_front();
        *self.used_slots.entry(step.target()).or_default() += slots(step);
        self.in_flight.insert(step.chunk());
        self.touched.insert(step.chunk());
        Some(step)
    }

    /// A step that was started has succeeded or failed.
    pub fn finish(&mut self, step: Step) {
        *self.used_slots.entry(step.target()).or_default() -= slots(step);
        self.in_flight.remove(&step.chunk());
    }
}
