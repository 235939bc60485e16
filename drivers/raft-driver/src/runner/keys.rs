//! Key rotation: a link that still uses the old key, and a storage that remembers its retirement.
//!
//! All members encrypt (*seal*) their frames with one shared key. To change it, each node first
//! gets the new key and goes on using the old one. Then one node *retires* the old key, and every
//! node that hears it follows.
//!
//! [`Rotation`] implements the protocol. The link and the storage here wrap those that the runner
//! was given, so firmware that does not call [`Runner::with_old_key`] links none of this.
//!
//! Once the old key is retired, every rewrite of the journal begins with a *mark*: a
//! [`StartRecord`] whose number is a fingerprint of the new key. The real start record follows and
//! overrides it, so all other firmware ignores the mark, and so does the next rotation.

use flashlog::Wear;
use links::sealed::Rotation;
use links::{Link, Timer};
use quorum::NodeId;

use super::calls::Shared;
use super::membership::Raft;
use super::run::OVERHEAD_BYTES_MAX;
use super::starts::StartRecord;
use super::storage::{Open, Records};
use super::{CallError, Handle, Runner, StateMachine, Storage};
use crate::Stored;

/// How far the retirement of the old key has come on this node.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum OldKey {
    /// The node has only one key, and cannot know whether that is the new one.
    Absent,
    /// The mark is stored.
    Retired,
    /// Frames are sent with the old key, and accepted with either key.
    InUse,
    /// The old key is already refused, but the rewrite that stores the mark is not requested yet.
    Refused,
    /// The old key is refused, and the rewrite that stores the mark is requested.
    Storing,
}

impl<S: StateMachine> Handle<'_, S> {
    /// Permanently stops using and accepting [the old key](Runner::with_old_key). Every node that
    /// hears from this one does the same. A node that lacks the new key is excluded until it gets
    /// it.
    ///
    /// # Errors
    ///
    /// [`CallError::OnTrial`]. The trials of other nodes are not checked.
    pub fn retire_old_key(&self) -> Result<(), CallError> {
        if self.trial().is_some() {
            return Err(CallError::OnTrial);
        }
        retire(self.shared);
        Ok(())
    }

    /// Whether this node refuses [the old key](Runner::with_old_key), and will still refuse it
    /// after a reset. It is false on a node with only one key, which may never have got the new
    /// one. [`wait_for`](Self::wait_for) looks again when it changes.
    #[must_use]
    pub fn is_old_key_retired(&self) -> bool {
        self.shared.old_key.get() == OldKey::Retired
    }
}

/// Starts refusing the old key, and wakes the runner to store the mark.
fn retire<S: StateMachine>(shared: &Shared<S>) {
    if shared.old_key.get() == OldKey::InUse {
        shared.old_key.set(OldKey::Refused);
        shared.wake_runner();
    }
}

/// Notes that the journal has the mark. A node with two equal keys stores it too, but has retired
/// nothing.
fn note_mark<S>(shared: &Shared<S>) {
    if shared.old_key.get() != OldKey::Absent {
        shared.old_key.set(OldKey::Retired);
    }
}

/// Requests the rewrite that stores the mark, if it is due. Also wakes a quiescent group, so that
/// all members learn of the retirement.
pub(super) fn request_mark<S, const MEMBERS: usize>(
    shared: &Shared<S>,
    raft: &mut Raft<'_, MEMBERS>,
    now: clocks::Instant,
) {
    if shared.old_key.get() == OldKey::Refused {
        shared.old_key.set(OldKey::Storing);
        raft.rewrite();
        if crate::QUIESCENCE {
            let _ = raft.wake(now);
        }
    }
}

impl<
    'a,
    S: StateMachine,
    D: Storage,
    L: Link,
    T: Timer,
    const WINDOW: usize,
    const SNAPSHOT: usize,
    const FRAME: usize,
    const MEMBERS: usize,
> Runner<'a, S, D, L, T, WINDOW, SNAPSHOT, FRAME, MEMBERS>
{
    /// Rotates the group's key from `old_key` to that of the [`Settings`](super::Settings), which
    /// must have reached this node out of band. If both are equal, there is nothing to retire.
    ///
    /// The node uses only the old key until [`Handle::retire_old_key`] is called here, or it hears
    /// a frame with the new one. From then on it refuses the old key, and its storage remembers
    /// that. **Until then, any holder of the old key can pose as any member.**
    ///
    /// It takes `FRAME` more bytes of RAM, and 128 more in each half of the flash's range.
    pub fn with_old_key(
        self,
        old_key: &'a [u8; 32],
    ) -> Runner<
        'a,
        S,
        impl Storage<Error = D::Error>,
        impl Link<DriverError = L::DriverError>,
        T,
        WINDOW,
        SNAPSHOT,
        FRAME,
        MEMBERS,
    > {
        let shared = self.handle.shared;
        let node = self.settings.node;
        let key = self.settings.key;
        let rotation = Rotation::new(node, key, old_key);

        // The fingerprint of the new key is the end of an authentication tag, which reveals nothing
        // about the key.
        let [.., a, b, c, d] = rotation.notice(node).unwrap_or_default();
        let mark = StartRecord {
            number: u32::from_le_bytes([a, b, c, d]),
            is_rolled_back: false,
        };

        let rotation = (key != old_key).then_some(rotation);
        shared.old_key.set(match rotation {
            Some(_) => OldKey::InUse,
            None => OldKey::Absent,
        });

        Runner {
            settings: self.settings,
            starts: self.starts,
            storage: Marked {
                inner: self.storage,
                shared,
                mark: mark.encode(),
            },
            link: Rotating::<_, _, FRAME> {
                inner: self.link,
                shared,
                rotation,
                frame: [0; FRAME],
            },
            timer: self.timer,
            handle: self.handle,
            buffers: self.buffers,
        }
    }
}

/// Wraps a link, and translates frames between the keys. The sealed link above it knows only the
/// new key.
struct Rotating<'a, L, S, const FRAME: usize> {
    inner: L,
    shared: &'a Shared<S>,
    /// `None` if the two keys are equal.
    rotation: Option<Rotation>,
    /// The copy of an outgoing frame that is sealed again with the old key.
    frame: [u8; FRAME],
}

impl<L: Link, S: StateMachine, const FRAME: usize> Link for Rotating<'_, L, S, FRAME> {
    type DriverError = L::DriverError;

    fn message_bytes_max(&self) -> usize {
        self.inner.message_bytes_max()
    }

    async fn send(&mut self, to: NodeId, frame: &[u8]) -> Result<(), links::Error<L::DriverError>> {
        let mut frame = frame;
        if let (Some(rotation), OldKey::InUse) = (&self.rotation, self.shared.old_key.get()) {
            let too_long = links::Error::TooLong { bytes_max: FRAME };
            let copy = self.frame.get_mut(..frame.len()).ok_or(too_long)?;
            copy.iter_mut()
                .zip(frame)
                .for_each(|(to, from)| *to = *from);
            // Sending the frame under the new key would make the receiver retire the old one.
            if !rotation.translate_outgoing(to, copy) {
                return Err(links::Error::NotConnected);
            }
            frame = copy;
        }
        self.inner.send(to, frame).await
    }

    async fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> Result<(NodeId, usize), links::Error<L::DriverError>> {
        let (from, len) = self.inner.receive(buffer).await?;
        let (Some(rotation), Some(frame)) = (&self.rotation, buffer.get_mut(..len)) else {
            return Ok((from, len));
        };

        let is_in_use = self.shared.old_key.get() == OldKey::InUse;
        if !rotation.translate_incoming(from, frame) {
            // The frame does not have the old key. If it has the new one, its sender has retired
            // the old key, and this node follows.
            if is_in_use && rotation.has_new_key(from, frame) {
                retire(self.shared);
            }
        } else if !is_in_use {
            // The frame has the retired key. Its sender may be a member that was offline, so tell
            // it about the retirement. An attacker with the old key can claim any id, so a failure
            // to send is not reported.
            if let Some(notice) = rotation.notice(from) {
                let _ = self.inner.send(from, &notice).await;
            }
            // The sessions refuse an empty frame as unauthentic, which is then reported.
            return Ok((from, 0));
        }
        Ok((from, len))
    }
}

/// Wraps a storage, or its open journal, to read and write the mark.
struct Marked<'a, D, S> {
    inner: D,
    shared: &'a Shared<S>,
    /// The encoded record that says that the old key is retired.
    mark: [u8; 5],
}

impl<D: Storage, S: StateMachine> Storage for Marked<'_, D, S> {
    type Error = D::Error;
}

impl<'s, D: Storage, S: StateMachine> Open<D::Error> for Marked<'s, D, S> {
    type Journal<'a>
        = Marked<'s, D::Journal<'a>, S>
    where
        Self: 'a;

    const HAS_OLD_KEY: bool = true;
    const IS_BLOCKING: bool = D::IS_BLOCKING;

    fn larger_range_needed(&self, free: usize) -> Option<usize> {
        // The mark is one more record in each rewrite.
        self.inner.larger_range_needed(free + OVERHEAD_BYTES_MAX)
    }

    fn is_transient(error: &D::Error) -> bool {
        D::is_transient(error)
    }

    async fn open(
        &mut self,
        buffer: &mut [u8],
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<Self::Journal<'_>, D::Error> {
        let (shared, mark) = (self.shared, self.mark);
        // A stored mark means that the old key was retired before this start.
        let each = &mut |record: &[u8]| {
            if record == mark {
                note_mark(shared);
            }
            each(record);
        };
        let inner = self.inner.open(buffer, each).await?;
        Ok(Marked {
            inner,
            shared,
            mark,
        })
    }
}

impl<E, J: Records<E>, S: StateMachine> Records<E> for Marked<'_, J, S> {
    fn append(&mut self, parts: &[&[u8]]) -> impl Future<Output = Result<Stored, E>> {
        self.inner.append(parts)
    }

    async fn rewrite(&mut self, records: &[&[&[u8]]]) -> Result<Stored, E> {
        let is_marked = self.shared.old_key.get() != OldKey::InUse;
        let mark = [self.mark.as_slice()];
        // The mark, and the three records of a rewrite: start number, snapshot and log.
        let mut all = heapless::Vec::<&[&[u8]], 4>::from_array([&mark]);
        let records = if !is_marked {
            records
        } else if all.extend_from_slice(records).is_ok() {
            all.as_slice()
        } else {
            return Ok(Stored::Full);
        };

        let stored = self.inner.rewrite(records).await?;
        if is_marked && stored == Stored::Done(()) {
            note_mark(self.shared);
            self.shared.wake_callers();
        }
        Ok(stored)
    }

    fn wear(&self) -> Option<Wear> {
        self.inner.wear()
    }
}
