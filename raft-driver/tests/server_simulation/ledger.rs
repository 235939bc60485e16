//! The simulation's state machine, and the one history that all its instances have to follow.
//!
//! A command's answer is its position in that history, and a read returns a position too. So the
//! order of all calls is known, and linearizability needs no search.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use raft_driver::server::{Context, Frozen, SnapshotReader, StateMachine};

use super::Invariant;

/// A unique id, the idempotency key if there is one, and padding.
pub(super) type Command = (u64, Option<u64>, String);

/// The whole state.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(super) struct Tally {
    pub(super) count: u64,
    /// Of the ids of all commands, in their order.
    hash: u64,
    index: u64,
}

/// The storage of a state on disk.
#[derive(Clone, Copy, Default)]
pub(super) struct Disk {
    pub(super) written: Tally,
    pub(super) synced: Tally,
}

#[derive(PartialEq, Debug)]
pub(super) struct Applied {
    pub(super) id: u64,
    pub(super) key: Option<u64>,
    pub(super) context: Context,
    pub(super) after: Tally,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) applied: Vec<Applied>,
    /// The position of each command's id, from 1 on.
    pub(super) positions: HashMap<u64, u64>,
    /// When each key was executed last.
    pub(super) keys: HashMap<u64, Duration>,
    pub(super) expired_keys: u64,
    pub(super) disks: BTreeMap<u64, Disk>,
    /// A panic in `apply` would only stop that node.
    violation: Option<(Invariant, String)>,
}

/// What the instances of one cluster share.
#[derive(Clone, Default)]
pub(super) struct Oracle {
    pub(super) is_on_disk: bool,
    pub(super) snapshot_bytes: usize,
    pub(super) key_retention: Duration,
    pub(super) history: Arc<Mutex<History>>,
}

impl Oracle {
    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(|it| it.into_inner())
    }

    pub(super) fn open(&self, node: u64) -> Ledger {
        let disk = self.history().disks.get(&node).copied();
        Ledger {
            tally: disk.unwrap_or_default().written,
            node,
            oracle: self.clone(),
        }
    }

    pub(super) fn check(&self) {
        if let Some((invariant, how)) = self.history().violation.take() {
            invariant.broken(how);
        }
    }
}

impl History {
    fn record(&mut self, new: Applied, retention: Duration) -> Result<(), (Invariant, String)> {
        let position = new.after.count;
        if let Some(old) = self.applied.get(position as usize - 1) {
            let invariant = match old.context.index == new.context.index && old.id != new.id {
                true => Invariant::Durable,
                false => Invariant::Agreement,
            };
            let how = || (invariant, format!("{new:?} in the place of {old:?}"));
            return (*old == new).then_some(()).ok_or_else(how);
        }
        if let Some(first) = self.positions.insert(new.id, position) {
            let how = format!("{new:?} was applied at position {first}");
            return Err((Invariant::AtMostOnce, how));
        }
        let elapsed = new.context.elapsed;
        if let Some(first) = new.key.and_then(|key| self.keys.insert(key, elapsed)) {
            self.expired_keys += 1;
            if elapsed <= first + retention {
                let how = format!("the key of {new:?} was executed at {first:?}");
                return Err((Invariant::OncePerKey, how));
            }
        }
        if let Some(old) = self.applied.last().map(|it| it.context) {
            // All wall clocks of the simulation are exact.
            let passed = new.context.time.duration_since(old.time).ok();
            let is_right = match (elapsed.checked_sub(old.elapsed), passed) {
                (Some(counted), Some(passed)) if old.term == new.context.term => counted == passed,
                (Some(counted), Some(passed)) => counted <= passed,
                _ => false,
            };
            if !is_right {
                return Err((Invariant::Clock, format!("{new:?} after {old:?}")));
            }
        }
        self.applied.push(new);
        Ok(())
    }
}

pub(super) struct Ledger {
    pub(super) tally: Tally,
    node: u64,
    oracle: Oracle,
}

impl Ledger {
    fn store(&self, change: impl FnOnce(&mut Disk)) {
        if self.oracle.is_on_disk {
            change(self.oracle.history().disks.entry(self.node).or_default());
        }
    }
}

impl StateMachine for Ledger {
    type Command = Command;
    type Answer = u64;
    type Snapshot = Padded;

    fn apply(&mut self, (id, key, _): Command, context: &Context) -> u64 {
        let after = Tally {
            count: self.tally.count + 1,
            hash: (self.tally.hash.rotate_left(5) ^ id).wrapping_mul(0x0100_0000_01b3),
            index: context.index,
        };
        self.tally = after;
        self.store(|disk| disk.written = after);
        let applied = Applied {
            id,
            key,
            context: *context,
            after,
        };
        let mut history = self.oracle.history();
        if let Err((invariant, how)) = history.record(applied, self.oracle.key_retention) {
            let how = format!("at node {}, {how}", self.node);
            history.violation.get_or_insert((invariant, how));
        }
        after.count
    }

    fn freeze(&self) -> Padded {
        Padded(self.tally, self.oracle.snapshot_bytes)
    }

    fn restore(&mut self, Padded(tally, _): Padded) -> io::Result<()> {
        self.tally = tally;
        self.store(|disk| disk.written = tally);
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        self.oracle.is_on_disk.then_some(self.tally.index)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.store(|disk| disk.synced = disk.written);
        Ok(())
    }
}

/// A state, and the number of bytes that follow it in a snapshot.
pub(super) struct Padded(Tally, usize);

impl Frozen for Padded {
    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let Padded(Tally { count, hash, index }, len) = self;
        (count, hash, index, len).write(out)?;
        out.write_all(&vec![hash as u8; len])
    }

    fn read(mut snapshot: SnapshotReader) -> io::Result<Self> {
        let ((count, hash, index, len), mut padding) = (snapshot.value()?, Vec::new());
        snapshot.read_to_end(&mut padding)?;
        match padding == vec![hash as u8; len] {
            true => Ok(Padded(Tally { count, hash, index }, len)),
            false => Err(io::Error::other("the padding is wrong")),
        }
    }
}
