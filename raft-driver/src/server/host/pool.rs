//! The threads that run one lane of a host's tasks, in the order in which those came.
//!
//! A task cannot be interrupted. So if all threads have been in their tasks for a while and another
//! task waits, the pool adds a thread, up to a limit. Such a thread ends when it is idle.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, PoisonError};

use clocks::{Duration, Instant};

use super::super::sync::{Condvar, JoinHandle, Mutex, lock, spawn};
use super::board::Board;
use super::task::Task;
use crate::server::prelude::*;

const STALL_TIME: Duration = Duration::from_millis(20);
const IDLE_TIME: std::time::Duration = std::time::Duration::from_secs(10);

#[derive(Default)]
struct State {
    queue: VecDeque<Task>,
    threads: usize,
    idle: usize,
    /// How many tasks have begun.
    begun: u64,
    is_over: bool,
}

pub(super) struct Pool {
    name: &'static str,
    shared: Arc<(Mutex<State>, Condvar)>,
    board: Arc<Board>,
    threads: Vec<JoinHandle<()>>,
    /// How many threads it keeps, and may have.
    limits: (usize, usize),
    pub(super) new: Vec<Task>,
    /// While tasks may wait: how many had begun, and when the pool stalls if no other one does.
    watch: Option<(u64, Instant)>,
}

impl Pool {
    pub(super) fn new(name: &'static str, limits: (usize, usize), board: &Arc<Board>) -> Self {
        Pool {
            name,
            shared: Arc::default(),
            board: Arc::clone(board),
            threads: Vec::new(),
            limits,
            new: Vec::new(),
            watch: None,
        }
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.watch.map_or(Instant::MAX, |(_, at)| at)
    }

    /// Queues the new tasks, and adds a thread if one is needed.
    pub(super) fn serve(&mut self, now: Instant) -> io::Result<()> {
        if self.new.is_empty() && now < self.poll_timeout() {
            return Ok(());
        }
        let (usual, most) = self.limits;
        let mut state = lock(&self.shared.0);
        state.queue.extend(self.new.drain(..));
        let (begun, waiting) = (state.begun, state.queue.len());
        let watch = self.watch.filter(|(seen, _)| *seen == begun);
        let is_stalled = watch.is_some_and(|(_, at)| now >= at) && state.idle == 0;
        let limit = if is_stalled { most } else { usual };
        let grows = waiting > state.idle && state.threads < limit;
        state.threads += usize::from(grows);
        let watch = watch.filter(|(_, at)| now < *at);
        let watch = watch.unwrap_or((begun, now.saturating_add(STALL_TIME)));
        self.watch = Some(watch).filter(|_| waiting > 0 && state.threads < most);
        let must_notify = waiting > 0 && state.idle > 0;
        drop(state);
        if must_notify {
            self.shared.1.notify_one();
        }
        if grows {
            let (shared, board) = (Arc::clone(&self.shared), Arc::clone(&self.board));
            self.threads.retain(|thread| !thread.is_finished());
            match spawn(self.name, move || work(&shared, &board, usual)) {
                Ok(thread) => self.threads.push(thread),
                Err(error) if self.threads.is_empty() => return Err(error),
                // The process has reached its limit of threads, so the tasks have to wait.
                Err(_) => lock(&self.shared.0).threads -= 1,
            }
        }
        Ok(())
    }

    /// Runs what is queued, except for opening replicas, and ends the threads.
    pub(super) fn finish(self) {
        let mut state = lock(&self.shared.0);
        state.queue.retain(|task| !matches!(task, Task::Open(..)));
        state.is_over = true;
        drop(state);
        self.shared.1.notify_all();
        // Tasks catch the panics of states.
        (self.threads.into_iter()).for_each(|thread| drop(thread.join()));
    }
}

fn work((mutex, wakeup): &(Mutex<State>, Condvar), board: &Board, usual: usize) {
    let mut state = lock(mutex);
    loop {
        if let Some(task) = state.queue.pop_front() {
            state.begun += 1;
            let has_more = !state.queue.is_empty() && state.idle > 0;
            drop(state);
            if has_more {
                wakeup.notify_one();
            }
            board.post_done(task.run());
            state = lock(mutex);
            continue;
        } else if state.is_over {
            return;
        }
        state.idle += 1;
        let waited = wakeup.wait_timeout(state, IDLE_TIME);
        let (guard, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        state = guard;
        state.idle -= 1;
        if waited.timed_out() && state.queue.is_empty() && state.threads > usual {
            state.threads -= 1;
            return;
        }
    }
}
