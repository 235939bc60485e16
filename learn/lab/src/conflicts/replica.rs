//! Three ways to keep one document on several replicas.

use std::collections::BTreeSet;

use anyhow::Result;
use clocks::version::{Dot, Siblings, VersionVector};
use clocks::{Canonical, Causality, WallTime};

use super::document::Document;

/// The most replicas there are.
pub(super) const REPLICAS: usize = 3;

/// The maximum number of users per replica, and so of concurrent versions that it can originate.
const PEOPLE_EACH: usize = 2;

/// The changes that somebody has seen.
type Seen = VersionVector<u8, REPLICAS>;

/// When a replica took an edit, by its own clock, and which one it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp {
    pub(super) time: WallTime,
    pub(super) replica: u8,
}

/// What one replica holds.
pub(super) trait Replica: Clone + Default {
    /// What a reader gets beside the versions, and sends back with an edit.
    type Context: Clone + Default;

    /// The longest context, in bytes.
    const CONTEXT_BYTES: usize;
    /// What is stored beside each version, in bytes.
    const VERSION_BYTES: usize;

    fn context(&self) -> Self::Context;

    /// The current versions, as far as the replica can tell.
    fn versions(&self) -> Vec<Document>;

    /// Takes a version from somebody who had read `context`.
    fn save(&mut self, context: &Self::Context, stamp: Stamp, version: Document) -> Result<()>;

    /// Takes over what another replica holds.
    fn merge(&mut self, other: &Self) -> Result<()>;
}

/// The version with the latest time stays.
#[derive(Clone, Default)]
pub(super) struct LastWriter(Option<(Stamp, Document)>);

impl Replica for LastWriter {
    type Context = ();

    const CONTEXT_BYTES: usize = 0;
    const VERSION_BYTES: usize = WallTime::LEN_MAX + u8::LEN_MAX;

    fn context(&self) {}

    fn versions(&self) -> Vec<Document> {
        self.0.iter().map(|(_, version)| *version).collect()
    }

    fn save(&mut self, (): &(), stamp: Stamp, version: Document) -> Result<()> {
        self.merge(&LastWriter(Some((stamp, version))))
    }

    fn merge(&mut self, other: &Self) -> Result<()> {
        let stamp = |replica: &Self| replica.0.map(|(stamp, _)| stamp);
        if stamp(other) > stamp(self) {
            *self = other.clone();
        }
        Ok(())
    }
}

/// One version vector for the whole document, counted by the replicas. It tells whether somebody had read everything, but
/// not which versions somebody had read who had not: then all of them stay.
#[derive(Clone, Default)]
pub(super) struct OneVector {
    seen: Seen,
    versions: BTreeSet<Document>,
}

impl Replica for OneVector {
    type Context = Seen;

    const CONTEXT_BYTES: usize = Seen::LEN_MAX;
    const VERSION_BYTES: usize = 0;

    fn context(&self) -> Seen {
        self.seen.clone()
    }

    fn versions(&self) -> Vec<Document> {
        self.versions.iter().copied().collect()
    }

    fn save(&mut self, context: &Seen, stamp: Stamp, version: Document) -> Result<()> {
        if *context >= self.seen {
            self.versions.clear();
        }
        self.versions.insert(version);
        self.seen.merge(context)?;
        self.seen.increment(stamp.replica)?;
        Ok(())
    }

    fn merge(&mut self, other: &Self) -> Result<()> {
        match self.seen.causality(&other.seen) {
            Causality::After => {}
            Causality::Before => *self = other.clone(),
            Causality::Equal | Causality::Concurrent => {
                self.versions.extend(&other.versions);
                self.seen.merge(&other.seen)?;
            }
        }
        Ok(())
    }
}

/// A dotted version vector set: each version has a name of its own, so an edit replaces exactly what its author had read.
#[derive(Clone, Default)]
pub(super) struct Dotted(Siblings<u8, Document, REPLICAS, { REPLICAS * PEOPLE_EACH }>);

impl Replica for Dotted {
    type Context = Seen;

    const CONTEXT_BYTES: usize = Seen::LEN_MAX;
    const VERSION_BYTES: usize = Dot::<u8>::LEN_MAX;

    fn context(&self) -> Seen {
        self.0.context().clone()
    }

    fn versions(&self) -> Vec<Document> {
        self.0.values().copied().collect()
    }

    fn save(&mut self, context: &Seen, stamp: Stamp, version: Document) -> Result<()> {
        self.0.event(context, stamp.replica, version)?;
        Ok(())
    }

    fn merge(&mut self, other: &Self) -> Result<()> {
        Ok(self.0.sync(&other.0)?)
    }
}
