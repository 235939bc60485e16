//! What a member can read and hold, in its own words.
//!
//! Members of one group can be of different builds, versions and sizes. A leader that does not know that lets entries and
//! members in that others cannot take, and then nothing is committed any more. So members tell each other, in a frame of
//! their own: the *greeting*, the only frame to which later versions may add something at the end. A member of the first
//! version does not read it and never answers; it stands for the first version, and for no limits.

use crate::canonical::Form;

/// What a member can read and hold, as it said itself.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Capacity {
    /// The latest version of frames, configurations and records that it reads.
    pub version: u8,
    /// The latest version of the application's commands that it reads, see
    /// [`commands_version`](crate::ConfigBuilder::commands_version).
    pub commands_version: u8,
    /// The most members that a configuration may have there, those that join and those that leave counted together.
    pub members_max: u8,
    /// Whether it takes part in groups with witnesses: its build has the feature `witnesses`.
    pub has_witnesses: bool,
    /// The longest entry, header included, that its log window takes and its frames carry, in bytes.
    pub entry_bytes_max: u32,
    /// How many bytes of entries may wait for their commit, so that its window takes them whatever else it holds.
    pub uncommitted_bytes_max: u32,
}

/// The latest version that this build reads.
pub(crate) const VERSION_LATEST: u8 = 2;

impl Capacity {
    /// What is assumed of a member that has not said anything.
    pub(crate) const fn unknown(entry_bytes_max: u32) -> Self {
        Capacity {
            version: 1,
            commands_version: 0,
            members_max: u8::MAX,
            has_witnesses: true,
            entry_bytes_max,
            uncommitted_bytes_max: u32::MAX,
        }
    }

    /// Whether it has said anything.
    pub(crate) const fn is_known(&self) -> bool {
        self.version > 1
    }

    /// What both can do.
    pub(crate) fn common(self, other: &Capacity) -> Self {
        Capacity {
            version: self.version.min(other.version),
            commands_version: self.commands_version.min(other.commands_version),
            members_max: self.members_max.min(other.members_max),
            has_witnesses: self.has_witnesses && other.has_witnesses,
            entry_bytes_max: self.entry_bytes_max.min(other.entry_bytes_max),
            uncommitted_bytes_max: self.uncommitted_bytes_max.min(other.uncommitted_bytes_max),
        }
    }

    pub(crate) fn canonical(&self, form: &mut Form<'_>) {
        form.option(self.is_known().then_some(self), |form, said| {
            let small = [said.version, said.commands_version, said.members_max];
            for number in small {
                form.put(u64::from(number));
            }
            form.flag(said.has_witnesses);
            form.room(said.entry_bytes_max);
            form.room(said.uncommitted_bytes_max);
        });
    }
}
