//! The operations that a run may include, and how a seed draws them.

use proof_kit::Random;
use proof_kit::random::Stream;

use super::SEEDS;
use super::operator::Action;

/// One seed in this many has all operations that can go together. Chance alone would seldom bring
/// the rare ones together with each of the others.
const FULL_RUN_PERIOD: u64 = 50;

/// Operator actions beyond a plain restart, and extra machine faults.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Operation {
    /// Any node takes a snapshot at any moment.
    Snapshots,
    /// Initial members fail while the cluster forms.
    InterruptBootstrap,
    /// A node with data starts with any origin, list of members and addresses.
    Origins,
    /// Each start has settings of its own.
    Settings,
    /// Each start runs the old or the new program, which has a new feature and another rule.
    Versions,
    /// A new cluster replaces the old one, from a backup or from a survivor.
    Rebuild,
    /// Clients also use `execute_indexed`, `read_after` and `watch`.
    Sessions,

    /// One node's `apply` hangs among the other faults.
    Hang,
    /// After the faults, one node's `apply` hangs while more than a window of commands arrives.
    HangUnderLoad,
    /// After the faults, commands arrive that take longer than an election timeout to send.
    SlowLinks,
    /// The transport says that a node's process has ended, which is mostly false.
    Refusals,
    /// The operator stops or empties the nodes that `ok_to_stop` allows.
    Retirements,
    /// One node's `apply` is slow, although no single batch takes long enough to count as hung.
    SlowApply,
    /// The cluster begins with data that no command has written, which a restart may leave out.
    ExistingData,
    /// The nodes start without a list, and the operator creates the cluster at one of them.
    LateCreation,
    /// After the faults, every `apply` is slow, and clients do not wait for their answers.
    Flood,
}

impl Operation {
    /// Each operation, with the runs per thousand that include it. The rarest are costly.
    const ALL: [(Self, u64); 16] = [
        (Self::Snapshots, 300),
        (Self::InterruptBootstrap, 150),
        (Self::Origins, 300),
        (Self::Settings, 250),
        (Self::Versions, 200),
        (Self::Rebuild, 150),
        (Self::Hang, 100),
        (Self::HangUnderLoad, 5),
        (Self::SlowLinks, 5),
        (Self::Sessions, 400),
        (Self::Refusals, 200),
        (Self::Retirements, 300),
        (Self::SlowApply, 100),
        (Self::ExistingData, 250),
        (Self::LateCreation, 200),
        (Self::Flood, 100),
    ];

    /// The pairs that no run has. If chance draws both, the first one stays.
    const EXCLUSIVE: [[Self; 2]; 3] = [
        // A rebuild empties nodes without asking, so an earlier yes of `ok_to_stop` would be void.
        [Self::Rebuild, Self::Retirements],
        // Slow links must cause no election, and a leader whose `apply` hangs must cause one.
        [Self::HangUnderLoad, Self::SlowLinks],
        // A cluster that is created late has no bootstrap.
        [Self::LateCreation, Self::InterruptBootstrap],
    ];

    pub(super) fn draw(seed: u64) -> Vec<Self> {
        let mut random = Random::new(seed, Stream::Network);
        let is_full = seed.is_multiple_of(FULL_RUN_PERIOD);
        let drawn = (Self::ALL.into_iter()).filter(|it| is_full || random.chance(it.1));
        let mut drawn: Vec<Self> = drawn.map(|it| it.0).collect();
        for (mask, [first, second]) in (1..).zip(Self::EXCLUSIVE) {
            // These parities are an orthogonal array: for any two of the pairs, four full runs in
            // a row make all four choices.
            let is_reversed = is_full && ((seed / FULL_RUN_PERIOD) & mask).count_ones() % 2 == 1;
            if drawn.contains(&first) && drawn.contains(&second) {
                drawn.retain(|it| *it != if is_reversed { first } else { second });
            }
        }
        drawn
    }

    /// Two of these operations that cannot go together.
    pub(super) fn conflict(operations: &[Self]) -> Option<[Self; 2]> {
        let mut pairs = Self::EXCLUSIVE.into_iter();
        pairs.find(|pair| pair.iter().all(|it| operations.contains(it)))
    }

    pub(super) fn named(name: &str) -> Self {
        let mut all = Self::ALL.into_iter().map(|it| it.0);
        all.find(|it| format!("{it:?}") == name)
            .unwrap_or_else(|| panic!("{name} is none of {:?}", Self::ALL.map(|it| it.0)))
    }

    /// The operator's actions that this operation makes more frequent.
    pub(super) const fn actions(self) -> &'static [Action] {
        match self {
            Self::Snapshots => &[Action::Snapshot; 3],
            Self::Origins | Self::Settings | Self::Versions => &[Action::Kill, Action::ShutDown],
            Self::Rebuild => &[Action::Backup, Action::Backup, Action::Wipe],
            Self::Hang => &[Action::Hang],
            Self::SlowApply => &[Action::SlowDown; 2],
            Self::ExistingData => &[Action::Wipe, Action::Wipe, Action::Kill],
            Self::InterruptBootstrap
            | Self::HangUnderLoad
            | Self::SlowLinks
            | Self::Sessions
            | Self::LateCreation
            | Self::Flood => &[],
            Self::Refusals => &[Action::Refuse; 3],
            Self::Retirements => &[Action::Retire; 8],
        }
    }
}

#[test]
fn the_usual_seeds_draw_exactly_the_pairs_that_can_go_together() {
    let runs: Vec<_> = (1..=SEEDS).map(Operation::draw).collect();
    let all = Operation::ALL.map(|it| it.0);
    let pairs = (0..all.len()).flat_map(|last| (0..last).map(move |it| [all[it], all[last]]));
    let is_drawn = |[one, other]: &[Operation; 2]| {
        (runs.iter()).any(|run| run.contains(one) && run.contains(other))
    };
    let wrong: Vec<_> = pairs
        .filter(|pair| is_drawn(pair) == Operation::conflict(pair).is_some())
        .collect();
    assert!(wrong.is_empty(), "missing, or drawn in vain: {wrong:?}");
}
