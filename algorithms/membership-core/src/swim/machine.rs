//! The state of a SWIM member, and the operations that the application calls.
//!
//! The other methods of [`Swim`] are in `handle.rs` (incoming frames), `probe.rs` (timers and
//! failure detection) and `poll.rs` (outputs).
//!
//! A [`Standing`] is a member's status: its incarnation and state in one number. A member is *gone*
//! if it has failed or left. In a *table sync*, a member pulls another's whole member table. Timers
//! run in *pause-free time*, which excludes pauses of this process; see [`Awake`].

use clocks::{Canonical, Jitter};
use heapless::Vec;

use super::event::Refused;
use super::frame::{Head, Kind};
use super::member::{Member, Table};
use super::standing::Standing;
use crate::{Awake, Duration, Instant};

/// The maximum number of frames queued for the driver.
const QUEUED_FRAMES_MAX: usize = 8;

/// Settings that must be the same on all members of a group.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// An id that distinguishes this group from all others that a member could ever reach. Two
    /// groups with the same id merge as soon as one device moves from one to the other.
    pub group: u16,
    /// The protocol period, in which each member probes one other. A round trip must fit in half of
    /// it, so use at least four times the usual one-way delay. The minimum is 2 microseconds.
    pub interval: Duration,
}

impl Config {
    /// The settings of this [`group`](Self::group), with an interval of a second.
    #[must_use]
    pub const fn new(group: u16) -> Self {
        Self {
            group,
            interval: Duration::from_secs(1),
        }
    }
}

/// A queued frame. [`Kind`] gives the meaning of `number` and `other`. The statuses and the gossip
/// are filled in when the driver takes the frame.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct QueuedFrame<I> {
    pub(super) kind: Kind,
    pub(super) to: I,
    pub(super) number: u16,
    pub(super) other: I,
}

/// The progress of a table sync. All tables are sorted by name, so a sync can continue with any
/// member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum SyncProgress<I> {
    /// No part of the table has arrived yet.
    Nothing,
    /// The table has arrived up to and including this name.
    Until(I),
    /// One member's table ended at this name. A longer table may still continue.
    Ended(I),
    /// The sync ended without a record, or none has started.
    All,
}

impl<I> SyncProgress<I> {
    pub(super) const fn is_done(&self) -> bool {
        matches!(self, Self::Ended(_) | Self::All)
    }
}

/// The current probe.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Probe<I> {
    /// The member being probed, or `None` once it has answered.
    pub(super) target: Option<I>,
    /// The sequence number, which the ack must repeat.
    pub(super) number: u16,
    /// Whether a helper, a member that was asked to ping the target, has confirmed that request.
    pub(super) has_helper_confirmed: bool,
}

/// A SWIM member, which tracks up to `N` others by names of type `I`.
///
/// The best name is the address that frames are sent to, such as a
/// [`SocketAddrV4`](core::net::SocketAddrV4) or a `u16` on a radio. It must have a fixed length.
/// `T` is a *note*: metadata that each member publishes to all others, such as its services,
/// version or free space. The default is empty and costs nothing.
///
/// | purpose | methods |
/// |---|---|
/// | construction | [`new`](Self::new) |
/// | inputs | [`handle_frame`](Self::handle_frame), [`handle_timeout`](Self::handle_timeout) |
/// | operations | [`join`](Self::join), [`publish`](Self::publish), [`leave`](Self::leave) |
/// | outputs | [`poll_transmit`](Self::poll_transmit), [`poll_event`](Self::poll_event), [`poll_timeout`](Self::poll_timeout) |
/// | queries | [`members`](Self::members), [`member`](Self::member), [`slowness`](Self::slowness) |
///
/// ```
/// use membership_core::swim::{Config, Event, Swim};
/// use membership_core::Instant;
///
/// let now = Instant::ZERO;
/// let [mut ada, mut bob] = [1, 2].map(|me| Swim::<u16, 16>::new(now, me, [], Config::new(7), u64::from(me)));
/// bob.join(now, 1)?;
///
/// // The driver carries frames until there are none.
/// let mut buffer = [0; 128];
/// while let Some((_, frame)) = bob.poll_transmit(&mut buffer) {
///     ada.handle_frame(now, frame)?;
///     while let Some((_, frame)) = ada.poll_transmit(&mut buffer) {
///         bob.handle_frame(now, frame)?;
///     }
/// }
/// assert_eq!(ada.poll_event(), Some(Event::Joined(2)));
/// assert_eq!(bob.poll_event(), Some(Event::Joined(1)));
/// # Ok::<(), membership_core::swim::Refused>(())
/// ```
#[doc(alias("memberlist", "gossip"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Swim<I, const N: usize, T = [u8; 0]> {
    pub(super) config: Config,
    pub(super) me: I,
    /// This member's own status.
    pub(super) standing: Standing,
    pub(super) note: T,
    pub(super) table: Table<I, N, T>,
    /// The frames that wait for `poll_transmit`.
    pub(super) queued_frames: Vec<QueuedFrame<I>, QUEUED_FRAMES_MAX>,
    pub(super) probe: Probe<I>,
    /// When the next probe begins. This and the next two deadlines are in pause-free time, and are
    /// `Instant::MAX` while they are not set.
    pub(super) next_probe: Instant,
    /// The deadline for the current probe's direct ack, after which helpers are asked.
    pub(super) ack_deadline: Instant,
    /// When the suspects are checked next.
    pub(super) suspicion_check: Instant,
    /// The source of pause-free time.
    pub(super) awake: Awake,
    pub(super) jitter: Jitter,
    /// The parity of the current probe round. It flips once all members have been probed.
    pub(super) round: bool,
    /// The intervals since the last table sync.
    pub(super) intervals_since_sync: usize,
    /// Whether the next table sync is with a member that is gone, in case it is back.
    pub(super) syncs_with_gone: bool,
    /// The progress of the current table sync.
    pub(super) sync_progress: SyncProgress<I>,
    /// The local health multiplier: an interval lasts `slowness + 1` times its configured length.
    pub(super) slowness: u8,
    /// The table index at which gossip continues.
    pub(super) cursor: usize,
    /// Whether `poll_event` may find a change. It saves a scan of the table.
    pub(super) has_events: bool,
}

impl<I: Canonical + Copy + Ord, const N: usize, T: Canonical + Copy + Eq> Swim<I, N, T> {
    /// The size of a frame's header in bytes. With a smaller buffer nothing is sent.
    ///
    /// A group works with frames of this size, but without gossip: each member learns of a change
    /// only from its own probes. That takes up to two intervals per member, plus the longest
    /// suspicion timeout for a failure, and a member that leaves may be reported as failed.
    pub const FRAME_MIN: usize = Head::<I, T>::LEN;

    /// The smallest buffer with room for gossip: the header and one member record, which is a name,
    /// a status of 4 bytes and a note.
    pub const GOSSIP_FRAME_MIN: usize = Self::FRAME_MIN + I::LEN_MAX + 4 + T::LEN_MAX;

    /// Creates a member that knows no others yet. Use a different `seed` for each start.
    ///
    /// Nothing needs to be persisted: a restarted member learns its previous status from the
    /// others.
    #[must_use]
    pub fn new(now: Instant, me: I, note: T, config: Config, seed: u64) -> Self {
        let interval = config.interval.max(Duration::from_micros(2));
        Self {
            config: Config { interval, ..config },
            me,
            standing: Standing::FIRST,
            note,
            table: Table::new(),
            queued_frames: Vec::new(),
            probe: Probe {
                target: None,
                number: 0,
                has_helper_confirmed: false,
            },
            next_probe: Instant::MAX,
            ack_deadline: Instant::MAX,
            suspicion_check: Instant::MAX,
            awake: Awake::new(now, interval.saturating_div(4)),
            jitter: Jitter::new(seed),
            round: false,
            intervals_since_sync: 0,
            syncs_with_gone: false,
            sync_progress: SyncProgress::All,
            slowness: 0,
            cursor: 0,
            has_events: false,
        }
    }

    /// Joins a group through the seed node `contact`, or rejoins after [`leave`](Self::leave).
    ///
    /// Call it once for each of a few members that are usually up. Until one answers, one of them
    /// is tried in each interval. Later, members that are gone are tried occasionally, so that a
    /// partitioned group merges again. That includes a `contact` that has left, so it can restart
    /// without a seed node of its own.
    ///
    /// # Errors
    ///
    /// [`Refused::Namesake`] if `contact` is this member, and [`Refused::Full`] if the table has no
    /// room for it. No state has changed.
    pub fn join(&mut self, now: Instant, contact: I) -> Result<(), Refused> {
        if contact == self.me {
            return Err(Refused::Namesake);
        }

        // A new entry needs some note until the contact's own arrives, so it gets this member's.
        let index = self.table.find(contact).ok();
        let index = index.or_else(|| self.add(contact, self.note));
        let seed = index.and_then(|index| self.table.members.get_mut(index));
        seed.ok_or(Refused::Full)?.is_seed = true;

        let now = self.awake.pass(now, self.next_deadline());
        // Only a new incarnation overrides the departure that the others know of.
        if self.standing.has_left() {
            self.standing = self.standing.renewed();
        }
        self.start_probing(now);
        self.sync_progress = SyncProgress::Nothing;
        self.pull_table(contact);
        Ok(())
    }

    /// Publishes a new note for this member. It reaches all others within a few intervals.
    pub fn publish(&mut self, note: T) {
        self.note = note;
        // The others accept a new note only with a new incarnation.
        let renewed = self.standing.renewed();
        self.standing = if self.standing.has_left() {
            renewed.left()
        } else {
            renewed
        };
        self.announce();
    }

    /// Leaves the group. Send the frames that [`poll_transmit`](Self::poll_transmit) still returns.
    /// After that, only the members that named this one in [`join`](Self::join) keep trying to
    /// reach it.
    pub fn leave(&mut self) {
        self.standing = self.standing.left();
        self.next_probe = Instant::MAX;
        self.ack_deadline = Instant::MAX;
        self.suspicion_check = Instant::MAX;
        self.probe.target = None;
        self.announce();
    }

    /// The other live members, including suspects, sorted by name.
    pub fn members(&self) -> impl Iterator<Item = &Member<I, T>> {
        let members = self.table.members.iter();
        members.filter(|member| member.standing.is_live())
    }

    /// Looks up a live member by name.
    #[must_use]
    pub fn member(&self, name: I) -> Option<&Member<I, T>> {
        self.table
            .get(name)
            .filter(|member| member.standing.is_live())
    }

    /// Lifeguard's local health multiplier, from 0 to 8: the number of extra intervals for which
    /// this member waits for others.
    ///
    /// It grows when probes get no answer and when others suspect this member. If it stays high,
    /// check this host and its network first.
    #[doc(alias("local health multiplier", "LHM"))]
    #[must_use]
    pub const fn slowness(&self) -> u8 {
        self.slowness
    }

    /// Adds a member of unknown status if there is room, and returns its index.
    pub(super) fn add(&mut self, name: I, note: T) -> Option<usize> {
        self.table.insert(Member {
            name,
            standing: Standing::CONTACT,
            note,
            since: self.awake.now(),
            transmissions_left: 0,
            round: self.round,
            is_suspected_locally: false,
            is_reported_live: false,
            has_new_note: false,
            is_seed: false,
        })
    }

    /// Starts probing after a random fraction of an interval, so that members that start together
    /// do not send together. Does nothing if this member already probes, or has left.
    pub(super) fn start_probing(&mut self, now: Instant) {
        if self.next_probe == Instant::MAX && !self.standing.has_left() {
            // From 1/256 to 256/256 of the interval.
            let fraction = (self.jitter.next_u64() >> 56) + 1;
            let wait = self.config.interval.saturating_mul(fraction);
            self.next_probe = now.saturating_add(wait.saturating_div(256));
        }
    }

    /// Queues a frame. If the queue is full it is dropped, which the protocol treats like network
    /// loss.
    #[inline]
    pub(super) fn queue_frame(&mut self, kind: Kind, to: I, number: u16, other: I) {
        let frame = QueuedFrame {
            kind,
            to,
            number,
            other,
        };
        let _ = self.queued_frames.push(frame);
    }
}
