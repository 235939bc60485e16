//! Many random histories, and what becomes of the edits.

use anyhow::{Result, ensure};
use clocks::Duration;
use simulator::world::random::{Random, Stream};

use super::Arguments;
use super::group::{Group, Step};
use super::replica::{REPLICAS, Replica};

/// The replica of each person.
const HOMES: [usize; 6] = [0, 0, 1, 1, 2, 2];

impl Arguments {
    /// Between which edits the first replica is cut off.
    pub(super) fn cut(&self) -> (u32, u32) {
        (self.edits / 3, self.edits * 2 / 3)
    }

    /// The same whichever way the document is kept, and whatever the clocks say.
    fn history(&self, seed: u64) -> Vec<(Duration, Step)> {
        let mut random = Random::new(seed, Stream::Workload);
        let mut steps = Vec::new();
        let (from, to) = self.cut();
        for line in 0..self.edits {
            let second = SECOND.saturating_mul(u64::from(line));
            let edit = second.saturating_add(random.duration(Duration::ZERO, SECOND));
            let read = edit.saturating_sub(random.duration(Duration::ZERO, self.typing));
            let person = random.index(HOMES.len());
            steps.push((read, Step::Read { person }));
            steps.push((edit, Step::Edit { person, line }));
            let left = random.index(REPLICAS);
            let right = (left + 1) % REPLICAS;
            let is_cut = (from..to).contains(&line) && (left == 0 || right == 0);
            if !is_cut {
                steps.push((second, Step::Meet(left, right)));
            }
        }
        steps.sort_by_key(|(time, _)| *time);
        steps
    }
}

const SECOND: Duration = Duration::from_millis(1_000);

/// Sums over all runs.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) edits: u64,
    /// Edits that are on no replica in the end.
    pub(super) lost: u64,
    /// Those whose author had read the version that stands in their place.
    pub(super) ignored: u64,
    /// How often somebody was shown what is there, and how often with a version that another one had replaced.
    pub(super) answers: u64,
    pub(super) false_conflicts: u64,
    /// The most versions that stood side by side.
    pub(super) versions_max: usize,
    /// After each edit: what no replica has.
    pub(super) lost_after: Vec<u64>,
    /// After each edit: the most versions on one replica.
    pub(super) versions_after: Vec<u64>,
}

/// Runs all histories with the document kept in one way.
pub(super) fn measure<R: Replica>(setting: &Arguments) -> Result<Tally> {
    let mut tally = Tally {
        lost_after: vec![0; setting.edits as usize],
        versions_after: vec![0; setting.edits as usize],
        ..Tally::default()
    };
    for seed in crate::summary::seeds(setting.seed, setting.seeds) {
        let mut random = Random::new(seed, Stream::Hosts);
        let ahead = [(); REPLICAS].map(|()| random.duration(Duration::ZERO, setting.skew));
        let mut group = Group::<R>::new(&ahead, &HOMES);
        for (now, step) in setting.history(seed) {
            if let Some(answer) = group.step(now, step)? {
                tally.answers += 1;
                tally.false_conflicts += u64::from(answer.has_false_conflict());
                tally.ignored += u64::from(answer.is_ignored());
            }
            let most = (0..REPLICAS).map(|replica| group.versions(replica).len());
            let most = most.max().unwrap_or(0);
            tally.versions_max = tally.versions_max.max(most);
            if let Step::Edit { line, .. } = step {
                tally.lost_after[line as usize] += u64::from(group.lost().len());
                tally.versions_after[line as usize] += most as u64;
            }
        }
        for (left, right) in [(0, 1), (1, 2), (0, 1)] {
            group.step(Duration::ZERO, Step::Meet(left, right))?;
        }
        let versions = |replica| group.versions(replica);
        ensure!(
            versions(0) == versions(1) && versions(1) == versions(2),
            "seed {seed}: replicas that have told each other everything differ"
        );
        tally.edits += u64::from(setting.edits);
        tally.lost += u64::from(group.lost().len());
    }
    Ok(tally)
}
