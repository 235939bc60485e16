//! The parameters that a group shares, and the settings of one member.
//!
//! A group of n members tolerates f = (n - 1) / 3 Byzantine ones. `F` and `B` are capacities of
//! [`Replica`](crate::Replica): the largest f, and the length of the longest command.

use core::fmt;
use core::num::NonZeroU8;

use crate::members::Set;
use crate::{Duration, View};

/// A group's identity and size. Every signature and MAC covers it, so messages cannot be replayed
/// in another group.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Group {
    /// The prefix of everything that is signed or tagged: the protocol's name (4 bytes) and version
    /// (1), the size of the group (1), and its identifier (8).
    name: [u8; 14],
    members: NonZeroU8,
    /// Derived from `members`, and cached because every vote needs it.
    quorum: u8,
}

impl Group {
    /// The largest group size, which tolerates four Byzantine members.
    pub const MEMBERS_MAX: u8 = 13;

    /// A group of members `0..members`. Groups that share a key need different identifiers.
    ///
    /// # Errors
    ///
    /// [`ConfigError::Members`] unless there are 1 to 13 members.
    pub const fn new(id: u64, members: u8) -> Result<Group, ConfigError> {
        match NonZeroU8::new(members) {
            Some(members) if members.get() <= Self::MEMBERS_MAX => {
                let n = members.get();
                let [a, b, c, d, e, f, g, h] = id.to_le_bytes();
                let name = [b'p', b'b', b'f', b't', 1, n, a, b, c, d, e, f, g, h];
                Ok(Group {
                    name,
                    members,
                    // The smallest size at which any two quorums share f + 1 members.
                    quorum: (n + (n - 1) / 3) / 2 + 1,
                })
            }
            _ => Err(ConfigError::Members),
        }
    }

    /// The number of members, n.
    #[must_use]
    pub const fn members(self) -> u8 {
        self.members.get()
    }

    /// How many members may be faulty (Byzantine): f. A group of fewer than four tolerates none.
    #[doc(alias("faulty_max", "byzantine"))]
    #[must_use]
    pub const fn liars_max(self) -> usize {
        (self.members() as usize - 1) / 3
    }

    /// The quorum size: 2f + 1 of 3f + 1. Any two quorums share an honest member.
    #[must_use]
    pub const fn quorum(self) -> usize {
        self.quorum as usize
    }

    /// The primary of a view: the member that orders requests in it.
    #[must_use]
    pub fn primary(self, view: View) -> u8 {
        let members = core::num::NonZeroU32::from(self.members);
        u8::try_from(view % members).unwrap_or(0)
    }

    /// The set of all members.
    pub(crate) const fn all(self) -> Set {
        Set::first(self.members())
    }

    pub(crate) const fn name(&self) -> &[u8; 14] {
        &self.name
    }
}

/// The settings of one member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// The group that the member belongs to.
    pub group: Group,
    /// The member's index in the group.
    pub me: u8,
    /// How often the member asks the others for missing messages. Choose a little more than a round
    /// trip plus a write.
    pub retransmit_interval: Duration,
    /// How long pending requests may make no progress before the primary is suspected. It must be
    /// at least three retransmit intervals. It doubles with each view change, and shrinks again
    /// with progress. Choose at least twice the duration of a request, and twice that of a state
    /// transfer.
    pub view_timeout: Duration,
    /// The cap on the view timeout. A group whose view change takes longer makes no progress.
    pub view_timeout_max: Duration,
}

impl Config {
    /// Settings for a local network: an interval of 100 ms, and a view timeout from one second to
    /// ten minutes.
    #[must_use]
    pub const fn new(group: Group, me: u8) -> Config {
        Config {
            group,
            me,
            retransmit_interval: Duration::from_millis(100),
            view_timeout: Duration::from_secs(1),
            view_timeout_max: Duration::from_secs(600),
        }
    }

    /// Validates the settings for a replica whose `F` is `liars_max`.
    pub(crate) fn check(&self, liars_max: usize) -> Result<(), ConfigError> {
        if usize::from(self.group.members()) > 3 * liars_max + 1 {
            return Err(ConfigError::Capacity);
        }
        if self.me >= self.group.members() {
            return Err(ConfigError::NoMember);
        }
        let is_ordered = Duration::ZERO < self.retransmit_interval
            && self.retransmit_interval.saturating_mul(3) <= self.view_timeout
            && self.view_timeout <= self.view_timeout_max;
        is_ordered.then_some(()).ok_or(ConfigError::Times)
    }
}

/// Whether a slot (one sequence number) may hold several requests. See
/// [`set_batching`](crate::Replica::set_batching).
///
/// A batch takes the room of one command, `B` bytes, and each request in it takes 76 bytes and its
/// command. So `B` = 1,024 holds 11 commands of 16 bytes, and `B` below 152 holds no batch. The
/// primary never waits to fill a batch: batches form when requests wait for a free slot.
///
/// To turn batches on in a running group, set `Accept` on all members, and then `Propose`. To go
/// back, set `Accept` on all and then `Off`, and wait until every member is two checkpoints beyond
/// the highest stable one. A wrong order cannot break agreement, but a member does not vote for the
/// proposals that it refuses.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Batching {
    /// The member refuses a proposal of a new batch with [`Capacity`](crate::Refusal::Capacity).
    #[default]
    Off,
    /// The member votes for batches, and proposes single requests.
    Accept,
    /// The member also proposes batches.
    Propose,
}

/// An invalid configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ConfigError {
    /// A group has 1 to 13 members.
    Members,
    /// The group has more than 3F + 1 members.
    Capacity,
    /// `me` is not a member of the group.
    NoMember,
    /// The interval is zero, or the timeouts are too short for it.
    Times,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Members => "a group has 1 to 13 members",
            Self::Capacity => "the group has more than 3F + 1 members: choose a larger F",
            Self::NoMember => "members are numbered from 0, and `me` is too large",
            Self::Times => "choose 0 < 3 intervals <= view_timeout <= view_timeout_max",
        })
    }
}

impl core::error::Error for ConfigError {}
