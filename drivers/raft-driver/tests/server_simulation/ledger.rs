//! The simulation's state machine, and the one history that all its instances have to follow.
//!
//! A command's answer is its position in that history, and a read returns a position too. So the
//! order of all calls is known, and linearizability needs no search.

use std::assert_matches;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use raft_driver::raft_core::GroupId;
use raft_driver::server::{Commands, Context, Digest, Frozen, StateMachine};
use serde::{Deserialize, Serialize};

use super::Invariant;

/// A unique id, the idempotency key if there is one, and padding, which may begin with [`BONUS`].
pub(super) type Command = (u64, Option<u64>, String);

/// Like a new field of a command: version 1 of the program counts it, and version 0 ignores it.
pub(super) const BONUS: char = '+';

/// The part of the state that is the same in all versions of the program.
#[derive(Clone, Copy, PartialEq, Default, Debug, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) count: u64,
    /// A hash of the ids of all commands, in order.
    hash: u64,
    pub(super) index: u64,
}

/// The whole state.
#[derive(Clone, Copy, PartialEq, Default, Debug, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) tally: Tally,
    /// The commands with a [`BONUS`], and one more for each under the rule of version 1.
    bonuses: u64,
    /// Stands for data that no command has written.
    pub(super) has_first_data: bool,
}

/// The storage of a state on disk.
#[derive(Clone, Copy, Default)]
pub(super) struct Disk {
    pub(super) written: State,
    pub(super) synced: State,
    owner: Option<GroupId>,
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
    /// The retention of each command's key, by the command's id.
    pub(super) retentions: HashMap<u64, Duration>,
    /// Until when each key is remembered.
    pub(super) keys: HashMap<u64, Duration>,
    pub(super) expired_keys: u64,
    /// How many commands the new program has applied under the old rule, and under the new one.
    pub(super) rules: [u64; 2],
    /// How often several commands were applied together.
    pub(super) batches: u64,
    pub(super) disks: BTreeMap<u64, Disk>,
    /// What each node's latest instance holds.
    pub(super) states: BTreeMap<u64, State>,
    /// During the start of a recovery: how many commands the survivor had applied.
    pub(super) survived: Option<u64>,
    /// Violations are recorded here, because a panic in `apply` would only stop that node.
    violation: Option<(Invariant, String)>,
}

/// What the instances of one cluster share.
#[derive(Clone, Default)]
pub(super) struct Oracle {
    pub(super) is_on_disk: bool,
    pub(super) snapshot_bytes: usize,
    /// The new program follows its new rule, whatever version is committed.
    pub(super) ignores_version: bool,
    /// The snapshots of node 1 have a value that the others lack.
    pub(super) has_local_value: bool,
    pub(super) history: Arc<Mutex<History>>,
}

impl Oracle {
    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(|it| it.into_inner())
    }

    pub(super) fn open<const VERSION: u8>(&self, node: u64) -> Ledger<VERSION> {
        let disk = self.history().disks.get(&node).copied();
        let state = disk.unwrap_or_default().written;
        self.history().states.insert(node, state);
        Ledger {
            state,
            node,
            oracle: self.clone(),
        }
    }

    /// Gives a node data before its first start. It has that until it is emptied or wiped.
    pub(super) fn fill(&self, node: u64) {
        let mut history = self.history();
        let disk = history.disks.entry(node).or_default();
        disk.written.has_first_data = true;
        disk.synced = disk.written;
    }

    /// Makes a state in memory start without that data. Returns whether it had the data.
    pub(super) fn empty(&self, node: u64) -> bool {
        let mut history = self.history();
        let disk = history.disks.get_mut(&node);
        disk.is_some_and(|disk| std::mem::take(disk).written.has_first_data)
    }

    /// Undoes `empty`. Returns whether there was anything to undo.
    pub(super) fn refill(&self, node: u64) -> bool {
        let disk = self.history().disks.get(&node).copied();
        let was_emptied = !self.is_on_disk && disk.is_some_and(|it| !it.written.has_first_data);
        if was_emptied {
            self.fill(node);
        }
        was_emptied
    }

    pub(super) fn check(&self) {
        if let Some((invariant, how)) = self.history().violation.take() {
            invariant.broken(how);
        }
    }
}

impl History {
    /// Forgets all but the first `count` commands, from which a new cluster goes on.
    pub(super) fn fork(&mut self, count: u64) {
        self.applied.truncate(count as usize);
        self.positions.retain(|_, position| *position <= count);
        let until = |it: &Applied| Some((it.key?, it.context.elapsed + self.retentions[&it.id]));
        self.keys = self.applied.iter().filter_map(until).collect();
    }

    /// Forks for a recovery whose state has `loaded` commands. These can be more than the survivor
    /// had applied, because a node stores a received snapshot while its `apply` hangs.
    pub(super) fn fork_for_recovery(&mut self, loaded: u64) {
        if let Some(survived) = self.survived.take() {
            self.fork(survived.max(loaded));
        }
    }

    fn record(&mut self, new: Applied) -> Result<(), (Invariant, String)> {
        let position = new.after.count;
        self.fork_for_recovery(position - 1);
        let known = self.applied.len() as u64;
        if position > known + 1 {
            let how = format!("{new:?} follows a history of {known} commands");
            return Err((Invariant::Agreement, how));
        }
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
        let remember = |key| self.keys.insert(key, elapsed + self.retentions[&new.id]);
        if let Some(until) = new.key.and_then(remember) {
            self.expired_keys += 1;
            if elapsed <= until {
                let how = format!("the key of {new:?} is remembered until {until:?}");
                return Err((Invariant::OncePerKey, how));
            }
        }
        if let Some(old) = self.applied.last().map(|it| it.context) {
            if new.context.version < old.version {
                return Err((Invariant::Version, format!("{new:?} after {old:?}")));
            }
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

pub(super) struct Ledger<const VERSION: u8 = 0> {
    pub(super) state: State,
    node: u64,
    oracle: Oracle,
}

impl<const VERSION: u8> Ledger<VERSION> {
    fn set(&mut self, state: State) {
        self.state = state;
        self.oracle.history().states.insert(self.node, state);
        self.store(|disk| disk.written = state);
    }

    fn padding(&self, tally: Tally) -> String {
        let digit = (tally.hash % 10).to_string();
        digit.repeat(self.oracle.snapshot_bytes)
    }

    fn store(&self, change: impl FnOnce(&mut Disk)) {
        if self.oracle.is_on_disk {
            change(self.oracle.history().disks.entry(self.node).or_default());
        }
    }
}

impl<const VERSION: u8> StateMachine for Ledger<VERSION> {
    type Command = Command;
    type Answer = u64;
    type Snapshot = Padded;
    const VERSION: u8 = VERSION;
    /// The old program has the default digest, and the new one its own.
    const DIGEST: Option<Digest<Padded>> = if VERSION == 0 {
        None
    } else {
        Some(|frozen, out| (frozen.state, frozen.local).write(out))
    };

    fn apply(&mut self, (id, key, padding): Command, context: &Context) -> u64 {
        let State { tally, bonuses, .. } = self.state;
        let after = Tally {
            count: tally.count + 1,
            hash: (tally.hash.rotate_left(5) ^ id).wrapping_mul(0x0100_0000_01b3),
            index: context.index,
        };
        let has_bonus = VERSION > 0 && padding.starts_with(BONUS);
        let is_new_rule = VERSION > 0 && (context.version > 0 || self.oracle.ignores_version);
        self.set(State {
            tally: after,
            bonuses: bonuses + u64::from(has_bonus) + u64::from(is_new_rule),
            ..self.state
        });
        let applied = Applied {
            id,
            key,
            context: *context,
            after,
        };
        let mut history = self.oracle.history();
        history.rules[usize::from(is_new_rule)] += u64::from(VERSION > 0);
        if let Err((invariant, how)) = history.record(applied) {
            let how = format!("at node {}, {how}", self.node);
            history.violation.get_or_insert((invariant, how));
        }
        after.count
    }

    fn freeze(&self) -> Padded {
        let tally = self.state.tally;
        let mut set = [tally.count, tally.hash, tally.index].to_vec();
        set.rotate_left(self.node as usize % 3);
        let is_odd = self.oracle.has_local_value && self.node == 1;
        Padded {
            state: self.state,
            set,
            local: if is_odd { tally.count } else { 0 },
            padding: self.padding(tally),
        }
    }

    fn restore(&mut self, snapshot: Padded) -> io::Result<()> {
        if snapshot.padding != self.padding(snapshot.state.tally) {
            return Err(io::Error::other("the padding is wrong"));
        }
        self.set(snapshot.state);
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        self.oracle.is_on_disk.then_some(self.state.tally.index)
    }

    fn size_bytes(&self) -> Option<u64> {
        let bytes = self.oracle.snapshot_bytes as u64;
        self.oracle.is_on_disk.then_some(bytes)
    }

    fn owner(&self) -> Option<GroupId> {
        self.oracle.history().disks.get(&self.node)?.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.store(|disk| disk.owner = Some(cluster));
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.store(|disk| disk.synced = disk.written);
        Ok(())
    }
}

/// The old program with `apply_batch`. It takes some of the commands, and then applies them.
pub(super) struct Batched(pub(super) Ledger);

impl StateMachine for Batched {
    type Command = Command;
    type Answer = u64;
    type Snapshot = Padded;

    fn apply(&mut self, _: Command, _: &Context) -> u64 {
        unreachable!("a node calls only `apply_batch`")
    }

    fn apply_batch(&mut self, commands: &mut Commands<'_, Self>) {
        let most = 1 << (self.0.state.tally.hash % 8);
        let batch: Vec<_> = commands.take(most).collect();
        self.0.oracle.history().batches += u64::from(batch.len() > 1);
        for (command, context) in batch {
            commands.answer(self.0.apply(command, &context));
        }
    }

    fn freeze(&self) -> Padded {
        self.0.freeze()
    }

    fn restore(&mut self, snapshot: Padded) -> io::Result<()> {
        self.0.restore(snapshot)
    }

    fn applied_index(&self) -> Option<u64> {
        self.0.applied_index()
    }

    fn size_bytes(&self) -> Option<u64> {
        self.0.size_bytes()
    }

    fn owner(&self) -> Option<GroupId> {
        self.0.owner()
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.0.set_owner(cluster)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }
}

impl Deref for Batched {
    type Target = Ledger;

    fn deref(&self) -> &Ledger {
        &self.0
    }
}

/// A snapshot.
#[derive(Serialize, Deserialize)]
pub(super) struct Padded {
    state: State,
    /// Stands for a hash set: each node has its own order.
    set: Vec<u64>,
    /// Zero, except for a planted bug.
    local: u64,
    padding: String,
}

/// The command at this position of a history.
fn at(count: u64) -> Applied {
    Applied {
        id: count,
        key: None,
        context: Context::new(count, Duration::ZERO),
        after: Tally {
            count,
            ..Tally::default()
        },
    }
}

#[test]
fn a_version_that_falls_or_differs_at_a_replay_is_caught() {
    let mut first = at(1);
    first.context.version = 1;
    let mut history = History::default();
    assert!(history.record(first).is_ok());
    let broken = [1, 2].map(|count| history.record(at(count)).unwrap_err().0);
    assert_matches!(broken, [Invariant::Agreement, Invariant::Version]);
}

#[test]
fn a_state_that_skips_a_command_breaks_agreement() {
    let mut history = History::default();
    assert!(history.record(at(1)).is_ok());
    assert_matches!(history.record(at(3)), Err((Invariant::Agreement, _)));
    assert!(history.record(at(2)).is_ok());
}
