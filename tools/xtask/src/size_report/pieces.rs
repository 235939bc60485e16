//! The functions that are measured and proved panic-free: every public function of the core crates
//! and of a driver's node.
//!
//! A function that takes a closure gets one that cannot panic, and an iterator is read to its end.
//! Trait methods are listed where they do more than an inherent method, such as finding a key's
//! owner or encoding a value. Formatting is left out, because its indirect calls cannot be
//! analysed.
//!
//! `super::omission` finds the functions that are neither here nor among the exceptions.

mod chains;
mod clocks;
mod coordination_core;
mod hashring;
mod links;
mod membership_core;
mod paxos_core;
mod pbft_core;
mod quorum;
mod raft_core;
mod raft_driver;
mod replication_copies;
mod replication_crdt;
mod replication_driver;
mod resilience_core;

pub(super) use clocks::CRITICAL_SECTION;

/// Functions that are used together.
#[derive(Clone, Copy)]
pub(super) struct Piece {
    /// The crate.
    pub(super) package: &'static str,
    /// The type whose functions these are.
    pub(super) state: &'static str,
    /// Names of functions of the type, or expressions whose values are functions. In these the type is called `State`.
    pub(super) functions: &'static [&'static str],
    /// What the program has to declare before.
    pub(super) items: &'static str,
    /// What the page adds to the name of the type.
    pub(super) note: &'static str,
    /// Built without the features that are on by default.
    pub(super) is_bare: bool,
}

impl Piece {
    const fn with(self, items: &'static str) -> Self {
        Self { items, ..self }
    }

    /// Marks the type's rarely used functions, which most programs do not link.
    const fn rest(self) -> Self {
        self.noted(", the rest")
    }

    const fn noted(self, note: &'static str) -> Self {
        Self { note, ..self }
    }

    /// The same piece with all optional parts left out.
    const fn bare(self, note: &'static str) -> Self {
        let is_bare = true;
        Self { is_bare, ..self }.noted(note)
    }
}

/// The functions of a type: by their names, or as expressions where there is more to say.
pub(super) const fn piece(
    package: &'static str,
    state: &'static str,
    functions: &'static [&'static str],
) -> Piece {
    Piece {
        package,
        state,
        functions,
        items: "",
        note: "",
        is_bare: false,
    }
}

/// All of them.
pub(super) fn pieces() -> impl Iterator<Item = &'static Piece> + Clone {
    let crates = [
        quorum::PIECES,
        clocks::PIECES,
        hashring::PIECES,
        membership_core::PIECES,
        paxos_core::PIECES,
        pbft_core::PIECES,
        raft_core::PIECES,
        raft_driver::PIECES,
        resilience_core::PIECES,
        coordination_core::PIECES,
        replication_crdt::PIECES,
        replication_copies::PIECES,
        replication_driver::PIECES,
        links::PIECES,
        chains::PIECES,
    ];
    crates.into_iter().flatten()
}
