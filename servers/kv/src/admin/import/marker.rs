//! The key that marks a target as belonging to an unfinished import.
//!
//! An import overwrites and deletes keys. So it writes only to a target that is empty, or that an
//! import from the same source has marked. The marker is removed at the end, and from then on the
//! keys belong to the applications.

use std::hash::{BuildHasher, RandomState};

use anyhow::{Result, bail, ensure};

use super::Options;
use super::client::Client;
use super::reply::bytes;
use crate::state::store::slot_of;

/// The name of the marker key.
pub(super) const MARKER: &[u8] = b"kv:import";

/// This run's value of the marker key. It is stored as `RUN SOURCE`.
pub(super) struct Marker {
    /// A random id of this run. An earlier run that is still alive sees that its id was replaced,
    /// and stops.
    run: u64,
    /// The options that decide which keys the target gets.
    source: String,
}

/// Sends a command to the master that owns the marker. Returns the reply if it is a string.
fn call(target: &mut Client, words: &[&[u8]]) -> Result<Option<String>> {
    let master = target.owner(slot_of(MARKER));
    target.call(master, words, |reply| {
        bytes(reply).map(|_| reply.to_string())
    })
}

impl Marker {
    pub(super) fn new(options: &Options) -> Self {
        let address = &options.source.address;
        let db = options.source.db.unwrap_or(0);
        let mut source = format!("--from {address} --db {db}");
        for rule in &options.renames {
            source += &format!(" --rename {}={}", rule.old, rule.new);
        }
        // `RandomState` has random keys, so any hash is a random number.
        let run = RandomState::new().hash_one(());
        Self { run, source }
    }

    fn value(&self) -> String {
        format!("{:x} {}", self.run, self.source)
    }

    /// The reason why this import must not write to the target, if there is one.
    pub(super) fn obstacle(&self, target: &mut Client) -> Result<Option<String>> {
        let value = call(target, &[b"GET", MARKER])?;
        if let Some((_, other)) = value.as_ref().and_then(|value| value.split_once(' ')) {
            let reason = format!(
                "the target holds an unfinished import with {}: repeat that, or empty the target",
                other.escape_debug()
            );
            return Ok((other != self.source).then_some(reason));
        }

        // Without a marker, any keys belong to an application.
        let (lasting, expiring) = target.count()?;
        target.confirm()?;
        let count = lasting + expiring;
        let reason =
            format!("the target has {count} keys and no unfinished import: it must be empty");
        Ok((count > 0).then_some(reason))
    }

    /// Claims the target for this run, replacing the marker of an earlier run from the same source.
    pub(super) fn set(&self, target: &mut Client) -> Result<()> {
        if let Some(obstacle) = self.obstacle(target)? {
            bail!(obstacle);
        }
        call(target, &[b"SET", MARKER, self.value().as_bytes()]).map(drop)
    }

    /// Whether the target has this run's marker.
    pub(super) fn is_set(&self, target: &mut Client) -> Result<bool> {
        Ok(call(target, &[b"GET", MARKER])? == Some(self.value()))
    }

    /// Fails unless the target has this run's marker.
    pub(super) fn ensure(&self, target: &mut Client) -> Result<()> {
        ensure!(
            self.is_set(target)?,
            "another import has taken over the target, or its key kv:import was deleted"
        );
        Ok(())
    }

    /// Deletes the marker, unless another run has replaced it.
    pub(super) fn remove(&self, target: &mut Client) -> Result<()> {
        call(target, &[b"DELIFEQ", MARKER, self.value().as_bytes()]).map(drop)
    }
}
