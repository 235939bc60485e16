//! One trip, until no message is in flight. Times are microseconds, and storage is instant.

use anyhow::{Context as _, Result};
use clocks::Duration;
use coordination_core::saga::choreography::{self, Message, Neighbour, Place, Station, Task};
use coordination_core::saga::{self, Admission, Barrier, Orchestrator, Outcome, Retries, State};
use simulator::world::random::{Random, Stream};

use super::Arguments;
use crate::agenda::Agenda;

pub(super) const TIMEOUT: Duration = Duration::from_millis(100);
const STEPS: usize = 3;
const FLIGHT: usize = 0;
const PAYMENT: usize = 2;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Design {
    /// The orchestrator gives up where it should compensate.
    Uncompensated,
    /// The services have no [`Barrier`], and run every request that arrives.
    Unguarded,
    Orchestrated,
    Choreographed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum End {
    Booked,
    Undone,
    Stuck,
    /// The services' data contradicts what the customer was told.
    Wrong,
}

pub(super) struct Booking {
    pub(super) end: End,
    /// Until the customer was told.
    pub(super) time: u64,
    pub(super) messages: u64,
    /// For how long a flight was booked before it was cancelled.
    pub(super) visible: Option<u64>,
}

pub(super) fn run(arguments: &Arguments, design: Design, seed: u64) -> Result<Booking> {
    match design {
        Design::Choreographed => Trip::new(arguments, design, seed).choreograph(),
        Design::Uncompensated | Design::Unguarded | Design::Orchestrated => {
            Trip::new(arguments, design, seed).orchestrate()
        }
    }
}

/// The services and the network.
struct Trip<'a, E> {
    arguments: &'a Arguments,
    design: Design,
    agenda: Agenda<E>,
    random: Random,
    is_declined: bool,
    barriers: [Barrier; STEPS],
    /// How often each step is in effect.
    effects: [u32; STEPS],
    flight_booked_at: Option<u64>,
    visible: Option<u64>,
    messages: u64,
    told: Option<(End, u64)>,
}

impl<'a, E> Trip<'a, E> {
    fn new(arguments: &'a Arguments, design: Design, seed: u64) -> Self {
        Self {
            arguments,
            design,
            agenda: Agenda::new(),
            random: Random::new(seed, Stream::Network),
            is_declined: Random::new(seed, Stream::Workload).chance(10 * arguments.declined),
            barriers: Default::default(),
            effects: [0; STEPS],
            flight_booked_at: None,
            visible: None,
            messages: 0,
            told: None,
        }
    }

    fn send(&mut self, event: E) {
        self.messages += 1;
        if !self.random.chance(self.arguments.loss) {
            let latency = self.arguments.latency.as_micros();
            self.agenda
                .add(self.random.between(latency / 2, latency * 3 / 2), event);
        }
    }

    fn serve(&mut self, step: usize, task: Task) -> Outcome {
        if self.design != Design::Unguarded
            && let Admission::Reply(outcome) = self.barriers[step].admit(task)
        {
            return outcome;
        }
        let (change, outcome) = match task {
            Task::Act if step == PAYMENT && self.is_declined => (0, Outcome::NoEffect),
            Task::Act => (1, Outcome::Done),
            Task::Compensate => (-1, Outcome::Done),
        };
        self.effects[step] = self.effects[step].saturating_add_signed(change);
        self.barriers[step].handle_outcome(task, outcome);
        let now = self.agenda.now();
        match (step, task) {
            (FLIGHT, Task::Act) => self.flight_booked_at = Some(now),
            (FLIGHT, Task::Compensate) => self.visible = self.flight_booked_at.map(|at| now - at),
            _ => {}
        }
        outcome
    }

    fn tell(&mut self, end: End) {
        self.told.get_or_insert((end, self.agenda.now()));
    }

    fn audit(self) -> Result<Booking> {
        let (told, time) = self.told.context("a saga never ended")?;
        let end = match (told, self.effects) {
            (End::Booked, [1, 1, 1]) | (End::Undone, [0, 0, 0]) | (End::Stuck, _) => told,
            _ => End::Wrong,
        };
        Ok(Booking {
            end,
            time,
            messages: self.messages,
            visible: self.visible,
        })
    }
}

enum Call {
    Request(saga::Task),
    Reply(saga::Task, Outcome),
    Wake,
}

impl Trip<'_, Call> {
    fn orchestrate(mut self) -> Result<Booking> {
        let retries = Retries::new(TIMEOUT);
        let mut saga = Orchestrator::new(STEPS as u16, retries);
        let mut stored = saga.poll_persist().context("a new saga is stored first")?;
        let mut alarm = None;
        self.agenda.add(0, Call::Wake);
        while let Some(call) = self.agenda.next() {
            let now = self.agenda.instant();
            match call {
                Call::Request(task @ (saga::Task::Act(step) | saga::Task::Compensate(step))) => {
                    let outcome = self.serve(step.into(), task.into());
                    self.send(Call::Reply(task, outcome));
                }
                Call::Reply(..) if self.random.chance(self.arguments.crashes) => {
                    saga = Orchestrator::restore(STEPS as u16, retries, stored)?;
                }
                Call::Reply(task, outcome) => saga.handle_outcome(task, outcome),
                Call::Wake => saga.handle_timeout(now),
            }
            stored = saga.poll_persist().unwrap_or(stored);
            saga.handle_persisted(stored);
            match stored.state {
                State::Done => self.tell(End::Booked),
                State::Undone => self.tell(End::Undone),
                State::Stuck(_) => self.tell(End::Stuck),
                State::Compensating(_) if self.design == Design::Uncompensated => {
                    self.tell(End::Undone)
                }
                State::Acting(_) | State::Compensating(_) => {
                    if let Some(task) = saga.poll_task(now) {
                        self.send(Call::Request(task));
                    }
                    self.agenda
                        .set_alarm(&mut alarm, saga.poll_timeout(), Call::Wake);
                }
            }
        }
        self.audit()
    }
}

/// An event is a message for the service of a step, or its timeout.
impl Trip<'_, (usize, Option<Message>)> {
    fn choreograph(mut self) -> Result<Booking> {
        let places = [Place::Inner, Place::Inner, Place::Last];
        let (now, idle) = (self.agenda.instant(), choreography::State::Idle);
        let mut stations = places.map(|place| Station::restore(now, place, idle, TIMEOUT));
        let (mut stored, mut alarms) = ([idle; STEPS], [None; STEPS]);
        stations[FLIGHT].begin()?;
        self.agenda.add(0, (FLIGHT, None));
        while let Some((step, message)) = self.agenda.next() {
            let (now, station) = (self.agenda.instant(), &mut stations[step]);
            match message {
                Some(_) if self.random.chance(self.arguments.crashes) => {
                    *station = Station::restore(now, places[step], stored[step], TIMEOUT);
                }
                Some(message) => station.handle_message(message),
                None => station.handle_timeout(now),
            }
            while let Some(state) = station.poll_persist() {
                stored[step] = state;
                station.handle_persisted(now, state);
                if let Some(task) = station.poll_task() {
                    station.handle_outcome(task, self.serve(step, task));
                }
            }
            while let Some((to, message)) = station.poll_transmit() {
                match (to, step, message) {
                    (Neighbour::Next, ..) => self.send((step + 1, Some(message))),
                    (Neighbour::Previous, FLIGHT, Message::Completed) => self.tell(End::Booked),
                    (Neighbour::Previous, FLIGHT, Message::Undone) => self.tell(End::Undone),
                    (Neighbour::Previous, FLIGHT, _) => self.tell(End::Stuck),
                    (Neighbour::Previous, ..) => self.send((step - 1, Some(message))),
                }
            }
            self.agenda
                .set_alarm(&mut alarms[step], station.poll_timeout(), (step, None));
        }
        self.audit()
    }
}
