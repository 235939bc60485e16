//! `apply_batch`: where batches end, when answers leave, and states that break its rules.

use std::assert_matches;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::server::{Call, Commands, Context, Error, Settings, StateMachine, Stop};
use raft_driver::testing::{Cluster, DifferenceKind, check_state_by};

use super::{SECOND, Sum};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Habit {
    Correct,
    TakesTwo,
    AnswersLast,
    TakesNone,
    SkipsAnAnswer,
    AnswersTwice,
    FailsAtCommit,
    PanicsAtCommit,
    /// Its commands read the committed sum, and not that of the transaction.
    ReadsOutside,
    StoresFirstIndex,
    /// It is wrong only in a batch of three.
    LosesThree,
}

/// Adds numbers up in transactions, and notes the numbers of each.
struct Table {
    /// The sum and the applied index.
    stored: (u64, u64),
    owner: Option<GroupId>,
    habit: Habit,
    batches: Arc<Mutex<Vec<Vec<u64>>>>,
}

impl Table {
    fn new(habit: Habit) -> Self {
        let (stored, owner, batches) = Default::default();
        Table {
            stored,
            owner,
            habit,
            batches,
        }
    }
}

impl StateMachine for Table {
    /// A number, and padding.
    type Command = (u64, String);
    type Answer = u64;
    type Snapshot = (u64, u64);

    fn apply(&mut self, (amount, _): (u64, String), context: &Context) -> u64 {
        self.stored = (self.stored.0 + amount, context.index);
        self.stored.0
    }

    fn apply_batch(&mut self, commands: &mut Commands<'_, Self>) {
        let ((mut sum, mut index), mut batch, mut late) = (self.stored, Vec::new(), Vec::new());
        let most = match self.habit {
            Habit::TakesNone => 0,
            Habit::TakesTwo => 2,
            _ => usize::MAX,
        };
        while batch.len() < most
            && let Some(((amount, _), context)) = commands.next()
        {
            sum += amount;
            if batch.is_empty() || self.habit != Habit::StoresFirstIndex {
                index = context.index;
            }
            batch.push(amount);
            match self.habit {
                Habit::AnswersLast => late.push(sum),
                Habit::SkipsAnAnswer if batch.len() == 2 => {}
                Habit::AnswersTwice => (0..2).for_each(|_| commands.answer(sum)),
                Habit::ReadsOutside => commands.answer(self.stored.0 + amount),
                _ => commands.answer(sum),
            }
        }
        late.into_iter().for_each(|sum| commands.answer(sum));
        match self.habit {
            Habit::FailsAtCommit => commands.fail("no commit"),
            Habit::PanicsAtCommit => panic!("no commit"),
            Habit::LosesThree if batch.len() == 3 => self.stored.1 = index,
            _ => self.stored = (sum, index),
        }
        self.batches.lock().unwrap().push(batch);
    }

    fn freeze(&self) -> (u64, u64) {
        self.stored
    }

    fn restore(&mut self, stored: (u64, u64)) -> io::Result<()> {
        self.stored = stored;
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.stored.1)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.owner = Some(cluster);
        Ok(())
    }
}

/// One node, whose state gets all that arrives before `finish` as one job.
struct Alone<S>(Cluster<S>);

impl<S: StateMachine> Alone<S> {
    fn new(settings: Settings, make: impl Fn() -> S + 'static) -> Self {
        let mut cluster = Cluster::with_settings(1, settings, 0, move |_| make());
        cluster.delay_jobs(1, "apply", Duration::MAX);
        drop(cluster.handle(1).read_local(|_| ()));
        cluster.run_for(SECOND / 100);
        Alone(cluster)
    }

    /// Lets a call reach the queue of the state.
    fn queue<T>(&mut self, call: Call<T>) -> Call<T> {
        self.0.run_for(SECOND / 100);
        call
    }

    fn finish<T>(&mut self, calls: impl IntoIterator<Item = Call<T>>) -> Vec<Result<T, Error>> {
        self.0.delay_jobs(1, "apply", Duration::ZERO);
        calls.into_iter().map(|it| self.0.block_on(it)).collect()
    }
}

impl Alone<Table> {
    fn add(&mut self, amount: u64) -> Call<u64> {
        self.queue(self.0.handle(1).execute(&(amount, String::new())))
    }

    fn add_once(&mut self, key: &str, amount: u64) -> Call<u64> {
        self.queue(self.0.handle(1).execute_once(key, &(amount, String::new())))
    }

    fn batches(&mut self) -> Vec<Vec<u64>> {
        let look = |table: &Table| table.batches.lock().unwrap().clone();
        self.0.block_on(self.0.handle(1).read_local(look)).unwrap()
    }
}

fn alone(habit: Habit) -> Alone<Table> {
    Alone::new(Settings::new(), move || Table::new(habit))
}

#[test]
fn waiting_commands_share_a_batch_and_those_not_taken_come_in_the_next() {
    for (habit, expected) in [
        (Habit::Correct, vec![vec![1, 2, 3]]),
        (Habit::AnswersLast, vec![vec![1, 2, 3]]),
        (Habit::TakesTwo, vec![vec![1, 2], vec![3]]),
    ] {
        let mut node = alone(habit);
        let calls = [1, 2, 3].map(|amount| node.add(amount));
        assert_eq!(node.finish(calls), [1, 3, 6].map(Ok));
        assert_eq!(node.batches(), expected);
    }
}

#[test]
fn a_batch_ends_at_a_freeze_and_at_a_repeated_key_but_not_at_a_read() {
    let mut node = alone(Habit::Correct);
    let handle = node.0.handle(1);
    let mut calls = vec![node.add(1), node.add(2)];
    calls.push(node.queue(handle.read(|table| table.stored.0)));
    calls.push(node.add(3));
    drop(node.queue(handle.snapshot()));
    calls.extend([node.add_once("a", 4), node.add_once("b", 5)]);
    calls.extend([node.add_once("a", 99), node.add_once("b", 99)]);
    calls.extend([node.add(6), node.add(7)]);
    assert_eq!(
        node.finish(calls),
        [1, 3, 6, 6, 10, 15, 10, 15, 21, 28].map(Ok)
    );
    assert_eq!(node.batches(), [&[1, 2, 3][..], &[4, 5], &[6, 7]]);
}

#[test]
fn a_read_waits_only_for_the_batch_that_has_its_last_command() {
    let mut node = alone(Habit::TakesTwo);
    let handle = node.0.handle(1);
    let mut reads = Vec::new();
    for amount in 1..=5 {
        drop(node.add(amount));
        reads.push(node.queue(handle.read(|table| table.stored.0)));
    }
    assert_eq!(node.finish(reads), [3, 3, 10, 10, 15].map(Ok));
    assert_eq!(node.batches(), [&[1, 2][..], &[3, 4], &[5]]);
}

#[test]
fn a_read_of_a_state_without_batches_waits_for_no_later_command() {
    let mut node = Alone::new(Settings::new(), Sum::default);
    let handle = node.0.handle(1);
    let mut reads = Vec::new();
    for _ in 0..3 {
        drop(node.queue(handle.execute(&1)));
        reads.push(node.queue(handle.read(|sum| sum.0)));
    }
    assert_eq!(node.finish(reads), [1, 2, 3].map(Ok));
}

#[test]
fn a_key_that_expires_within_a_batch_keeps_the_answer_of_its_second_use() {
    let settings = Settings::new().key_retention(SECOND);
    let mut node = Alone::new(settings, || Table::new(Habit::Correct));
    let mut calls = vec![node.add_once("a", 1)];
    node.0.run_for(2 * SECOND);
    calls.extend([node.add_once("a", 2), node.add_once("a", 99)]);
    assert_eq!(node.finish(calls), [1, 3, 3].map(Ok));
    assert_eq!(node.batches(), [[1, 2]]);
}

#[test]
fn a_batch_ends_at_its_bound_in_bytes() {
    let mut node = alone(Habit::Correct);
    let (handle, padding) = (node.0.handle(1), "x".repeat(600 << 10));
    let calls = [1, 2, 3, 4].map(|it| node.queue(handle.execute(&(it, padding.clone()))));
    assert_eq!(node.finish(calls), [1, 3, 6, 10].map(Ok));
    assert_eq!(node.batches(), [&[1, 2, 3][..], &[4]]);
}

#[slow]
#[test]
fn a_batch_that_fails_or_breaks_a_rule_stops_the_node_and_gives_no_answer() {
    for (habit, text) in [
        (Habit::FailsAtCommit, "has failed at index"),
        (
            Habit::PanicsAtCommit,
            "no commit (while applying the batch from index",
        ),
        (Habit::TakesNone, "took 0 commands"),
        (Habit::SkipsAnAnswer, "gave 2 answers"),
        (Habit::AnswersTwice, "gave 6 answers"),
    ] {
        let habits = Mutex::new(vec![Habit::Correct, habit]);
        let make = move || Table::new(habits.lock().unwrap().pop().unwrap());
        let mut node = Alone::new(Settings::new(), make);
        let calls = [node.add_once("a", 1), node.add(2), node.add(3)];
        assert_eq!(node.finish(calls), vec![Err(Error::Unknown); 3]);
        let stop = node.0.stop_reason(1).unwrap().to_string();
        assert!(stop.contains(text), "{habit:?}: {stop}");

        node.0.restart(1);
        let calls = [node.add_once("a", 99), node.add(4)];
        assert_eq!(node.finish(calls), [1, 10].map(Ok));
    }
}

#[test]
fn a_state_without_batches_answers_each_command_at_once() {
    let mut node = Alone::new(Settings::new(), Sum::default);
    let calls = [1, u64::MAX].map(|it| node.queue(node.0.handle(1).execute(&it)));
    assert_eq!(node.finish(calls), [Ok(1), Err(Error::Unknown)]);
    assert_matches!(node.0.stop_reason(1), Some(Stop::Panicked(_)));
}

#[test]
fn a_panic_names_the_index_of_its_command() {
    // The commands are proposed together, and only the first takes the general path.
    for amounts in [[u64::MAX, 0, 0], [0, u64::MAX, 0], [0, 0, u64::MAX]] {
        let mut cluster = Cluster::new(1, |_| Sum::default());
        let node = cluster.handle(1);
        cluster.run_for(SECOND);
        let (_, first) = cluster.block_on(node.execute_indexed(&1)).unwrap();
        let _calls = amounts.map(|amount| node.execute(&amount));
        cluster.run_for(SECOND);

        let index = first.index + 1 + amounts.iter().take_while(|it| **it == 0).count() as u64;
        let text = format!("the sum is too large (while applying the command at index {index})");
        assert_eq!(cluster.stop_reason(1), Some(Stop::Panicked(text)));
    }
}

#[test]
fn check_state_finds_a_result_that_depends_on_the_split() {
    let commands: Vec<_> = (1..=20).map(|it| (it, String::new())).collect();
    let check = |habit| check_state_by(|| Table::new(habit), &commands, |it| it.stored.0);
    for habit in [Habit::Correct, Habit::TakesTwo, Habit::AnswersLast] {
        check(habit).unwrap();
    }
    for (habit, text) in [
        (
            Habit::ReadsOutside,
            "commands[0..20] as one batch gives another answer",
        ),
        (Habit::StoresFirstIndex, "has the `applied_index`"),
        (Habit::LosesThree, "as one batch differs"),
        (Habit::TakesNone, "took 0 commands"),
        (Habit::SkipsAnAnswer, "gave 19 answers"),
    ] {
        let found = check(habit).unwrap_err();
        assert_eq!(found.kind, DifferenceKind::Batch, "{found}");
        assert!(found.to_string().contains(text), "{found}");
    }
}
