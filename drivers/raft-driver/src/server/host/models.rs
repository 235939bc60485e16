//! Loom models of a host's mailbox and thread pools. They compile the real `channels` and `pool`
//! modules against stand-ins for tasks and calls.
//!
//! Loom runs each test under all interleavings of its threads, and reports a lost wake-up as a
//! deadlock. The parent module provides the loom versions of the locks, and the helpers `Signal`,
//! `model` and `wait`.

#[path = "channels.rs"]
mod channels;
#[path = "pool.rs"]
mod pool;

/// Stands in for the calls of a `Host`, whose contents do not matter here.
mod checks {
    pub(super) type HostCall = ();
}

/// Stands in for what a host knows about its restore.
mod completeness {
    pub(super) type Completeness = ();
}

/// Stands in for the host's tasks.
mod task {
    use std::sync::Arc;

    use super::Signal;

    pub(crate) enum Task {
        /// Does nothing. It exists because the pool matches on this variant.
        Open(),
        /// Blocks until the signal is set.
        Waits(Arc<Signal>),
        /// Sets the signal.
        Sets(Arc<Signal>),
    }

    impl Task {
        /// The models do not depend on time.
        pub(super) const fn note_duration(&mut self, _: std::time::Duration) {}

        pub(super) fn run(self) -> Self {
            match &self {
                Task::Open() => {}
                Task::Waits(signal) => signal.wait(),
                Task::Sets(signal) => signal.set(),
            }
            self
        }
    }
}

use std::sync::Arc;
use std::time::Duration;

use clocks::Instant;
use loom::thread::spawn;
use quorum::NodeId;

use super::call::Slot;
use super::mailbox::Shared;
use super::standby::SharedLoop;
use super::{Signal, call, mailbox, model, sync, wait};
use crate::server::host::Status;
use crate::server::{Error, Stop};
use channels::{Channels, Mail};
use pool::{Pool, timed};
use task::Task;

/// Creates a host's channels, and the signal that wakes its loop.
fn channels() -> (Arc<Channels>, Arc<Signal>) {
    let channels = Channels::new(Shared::new(NodeId::new(1), 1 << 20));
    let signal = Arc::new(Signal::default());
    let waker = Arc::clone(&signal);
    channels.set_waker(Arc::new(move || waker.set()));
    (channels, signal)
}

/// Waits for mail once. Returns how many finished tasks and woken replicas it has brought.
fn turn(channels: &Channels, signal: &Signal) -> usize {
    if channels.fall_asleep() {
        signal.wait();
    }
    let mut mail = Mail::default();
    channels.collect(&mut mail);
    mail.done.len() + mail.woken.len()
}

/// Runs the loop until it has collected `count` finished tasks and woken replicas in total.
fn collect(channels: &Channels, signal: &Signal, mut count: usize) {
    while count > 0 {
        count -= turn(channels, signal);
    }
}

#[test]
fn a_host_never_sleeps_through_the_mail_of_a_replica() {
    model(|| {
        let (channels, signal) = channels();
        let callers = [1, 2].map(|slot| {
            let wake = channels.waker_for(Some(slot));
            spawn(move || wake())
        });
        collect(&channels, &signal, 2);
        for caller in callers {
            caller.join().unwrap();
        }
    });
}

#[test]
fn a_call_that_races_with_the_stop_of_a_host_fails() {
    model(|| {
        let (channels, _) = channels();
        let for_caller = Arc::clone(&channels);
        let caller = spawn(move || {
            let slot = Slot::<()>::new(None);
            let call = slot.call();
            for_caller.post_call((), slot, Duration::MAX);
            wait(call)
        });
        channels.lifecycle.close(&Stop::Removed);
        channels.fail_calls();
        assert_eq!(caller.join().unwrap(), Err(Error::Stopped(Stop::Removed)));
    });
}

/// The first round starts the two threads, and the second one finds them idle or about to be.
#[test]
fn a_task_that_hangs_keeps_no_idle_thread_from_the_next_one() {
    let mut builder = loom::model::Builder::new();
    // With three preemptions, the test would take half a minute.
    builder.preemption_bound = Some(2);
    builder.check(|| {
        let (channels, signal) = channels();
        let latch = Arc::new(Signal::default());
        let mut pool = Pool::new("model", sync::Stack::Large, (2, 2), &channels);
        // The first task blocks until the second has run, so they need a thread each.
        let tasks = || [Task::Waits, Task::Sets].map(|task| task(Arc::clone(&latch)));
        for task in tasks() {
            pool.submitted.push(task);
            pool.serve(Instant::ZERO).unwrap();
        }
        collect(&channels, &signal, 2);

        pool.submitted.extend(tasks());
        pool.serve(Instant::ZERO).unwrap();
        collect(&channels, &signal, 2);
        pool.finish();
    });
}

/// The task on the loop's thread ends only once the standby thread has started another one. That
/// thread then waits for mail, and the two tasks race to end its wait.
#[test]
fn no_task_is_lost_while_the_standby_thread_hands_the_loop_back() {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(2);
    builder.check(|| {
        let (channels, signal) = channels();
        let latch = Arc::new(Signal::default());
        let mut pool = Pool::new("model", sync::Stack::Large, (1, 1), &channels);
        pool.submitted.push(Task::Waits(Arc::clone(&latch)));
        let hung = pool.take_lone(|_| true).unwrap();
        pool.submitted.push(Task::Sets(latch));

        // The loop consists of the pool, and the number of tasks that have not come back.
        let shared_loop = Arc::new(SharedLoop::new((pool, 2)));
        let held = shared_loop.take();
        let for_standby = (shared_loop.clone(), channels.clone(), signal.clone());
        let standby = spawn(move || {
            let (shared_loop, channels, signal) = for_standby;
            let (mut seen, mut has_stood_in) = (0, false);
            while !has_stood_in {
                loom::thread::yield_now();
                shared_loop.stand_in(&mut seen, |(pool, left)| {
                    has_stood_in = true;
                    pool.serve(Instant::ZERO).unwrap();
                    *left -= turn(&channels, &signal);
                    true
                });
            }
        });

        let run = || channels.post_done(timed(hung));
        let held = shared_loop.release_for(held, run, || signal.set());
        collect(&channels, &signal, held.1);
        drop(held);
        standby.join().unwrap();
        let (pool, _) = Arc::into_inner(shared_loop).unwrap().into_inner();
        assert!(pool.is_idle());
        pool.finish();
    });
}

#[test]
fn a_pool_that_ends_runs_its_queue() {
    model(|| {
        let (channels, _) = channels();
        let mut pool = Pool::new("model", sync::Stack::Large, (1, 1), &channels);
        pool.submitted
            .extend([(); 2].map(|()| Task::Sets(Arc::default())));
        pool.serve(Instant::ZERO).unwrap();
        pool.finish();
        let mut mail = Mail::default();
        channels.collect(&mut mail);
        assert_eq!(mail.done.len(), 2);
    });
}
