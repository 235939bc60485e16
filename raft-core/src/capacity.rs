//! A member's capabilities ([`Capacity`]): the versions that it understands and the sizes that it
//! can hold.
//!
//! Members of a group can differ in build, version and memory. A leader that does not know this
//! could accept entries or members that others cannot hold, and nothing would commit any more. So
//! members exchange capabilities in a *handshake* frame, the only frame that later versions may
//! extend.
//!
//! Older releases (protocol version 1) ignore handshakes. Such a member is assumed to have no
//! limits.

use crate::canonical::Form;

/// A member's capabilities, as it reported them: supported versions and size limits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Capacity {
    /// The latest version of frames, configurations and records that it can read.
    pub version: u8,
    /// The latest version of the application's commands that it can read, see
    /// [`commands_version`](crate::ConfigBuilder::commands_version).
    pub commands_version: u8,
    /// The largest configuration that it can hold, counting both joining and leaving members.
    pub members_max: u8,
    /// Whether it supports groups with witnesses (the feature `witnesses`).
    pub has_witnesses: bool,
    /// The longest entry, in bytes with its header, that fits both its log window and its frames.
    pub entry_bytes_max: u32,
    /// The bytes of uncommitted entries that its log window (in-memory log) can always hold.
    pub uncommitted_bytes_max: u32,
}

/// The latest version that this build can read.
pub(crate) const VERSION_LATEST: u8 = 2;

impl Capacity {
    /// The capabilities assumed for a member that has not reported any.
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

    /// Whether the member reported these capabilities. Version 1 never reports any, so it marks the
    /// assumed ones.
    pub(crate) const fn is_known(&self) -> bool {
        self.version > 1
    }

    /// The capabilities that both members have: the lower of each version and limit.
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

    /// Writes the form by which a model checker compares states, see [`crate::canonical`].
    pub(crate) fn canonical(&self, form: &mut Form<'_>) {
        form.option(self.is_known().then_some(self), |form, reported| {
            let byte_fields = [
                reported.version,
                reported.commands_version,
                reported.members_max,
            ];
            for number in byte_fields {
                form.put(u64::from(number));
            }
            form.flag(reported.has_witnesses);
            form.room(reported.entry_bytes_max);
            form.room(reported.uncommitted_bytes_max);
        });
    }
}
