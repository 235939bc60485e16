//! The state and the commands of a C program, as a [`StateMachine`].
//!
//! Both are plain bytes, which only the program's `quorate_app_` functions interpret. A
//! `StateMachine` has no context that could hold function pointers, so the linker finds those
//! functions by name.
//!
//! If `STATE_VERSION` is above 0, the program also converts states between firmware versions, and
//! says which version introduced each command. Otherwise that code is compiled out.

use core::ffi::{c_int, c_void};
use core::fmt;

use raft_driver::runner::{self, StateMachine};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::sizes::{COMMAND_BYTES, FRAME_BYTES, MEMBERS, STATE_BYTES, STATE_VERSION, WINDOW_BYTES};

unsafe extern "C" {
    fn quorate_app_apply(state: *mut c_void, command: *const c_void, len: usize) -> u32;
    fn quorate_app_command_version(command: *const c_void, len: usize) -> u8;
    fn quorate_app_upgrade(
        state: *mut c_void,
        version: u8,
        old: *const c_void,
        len: usize,
    ) -> c_int;
    fn quorate_app_downgrade(state: *const c_void, version: *mut u8, old: *mut c_void) -> usize;
}

/// The longest snapshot: the version, the state's length in up to three bytes, and the state.
pub(crate) const SNAPSHOT_BYTES: usize = STATE_BYTES + 4;

/// The memory of a Rust member, with the sizes of the C nodes.
pub type Resources = runner::Resources<State, WINDOW_BYTES, SNAPSHOT_BYTES, FRAME_BYTES, MEMBERS>;

/// The bytes that `quorate_app_apply` changes. They are stored and sent after their length.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[repr(C, align(8))]
pub struct State(pub [u8; STATE_BYTES]);

/// The bytes that `quorate_app_apply` gets. They are stored and sent after their length.
///
/// The version that introduced the command follows, unless it is 0. Earlier firmware cannot read
/// the version, and so stops instead of applying a command that it does not know.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[repr(C, align(8))]
pub struct Command {
    /// The command is the first `len` bytes.
    buffer: [u8; COMMAND_BYTES],
    len: usize,
    /// The state version that introduced the command.
    pub(crate) version: u8,
}

impl Command {
    /// A command with these bytes, or `None` if `bytes` is longer than [`COMMAND_BYTES`].
    #[must_use]
    #[allow(clippy::unnecessary_min_or_max, reason = "the version is 0 by default")]
    pub fn new(bytes: &[u8]) -> Option<Self> {
        let mut command = Self::of_version(bytes, 0)?;
        if const { STATE_VERSION != 0 } {
            let bytes = command.buffer.as_ptr();
            let len = command.len;
            // SAFETY: the pointer has the length and the alignment that the header promises.
            let version = unsafe { quorate_app_command_version(bytes.cast(), len) };
            command.version = version.min(State::VERSION);
        }
        Some(command)
    }

    /// Copies `bytes` into a command of this version. Returns `None` if they are too long.
    fn of_version(bytes: &[u8], version: u8) -> Option<Self> {
        let mut buffer = [0; COMMAND_BYTES];
        let len = bytes.len();
        buffer.get_mut(..len)?.copy_from_slice(bytes);
        Some(Self {
            buffer,
            len,
            version,
        })
    }
}

impl Default for State {
    fn default() -> Self {
        Self([0; STATE_BYTES])
    }
}

impl StateMachine for State {
    type Command = Command;
    type Answer = u32;
    #[expect(clippy::cast_possible_truncation, reason = "`sizes` checks it")]
    const VERSION: u8 = STATE_VERSION as u8;

    fn apply(&mut self, command: Command) -> u32 {
        let state = self.0.as_mut_ptr();
        let bytes = command.buffer.as_ptr();
        // SAFETY: both pointers have the length and the alignment that the header promises.
        unsafe { quorate_app_apply(state.cast(), bytes.cast(), command.len) }
    }

    fn upgrade(version: u8, bytes: &[u8]) -> Option<Self> {
        // A program without versions need not define the function.
        if const { STATE_VERSION == 0 } {
            return None;
        }

        let old = postcard::from_bytes::<&[u8]>(bytes).ok()?;
        let mut state = Self::default();
        let new = state.0.as_mut_ptr();
        // SAFETY: both pointers have the length and the alignment that the header promises.
        let result =
            unsafe { quorate_app_upgrade(new.cast(), version, old.as_ptr().cast(), old.len()) };
        (result == 0 && state.downgrades_to(version, old)).then_some(state)
    }

    fn downgrade(&self) -> Option<(u8, impl Serialize)> {
        self.downgraded()
    }
}

impl State {
    /// Whether downgrading this state gives back `old`, from which it was just upgraded. This
    /// checks the program's two conversions against each other as soon as there is an old snapshot.
    ///
    /// Not inlined, so that the second state takes stack only during this call.
    #[inline(never)]
    #[allow(
        clippy::absurd_extreme_comparisons,
        reason = "the version is 0 by default"
    )]
    fn downgrades_to(&self, version: u8, old: &[u8]) -> bool {
        // The bytes can be compared only if the downgrade leads to the version of `old`.
        self.downgraded()
            .is_none_or(|(previous, OldState(bytes, len))| {
                previous < Self::VERSION && (previous != version || bytes.0.get(..len) == Some(old))
            })
    }

    /// Has the program convert this state to an earlier version. Returns that version and the
    /// converted state, or `None` if the program offers no downgrade.
    fn downgraded(&self) -> Option<(u8, OldState)> {
        if const { STATE_VERSION == 0 } {
            return None;
        }

        let mut version = Self::VERSION;
        let mut old = Self::default();
        let from = self.0.as_ptr();
        let to = old.0.as_mut_ptr();
        // SAFETY: the pointers have the length and the alignment that the header promises.
        let len = unsafe { quorate_app_downgrade(from.cast(), &raw mut version, to.cast()) };
        let is_valid = (1..=STATE_BYTES).contains(&len);
        is_valid.then_some((version, OldState(old, len)))
    }
}

/// The state of an earlier version: a buffer, and the number of leading bytes that are in use.
struct OldState(State, usize);

impl Serialize for OldState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(State(bytes), len) = self;
        serializer.serialize_bytes(bytes.get(..*len).unwrap_or_default())
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = self.buffer.get(..self.len).unwrap_or_default();
        // Version 0 is left out, so that firmware without versions can read the command.
        let is_unversioned = const { STATE_VERSION == 0 } || self.version == 0;
        if is_unversioned {
            serializer.serialize_bytes(bytes)
        } else {
            (bytes, self.version).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(FromBytes(|bytes: &[u8]| bytes.try_into().ok().map(Self)))
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if const { STATE_VERSION == 0 } {
            return deserializer.deserialize_bytes(FromBytes(Self::new));
        }
        deserializer.deserialize_tuple(2, CommandVisitor)
    }
}

/// Deserialises a command's bytes and the version that may follow them.
struct CommandVisitor;

impl<'de> Visitor<'de> for CommandVisitor {
    type Value = Command;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command of this version or an earlier one")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Command, A::Error> {
        let bytes = parts.next_element::<&[u8]>()?;
        // Postcard fails to read a byte only at the end of its input, so an error means that the
        // version was left out, and is 0.
        let version = parts.next_element().ok().flatten().unwrap_or(0);
        let known = bytes.filter(|_| (0..=State::VERSION).contains(&version));
        let command = known.and_then(|bytes| Command::of_version(bytes, version));
        command.ok_or_else(|| Error::custom("the command is too long or too new"))
    }
}

/// Deserialises bytes with a function, which returns `None` if their length is wrong.
struct FromBytes<F>(F);

impl<T, F: FnOnce(&[u8]) -> Option<T>> Visitor<'_> for FromBytes<F> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes of the configured length")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<T, E> {
        self.0(bytes).ok_or_else(|| E::custom("the length is not the configured one"))
    }
}
