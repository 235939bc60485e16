//! Boolean flags that `N` replicas can change concurrently.
//!
//! Each flag is a set whose only possible element is `()`, and it is on if the set holds that
//! element. A set limits the entries of each replica by a *quota*, which is 1 here. A change
//! replaces its replica's previous entry, so the quota never refuses it.

use super::dots::{Delta, forward};
use super::{AddWins, ChangeError, RemoveWins};
use crate::Member;

/// An enable-wins flag: it is on after a concurrent enable and disable. It is initially off.
#[doc(alias = "EWFlag")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct EnableWins<const N: usize>(AddWins<(), N, 1>);

impl<const N: usize> EnableWins<N> {
    /// A flag that is off.
    #[must_use]
    pub const fn new() -> Self {
        Self(AddWins::new())
    }

    /// Enables the flag on replica `me`.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never for the quota; nothing changed.
    pub fn enable(&mut self, me: Member) -> Result<(), ChangeError> {
        self.0.insert(me, &())
    }

    /// Disables the flag on replica `me`.
    ///
    /// # Errors
    ///
    /// As [`enable`](Self::enable).
    pub fn disable(&mut self, me: Member) -> Result<(), ChangeError> {
        self.0.remove(me, &()).map(drop)
    }

    /// Whether the flag is on.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.0.contains(&())
    }
}

forward!([const N: usize] EnableWins<N>, Delta<(), N, 1>);

/// A disable-wins flag: it is off after a concurrent enable and disable. It is initially off.
#[doc(alias = "DWFlag")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct DisableWins<const N: usize>(RemoveWins<(), N, 1>);

impl<const N: usize> DisableWins<N> {
    /// A flag that is off.
    #[must_use]
    pub const fn new() -> Self {
        Self(RemoveWins::new())
    }

    /// Enables the flag on replica `me`.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never for the quota; nothing changed.
    pub fn enable(&mut self, me: Member) -> Result<(), ChangeError> {
        self.0.insert(me, &())
    }

    /// Disables the flag on replica `me`.
    ///
    /// # Errors
    ///
    /// As [`enable`](Self::enable).
    pub fn disable(&mut self, me: Member) -> Result<(), ChangeError> {
        self.0.remove(me, &())
    }

    /// Whether the flag is on.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.0.contains(&())
    }
}

forward!([const N: usize] DisableWins<N>, Delta<((), bool), N, 1>);
