//! Sagas that get any outcome at any time; a part of the target `coordination_calls`.

use clocks::{Duration, Instant};
use coordination_core::saga::choreography::{self, Message, Place, Station};
use coordination_core::saga::{Orchestrator, Outcome, Progress, Retries, Task};

use crate::Bytes;
use crate::coordination_calls::instant;

const OPERATIONS_MAX: usize = 400;

pub(crate) fn sagas(bytes: &mut Bytes<'_>) {
    let timeout = Duration::from_micros(bytes.number(1_000));
    let mut retries = Retries::new(timeout);
    retries.step_attempts_max = bytes.u16();
    let steps = u16::from(bytes.u8() % 4);
    let mut saga = Orchestrator::new(steps, retries);
    let idle = choreography::State::Idle;
    let mut station = Station::restore(Instant::ZERO, Place::Inner, idle, timeout);
    let mut now = 0;
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            return;
        };
        let at = instant(bytes, &mut now);
        let before = (saga.clone(), station.clone());
        match operation % 8 {
            0 => {
                assert!(saga.cancel().is_ok() || saga == before.0);
                assert!(station.cancel().is_ok() || station == before.1);
            }
            1 => {
                assert!(saga.retry().is_ok() || saga == before.0);
                assert!(station.retry().is_ok() || station == before.1);
                station.repeat_task();
            }
            2 => {
                saga.handle_timeout(at);
                station.handle_timeout(at);
            }
            3 => {
                if let Ok(stored) = postcard::from_bytes::<Progress>(bytes.take(6)) {
                    saga = Orchestrator::restore(steps, retries, stored).unwrap_or(saga);
                }
                let messages = [
                    Message::Go,
                    Message::Completed,
                    Message::Undone,
                    Message::Stuck,
                ];
                station.handle_message(messages[bytes.below(4)]);
            }
            4 | 5 => {
                if let Some(progress) = saga.poll_persist() {
                    saga.handle_persisted(progress);
                }
                if let Some(state) = station.poll_persist() {
                    station.handle_persisted(at, state);
                }
            }
            _ => {
                let step = u16::from(bytes.u8() % 4);
                let task = [Task::Act(step), Task::Compensate(step)][bytes.below(2)];
                let outcome = [Outcome::Done, Outcome::NoEffect, Outcome::Unknown][bytes.below(3)];
                saga.handle_outcome(task, outcome);
                station.handle_outcome(task.into(), outcome);
            }
        }
        if let Some(Task::Act(step) | Task::Compensate(step)) = saga.poll_task(at) {
            assert!(step < steps && saga.poll_persist().is_none());
        }
        assert!(station.poll_task().is_none() || station.poll_persist().is_none());
    }
}
