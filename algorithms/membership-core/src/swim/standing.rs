//! A SWIM member's status as one number, called its *standing*. When two reports differ, the
//! greater number wins.
//!
//! The low three bits are the state: 0 is alive, 1 to 5 are suspected, 6 is failed and 7 is left.
//! The other bits are the incarnation, which a member increments to refute a suspicion.
//!
//! Comparison uses wrapping serial-number arithmetic, so a corrupt frame cannot exhaust the range:
//! a number is greater if it is ahead by less than half of the range.

/// A member's incarnation and state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Standing(pub(super) u32);

/// The number of states per incarnation. State 0 is alive and not suspected.
const STATES: u32 = 8;
/// States 1 to 4 count the suspecting members, saturating at 4. State 5 is unused and counts as 4.
const SUSPECTS_MAX: u32 = 4;
const FAILED: u32 = 6;
const LEFT: u32 = 7;

impl Standing {
    /// An unknown member. Any status that it reports is greater.
    pub(super) const UNKNOWN: Self = Self(0);
    /// A seed node that has never been heard from: failed in incarnation 0.
    pub(super) const CONTACT: Self = Self(FAILED);
    /// A member that has just started: alive in incarnation 1.
    pub(super) const FIRST: Self = Self(STATES);

    const fn state(self) -> u32 {
        self.0 % STATES
    }

    /// The same incarnation in another state.
    const fn with_state(self, state: u32) -> Self {
        Self(self.0 & !(STATES - 1) | state)
    }

    /// Whether this status is newer than `other`, in wrapping order.
    pub(super) const fn beats(self, other: Self) -> bool {
        let ahead = self.0.wrapping_sub(other.0);
        ahead != 0 && ahead < 1 << 31
    }

    pub(super) const fn is_same_incarnation(self, other: Self) -> bool {
        self.0 / STATES == other.0 / STATES
    }

    /// Whether the member has neither failed nor left. A suspect is still live.
    pub(super) const fn is_live(self) -> bool {
        self.state() < FAILED
    }

    pub(super) const fn has_left(self) -> bool {
        self.state() == LEFT
    }

    /// The number of members that suspect this one, or 0 if it has failed or left.
    pub(super) const fn suspects(self) -> u32 {
        match self.state() {
            state @ 0..=SUSPECTS_MAX => state,
            5 => SUSPECTS_MAX,
            _ => 0,
        }
    }

    /// Adds one suspecting member.
    pub(super) const fn suspected(self) -> Self {
        let suspects = self.suspects() + 1;
        self.with_state(if suspects > SUSPECTS_MAX {
            SUSPECTS_MAX
        } else {
            suspects
        })
    }

    pub(super) const fn failed(self) -> Self {
        self.with_state(FAILED)
    }

    pub(super) const fn left(self) -> Self {
        self.with_state(LEFT)
    }

    /// The status to adopt from gossip: a reported failure counts only as a suspicion.
    pub(super) const fn as_gossip(self) -> Self {
        match self.state() {
            FAILED => self.with_state(SUSPECTS_MAX),
            _ => self,
        }
    }

    /// Alive in the next incarnation, which overrides all states of this one.
    pub(super) const fn renewed(self) -> Self {
        Self(self.with_state(0).0.wrapping_add(STATES))
    }
}
