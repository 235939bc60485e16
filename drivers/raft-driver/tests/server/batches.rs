//! The bound in time of `apply_batch`, which only a node on real time has.

use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use std::{io, thread};

use raft_driver::server::{Builder, Commands, Context, StateMachine};

use super::cluster::{ADMITTING, NAME, ended, status_when};

/// Each command waits for a permit, takes longer than a batch may, and returns its index.
struct Slow(Receiver<()>);

impl StateMachine for Slow {
    type Command = ();
    type Answer = u64;
    type Snapshot = ();

    fn apply(&mut self, (): (), context: &Context) -> u64 {
        let _ = self.0.recv();
        thread::sleep(Duration::from_millis(11));
        context.index
    }

    fn apply_batch(&mut self, commands: &mut Commands<'_, Self>) {
        while let Some(((), context)) = commands.next() {
            commands.answer(self.apply((), &context));
        }
    }

    fn freeze(&self) {}

    fn restore(&mut self, (): ()) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_slow_batch_ends_and_shows_its_answers_and_its_index_before_the_next() {
    let (directory, (sender, receiver)) = (tempfile::tempdir().unwrap(), channel());
    let builder = Builder::new(NAME, 1, &directory).settings(ADMITTING);
    let node = (builder.bootstrap(&[(1, "127.0.0.1:0")], Slow(receiver))).unwrap();
    // It is dropped before the node, which waits for `apply`.
    let permits = sender;
    let commit = |count| status_when(&node, |it| it.counters.commands_committed == count);
    let first = node.execute(&());
    commit(1);
    let (second, third) = (node.execute(&()), node.execute(&()));
    commit(3);
    (0..2).for_each(|_| permits.send(()).unwrap());
    let index = ended(second).unwrap();
    status_when(&node, |it| it.applied_index >= index);
    assert!(first.is_finished() && !third.is_finished());
}

const COMMIT_TIME: Duration = Duration::from_millis(15);

/// Each batch ends with a slow commit. It notes the commands and the time of each before that.
struct SlowCommit(Slow, Vec<(usize, Duration)>);

impl StateMachine for SlowCommit {
    type Command = ();
    type Answer = u64;
    type Snapshot = ();

    fn apply(&mut self, (): (), context: &Context) -> u64 {
        self.0.apply((), context)
    }

    fn apply_batch(&mut self, commands: &mut Commands<'_, Self>) {
        let (began, mut count) = (Instant::now(), 0);
        while let Some(((), context)) = commands.next() {
            commands.answer(self.apply((), &context));
            count += 1;
        }
        self.1.push((count, began.elapsed()));
        thread::sleep(COMMIT_TIME);
    }

    fn freeze(&self) {}

    fn restore(&mut self, (): ()) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_batch_with_a_slow_commit_takes_commands_for_many_times_as_long() {
    let (directory, (sender, receiver)) = (tempfile::tempdir().unwrap(), channel());
    drop(sender);
    let builder = Builder::new(NAME, 1, &directory).settings(ADMITTING);
    let state = SlowCommit(Slow(receiver), Vec::new());
    let node = builder.bootstrap(&[(1, "127.0.0.1:0")], state).unwrap();
    for _ in 0..2 {
        ended(node.execute(&())).unwrap();
    }

    // Five commands queue up while a read holds the state.
    let ((release, released), (entered, inside)) = (channel::<()>(), channel());
    let _read = node.read_local(move |_| entered.send(()).map(|()| released.recv()));
    inside.recv().unwrap();
    let queued = [(); 5].map(|()| node.execute(&()));
    status_when(&node, |it| it.counters.commands_committed == 7);
    drop(release);
    for call in queued {
        ended(call).unwrap();
    }
    let (count, time) = ended(node.read_local(|state| state.1[2])).unwrap();
    assert!(
        count == 5 || time >= 16 * COMMIT_TIME,
        "{count} in {time:?}"
    );
}
