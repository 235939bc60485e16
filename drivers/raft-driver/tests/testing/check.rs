//! `check_state` accepts a correct state machine, and diagnoses each kind of mistake.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::SystemTime;

use raft_driver::GroupId;
use raft_driver::serde::{Deserialize, Serialize};
use raft_driver::server::{Context, InMemory, StateMachine, Streamed};
use raft_driver::testing::{Difference, DifferenceKind, check_state, check_state_by};

/// An in-memory state with one field.
macro_rules! state {
    ($name:ident, $(#[$attribute:meta])? $field:ty, $command:ty => $answer:ty, $apply:expr) => {
        #[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
        #[serde(crate = "raft_driver::serde")]
        struct $name {
            $(#[$attribute])?
            field: $field,
        }

        impl InMemory for $name {
            type Command = $command;
            type Answer = $answer;

            fn apply(&mut self, command: $command, context: &Context) -> $answer {
                let apply: fn(&mut $field, $command, &Context) -> $answer = $apply;
                apply(&mut self.field, command, context)
            }
        }
    };
}

#[track_caller]
fn assert_found(result: Result<(), Difference>, kind: DifferenceKind, applied: usize) -> String {
    let found = result.expect_err("a difference");
    assert_eq!((found.kind, found.applied), (kind, applied), "{found}");
    found.to_string()
}

#[test]
fn the_order_of_hash_maps_and_the_time_of_the_context_are_not_blamed() {
    type Groups = HashMap<u32, HashSet<(u32, SystemTime)>>;
    state!(Sets, Groups, u32 => bool, |groups, number, context| {
        groups.entry(number % 16).or_default().insert((number, context.time))
    });
    for len in [0, 1, 64, 500] {
        check_state(Sets::default, &(0..len).collect::<Vec<_>>()).unwrap();
    }
}

#[test]
fn a_clock_a_random_number_and_an_iteration_order_are_nondeterminism() {
    state!(Clock, Option<SystemTime>, bool => (), |stamp, is_stamped, _| {
        // The next reading differs, however coarse the clock is.
        let now = SystemTime::now();
        while SystemTime::now() == now {}
        *stamp = is_stamped.then_some(now);
    });
    let found = check_state(Clock::default, &[false, true]);
    let text = assert_found(found, DifferenceKind::Nondeterminism, 2);
    assert!(text.starts_with("after commands[1], which is true, a second instance differs"));

    state!(Dice, (), () => u64, |(), (), _| RandomState::new().hash_one(0));
    assert_found(
        check_state(Dice::default, &[()]),
        DifferenceKind::Nondeterminism,
        1,
    );

    state!(Order, HashSet<u8>, u8 => Vec<u8>, |set, len, _| {
        set.extend(0..len);
        set.iter().copied().collect()
    });
    assert_found(
        check_state(Order::default, &[1, 99]),
        DifferenceKind::Nondeterminism,
        2,
    );
}

#[test]
fn a_field_that_the_snapshot_forgets_is_found_even_if_only_a_late_answer_shows_it() {
    state!(Forgets, #[serde(skip)] u64, u64 => u64, |sum, amount, _| {
        *sum += amount;
        if amount == 0 { *sum } else { 0 }
    });
    let text = assert_found(
        check_state(Forgets::default, &[7]),
        DifferenceKind::Snapshot,
        1,
    );
    assert!(text.contains("expected: Forgets { field: 7 }\n     found: Forgets { field: 0 }"));
    let commands = [vec![1; 999], vec![0]].concat();
    let found = check_state_by(Forgets::default, &commands, |_| ());
    assert_found(found, DifferenceKind::Snapshot, 1000);
}

#[test]
fn some_none_is_lost_in_snapshots_commands_and_answers() {
    type Nested = Option<Option<u8>>;
    state!(Stored, Nested, Option<u8> => (), |field, value, _| *field = Some(value));
    assert_found(
        check_state(Stored::default, &[Some(1), None]),
        DifferenceKind::Snapshot,
        2,
    );
    state!(Sent, bool, Nested => (), |field, value, _| *field = value.is_some());
    assert_found(
        check_state(Sent::default, &[None, Some(None)]),
        DifferenceKind::Encoding,
        2,
    );
    state!(Answered, (), () => Nested, |(), (), _| Some(None));
    assert_found(
        check_state(Answered::default, &[()]),
        DifferenceKind::Encoding,
        1,
    );
}

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    ShallowFreeze,
    IndexNotStored,
    IndexNotInSnapshot,
    RestoreMerges,
    RestoreFails,
}

/// A state on disk, which adds numbers up.
struct Database {
    sum: Arc<AtomicU64>,
    index: u64,
    owner: Option<GroupId>,
    mistake: Option<Mistake>,
}

impl StateMachine for Database {
    type Command = u64;
    type Answer = ();
    type Snapshot = Streamed;

    fn apply(&mut self, amount: u64, context: &Context) {
        self.sum.fetch_add(amount, Relaxed);
        if amount > 0 || self.mistake != Some(Mistake::IndexNotStored) {
            self.index = context.index;
        }
    }

    fn freeze(&self) -> Streamed {
        let sum = match self.mistake {
            Some(Mistake::ShallowFreeze) => Arc::clone(&self.sum),
            _ => Arc::new(self.sum.load(Relaxed).into()),
        };
        let index = self.index;
        Streamed::canonical(move |out| write!(out, "{} {index}", sum.load(Relaxed)))
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        if self.mistake == Some(Mistake::RestoreFails) {
            return Err(io::Error::other("planted"));
        }
        let text = io::read_to_string(snapshot.into_reader()?)?;
        let numbers: Vec<u64> = text.split(' ').flat_map(str::parse).collect();
        if self.mistake != Some(Mistake::RestoreMerges) {
            self.sum.store(0, Relaxed);
        }
        self.sum.fetch_add(numbers[0], Relaxed);
        if self.mistake != Some(Mistake::IndexNotInSnapshot) {
            self.index = numbers[1];
        }
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.index)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.owner = Some(cluster);
        Ok(())
    }
}

#[test]
fn the_mistakes_of_a_state_on_disk_are_told_apart() {
    let check = |mistake| {
        let make = || database(0, mistake);
        check_state_by(make, &[1, 2, 0], |database| database.sum.load(Relaxed))
    };
    check(None).unwrap();
    for (mistake, kind, applied) in [
        (Mistake::ShallowFreeze, DifferenceKind::ShallowFreeze, 1),
        (Mistake::IndexNotStored, DifferenceKind::AppliedIndex, 3),
        (Mistake::IndexNotInSnapshot, DifferenceKind::AppliedIndex, 1),
        (Mistake::RestoreMerges, DifferenceKind::Snapshot, 2),
    ] {
        assert_found(check(Some(mistake)), kind, applied);
    }
}

fn database(index: u64, mistake: Option<Mistake>) -> Database {
    Database {
        sum: Arc::default(),
        index,
        owner: None,
        mistake,
    }
}

#[test]
fn a_used_state_and_a_failed_restore_are_found_before_the_first_command() {
    for (index, kind, what, hint) in [
        (
            1,
            DifferenceKind::AppliedIndex,
            "this has applied 1",
            "store `Context::index`",
        ),
        (
            0,
            DifferenceKind::Snapshot,
            "`restore` has failed for a snapshot: planted",
            "a snapshot must",
        ),
    ] {
        let found = check_state_by(
            || database(index, Some(Mistake::RestoreFails)),
            &[1],
            |_| (),
        );
        let text = assert_found(found.clone(), kind, 0);
        assert!(text.starts_with("before the first command"), "{text}");
        assert!(text.contains(&format!("{what}\nhint: {hint}")), "{text}");
        assert_eq!(format!("{found:?}"), format!("Err({text})"));
    }
}

#[test]
fn long_values_are_cut_around_their_difference_and_a_nan_is_explained() {
    let views = AtomicU64::new(0);
    let long = |_: &Database| format!("{0}{1}{0}", "x".repeat(500), views.fetch_add(1, Relaxed));
    let found = check_state_by(|| database(0, None), &[], long);
    let text = assert_found(found, DifferenceKind::Nondeterminism, 0);
    let excerpt = format!("found: ...{}1{}...\nhint", "x".repeat(200), "x".repeat(199));
    assert!(text.contains(&excerpt), "{text}");

    let found = check_state_by(|| database(0, None), &[], |_| f32::NAN);
    let text = assert_found(found, DifferenceKind::Nondeterminism, 0);
    assert!(text.contains("found: NaN\n  (they print alike"), "{text}");
}

#[test]
fn a_node_stops_if_restore_leaves_the_state_at_another_index() {
    let make = |_| database(0, Some(Mistake::IndexNotInSnapshot));
    let mut cluster = raft_driver::testing::Cluster::new(1, make);
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup");
    cluster.block_on(cluster.handle(1).execute(&1)).unwrap();
    cluster.block_on(cluster.handle(1).backup(&backup)).unwrap();
    cluster.wipe(1);
    let members = [(1, "node-1".into())];
    let started = cluster.start(
        1,
        &Default::default(),
        &members,
        (Some(&backup), None),
        make(1),
    );
    crate::common::assert_says(
        started.unwrap_err(),
        "include the applied index in its snapshots",
    );
}
