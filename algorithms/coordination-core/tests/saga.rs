//! Sagas step by step.

use coordination_core::saga::choreography::{self, Begun, Neighbour, Place, Station};
use coordination_core::saga::{NotStuck, Outcome, Saga, State, Task};

use crate::{at, ms};

/// Runs a saga to its end with these outcomes. If `crashes`, it is restored from storage before
/// each step.
fn run(
    saga: &mut Saga,
    steps: u16,
    crashes: bool,
    mut outcome: impl FnMut(Task) -> Outcome,
) -> Vec<Task> {
    let mut tasks = Vec::new();
    loop {
        if let Some(state) = saga.poll_persist() {
            assert_eq!(saga.poll_task(), None, "it is not stored yet");
            assert_eq!(saga.state(), None);
            saga.handle_persisted(state);
            if crashes {
                *saga = Saga::restore(steps, state);
            }
        } else if let Some(task) = saga.poll_task() {
            assert_eq!(saga.poll_task(), None, "once");
            tasks.push(task);
            saga.handle_outcome(task, outcome(task));
        } else {
            return tasks;
        }
    }
}

#[test]
fn after_any_failure_earlier_steps_are_compensated_in_reverse_order() {
    use Task::{Act, Compensate};
    for crashes in [false, true] {
        for (bad, outcome, first_back) in [
            (0, Outcome::NoEffect, 0),
            (2, Outcome::NoEffect, 2),
            (2, Outcome::Unknown, 3),
        ] {
            let mut saga = Saga::new(3);
            let result = |task| {
                if task == Act(bad) {
                    outcome
                } else {
                    Outcome::Done
                }
            };
            let tasks = run(&mut saga, 3, crashes, result);
            let forth = (0..=bad).map(Act);
            let expected: Vec<Task> = forth.chain((0..first_back).rev().map(Compensate)).collect();
            assert_eq!(tasks, expected);
            assert_eq!(saga.state(), Some(State::Undone));
        }
        let mut saga = Saga::new(3);
        let tasks = run(&mut saga, 3, crashes, |_| Outcome::Done);
        assert_eq!((tasks.len(), saga.state()), (3, Some(State::Done)));
    }
    let mut nothing = Saga::new(0);
    assert_eq!(run(&mut nothing, 0, false, |_| Outcome::Done), []);
    assert_eq!(nothing.state(), Some(State::Done));
}

#[test]
fn a_failed_compensation_is_stuck_until_it_is_retried() {
    let mut saga = Saga::new(2);
    assert_eq!(saga.retry(), Err(NotStuck));
    let fails = |task| match task {
        Task::Act(1) | Task::Compensate(0) => Outcome::NoEffect,
        _ => Outcome::Done,
    };
    run(&mut saga, 2, false, fails);
    assert_eq!(saga.state(), Some(State::Stuck(0)));
    assert_eq!(saga.retry(), Ok(()));
    let tasks = run(&mut saga, 2, false, |_| Outcome::Done);
    assert_eq!(
        (tasks, saga.state()),
        (vec![Task::Compensate(0)], Some(State::Undone))
    );
}

#[test]
fn a_late_outcome_changes_nothing() {
    let mut saga = Saga::new(2);
    let first = saga.poll_persist().unwrap();
    saga.handle_persisted(first);
    let before = saga.clone();
    // No task has been issued yet.
    saga.handle_outcome(Task::Act(0), Outcome::Done);
    assert_eq!(saga, before);
    let task = saga.poll_task().unwrap();
    saga.handle_outcome(task, Outcome::Done);
    let before = saga.clone();
    for late in [Outcome::Done, Outcome::Unknown] {
        saga.handle_outcome(task, late);
        saga.handle_persisted(first);
        assert_eq!(saga, before);
    }
}

#[test]
fn a_choreography_runs_without_an_orchestrator() {
    let station = |place| Station::restore(at(0), place, choreography::State::Idle, ms(100));
    let mut stations = [Place::Inner, Place::Inner, Place::Last].map(station);
    stations[0].begin().unwrap();
    assert_eq!(stations[0].begin(), Err(Begun));
    let mut log = Vec::new();
    loop {
        let mut is_idle = true;
        for me in 0..stations.len() {
            if let Some(state) = stations[me].poll_persist() {
                stations[me].handle_persisted(at(0), state);
            }
            if let Some(task) = stations[me].poll_task() {
                log.push((me, task));
                // The last service refuses.
                let outcome = if me == 2 {
                    Outcome::NoEffect
                } else {
                    Outcome::Done
                };
                stations[me].handle_outcome(task, outcome);
                is_idle = false;
            }
            while let Some((to, message)) = stations[me].poll_transmit() {
                is_idle = false;
                let to = match to {
                    Neighbour::Previous => me.checked_sub(1),
                    Neighbour::Next => Some(me + 1),
                };
                if let Some(station) = to.and_then(|to| stations.get_mut(to)) {
                    station.handle_message(message);
                }
            }
        }
        if is_idle {
            break;
        }
    }
    use choreography::Task::{Act, Compensate};
    assert_eq!(
        log,
        [
            (0, Act),
            (1, Act),
            (2, Act),
            (1, Compensate),
            (0, Compensate)
        ]
    );
    assert_eq!(stations[0].state(), Some(choreography::State::Undone));
}
