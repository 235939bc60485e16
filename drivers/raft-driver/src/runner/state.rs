//! The user's typed state, and its adapter for the node.
//!
//! The application implements [`StateMachine`]. The node inside the runner works on bytes, so
//! [`StateRef`] decodes each command and applies it to the state, which the handles can read. A
//! snapshot is one byte for the version, and then the state in postcard's format. `SNAPSHOT` is the
//! size of its buffer in the `Resources`.

use core::convert::Infallible;

use postcard::ser_flavors::{Flavor, Slice};
use postcard::{BufferFull, SerializerError};
use raft_core::Entry;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::calls::{Maybe, Shared};
use super::staging::Bytes;
use crate::disk::low_half;
use crate::state::fnv1a;
use crate::{Sink, Source, State};

/// A replicated state, stored and sent in postcard's format. `heapless` collections work with that
/// crate's feature `serde`.
///
/// Members [compare](super::Handle::is_outvoted) those bytes, so the same commands must give the
/// same bytes. A hash map whose order depends on a random seed or on its capacity breaks that rule.
///
/// # Firmware updates
///
/// Postcard stores no field names. When the fields of the state change, raise
/// [`VERSION`](Self::VERSION), and implement [`upgrade`](Self::upgrade) and
/// [`downgrade`](Self::downgrade). Change commands only by adding variants at the end of an enum.
/// Raise the version for those too, and execute them only once
/// [all members are updated](super::Handle::is_group_updated). A node stops at a command that it
/// cannot read, and continues once its firmware is updated.
///
/// Each node upgrades its own last snapshot, and applies the later commands again. So old commands
/// must keep their effect: upgrading before or after one must give the same state. Let only new
/// commands change a new field, or the members' states will differ. Members of different versions
/// compare what `downgrade` gives, and report a difference.
///
/// A node stores the default state with which it has begun. Until its first snapshot it upgrades
/// that state, unless the new default has the same bytes. So a new `Default` changes only groups
/// that are created later. A new group begins with the default state of its lowest seed.
pub trait StateMachine: Default + Serialize + DeserializeOwned {
    /// The commands that change the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of applying a command.
    type Answer;
    /// The format of the state. A node refuses a snapshot of a later version, and stays behind
    /// until it is updated.
    const VERSION: u8 = 0;

    /// Applies a committed command. The effect must follow from the state and the command alone.
    /// After a restart, the commands since the last snapshot are applied again, so drive outputs
    /// from `Handle::wait_for_current` and not from here.
    fn apply(&mut self, command: Self::Command) -> Self::Answer;

    /// Converts a snapshot of an earlier version, which [`Self::decode`] can read as its old type.
    fn upgrade(_version: u8, _bytes: &[u8]) -> Option<Self> {
        None
    }

    /// The version of the firmware that this one replaces, and the state as that version's type.
    ///
    /// Snapshots keep that format until [all members are updated](super::Handle::is_group_updated),
    /// so that old members can read them and a bootloader can revert. The new format is written
    /// earlier only if this returns `None`, or `upgrade` would not give the same state back. While
    /// the firmware [is on trial](super::Settings::on_trial), `None` stops the node instead, and a
    /// lossy conversion is [reported](super::Event::CannotRevert).
    fn downgrade(&self) -> Option<(u8, impl Serialize)> {
        None::<(u8, ())>
    }

    /// Reads a value in postcard's format, which must fill `bytes`.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
        postcard::from_bytes_exact(bytes).ok()
    }
}

/// Why a value was not encoded. `PushError` means that the buffer is too small.
pub(super) type EncodeError = SerializerError<BufferFull, Infallible>;

/// Writes a value to the front of `buffer`, and returns its length.
pub(super) fn encode(value: &impl Serialize, buffer: &mut [u8]) -> Result<usize, EncodeError> {
    postcard::serialize_with_flavor(value, Slice::new(buffer)).map(|used| used.len())
}

/// Replaces the snapshot of `state` in `snapshot` with one of the previous version, unless that
/// would lose information. Returns the previous version if both `downgrade` and `upgrade` work,
/// even if they lose information. Not inlined, like [`is_readable`].
#[inline(never)]
pub(super) fn downgrade<S: StateMachine>(state: &S, snapshot: &mut Bytes) -> Option<u8> {
    let previous = state.downgrade()?;

    // The conversion is lossless if a downgrade and an upgrade give the same bytes again. Each step
    // overwrites the buffer, so the bytes are compared by their hash.
    let hash = fnv1a(None, snapshot.as_slice());
    let encoded = snapshot.encode(&previous).ok();
    let round_trip = encoded.and_then(|()| decode_snapshot::<S>(snapshot.as_slice()));
    let is_lossless = round_trip
        .as_ref()
        .is_some_and(|upgraded| snapshot.encode(&(S::VERSION, upgraded)).is_ok())
        && fnv1a(None, snapshot.as_slice()) == hash;

    if is_lossless {
        snapshot.encode(&previous).ok()?;
    } else {
        snapshot.encode(&(S::VERSION, state)).ok()?;
    }
    // `previous` is the old version and the state in its format.
    round_trip.map(|_| previous.0)
}

/// Whether a snapshot of the state would not fit `SNAPSHOT`. The size is computed here, because a
/// follower may not have tried to take one when its leader's log is already full.
#[inline(never)]
pub(super) fn is_too_large<S: StateMachine>(shared: &Shared<S>) -> bool {
    let state = shared.state.try_borrow();
    let Ok(Maybe::Some(state)) = state.as_deref() else {
        return false;
    };
    // A snapshot has one more byte, for the version.
    measure(state).is_some_and(|measured| measured.bytes >= shared.snapshot_bytes_max.get())
}

/// The length and the hash of a value in postcard's format.
pub(super) struct Measured {
    bytes: usize,
    hash: u64,
}

impl Measured {
    pub(super) const fn checksum(&self) -> u32 {
        low_half(self.hash)
    }
}

impl Flavor for Measured {
    type Output = Self;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.bytes = self.bytes.saturating_add(bytes.len());
        self.hash = fnv1a(Some(self.hash), bytes);
        Ok(())
    }

    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.try_extend(&[byte])
    }

    fn finalize(self) -> Result<Self, Infallible> {
        Ok(self)
    }
}

/// Measures a value without a buffer. Returns `None` if postcard cannot encode it.
#[inline(never)]
pub(super) fn measure(value: &impl Serialize) -> Option<Measured> {
    let hash = fnv1a(None, &[]);
    postcard::serialize_with_flavor(value, Measured { bytes: 0, hash }).ok()
}

/// Decodes a snapshot, which is one byte for the version and then the state. An empty snapshot is
/// the default state. Not inlined, because a large state then takes less flash.
#[inline(never)]
fn decode_snapshot<S: StateMachine>(snapshot: &[u8]) -> Option<S> {
    match snapshot.split_first() {
        None => Some(S::default()),
        Some((&version, bytes)) if version == S::VERSION => S::decode(bytes),
        Some((&version, bytes)) if version < S::VERSION => S::upgrade(version, bytes),
        Some(_) => None,
    }
}

/// Whether this firmware can decode a snapshot. Not inlined, so that the decoded state takes stack
/// only during this call.
#[inline(never)]
pub(super) fn is_readable<S: StateMachine>(snapshot: &[u8]) -> bool {
    decode_snapshot::<S>(snapshot).is_some()
}

/// Replaces the state with that of a snapshot. Not inlined, like [`is_readable`].
#[inline(never)]
pub(super) fn install<S: StateMachine>(shared: &Shared<S>, snapshot: &[u8]) -> Option<()> {
    let mut state = shared.state.try_borrow_mut().ok()?;
    *state = Maybe::Some(decode_snapshot(snapshot)?);
    shared.wake_callers();
    Some(())
}

/// The [`State`] that the node sees: a reference to the user's state, which the handles share.
///
/// Postcard needs a snapshot in one slice, so [`Staging`](super::staging::Staging) encodes and
/// validates snapshots. `load` only checks that `Staging` provides the snapshot. The reference is
/// `None` in the values that `default` and `load` return, which the node never applies commands to.
pub(super) struct StateRef<'a, S: StateMachine>(pub(super) Option<&'a Shared<S>>);

impl<S: StateMachine> Default for StateRef<'_, S> {
    fn default() -> Self {
        Self(None)
    }
}

impl<S: StateMachine> State for StateRef<'_, S> {
    /// `None` for the first command that could not be applied, and for all later ones.
    type Answer = Option<S::Answer>;
    const VERSION: u8 = S::VERSION;

    fn apply(&mut self, entry: &Entry<'_>) -> Self::Answer {
        // Applying a command after a skipped one would make this replica diverge.
        let shared = self.0.filter(|shared| shared.skipped().is_none())?;
        let mut state = shared.state.try_borrow_mut();
        let (Ok(Maybe::Some(state)), Some(command)) =
            (state.as_deref_mut(), S::decode(entry.payload))
        else {
            shared.skipped.set(entry.id.index);
            return None;
        };

        // The woken tasks share this executor, so they run only after the command is applied.
        shared.wake_callers();
        Some(state.apply(command))
    }

    /// Does nothing, because `Staging` encodes the state itself.
    fn save(&self, _: &mut Sink<'_>) {}

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let [_version] = from.array()?;
        from.skip_rest();
        Some(Self(None))
    }
}
