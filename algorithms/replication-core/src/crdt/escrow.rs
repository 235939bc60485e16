//! A counter that never falls below zero, because each unit belongs to one replica `[Balegas15]`.
//!
//! Each replica has an *account*, in its slot of the state, with three kinds of totals that only
//! grow: added, spent, and given to each other replica. A join takes the maximum of each total. A
//! replica's balance follows from all accounts, and it may spend only that balance.

use core::fmt;

use super::{ChangeError, Crdt, DetectLoss, Gap, GrowCounter};
use crate::Member;

/// A stock that replicas spend without asking each other (bounded counter). It takes
/// `8 * N * (N + 2)` bytes.
///
/// A replica has the *rights* to what it has added or been given. It spends or transfers only
/// those, so the total never falls below zero, whatever the others do concurrently. In return, a
/// replica may have to refuse while others still have stock. To enforce an upper limit, count the
/// free capacity.
///
/// ```
/// use replication_core::{Member, crdt::{Crdt, Escrow, SpendError}};
///
/// let (office, kiosk) = (Member::FIRST, Member::new(1).unwrap());
/// let mut at_office = Escrow::<2>::new();
/// at_office.increment(office, 100)?;
/// at_office.transfer(office, kiosk, 30)?;
///
/// let mut at_kiosk = at_office.clone();
/// at_kiosk.decrement(kiosk, 25)?;
/// assert_eq!(at_kiosk.decrement(kiosk, 10), Err(SpendError::Lacks { rights: 5 }));
/// at_office.decrement(office, 70)?;
/// at_office.join(&at_kiosk);
/// assert_eq!(at_office.value(), 5);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias = "BoundedCounter")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Escrow<const N: usize> {
    #[cfg_attr(feature = "serde", serde(with = "super::slots"))]
    accounts: [Account<N>; N],
}

/// The totals that one replica has added, spent and transferred. Only that replica raises them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Account<const N: usize> {
    added: u64,
    spent: u64,
    /// The totals transferred to each replica.
    given: GrowCounter<N>,
}

impl<const N: usize> Account<N> {
    const EMPTY: Self = Self {
        added: 0,
        spent: 0,
        given: GrowCounter::new(),
    };

    /// Raises each total to that of `other`, and returns whether any has grown.
    fn join(&mut self, other: &Self) -> bool {
        let has_changed = other.added > self.added || other.spent > self.spent;
        self.added = self.added.max(other.added);
        self.spent = self.spent.max(other.spent);
        self.given.join(&other.given) | has_changed
    }
}

#[cfg(feature = "serde")]
impl<const N: usize> super::slots::Slot for Account<N> {
    const UNUSED: Self = Self::EMPTY;

    fn is_unused(&self) -> bool {
        *self == Self::EMPTY
    }
}

impl<const N: usize> Escrow<N> {
    /// The total that one replica may ever add, 2^57 - 1, so that the stock of 64 replicas fits an
    /// `i64`.
    pub const ADDED_MAX: u64 = u64::MAX >> 7;

    /// An empty stock.
    #[must_use]
    pub const fn new() -> Self {
        const {
            let accounts = [Account::EMPTY; N];
            Self { accounts }
        }
    }

    /// Adds `amount` on replica `me`, which gets the rights to it.
    ///
    /// # Errors
    ///
    /// [`ChangeError::NoPlace`], or [`ChangeError::Overflow`] if all that `me` has added would
    /// exceed [`ADDED_MAX`](Self::ADDED_MAX). Nothing changed.
    pub fn increment(&mut self, me: Member, amount: u64) -> Result<(), ChangeError> {
        let account = self.accounts.get_mut(me.index());
        let added = &mut account.ok_or(ChangeError::NoPlace)?.added;
        let sum = added
            .checked_add(amount)
            .filter(|sum| *sum <= Self::ADDED_MAX);
        *added = sum.ok_or(ChangeError::Overflow)?;
        Ok(())
    }

    /// Spends `amount` on replica `me`.
    ///
    /// # Errors
    ///
    /// [`SpendError`]; nothing changed.
    pub fn decrement(&mut self, me: Member, amount: u64) -> Result<(), SpendError> {
        // Never spend more than the whole stock. It is below the rights of one replica only if
        // another replica is overdrawn.
        let rights = self.rights(me).min(self.value());
        let spent = &mut self.account_to_debit(me, amount, rights)?.spent;
        *spent = spent.checked_add(amount).ok_or(ChangeError::Overflow)?;
        Ok(())
    }

    /// Gives rights of `me` to another replica, which can use them once it has joined this state.
    ///
    /// # Errors
    ///
    /// [`SpendError`]; nothing changed.
    pub fn transfer(&mut self, me: Member, to: Member, amount: u64) -> Result<(), SpendError> {
        let account = self.account_to_debit(me, amount, self.rights(me))?;
        Ok(account.given.increment(to, amount)?)
    }

    /// Gives all rights of a replica that is gone for good to `successor`, and returns their
    /// amount.
    ///
    /// Stop the replica and join the states of all others first. Any amount that it has spent or
    /// transferred without this state knowing can be spent again, and shows as its
    /// [`overdraft`](Self::overdraft) if those changes arrive later. Any replica may repeat the
    /// call, to collect a transfer that was in flight, but all must name the same successor.
    ///
    /// # Errors
    ///
    /// [`SpendError::Change`]; nothing changed.
    pub fn retire(&mut self, retired: Member, successor: Member) -> Result<u64, SpendError> {
        let rights = self.rights(retired);
        self.transfer(retired, successor, rights).map(|()| rights)
    }

    /// All increments minus all decrements that are known here, or zero if an
    /// [`overdraft`](Self::overdraft) exceeds the stock.
    #[must_use]
    pub fn value(&self) -> u64 {
        let sum = |sum: u64, account: &Account<N>| {
            sum.wrapping_add(account.added).wrapping_sub(account.spent)
        };
        at_least_zero(self.accounts.iter().fold(0, sum))
    }

    /// The amount that a replica may spend, as far as is known here. For other replicas this is a
    /// hint about which one to ask for a transfer.
    #[must_use]
    pub fn rights(&self, member: Member) -> u64 {
        at_least_zero(self.balance(member.index()))
    }

    /// How much a replica has spent or given away beyond its rights. It is zero unless that replica
    /// has lost changes or was retired too early. An increment there, or a transfer to it, pays it
    /// off.
    #[must_use]
    pub fn overdraft(&self, member: Member) -> u64 {
        self.debt(member.index())
    }

    /// The overdraft of a slot: its balance negated, or zero if the balance is not negative.
    fn debt(&self, slot: usize) -> u64 {
        at_least_zero(self.balance(slot).wrapping_neg())
    }

    /// The amount that a slot has added or received, minus the amount that it has spent or given
    /// away. The result is in two's complement, and zero if there is no such slot.
    fn balance(&self, slot: usize) -> u64 {
        let Some(own) = self.accounts.get(slot) else {
            return 0;
        };
        // Rights can be transferred in circles, so the sums may wrap. The result still fits.
        let mut balance = own.added.wrapping_sub(own.spent);
        for (other, account) in self.accounts.iter().enumerate() {
            balance = balance.wrapping_add(account.given.total(slot));
            balance = balance.wrapping_sub(own.given.total(other));
        }
        balance
    }

    /// The account of `me`, provided that `rights` cover `amount`.
    fn account_to_debit(
        &mut self,
        me: Member,
        amount: u64,
        rights: u64,
    ) -> Result<&mut Account<N>, SpendError> {
        let account = self.accounts.get_mut(me.index());
        let account = account.ok_or(ChangeError::NoPlace)?;
        if rights < amount {
            return Err(SpendError::Lacks { rights });
        }
        Ok(account)
    }
}

/// Reads a number as signed, and replaces a negative one by zero.
fn at_least_zero(twos_complement: u64) -> u64 {
    twos_complement.cast_signed().max(0).cast_unsigned()
}

impl<const N: usize> DetectLoss for Escrow<N> {
    fn has_lost_changes(&self, me: Member, peer: &Self) -> bool {
        let accounts = self
            .accounts
            .get(me.index())
            .zip(peer.accounts.get(me.index()));
        // Only `me` raises its own totals, so if a join changes them, `me` has lost changes or was
        // retired.
        accounts.is_some_and(|(own, theirs)| own.clone().join(theirs) || self.overdraft(me) > 0)
    }
}

impl<const N: usize> Default for Escrow<N> {
    fn default() -> Self {
        Self::new()
    }
}

/// The accounts of an [`Escrow`] that have changed. It is refused if it spends rights whose origin
/// the receiver does not know.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct EscrowDelta<const N: usize>(Escrow<N>);

impl<const N: usize> Crdt for Escrow<N> {
    type Delta = EscrowDelta<N>;

    fn join(&mut self, other: &Self) -> bool {
        let pairs = self.accounts.iter_mut().zip(&other.accounts);
        pairs.fold(false, |is_new, (own, theirs)| own.join(theirs) | is_new)
    }

    fn since(&self, before: &Self) -> EscrowDelta<N> {
        // Join into a copy of `before`, and clear the accounts that the join leaves unchanged.
        let mut delta = before.clone();
        for (account, own) in delta.accounts.iter_mut().zip(&self.accounts) {
            // Send whole accounts, because part of one could show rights that are already spent.
            if !account.join(own) {
                *account = Account::EMPTY;
            }
        }
        EscrowDelta(delta)
    }

    fn apply(&mut self, delta: &EscrowDelta<N>) -> Result<bool, Gap> {
        let mut joined = self.clone();
        let has_changed = joined.join(&delta.0);
        // A growing overdraft means that the delta spends rights from a transfer that is missing
        // here. An overdraft that was already here is no sign of a missing delta.
        if (0..N).any(|slot| joined.debt(slot) > self.debt(slot)) {
            return Err(Gap);
        }
        *self = joined;
        Ok(has_changed)
    }
}

/// Why a replica refused to spend or to transfer. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum SpendError {
    /// This replica has fewer rights than the amount. Ask another replica for a transfer, or spend
    /// less.
    Lacks {
        /// The amount that the replica could spend.
        rights: u64,
    },
    /// One of the two members has no slot, or a total would overflow.
    Change(ChangeError),
}

impl From<ChangeError> for SpendError {
    fn from(error: ChangeError) -> Self {
        Self::Change(error)
    }
}

impl fmt::Display for SpendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lacks { rights } => {
                write!(f, "this replica may spend {rights}; ask another for more")
            }
            Self::Change(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for SpendError {}
