//! Shrinking of a failing episode to the few inputs that it needs.
//!
//! Steps are removed in ever smaller chunks, starting with halves, as long as the same rule is
//! still violated. A step's input depends only on the seed, the step number and the node's state,
//! so a list of steps determines a sequence of inputs.

use super::episode::{Failure, Manner, Stage};

/// A failure, with a reduced list of steps that reproduces it.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The episode.
    pub seed: u64,
    /// The steps to take.
    pub keep: Vec<u32>,
    /// The resulting failure.
    pub failure: Failure,
    /// Descriptions of the start state and the inputs.
    pub lines: Vec<String>,
}

/// Shrinks the failure of a seed.
pub fn shrink(stage: &mut Stage, seed: u64, manner: &Manner, failure: Failure) -> Shrunk {
    let mut keep: Vec<u32> = (0..=failure.step).collect();
    let mut failure = failure;
    let mut size = keep.len().div_ceil(2);
    loop {
        let mut place = 0;
        let mut has_shrunk = false;
        while place < keep.len() {
            let end = (place + size).min(keep.len());
            let mut fewer = keep.clone();
            fewer.drain(place..end);
            match attempt(stage, seed, manner, &fewer) {
                Some(other) if other.broken.rule == failure.broken.rule => {
                    fewer.retain(|step| *step <= other.step);
                    (keep, failure, has_shrunk) = (fewer, other, true);
                }
                _ => place = end,
            }
        }
        if size == 1 && !has_shrunk {
            break;
        }
        size = size.div_ceil(2).max(1);
    }
    let told = Manner {
        keep: Some(keep.clone()),
        is_told: true,
        ..manner.clone()
    };
    let _ = stage.run(seed, &told);
    let mut lines = vec![stage.describe(seed)];
    lines.append(&mut stage.lines);
    Shrunk {
        seed,
        keep,
        failure,
        lines,
    }
}

fn attempt(stage: &mut Stage, seed: u64, manner: &Manner, keep: &[u32]) -> Option<Failure> {
    let fewer = Manner {
        keep: Some(keep.to_vec()),
        ..manner.clone()
    };
    stage.run(seed, &fewer).err()
}
