//! The health of a group that decides by majority. The servers compute their health checks and
//! metrics with it, so that these mean the same everywhere.
//!
//! A voter is *sound* if its recent progress shows that it stores and applies the log. The caller
//! judges that, and counts a voter as unsound if it does not know. [`Health`] turns those
//! judgements into three answers: whether the group can commit, how many more failures it can take,
//! and whether a node may be stopped.
//!
//! ```
//! use node_io::NodeId;
//! use node_io::health::{Health, SmallGroups};
//!
//! let voters = [(1, true), (2, true), (3, false)];
//! let health = Health::new(voters.map(|(id, is_sound)| (NodeId::new(id), is_sound)));
//! assert!(health.can_commit());
//! assert_eq!(health.failure_tolerance(), 0);
//! assert!(health.ok_to_stop(NodeId::new(1), SmallGroups::Protect).is_err());
//! assert!(health.ok_to_stop(NodeId::new(3), SmallGroups::Protect).is_ok());
//! ```

mod directory;

use std::fmt;

use quorum::NodeId;

use crate::peer::Alarm;
pub use directory::DirectoryWatch;

/// The voters of a group, and which of them are sound. The default has no voters, so it cannot
/// commit and lets no node stop.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Health {
    /// Each voter, and whether it is sound. Sorted by id.
    voters: Vec<(NodeId, bool)>,
}

/// Whether a voter may be stopped in a group of one or two voters, whose majority needs them all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SmallGroups {
    /// None of its voters may be stopped.
    Protect,
    /// A voter may be stopped while all are sound. The group commits nothing until that voter
    /// returns **with its data**, so this never allows emptying a node.
    AllowOutage,
}

/// Why a node may not be stopped now.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Objection {
    /// No voter is known to be sound, as while there is no leader.
    Unknown,
    /// All voters are sound, but there are only one or two.
    SmallGroup,
    /// The group would have no majority, because these voters are not known to be sound.
    Unsound(Vec<NodeId>),
}

impl Health {
    /// Takes each voter once, with whether it is sound. Without a sound leader, the caller must
    /// report every voter as unsound.
    pub fn new(voters: impl IntoIterator<Item = (NodeId, bool)>) -> Self {
        let mut voters: Vec<_> = voters.into_iter().collect();
        voters.sort_unstable();
        Health { voters }
    }

    /// The voters in the order of their ids, each with whether it is sound.
    #[must_use]
    pub fn voters(&self) -> &[(NodeId, bool)] {
        &self.voters
    }

    /// Whether a majority of the voters is sound.
    #[must_use]
    pub fn can_commit(&self) -> bool {
        self.sound().count() >= self.majority()
    }

    /// How many more voters may fail while the group goes on committing.
    #[must_use]
    pub fn failure_tolerance(&self) -> usize {
        self.sound().count().saturating_sub(self.majority())
    }

    /// Succeeds if a majority of the voters is sound without `node`. This reserves nothing, so two
    /// nodes that ask at the same time may both be allowed to stop.
    ///
    /// # Errors
    ///
    /// The reason to leave the node running.
    pub fn ok_to_stop(&self, node: NodeId, small_groups: SmallGroups) -> Result<(), Objection> {
        if self.sound().filter(|voter| *voter != node).count() >= self.majority() {
            return Ok(());
        }
        if self.sound().next().is_none() {
            return Err(Objection::Unknown);
        }

        let unsound: Vec<NodeId> = self.unsound().collect();
        // If all voters are sound and the others are still no majority, there are only one or two.
        match small_groups {
            _ if !unsound.is_empty() => Err(Objection::Unsound(unsound)),
            SmallGroups::Protect => Err(Objection::SmallGroup),
            SmallGroups::AllowOutage => Ok(()),
        }
    }

    /// The metrics that `node` reports: whether the group can commit, its failure tolerance, and
    /// whether `node` may be stopped.
    #[must_use]
    pub fn gauges(&self, node: NodeId) -> Gauges {
        Gauges {
            can_commit: self.can_commit(),
            failure_tolerance: Some(self.failure_tolerance()),
            is_ok_to_stop: self.ok_to_stop(node, SmallGroups::Protect).is_ok(),
        }
    }

    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    fn sound(&self) -> impl Iterator<Item = NodeId> {
        let sound = self.voters.iter().filter(|(_, is_sound)| *is_sound);
        sound.map(|(voter, _)| *voter)
    }

    fn unsound(&self) -> impl Iterator<Item = NodeId> {
        let unsound = self.voters.iter().filter(|(_, is_sound)| !is_sound);
        unsound.map(|(voter, _)| *voter)
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sound = self.sound().count();
        let voters = self.voters.len();
        write!(
            f,
            "{sound} of {voters} voters are known to be sound, so the group "
        )?;
        match self.failure_tolerance() {
            _ if !self.can_commit() => f.write_str("may be unable to commit"),
            0 => f.write_str("commits, but can take no further failure"),
            1 => f.write_str("commits, and can take one failure"),
            failures => write!(f, "commits, and can take {failures} failures"),
        }?;
        if 0 < sound && sound < voters {
            let ids: Vec<u64> = self.unsound().map(NodeId::value).collect();
            write!(f, "; check the voters {ids:?}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Objection::Unknown => f.write_str(
                "no leader with a majority is known here, or none has answered in time; ask another \
                 member, bring back the voters that are down, or lower the load",
            ),
            Objection::SmallGroup => f.write_str(
                "a group of one or two voters has no majority without it; add voters, or allow an \
                 outage of small groups and keep its data",
            ),
            Objection::Unsound(voters) => {
                let ids: Vec<u64> = voters.iter().map(|voter| voter.value()).collect();
                write!(
                    f,
                    "the others are no majority, because the voters {ids:?} are not known to be \
                     sound; wait for them, lower the load, or repair them first"
                )
            }
        }
    }
}

impl std::error::Error for Objection {}

/// [`Health`] as metrics, for one group or for the worst of many. They are displayed in the text
/// format of Prometheus.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Gauges {
    /// `raft_can_commit`: whether a leader and a majority of the voters are sound.
    pub can_commit: bool,
    /// `raft_failure_tolerance`: how many more voters may fail. `None` if there is no group to
    /// report on.
    pub failure_tolerance: Option<usize>,
    /// `raft_ok_to_stop`: whether a majority is sound without this node. It is an estimate, because
    /// nothing is written to test the voters.
    pub is_ok_to_stop: bool,
}

impl Gauges {
    /// These gauges, for a node that has these alarms.
    #[must_use]
    pub fn with_alarms(mut self, alarms: &[Alarm]) -> Self {
        self.is_ok_to_stop &= !alarms.iter().any(|alarm| alarm.forbids_stop());
        self
    }
}

impl fmt::Display for Gauges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let gauges = [
            (
                "raft_can_commit",
                "Whether a leader and a majority of the voters are sound.",
                Some(usize::from(self.can_commit)),
            ),
            (
                "raft_failure_tolerance",
                "How many more voters may fail.",
                self.failure_tolerance,
            ),
            (
                "raft_ok_to_stop",
                "Whether a majority is sound without this node.",
                Some(usize::from(self.is_ok_to_stop)),
            ),
        ];
        for (name, help, value) in gauges {
            if let Some(value) = value {
                writeln!(
                    f,
                    "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}"
                )?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group in which voter `id` is sound if bit `id` of `sound_mask` is set.
    fn health(voters: u64, sound_mask: u64) -> Health {
        Health::new((0..voters).map(|id| (NodeId::new(id), sound_mask & (1 << id) != 0)))
    }

    #[test]
    fn the_text_names_the_voters_that_are_not_sound() {
        assert!(
            health(3, 0b011)
                .to_string()
                .ends_with("check the voters [2]")
        );
        assert!(health(3, 0b111).to_string().ends_with("one failure"));
    }

    #[test]
    fn the_answers_agree_with_what_happens_after_a_stop() {
        for voters in 0..=7 {
            for sound_mask in 0..1_u64 << voters {
                let before = health(voters, sound_mask);
                let has_majority = |sound: u32| u64::from(sound) * 2 > voters;
                let sound = sound_mask.count_ones();
                assert_eq!(before.can_commit(), has_majority(sound));
                let tolerated = (1..=sound).filter(|failures| has_majority(sound - failures));
                assert_eq!(before.failure_tolerance(), tolerated.count());
                for id in 0..=voters {
                    let answer = |small| before.ok_to_stop(NodeId::new(id), small).is_ok();
                    let survives = health(voters, sound_mask & !(1 << id)).can_commit();
                    let is_small_and_whole =
                        (1..=2).contains(&voters) && u64::from(sound) == voters;
                    assert_eq!(answer(SmallGroups::Protect), survives);
                    assert_eq!(
                        answer(SmallGroups::AllowOutage),
                        survives || is_small_and_whole
                    );
                }
            }
        }
    }
}
