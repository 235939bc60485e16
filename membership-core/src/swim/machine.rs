//! A member of the group: what it remembers, and what the application wants of it.

use clocks::{Canonical, Jitter};
use heapless::Vec;

use super::event::Refused;
use super::frame::{Head, Kind};
use super::member::{Member, Table};
use super::standing::Standing;
use crate::{Awake, Duration, Instant};

/// Frames that wait for the driver, at most.
const ERRANDS_MAX: usize = 8;

/// What all members of a group agree on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// A number that frames of other groups on the same network do not have.
    pub group: u16,
    /// Each member asks one other in each interval. Half of it has to be enough for an answer, so at least four times what a frame
    /// usually takes. At least 2 microseconds.
    pub interval: Duration,
}

impl Default for Config {
    /// Group 0, and an interval of a second.
    fn default() -> Self {
        Self {
            group: 0,
            interval: Duration::from_secs(1),
        }
    }
}

/// A frame that is owed. What it tells is decided when the driver takes it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Errand<I> {
    pub(super) kind: Kind,
    pub(super) to: I,
    pub(super) number: u16,
    pub(super) other: I,
}

/// How far a table has been looked through. All are in the same order, so anybody can go on with it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Looked<I> {
    Nothing,
    Until(I),
    /// A table has ended with this member. A longer one may still go on.
    Ended(I),
    All,
}

impl<I> Looked<I> {
    pub(super) const fn is_done(&self) -> bool {
        matches!(self, Self::Ended(_) | Self::All)
    }
}

/// The sign of life that is waited for.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Probe<I> {
    /// Of whom, unless it has come.
    pub(super) target: Option<I>,
    pub(super) number: u16,
    /// Whether somebody who was asked for help has said so.
    pub(super) is_heard: bool,
}

/// One member of a group, which knows up to `N` others by names of the type `I`.
///
/// A name is best the address that frames are sent to, such as a [`SocketAddrV4`](core::net::SocketAddrV4) or a `u16` on a radio; it has
/// to be of one length. `T` is a note that each member publishes about itself and all others see: what it offers, its version, how much
/// room it has. Nobody pays for one that is not there.
///
/// | | |
/// |---|---|
/// | construct | [`new`](Self::new) |
/// | something happened | [`handle_frame`](Self::handle_frame), [`handle_timeout`](Self::handle_timeout) |
/// | the application wants | [`join`](Self::join), [`publish`](Self::publish), [`leave`](Self::leave) |
/// | the machine wants | [`poll_transmit`](Self::poll_transmit), [`poll_event`](Self::poll_event), [`poll_timeout`](Self::poll_timeout) |
/// | questions | [`members`](Self::members), [`member`](Self::member), [`slowness`](Self::slowness) |
///
/// ```
/// use membership_core::swim::{Config, Event, Swim};
/// use membership_core::Instant;
///
/// let now = Instant::ZERO;
/// let [mut ada, mut bob] = [1, 2].map(|me| Swim::<u16, 16>::new(now, me, [], Config::default(), u64::from(me)));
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
    pub(super) standing: Standing,
    pub(super) note: T,
    pub(super) table: Table<I, N, T>,
    pub(super) errands: Vec<Errand<I>, ERRANDS_MAX>,
    pub(super) probe: Probe<I>,
    /// When the next one is asked, the present one has not answered, and a suspect has failed; without pauses.
    pub(super) turn: Instant,
    pub(super) patience: Instant,
    pub(super) verdict: Instant,
    pub(super) awake: Awake,
    pub(super) jitter: Jitter,
    /// Changes when all have been asked.
    pub(super) round: bool,
    /// Intervals since a table was looked through.
    pub(super) turns: usize,
    /// Whether the next one is that of a member that is gone, for it may be back.
    pub(super) wants_gone: bool,
    /// How far the table of somebody has been looked through, if there is more.
    pub(super) looked: Looked<I>,
    /// Intervals are longer by so many times.
    pub(super) slowness: u8,
    /// Whom to tell about next.
    pub(super) cursor: usize,
    pub(super) has_events: bool,
}

impl<I: Canonical + Copy + Ord, const N: usize, T: Canonical + Copy + Eq> Swim<I, N, T> {
    /// The size of a frame's header in bytes. With a smaller buffer nothing is sent.
    ///
    /// A group works with frames of this size, but without gossip: each member learns of a change
    /// only from its own probes. That takes up to two intervals per member, plus the longest
    /// suspicion timeout for a failure, and a member that leaves may be reported as failed.
    pub const FRAME_MIN: usize = Head::<I, T>::LEN;

    /// The smallest buffer with room for gossip: the header and one member record.
    pub const GOSSIP_FRAME_MIN: usize = Self::FRAME_MIN + I::LEN_MAX + 4 + T::LEN_MAX;

    /// A member that knows nobody yet. Give each start another `seed`.
    ///
    /// Nothing has to be stored: a member that was there before learns from the others how it stands.
    #[must_use]
    pub fn new(now: Instant, me: I, note: T, config: Config, seed: u64) -> Self {
        let interval = config.interval.max(Duration::from_micros(2));
        Self {
            config: Config { interval, ..config },
            me,
            standing: Standing::FIRST,
            note,
            table: Table::new(),
            errands: Vec::new(),
            probe: Probe {
                target: None,
                number: 0,
                is_heard: false,
            },
            turn: Instant::MAX,
            patience: Instant::MAX,
            verdict: Instant::MAX,
            awake: Awake::new(now, interval.saturating_div(4)),
            jitter: Jitter::new(seed),
            round: false,
            turns: 0,
            wants_gone: false,
            looked: Looked::All,
            slowness: 0,
            cursor: 0,
            has_events: false,
        }
    }

    /// Looks for a group through a member of it, or comes back to it after [`leave`](Self::leave).
    ///
    /// Call it once for each of some members that are usually there. As long as none answers, one of them is asked in each interval,
    /// and later, now and then, one of those that are gone: so the halves of a group find each other after a partition.
    /// That includes a `contact` that has left, so it can restart without a contact of its own.
    ///
    /// # Errors
    ///
    /// [`Refused::Namesake`] if it is this member, [`Refused::Full`] if there is no room for it. Nothing has changed.
    pub fn join(&mut self, now: Instant, contact: I) -> Result<(), Refused> {
        if contact == self.me {
            return Err(Refused::Namesake);
        }
        let place = self.table.find(contact).ok();
        let place = place.or_else(|| self.add(contact, self.note));
        let seed = place.and_then(|place| self.table.members.get_mut(place));
        seed.ok_or(Refused::Full)?.is_seed = true;
        let now = self.awake.pass(now, self.due());
        if self.standing.has_left() {
            self.standing = self.standing.renewed();
        }
        self.begin(now);
        self.looked = Looked::Nothing;
        self.look_through(contact);
        Ok(())
    }

    /// Publishes another note about this member. All others will have it after some intervals.
    pub fn publish(&mut self, note: T) {
        self.note = note;
        let renewed = self.standing.renewed();
        self.standing = match self.standing.has_left() {
            true => renewed.left(),
            false => renewed,
        };
        self.announce();
    }

    /// Leaves the group. Send what [`poll_transmit`](Self::poll_transmit) still has. After that, only
    /// the members that named this one in [`join`](Self::join) look for it.
    pub fn leave(&mut self) {
        self.standing = self.standing.left();
        (self.turn, self.patience) = (Instant::MAX, Instant::MAX);
        (self.verdict, self.probe.target) = (Instant::MAX, None);
        self.announce();
    }

    /// The others that are present, in the order of their names. Those that are suspected are among them.
    pub fn members(&self) -> impl Iterator<Item = &Member<I, T>> {
        let members = self.table.members.iter();
        members.filter(|it| it.standing.is_here())
    }

    /// A member by its name, if it is present.
    #[must_use]
    pub fn member(&self, name: I) -> Option<&Member<I, T>> {
        self.table.get(name).filter(|it| it.standing.is_here())
    }

    /// Lifeguard's local health multiplier, from 0 to 8: the number of extra intervals for which
    /// this member waits for others.
    ///
    /// It grows if nobody answers and if others suspect this member. If it stays high, look at this machine or its network first.
    #[doc(alias("local health multiplier", "LHM"))]
    #[must_use]
    pub const fn slowness(&self) -> u8 {
        self.slowness
    }

    /// Takes somebody in of whom nothing is known, if there is room, and says where.
    pub(super) fn add(&mut self, name: I, note: T) -> Option<usize> {
        self.table.insert(Member {
            name,
            standing: Standing::CONTACT,
            note,
            since: self.awake.now(),
            tell: 0,
            round: self.round,
            is_accused: false,
            is_told: false,
            has_news: false,
            is_seed: false,
        })
    }

    /// The first turn comes after a part of an interval, so that members that start together do not send together.
    pub(super) fn begin(&mut self, now: Instant) {
        if self.turn == Instant::MAX && !self.standing.has_left() {
            let part = (self.jitter.next_u64() >> 56) + 1;
            let wait = self.config.interval.saturating_mul(part);
            self.turn = now.saturating_add(wait.saturating_div(256));
        }
    }

    /// A frame to send. If too many wait already, it is lost, as others are on the way.
    #[inline]
    pub(super) fn owe(&mut self, kind: Kind, to: I, number: u16, other: I) {
        let errand = Errand {
            kind,
            to,
            number,
            other,
        };
        let _ = self.errands.push(errand);
    }
}
