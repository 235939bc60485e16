//! The key that marks a target as belonging to an unfinished import.
//!
//! An import overwrites and deletes keys. So it writes only to a target that is empty, or that an
//! import from the same source has marked. The mark is removed at the end, and from then on the
//! keys belong to the applications.

use std::hash::{BuildHasher, RandomState};

use anyhow::{Result, bail, ensure};

use super::Options;
use super::client::{Client, bytes};
use crate::state::store::slot_of;

pub(super) const MARKER: &[u8] = b"kv:import";

/// The marker's value, whose two parts are separated by a blank.
pub(super) struct Marker {
    /// Tells this run from an earlier one that is still alive, and has to stop.
    run: u64,
    /// The options that decide which keys the target gets.
    source: String,
}

fn call(target: &mut Client, words: &[&[u8]]) -> Result<Option<String>> {
    let master = target.owner(slot_of(MARKER));
    target.call(master, words, |reply| {
        bytes(reply).map(|_| reply.to_string())
    })
}

impl Marker {
    pub(super) fn new(options: &Options) -> Self {
        let (address, db) = (&options.source.address, options.source.db.unwrap_or(0));
        let mut source = format!("--from {address} --db {db}");
        for rule in &options.renames {
            source += &format!(" --rename {}={}", rule.old, rule.new);
        }
        let run = RandomState::new().hash_one(());
        Self { run, source }
    }

    fn value(&self) -> String {
        format!("{:x} {}", self.run, self.source)
    }

    /// Why the target may not be written to.
    pub(super) fn obstacle(&self, target: &mut Client) -> Result<Option<String>> {
        let value = call(target, &[b"GET", MARKER])?;
        if let Some((_, other)) = value.as_ref().and_then(|value| value.split_once(' ')) {
            let line = format!(
                "the target holds an unfinished import with {}: repeat that, or empty the target",
                other.escape_debug()
            );
            return Ok((other != self.source).then_some(line));
        }
        let (lasting, expiring) = target.count()?;
        target.confirm()?;
        let count = lasting + expiring;
        let line =
            format!("the target has {count} keys and no unfinished import: it must be empty");
        Ok((count > 0).then_some(line))
    }

    pub(super) fn set(&self, target: &mut Client) -> Result<()> {
        if let Some(obstacle) = self.obstacle(target)? {
            bail!(obstacle);
        }
        call(target, &[b"SET", MARKER, self.value().as_bytes()]).map(drop)
    }

    pub(super) fn is_set(&self, target: &mut Client) -> Result<bool> {
        Ok(call(target, &[b"GET", MARKER])? == Some(self.value()))
    }

    pub(super) fn ensure(&self, target: &mut Client) -> Result<()> {
        ensure!(
            self.is_set(target)?,
            "another import has taken over the target, or its key kv:import was deleted"
        );
        Ok(())
    }

    pub(super) fn remove(&self, target: &mut Client) -> Result<()> {
        call(target, &[b"DELIFEQ", MARKER, self.value().as_bytes()]).map(drop)
    }
}
