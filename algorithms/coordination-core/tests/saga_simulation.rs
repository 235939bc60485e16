//! Simulation and model checking of orchestrated and choreographed sagas.
//!
//! In an orchestrated saga, member 0 orchestrates and the others are services. In a choreography,
//! all are services. A service refuses some steps, and some compensations fail until an operator
//! retries them.

use std::collections::BTreeMap;

use coordination_core::saga::choreography::{self, Neighbour, Place, Station};
use coordination_core::saga::{
    NotStuck, Orchestrator, Outcome, Progress, Retries, Saga, State, Task, TooLate,
};
use proof_kit::*;
use serde::{Deserialize, Serialize};

use crate::hazard_checks::timeout_with;
use crate::ms;
use crate::saga_service::{Fact, Service};

const TIMEOUT: Duration = ms(100);
/// A planted bug: a step without a reply counts as refused.
pub(crate) const HOPEFUL: &str = "hopeful";
/// A planted bug: all steps are compensated at once.
pub(crate) const HASTY: &str = "hasty";
/// A planted bug: a cancellation is confirmed before it is stored.
pub(crate) const EAGER: &str = "eager";
const RETRIES: Retries = Retries::new(TIMEOUT);

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Kind {
    /// By a `Saga`, with the timeouts of the driver.
    Conducted,
    Orchestrated,
    Choreographed,
}

#[derive(Serialize, Deserialize, Debug)]
enum Say {
    Do(u64, Task),
    Did(u64, Task, Outcome),
    Pass(u64, choreography::Message),
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub(crate) enum Want {
    Begin,
    Cancel(u64),
    Help,
}

#[derive(Clone)]
pub(crate) struct Peer {
    fault: &'static str,
    kind: Kind,
    me: usize,
    members: usize,
    seed: u64,
    service: Service,
    /// The latest saga. `asked` has its pending task, with the time and the number of attempts.
    saga: Option<(u64, Saga)>,
    asked: Option<(Task, Instant, u8)>,
    orchestrator: Option<(u64, Orchestrator)>,
    /// A cancellation that waits for its write.
    cancelled: Option<u64>,
    stations: BTreeMap<u64, Station>,
    writing: Option<Record>,
    told: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Hash)]
enum Record {
    Saga(u64, State),
    Station(u64, choreography::State),
    Progress(u64, Progress),
}

impl Peer {
    fn steps(&self) -> u16 {
        self.members as u16 - 1
    }

    fn unknown(&self) -> Outcome {
        match self.fault {
            HOPEFUL => Outcome::NoEffect,
            _ => Outcome::Unknown,
        }
    }

    fn station(&mut self, now: Instant, saga: u64) -> &mut Station {
        let place = match self.me + 1 == self.members {
            true => Place::Last,
            false => Place::Inner,
        };
        let idle = choreography::State::Idle;
        let station = self.stations.entry(saga);
        station.or_insert_with(|| Station::restore(now, place, idle, TIMEOUT))
    }

    /// Drives a plain `Saga`: calls the services, and times out their replies.
    fn conduct(&mut self, now: Instant, out: &mut Out<Fact>) {
        let (unknown, fault) = (self.unknown(), self.fault);
        let Some((number, saga)) = &mut self.saga else {
            return;
        };
        if let Some((task, since, times)) = self.asked
            && !(since..since.saturating_add(TIMEOUT)).contains(&now)
        {
            if times == 2 && matches!(task, Task::Act(_)) {
                self.asked = None;
                saga.handle_outcome(task, unknown);
            } else {
                self.asked = Some((task, now, times.min(1) + 1));
                ask(*number, task, fault, out);
            }
        }
        if let Some(task) = saga.poll_task() {
            self.asked = Some((task, now, 1));
            ask(*number, task, fault, out);
        }
    }

    fn orchestrate(&mut self, now: Instant, out: &mut Out<Fact>) {
        if let Some((number, saga)) = &mut self.orchestrator
            && let Some(task) = saga.poll_task(now)
        {
            ask(*number, task, self.fault, out);
        }
        if let Some((saga, Some(state @ (State::Done | State::Undone)))) = self.conducted()
            && self.told.replace(saga) != Some(saga)
        {
            let is_done = state == State::Done;
            out.tell(Fact::Ended { saga, is_done });
        }
    }

    /// The orchestrator's latest saga, and its stored state.
    fn conducted(&self) -> Option<(u64, Option<State>)> {
        let plain = self.saga.as_ref().map(|it| (it.0, it.1.state()));
        plain.or(self.orchestrator.as_ref().map(|it| (it.0, it.1.state())))
    }

    fn cancel(&mut self, now: Instant, saga: u64) {
        let result = match &mut self.orchestrator {
            Some((number, orchestrator)) if *number == saga => orchestrator.cancel(),
            _ if self.me == 0 && !self.stations.contains_key(&saga) => return,
            _ if self.kind == Kind::Choreographed => self.station(now, saga).cancel(),
            _ => return,
        };
        self.cancelled = match result {
            Ok(()) => Some(saga),
            Err(TooLate { .. }) => self.cancelled,
        };
    }

    fn help(&mut self) {
        let saga = self.saga.as_mut().map(|it| it.1.retry());
        let orchestrator = self.orchestrator.as_mut().map(|it| it.1.retry());
        let stations = self.stations.values_mut().map(Station::retry);
        // The operator tries all of them, and most are not stuck.
        for Ok(()) | Err(NotStuck) in stations.chain(saga).chain(orchestrator) {}
    }

    pub(crate) fn is_stuck(&self) -> bool {
        let mut stations = self.stations.values();
        matches!(self.conducted(), Some((_, Some(State::Stuck(_)))))
            || stations.any(|station| station.state() == Some(choreography::State::Stuck))
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.writing.is_none() && self.latest().is_some()
    }

    /// The number of the latest saga that it has heard of.
    pub(crate) fn current(&self) -> Option<u64> {
        let conducted = self.conducted().map(|(number, _)| number);
        conducted.or(self.stations.keys().next_back().copied())
    }

    fn pass_on(&mut self, out: &mut Out<Fact>) {
        let (unknown, me, seed) = (self.unknown(), self.me, self.seed);
        for (saga, station) in &mut self.stations {
            if let Some(task) = station.poll_task() {
                let outcome = self.service.serve(task, *saga, me, out);
                // Sometimes a service loses the outcome of its own step. After a restart it may
                // not.
                let is_lost = task == choreography::Task::Act && (saga ^ seed) % 5 == me as u64;
                station.handle_outcome(task, if is_lost { unknown } else { outcome });
            }
            while let Some((to, message)) = station.poll_transmit() {
                let to = match to {
                    Neighbour::Previous => me.checked_sub(1),
                    Neighbour::Next => Some(me + 1),
                };
                to.into_iter()
                    .for_each(|to| out.say(to, &Say::Pass(*saga, message)));
            }
            let end = match station.state() {
                Some(choreography::State::Completed) => true,
                Some(choreography::State::Undone) => false,
                _ => continue,
            };
            if me == 0 && self.told < Some(*saga) {
                self.told = Some(*saga);
                out.tell(Fact::Ended {
                    saga: *saga,
                    is_done: end,
                });
            }
        }
    }

    fn store(&mut self, out: &mut Out<Fact>) {
        let saga = self.saga.iter();
        let saga =
            saga.filter_map(|(number, saga)| Some(Record::Saga(*number, saga.poll_persist()?)));
        let stations = self.stations.iter();
        let stations = stations.filter_map(|(number, station)| {
            Some(Record::Station(*number, station.poll_persist()?))
        });
        let progress = self
            .orchestrator
            .iter()
            .filter_map(|(number, saga)| Some(Record::Progress(*number, saga.poll_persist()?)));
        if self.writing.is_none()
            && let Some(record) = saga.chain(stations).chain(progress).next()
        {
            out.append(0, &write(&record));
            self.writing = Some(record);
        }
        if let Some(saga) = self
            .cancelled
            .take_if(|_| self.writing.is_none() || self.fault == EAGER)
        {
            out.tell(Fact::Cancelled(saga));
        }
    }

    fn on_stored(&mut self, now: Instant, record: Record) {
        match record {
            Record::Saga(number, state) => {
                let mut saga = self.saga.iter_mut().filter(|(known, _)| *known == number);
                saga.next()
                    .into_iter()
                    .for_each(|(_, saga)| saga.handle_persisted(state));
            }
            Record::Progress(number, progress) => {
                if let Some((_, saga)) = self.orchestrator.as_mut().filter(|it| it.0 == number) {
                    saga.handle_persisted(progress);
                }
            }
            Record::Station(number, state) => {
                self.station(now, number).handle_persisted(now, state)
            }
        }
    }

    /// The latest saga, if it has ended or there was none.
    fn latest(&self) -> Option<u64> {
        match self.kind {
            Kind::Conducted | Kind::Orchestrated => match self.conducted() {
                None => Some(0),
                Some((number, state)) => {
                    matches!(state, Some(State::Done | State::Undone)).then_some(number)
                }
            },
            Kind::Choreographed => match self.stations.last_key_value() {
                None => Some(0),
                Some((number, station)) => {
                    use choreography::State::{Completed, Undone};
                    matches!(station.state(), Some(Completed | Undone)).then_some(*number)
                }
            },
        }
    }

    fn begin(&mut self, now: Instant) {
        let (0, Some(latest)) = (self.me, self.latest()) else {
            return;
        };
        match self.kind {
            Kind::Conducted => {
                self.saga = Some((latest + 1, Saga::new(self.steps())));
                self.asked = None;
            }
            Kind::Orchestrated => {
                self.orchestrator = Some((latest + 1, Orchestrator::new(self.steps(), RETRIES)))
            }
            Kind::Choreographed => self.station(now, latest + 1).begin().unwrap(),
        }
    }
}

fn ask(saga: u64, task: Task, fault: &'static str, out: &mut Out<Fact>) {
    let (Task::Act(step) | Task::Compensate(step)) = task;
    out.say(usize::from(step) + 1, &Say::Do(saga, task));
    if fault == HASTY && matches!(task, Task::Compensate(_)) {
        out.say(1, &Say::Do(saga, Task::Compensate(0)));
    }
}

impl Process for Peer {
    type Plan = Kind;
    type Wish = Want;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, Kind) {
        let kind = chance.pick(&[Kind::Conducted, Kind::Orchestrated, Kind::Choreographed]);
        (3 + chance.index(2), kind)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                Response::CallersDuty("Compare a lost or restored record with the services first.")
            }
            Hazard::DamagedRecord => {
                Response::CallersDuty("Checksum each record, and do not start from a damaged one.")
            }
            Hazard::DuplicateId => {
                Response::CallersDuty("Run each saga and station in one process.")
            }
            Hazard::ForeignCluster => {
                Response::CallersDuty("Keep other clusters off the transport.")
            }
            Hazard::HungDisk
            | Hazard::ClockJump
            | Hazard::Overload
            | Hazard::SlowMember
            | Hazard::Slowdown => Response::Survives,
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, Kind>) -> Self {
        let mut peer = Peer {
            fault: seat.fault,
            kind: *seat.plan,
            me: seat.me,
            members: seat.members,
            seed: seat.seed,
            service: seat.disk.last(2).unwrap_or_default(),
            saga: None,
            asked: None,
            orchestrator: None,
            cancelled: None,
            stations: BTreeMap::new(),
            writing: None,
            told: None,
        };
        for record in seat.disk.records(0) {
            match read(record) {
                Some(Record::Saga(number, state)) => {
                    peer.saga = Some((number, Saga::restore(peer.steps(), state)));
                }
                Some(Record::Station(number, state)) => {
                    let place = match peer.me + 1 == peer.members {
                        true => Place::Last,
                        false => Place::Inner,
                    };
                    let mut station = Station::restore(seat.now, place, state, TIMEOUT);
                    // A finished station answers when it is asked. If all of them spoke at every
                    // start, frequent restarts would flood the simulated network.
                    if let choreography::State::Completed | choreography::State::Undone = state {
                        while station.poll_transmit().is_some() {}
                    }
                    peer.stations.insert(number, station);
                }
                Some(Record::Progress(number, progress)) => {
                    let saga = Orchestrator::restore(peer.steps(), RETRIES, progress);
                    peer.orchestrator = Some((number, saga.unwrap()));
                }
                None => panic!("a record cannot be read"),
            }
        }
        peer
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Want>, out: &mut Out<Fact>) {
        match input {
            Input::Packet(from, packet) => match read(packet) {
                Some(Say::Do(saga, task)) => {
                    let outcome = self.service.serve(task.into(), saga, self.me - 1, out);
                    out.say(from, &Say::Did(saga, task, outcome));
                }
                Some(Say::Did(number, task, outcome)) => {
                    if let Some((_, saga)) = self.orchestrator.as_mut().filter(|it| it.0 == number)
                    {
                        saga.handle_outcome(task, outcome);
                    }
                    if let Some((known, saga)) = &mut self.saga
                        && *known == number
                    {
                        saga.handle_outcome(task, outcome);
                        self.asked = self.asked.filter(|(asked, ..)| *asked != task);
                    }
                }
                // A later service may cancel a saga before the earlier ones have stored it.
                Some(Say::Pass(saga, message))
                    if message != choreography::Message::Go
                        && !self.stations.contains_key(&saga) => {}
                Some(Say::Pass(saga, message)) => self.station(now, saga).handle_message(message),
                None => {}
            },
            Input::Wish(Want::Begin) => self.begin(now),
            Input::Wish(Want::Cancel(saga)) => self.cancel(now, *saga),
            Input::Wish(Want::Help) => self.help(),
            Input::Written(_, is_stored) => {
                if let Some(record) = self.writing.take().filter(|_| is_stored) {
                    self.on_stored(now, record);
                }
            }
            Input::Time => {
                self.stations
                    .values_mut()
                    .for_each(|it| it.handle_timeout(now));
                self.orchestrator
                    .iter_mut()
                    .for_each(|it| it.1.handle_timeout(now));
            }
        }
        self.conduct(now, out);
        self.orchestrate(now, out);
        self.pass_on(out);
        self.store(out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let asked = self
            .asked
            .map(|(_, since, _)| since.saturating_add(TIMEOUT));
        let stations = self.stations.values().filter_map(Station::poll_timeout);
        let attempt = self
            .orchestrator
            .as_ref()
            .and_then(|it| it.1.poll_timeout());
        timeout_with(self.fault, stations.chain(asked).chain(attempt).min())
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.service, &self.saga, self.asked, self.told));
        print.value(&(&self.stations, self.writing, self.seed));
        print.value(&(&self.orchestrator, self.cancelled));
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}
