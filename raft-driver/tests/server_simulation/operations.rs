//! The operations that a run may include, and how a seed draws them.

use proof_kit::Random;
use proof_kit::random::Stream;

use super::operator::Action;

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
    /// The cluster begins with data that no command has written.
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
        (Self::HangUnderLoad, 10),
        (Self::SlowLinks, 15),
        (Self::Sessions, 400),
        (Self::Refusals, 200),
        (Self::Retirements, 300),
        (Self::SlowApply, 100),
        (Self::ExistingData, 250),
        (Self::LateCreation, 200),
        (Self::Flood, 100),
    ];

    pub(super) fn draw(seed: u64) -> Vec<Self> {
        let mut random = Random::new(seed, Stream::Network);
        let drawn = Self::ALL.into_iter().filter(|it| random.chance(it.1));
        drawn.map(|it| it.0).collect()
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
            Self::ExistingData => &[Action::Wipe; 2],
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
