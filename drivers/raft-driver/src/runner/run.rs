//! One start of a node: replay the journal, build the node, store the start number, and serve.
//!
//! A *start* lasts until the node fails or has to restart. All the state of a start lives in the
//! future of [`Runner::run`]. So dropping that future is the same as a power cut, and needs no
//! other recovery.
//!
//! The *journal* is the node's write-ahead log. Each start stores a higher *start number* in it,
//! which keeps the nonces of the encrypted (*sealed*) link unique. The *rollback mark* in the same
//! record keeps a node stopped whose storage is an older copy. `starts.rs` explains both. A *board*
//! is a microcontroller that runs one node.
//!
//! A peer *objects* to a start number if it remembers a higher one for this id. Unless the storage
//! is an older copy or was erased, the higher number is that of another board with the same id:
//!
//! - This node is *outnumbered* if the peer says that the higher number is another board's.
//! - That board is a *rival* if it is running, and has just restarted to exceed this node's number.
//! - This node is *superseded* if that board has joined the group in its place.

use core::cell::{Cell, RefCell};
use core::convert::Infallible;
use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;

use links::sealed::{OVERHEAD_BYTES, Sealed, Start};
use links::{Link, Timer};

use super::calls::Maybe;
use super::network::{Network, Places, SizedNode};
use super::outbox::Outbox;
use super::replay::Replay;
use super::staging::{Bytes, Job, Staged, Staging};
use super::starts::{StartRecord, Starts};
use super::storage::Records;
use super::{Buffers, Error, Event, Handle, Settings, StateMachine, Storage, opaque};
use crate::protocol::sizes::record_bytes_max;
use crate::{Failure, Stored};

/// An upper bound on the bytes that a record's tag and the journal add to it, and on the stored
/// size of the start record.
pub(super) const OVERHEAD_BYTES_MAX: usize = 128;
/// After this many election timeouts a start counts as stable. Two running boards with one id force
/// each other to restart sooner than that.
const STABLE_START: u64 = 20;
/// The most objections between two stable starts.
const OBJECTIONS_MAX: u8 = 64;
/// How often in a row a start is repeated after an error of the flash driver. The pauses double
/// from a quarter of an election timeout, and add up to about 32 election timeouts.
const RETRIES_MAX: u8 = 7;

/// Runs a node. Create it with [`new`](super::new).
pub struct Runner<
    'a,
    S: StateMachine,
    D,
    L,
    T,
    const WINDOW: usize = 2048,
    const SNAPSHOT: usize = 512,
    const FRAME: usize = 256,
    const MEMBERS: usize = 5,
> {
    pub(super) settings: Settings<'a>,
    pub(super) starts: Starts,
    pub(super) storage: D,
    pub(super) link: L,
    pub(super) timer: T,
    pub(super) handle: Handle<'a, S>,
    pub(super) buffers: &'a mut Buffers<WINDOW, SNAPSHOT, FRAME>,
}

opaque!(
    [S: StateMachine, D, L, T, const WINDOW: usize, const SNAPSHOT: usize, const FRAME: usize, const MEMBERS: usize]
    Runner<'_, S, D, L, T, WINDOW, SNAPSHOT, FRAME, MEMBERS>, "Runner"
);

impl<
    S,
    D,
    L,
    T,
    const WINDOW: usize,
    const SNAPSHOT: usize,
    const FRAME: usize,
    const MEMBERS: usize,
> Runner<'_, S, D, L, T, WINDOW, SNAPSHOT, FRAME, MEMBERS>
where
    S: StateMachine,
    D: Storage,
    L: Link,
    T: Timer,
{
    /// Starts the node from its storage, and runs it until it fails.
    ///
    /// If the flash driver keeps failing, the node [restarts](Event::FlashFailed) after growing
    /// pauses. The runner itself never drops a flash operation in flight.
    ///
    /// The future can be dropped at any point, which is as safe as a power cut. Commands in flight
    /// end in [`CallError::Unknown`](super::CallError::Unknown), and other calls wait for the next
    /// `run`. An async flash driver must finish or abort a dropped operation before it starts the
    /// next. Each start erases a page, so do not restart it in a quick loop.
    pub async fn run(&mut self) -> Error<D::Error, L::DriverError> {
        let shared = self.handle.shared;
        shared.has_failed.set(false);
        shared.must_stop.set(false);

        // Whether any start of this run has found the storage empty.
        let mut was_blank = false;
        // Whether another board has joined the group under this node's id.
        let mut is_superseded = false;
        // The restarts that a rival has forced, since the last stable start.
        let mut restarts = 0;
        // The starts in a row that an error of the flash driver has ended.
        let mut retries = 0;
        // The starts that a peer's objection has ended, since the last stable one.
        let mut objections = 0_u8;
        loop {
            let timeout = self.settings.raft.election_timeout_min();
            let stable_at = self
                .timer
                .now()
                .saturating_add(timeout.saturating_mul(STABLE_START));
            let Err(error) = self.start(&mut was_blank, &mut retries).await;
            if self.timer.now() >= stable_at {
                restarts = 0;
                objections = 0;
            }

            // An objection proves that the storage is an older copy, unless the storage was empty
            // or the higher number is another board's.
            let is_older_copy = !was_blank && !self.starts.is_outnumbered;
            match error {
                // A peer has objected, so start again with a number of at least `start_min`.
                //
                // An older copy always starts again, but only to store the rollback mark. Any other
                // node does so within two limits, beyond which the last arm returns the error. Only
                // a few restarts may be due to a rival, or the two would restart in turns for ever.
                // Many objections are tolerated in all: after an erase, each peer may remember a
                // different start number, and replayed frames can carry still others.
                Error::Link(links::Error::StartReused { start_min })
                    if is_older_copy || restarts < MEMBERS && objections < OBJECTIONS_MAX =>
                {
                    objections = objections.saturating_add(1);
                    restarts += usize::from(Start::has_rival(self.starts.number, start_min));
                    self.starts.start_min = start_min;
                    self.starts.is_rolled_back = is_older_copy;
                }
                // The next start stores the rollback mark, and then ends in `RolledBack`.
                Error::Node(Failure::Amnesia) => self.starts.is_rolled_back = true,
                // Without the rollback mark, each reset would raise the start number past that of
                // the board that has replaced this one.
                Error::Superseded => {
                    self.starts.is_rolled_back = true;
                    is_superseded = true;
                }
                Error::Storage(ref error) if D::is_transient(error) && retries < RETRIES_MAX => {
                    shared.report(Event::FlashFailed);
                    let pause = timeout.saturating_div(4).saturating_mul(1 << retries);
                    retries += 1;
                    let end = self.timer.now().saturating_add(pause);
                    self.timer.sleep_until(end).await;
                }
                _ => {
                    shared.has_failed.set(true);
                    shared.wake_callers();
                    // The mark does not record its cause, so report the cause that this run saw.
                    return match error {
                        Error::RolledBack if is_superseded => Error::Superseded,
                        error => error,
                    };
                }
            }
        }
    }

    /// Deletes this node's log, votes and snapshot, and keeps its start number. At the next `run`
    /// it joins as a new incarnation. Do it to one node at a time, while a majority is running.
    ///
    /// # Errors
    ///
    /// The storage has failed, or cannot be opened. In that case, erase it with its driver.
    pub async fn forget(&mut self) -> Result<(), D::Error> {
        let mut stored = StartRecord::default();
        let each = &mut |record: &[u8]| stored = StartRecord::decode(record).unwrap_or(stored);
        let buffer = &mut self.buffers.record.get_mut().buffer;
        let mut journal = self.storage.open(buffer, each).await?;

        stored.is_rolled_back = false;
        // The result cannot be `Full`: every journal has room for five bytes.
        let _ = journal.rewrite(&[&[&stored.encode()]]).await?;
        self.starts.is_rolled_back = false;
        Ok(())
    }

    /// Checks that the link and the flash range are large enough. Call this before the journal is
    /// opened, because opening it fixes the range permanently.
    pub(super) fn check_sizes(&self) -> Result<(), Error<D::Error, L::DriverError>> {
        let bytes_max = self.link.message_bytes_max();
        if bytes_max < FRAME {
            return Err(Error::LinkTooShort { bytes_max });
        }

        // A rewrite has three records: the start number, the snapshot and the log.
        let free = record_bytes_max(WINDOW, MEMBERS) + SNAPSHOT + 3 * OVERHEAD_BYTES_MAX;
        let bytes_min = self.storage.larger_range_needed(free);
        bytes_min.map_or(Ok(()), |bytes_min| Err(Error::RangeTooSmall { bytes_min }))
    }

    /// Runs the node from its storage until an error. If the storage was found to be rolled back,
    /// this start only stores the rollback mark.
    ///
    /// It sets `was_blank` if the storage is empty, and resets `retries` after each write.
    async fn start(
        &mut self,
        was_blank: &mut bool,
        retries: &mut u8,
    ) -> Result<Infallible, Error<D::Error, L::DriverError>> {
        let _running = Running(self.handle);
        self.check_sizes()?;
        let settings = &self.settings;
        let handle = self.handle;
        let buffers = &mut *self.buffers;

        // Replay the journal. `buffers.record` is the buffer for one journal record of any kind: it
        // holds each replayed record now, and later the record that the node has staged to write.
        let mut replay =
            Replay::<MEMBERS>::new(&mut buffers.window, buffers.base_snapshot.get_mut())?;
        let each = &mut |record: &[u8]| replay.take(record);
        let opened = self
            .storage
            .open(&mut buffers.record.get_mut().buffer, each)
            .await;
        let mut journal = opened.map_err(Error::Storage)?;
        let Replay {
            recovered,
            founders,
            is_blank,
            start: stored,
            error,
            ..
        } = replay;

        if stored.is_rolled_back {
            return Err(Error::RolledBack);
        }
        // A runner's journal begins with its start number.
        if !is_blank && stored.number == 0 {
            return Err(Error::ForeignJournal);
        }
        if let Some(error) = error {
            return Err(error.into());
        }

        // Choose the number of this start. `start_record` holds that number and the rollback mark.
        *was_blank |= is_blank;
        // An erase ends a rollback, as `forget` does.
        self.starts.is_rolled_back &= !is_blank;
        let next = self
            .starts
            .next(stored.number, self.timer.now().as_micros());
        let (start, start_record) = next.ok_or(Error::Link(links::Error::StartExhausted))?;

        // Load the state, and build the node. It is built in place, to save stack.
        let staged = Staged {
            job: Cell::new(Job::Finished(Stored::Done(()))),
            is_deferred: Cell::new(false),
            record: &buffers.record as &RefCell<Bytes>,
            base_snapshot: &buffers.base_snapshot,
        };
        let snapshot = recovered.snapshot();
        let disk = Staging::new(handle.shared, &staged, &mut buffers.fresh, snapshot);
        let mut disk = disk.ok_or(Error::UnreadableState)?;
        let state = disk.load_base().ok_or(Error::UnreadableState)?;
        // The two `None`s reserve memory in this future. The client slots track calls in flight.
        let mut slots_memory = None;
        let mut node_memory = None;
        let client_slots = Places::new_in(&mut slots_memory);
        let node =
            SizedNode::<S, FRAME, MEMBERS>::uninit_in(&mut node_memory, state, disk, client_slots);
        node.resume_in(
            (
                settings.raft.clone(),
                FRAME - OVERHEAD_BYTES,
                settings.backoff,
            ),
            (settings.seeds, &founders.0),
            (recovered, is_blank),
            // The node's random seed. It is salted with the start number, to differ at each start.
            self.starts.draw(start_record.number.into()),
            self.timer.now(),
        )?;
        let mut network = Network {
            node,
            handle,
            timer: &mut self.timer,
            outbox: Outbox::new(buffers.outbox.as_flattened_mut()),
            election_timeout: settings.raft.election_timeout_min(),
            leader: None,
            retry_interval: settings.raft.election_timeout_min().saturating_div(4),
            retry_at: None,
            may_be_superseded_until: None,
            remind_at: None,
        };

        // The first write is a rewrite, which stores the start number. No frame is sealed before
        // that, or a power cut could lead to a reused nonce.
        network.turn(None)?;
        // A node that knows no group yet has no record of its own to write.
        if is_blank && !staged.is_due() {
            staged.job.set(Job::StartOnly);
        }
        let is_rewrite = matches!(staged.job.get(), Job::Rewrite | Job::StartOnly);

        // Two futures run side by side: `storing` writes each staged record to the journal, and
        // `serving` runs the event loop.
        let is_writing = Cell::new(false);
        let mut storing = pin!(async {
            loop {
                let is_deferred = || D::IS_BLOCKING && staged.is_deferred.get();
                poll_fn(|_| ready_if(staged.is_due() && !is_deferred())).await;
                is_writing.set(true);
                let written = staged.write(&mut journal, start_record).await;
                is_writing.set(false);
                handle.shared.note_wear(journal.wear());
                if let Err(error) = written {
                    return Error::Storage(error);
                }
                *retries = 0;
                handle.shared.wake_runner();
            }
        });
        let mut serving = pin!(async {
            // Wait for the first write.
            poll_fn(|context| {
                handle.shared.register_runner(context.waker());
                ready_if(!staged.is_due())
            })
            .await;
            // The node's first write is always a rewrite, so if none was staged, its record did not
            // fit the buffer. A rewrite that is not `Done` did not fit the flash. In both cases the
            // start number is not stored, so the link must not be used.
            if !is_rewrite || staged.job.get() != Job::Finished(Stored::Done(())) {
                return Err(Failure::Full.into());
            }
            if start_record.is_rolled_back {
                return Err(Error::RolledBack);
            }

            let mut sealed = None;
            let link = seal::<_, MEMBERS, FRAME>(&mut sealed, &mut self.link, settings, start);
            let link = link.map_err(Error::Link)?;
            let inbox = &mut buffers.inbox;
            let result = network
                .run::<D, _>(link, settings, inbox, &staged, *was_blank)
                .await;
            self.starts.is_outnumbered = link.sessions().outnumbered().is_some();
            result
        });

        // Only `serving` stages and defers writes, so `storing` needs no waker while it is idle.
        let result = poll_fn(|context| match serving.as_mut().poll(context) {
            Poll::Ready(result) => Poll::Ready(result),
            Poll::Pending => storing.as_mut().poll(context).map(Err),
        })
        .await;

        // Finish the write in flight, because some drivers panic or stay busy if an operation is
        // dropped. No new write begins here.
        poll_fn(|context| {
            if is_writing.get() {
                let _ = storing.as_mut().poll(context);
            }
            ready_if(!is_writing.get())
        })
        .await;
        result
    }
}

fn ready_if(is_ready: bool) -> Poll<()> {
    if is_ready {
        Poll::Ready(())
    } else {
        Poll::Pending
    }
}

/// Seals the link in `slot`, and starts the handshakes. Not inlined, so that the sealed link takes
/// stack only during this call.
#[inline(never)]
fn seal<'s, L: Link, const MEMBERS: usize, const FRAME: usize>(
    slot: &'s mut Option<Sealed<L, MEMBERS, FRAME>>,
    link: L,
    settings: &Settings<'_>,
    start: Start,
) -> Result<&'s mut Sealed<L, MEMBERS, FRAME>, links::Error<L::DriverError>> {
    let sealed = slot.insert(Sealed::new(link, settings.node, settings.key, start)?);
    sealed.report_unauthentic();
    for seed in settings.seeds.iter().filter(|seed| **seed != settings.node) {
        sealed.connect(*seed)?;
    }
    Ok(sealed)
}

/// A guard that tells the handles when a start has ended, by an error or because its future was
/// dropped.
struct Running<'a, S: StateMachine>(Handle<'a, S>);

impl<S: StateMachine> Drop for Running<'_, S> {
    fn drop(&mut self) {
        let Handle { shared, calls } = self.0;
        calls.iter().for_each(|call| call.interrupt());
        if let Ok(mut state) = shared.state.try_borrow_mut() {
            *state = Maybe::None;
        }
        shared.status.set(Maybe::None);
        shared.is_voter.set(false);
        shared.is_removed.set(false);
        shared.is_majority_lost.set(false);
        shared.has_stranded_member.set(false);
        shared.is_outvoted.set(false);
        shared.expire();
        if S::VERSION > 0 {
            shared.is_group_updated.set(false);
        }
        shared.skipped.take();
        shared.wake_callers();
    }
}
