//! The bootstrap ("founding") phases of a group that `kv init` or `kv restore` has created.
//!
//! - `Restoring`: a group that was restored with a list of members takes no write until all of them
//!   are voters.
//! - `New`: the group raises its log to the latest [`Version`] of operations, since it has no
//!   earlier release to go back to. It does so once the third member has joined.
//! - `Over`: normal operation.
//!
//! Each node keeps its phase in the file `founding`. A node that joins copies it from
//! `RAFT.STATUS`, and a node that has missed the end of a phase learns of it from the peers' health
//! reports.

use core::fmt;
use core::str::FromStr;

use node_io::{Directory, Error, file};

use super::long;
use super::replica::Replica;
use crate::base::version::Version;
use crate::io::storage::Job;
use crate::io::storage::history::FOUNDING;

/// A new group raises its version once it has this many members.
const MEMBERS_MIN: usize = 3;

/// The phase of a group's bootstrap. A node only moves on to later phases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Founding {
    /// The listed members have not all joined.
    Restoring {
        /// Identifies the backup.
        backup: u64,
        /// The ids of the listed members, in ascending order.
        members: Vec<u64>,
    },
    /// The version is not raised yet.
    New,
    /// The bootstrap is complete. Also the phase of each group that an earlier release has created.
    #[default]
    Over,
}

impl Founding {
    /// The phase's code in health reports. Later phases have higher numbers.
    pub(super) const fn number(&self) -> u8 {
        match self {
            Self::Restoring { .. } => 0,
            Self::New => 1,
            Self::Over => 2,
        }
    }

    /// Reads the stored phase. A directory without the file is past its bootstrap.
    pub(super) fn load(directory: &mut dyn Directory) -> Result<Self, Error> {
        let Some(bytes) = file::load(directory, FOUNDING)? else {
            return Ok(Self::Over);
        };
        let phase = String::from_utf8_lossy(&bytes).parse();
        phase.map_err(|()| Error::damaged(FOUNDING, 0, "it names no phase"))
    }

    pub(crate) fn store(&self, directory: &mut dyn Directory) -> Result<(), Error> {
        file::store(directory, FOUNDING, self.to_string().as_bytes())
    }

    /// Stores the phase in the background. If that fails, the next start learns it from the peers.
    pub(crate) fn store_soon(&self, engine: &dyn Replica) {
        engine
            .common()
            .disk
            .storage
            .submit(Job::Store(FOUNDING, self.to_string().into_bytes()));
    }

    /// Returns the reason why the group takes no write yet, or `None` if it takes writes.
    pub(crate) fn obstacle(engine: &(impl Replica + ?Sized)) -> Option<String> {
        let Self::Restoring { members, .. } = &engine.common().founding else {
            return None;
        };

        let facts = engine.raft_facts();
        let is_voter = |id: u64| {
            let is_voting_peer = facts
                .peers
                .iter()
                .any(|peer| peer.id == id && peer.is_voter);
            is_voting_peer || (id == facts.id && facts.is_voter)
        };

        let missing = members.iter().filter(|id| !is_voter(**id));
        let missing: Vec<String> = missing.map(u64::to_string).collect();
        (!missing.is_empty()).then(|| {
            let missing = missing.join(", ");
            format!("the restored group waits for these nodes to join: {missing}")
        })
    }
}

/// Whether the group's bootstrap is complete.
pub(crate) fn is_over(engine: &dyn Replica) -> bool {
    engine.common().founding == Founding::Over
}

/// Advances the phase if possible, and returns the new one, which the caller must store. Called ten
/// times a second.
pub(crate) fn tick(engine: &mut dyn Replica) -> Option<Founding> {
    let common = engine.common();
    // The latest phase that any member has reported.
    let furthest = common.health.monitor.furthest_phase();
    let next = match common.founding {
        Founding::Restoring { .. } => {
            let is_complete = Founding::obstacle(engine).is_none();
            (is_complete || furthest >= Founding::New.number()).then_some(Founding::New)?
        }
        Founding::New => {
            let is_raised = engine.store().version() >= Version::EIGHTH;
            if !is_raised && furthest < Founding::Over.number() {
                if engine.members().len() >= MEMBERS_MIN {
                    // This proposes the entry that raises the version. A later tick sees the
                    // result.
                    long::must_make_sums_exact(engine);
                }
                return None;
            }
            Founding::Over
        }
        Founding::Over => return None,
    };
    engine.common_mut().founding = next.clone();
    Some(next)
}

impl fmt::Display for Founding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restoring { backup, members } => {
                let members: Vec<String> = members.iter().map(u64::to_string).collect();
                write!(formatter, "restoring {backup:016x} {}", members.join(","))
            }
            Self::New => formatter.write_str("new"),
            Self::Over => formatter.write_str("over"),
        }
    }
}

impl FromStr for Founding {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["restoring", backup, members] => {
                let members: Result<_, _> = members.split(',').map(str::parse).collect();
                Ok(Self::Restoring {
                    backup: u64::from_str_radix(backup, 16).map_err(drop)?,
                    members: members.map_err(drop)?,
                })
            }
            ["new"] => Ok(Self::New),
            ["over"] => Ok(Self::Over),
            _ => Err(()),
        }
    }
}

#[test]
fn each_phase_keeps_its_text() {
    let restoring = Founding::Restoring {
        backup: 0xab,
        members: vec![1, 2, 30],
    };
    for (phase, text) in [
        (restoring, "restoring 00000000000000ab 1,2,30"),
        (Founding::New, "new"),
        (Founding::Over, "over"),
    ] {
        assert_eq!(phase.to_string(), text);
        assert_eq!(text.parse(), Ok(phase));
    }
    assert!("restoring ab".parse::<Founding>().is_err());
}
