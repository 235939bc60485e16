//! Retries, cancellation, changed steps, and a compensation that overtakes its step.

use coordination_core::saga::Task::{Act, Compensate};
use coordination_core::saga::choreography::{self, Message, Neighbour, Place, Station};
use coordination_core::saga::{
    Admission, Barrier, NotStuck, Orchestrator, Outcome, Progress, Retries, Saga, State, Task,
};

use crate::{at, ms};

const DAY: u64 = 86_400_000;
const RETRIES: Retries = Retries::new(ms(100));

fn store(saga: &mut Orchestrator) -> Progress {
    let progress = saga.poll_persist().unwrap();
    assert_eq!((saga.poll_task(at(0)), saga.state()), (None, None));
    saga.handle_persisted(progress);
    progress
}

fn next_task(saga: &mut Orchestrator) -> Option<Task> {
    store(saga);
    saga.poll_task(at(0))
}

#[test]
fn a_compensation_with_nothing_to_undo_ends_the_saga_and_bars_its_step() {
    let (mut saga, mut barrier) = (Orchestrator::new(1, RETRIES), Barrier::default());
    let delayed = next_task(&mut saga).unwrap();
    saga.cancel().unwrap();
    let task = next_task(&mut saga).unwrap();
    assert_eq!(barrier.admit(task.into()), Admission::Reply(Outcome::Done));
    saga.handle_outcome(task, Outcome::Done);
    assert_eq!(store(&mut saga).state, State::Undone);
    assert_eq!(
        barrier.admit(delayed.into()),
        Admission::Reply(Outcome::NoEffect)
    );
}

#[test]
fn a_barrier_runs_each_task_until_it_has_an_outcome_and_then_repeats_that() {
    use choreography::Task::{Act, Compensate};
    let mut barrier = Barrier::default();
    for (task, outcomes) in [
        (Act, [Outcome::Unknown, Outcome::Done]),
        (Compensate, [Outcome::NoEffect, Outcome::Done]),
    ] {
        for outcome in outcomes {
            assert_eq!(barrier.admit(task), Admission::Run);
            barrier.handle_outcome(task, outcome);
        }
        assert_eq!(barrier.admit(task), Admission::Reply(Outcome::Done));
    }
    let mut refused = Barrier::default();
    refused.handle_outcome(Act, Outcome::NoEffect);
    assert_eq!(refused.admit(Act), Admission::Reply(Outcome::NoEffect));
}

#[test]
fn a_barrier_compensates_a_step_with_an_unknown_outcome() {
    use choreography::Task::{Act, Compensate};
    let mut barrier = Barrier::default();
    barrier.handle_outcome(Act, Outcome::Unknown);
    assert_eq!(barrier.admit(Compensate), Admission::Run);
    barrier.handle_outcome(Compensate, Outcome::Done);
    assert_eq!(barrier.admit(Act), Admission::Reply(Outcome::NoEffect));
}

#[test]
fn a_stored_step_beyond_the_last_is_not_given_out() {
    for stored in [State::Acting(3), State::Compensating(3), State::Stuck(3)] {
        let mut saga = Saga::restore(3, stored);
        assert_eq!(saga.retry(), Ok(()));
        assert_eq!((saga.poll_task(), saga.poll_persist()), (None, None));
        assert_eq!(saga.state(), Some(State::Stuck(3)));
        assert!(Orchestrator::restore(3, RETRIES, Progress::new(3, stored, 1)).is_err());
    }
    let stored = Progress::new(4, State::Acting(1), 1);
    assert!(Orchestrator::restore(3, RETRIES, stored).is_err());
    assert!(Orchestrator::restore(4, RETRIES, stored).is_ok());
}

#[test]
fn unanswered_tasks_are_repeated_with_doubling_timeouts() {
    let mut retries = RETRIES;
    retries.compensation_attempts_max = 5;
    let mut saga = Orchestrator::new(1, retries);
    assert_eq!(saga.retry(), Err(NotStuck));
    let steps = [100, 200, 400].map(|timeout| (Act(0), timeout));
    let compensations = [100, 200, 400, 800, 800].map(|timeout| (Compensate(0), timeout));
    for (task, timeout) in steps.into_iter().chain(compensations) {
        assert_eq!(next_task(&mut saga), Some(task));
        let before = saga.clone();
        saga.handle_outcome(task, Outcome::Unknown);
        saga.handle_timeout(at(timeout - 1));
        assert_eq!((&saga, saga.poll_timeout()), (&before, Some(at(timeout))));
        saga.handle_timeout(at(timeout));
    }
    assert_eq!(next_task(&mut saga), None);
    assert_eq!(
        (saga.state(), saga.poll_timeout()),
        (Some(State::Stuck(0)), None)
    );
    saga.retry().unwrap();
    assert_eq!(
        store(&mut saga),
        Progress::new(1, State::Compensating(0), 1)
    );
}

#[test]
fn a_late_reply_to_an_earlier_attempt_counts_and_an_unasked_one_does_not() {
    let mut saga = Orchestrator::new(2, RETRIES);
    saga.handle_outcome(Act(0), Outcome::Done);
    assert_eq!(next_task(&mut saga), Some(Act(0)));
    saga.handle_timeout(at(100));
    saga.handle_outcome(Act(1), Outcome::Done);
    saga.handle_outcome(Act(0), Outcome::Done);
    assert_eq!(store(&mut saga), Progress::new(2, State::Acting(1), 1));
}

#[test]
fn a_step_that_crashes_its_process_uses_up_its_attempts() {
    let (mut saga, mut tasks) = (Orchestrator::new(1, RETRIES), Vec::new());
    for _ in 0..4 {
        let stored = store(&mut saga);
        tasks.extend(saga.poll_task(at(0)));
        saga = Orchestrator::restore(1, RETRIES, stored).unwrap();
        saga.handle_persisted(stored);
    }
    assert_eq!(tasks, [Act(0), Act(0), Act(0), Compensate(0)]);
}

#[test]
fn a_cancellation_survives_a_crash_and_a_late_reply() {
    let mut saga = Orchestrator::new(2, RETRIES);
    assert_eq!(next_task(&mut saga), Some(Act(0)));
    saga.handle_outcome(Act(0), Outcome::Done);
    assert_eq!(next_task(&mut saga), Some(Act(1)));

    let mut finished = saga.clone();
    finished.handle_outcome(Act(1), Outcome::Done);
    assert!(finished.cancel().is_err());
    assert_eq!(store(&mut finished).state, State::Done);

    saga.cancel().unwrap();
    saga.handle_outcome(Act(1), Outcome::Done);
    let mut saga = Orchestrator::restore(2, RETRIES, store(&mut saga)).unwrap();
    for task in [Compensate(1), Compensate(0)] {
        assert_eq!(next_task(&mut saga), Some(task));
        saga.cancel().unwrap();
        saga.handle_outcome(task, Outcome::Done);
    }
    assert_eq!(store(&mut saga).state, State::Undone);
}

fn station(stored: choreography::State) -> Station {
    Station::restore(at(0), Place::Inner, stored, ms(100))
}

#[test]
fn a_station_can_be_cancelled_until_its_step_is_done() {
    use choreography::State::{Acting, Compensating, Completed, Idle, Stuck, Undone, Waiting};
    for (stored, is_accepted, next) in [
        (Idle, true, Some(Undone)),
        (Acting, true, Some(Compensating)),
        (Waiting, false, None),
        (Completed, false, None),
        (Compensating, true, None),
        (Stuck, true, None),
        (Undone, true, None),
    ] {
        let mut station = station(stored);
        assert_eq!(
            (station.cancel().is_ok(), station.poll_persist()),
            (is_accepted, next)
        );
    }
}

#[test]
fn a_station_repeats_its_task_on_request() {
    let mut station = station(choreography::State::Acting);
    for _ in 0..2 {
        let tasks = [station.poll_task(), station.poll_task()];
        assert_eq!(tasks, [Some(choreography::Task::Act), None]);
        station.repeat_task();
    }
}

#[test]
fn a_reading_a_day_ahead_does_not_stop_a_saga() {
    let mut station = station(choreography::State::Waiting);
    for now in [DAY, 200, 300] {
        station.handle_timeout(at(now));
        assert_eq!(
            station.poll_transmit(),
            Some((Neighbour::Next, Message::Go))
        );
        assert_eq!(station.poll_timeout(), Some(at(now + 100)));
    }
    let mut saga = Orchestrator::new(1, RETRIES);
    store(&mut saga);
    assert_eq!(saga.poll_task(at(DAY)), Some(Act(0)));
    saga.handle_timeout(at(200));
    assert_eq!(next_task(&mut saga), Some(Act(0)));
}
