//! Nodes that store registers, and clients that wait for a quorum of responses. There is no
//! coordinator.
//!
//! Each register has a single writer, which writes increasing values, so the larger value is the
//! newer one, `[Attiya95]`. Times are microseconds.

use std::fmt;

use simulator::linear::{Action, Operation};
use simulator::world::random::{Random, Stream};

use crate::agenda::Agenda;

/// A client without a quorum after this time resends to the nodes that have not responded.
const RESEND: u64 = 50_000;

/// How long a client waits in all.
pub(super) const REQUEST_TIMEOUT: u64 = 4 * RESEND;

/// How many answers a client waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quorums {
    pub(super) write: usize,
    pub(super) read: usize,
    /// Whether readers write back what they have read before they return it.
    pub(super) write_back: bool,
}

impl Quorums {
    /// For readers who do not write back.
    pub(super) const fn new(write: usize, read: usize) -> Self {
        Quorums {
            write,
            read,
            write_back: false,
        }
    }

    pub(super) const fn with_write_back(self) -> Self {
        Quorums {
            write_back: true,
            ..self
        }
    }

    /// Whether every read hears from a node that has the last acknowledged write.
    pub(super) const fn overlap(self, nodes: usize) -> bool {
        self.write + self.read > nodes
    }
}

impl fmt::Display for Quorums {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "W={} R={}", self.write, self.read)
    }
}

/// What is between clients and nodes.
#[derive(Debug)]
pub(super) struct Network {
    /// The shortest and the longest way from each client to each node, and back.
    pub(super) latency: Vec<Vec<(u64, u64)>>,
    /// Message loss, per thousand.
    pub(super) loss: u64,
    /// The number of clients, and also of nodes, that are partitioned from the rest.
    pub(super) cut: usize,
}

/// What a client wants from a node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Job {
    Tell,
    Store(u64),
}

/// A job that the client of a request has for one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) request: usize,
    pub(super) node: usize,
    pub(super) job: Job,
}

/// Something that happens.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// The client of this request asks, asks again, or gives up.
    Ask(usize),
    /// A message reaches a node, which does the job and answers.
    Reach(Call),
    /// The answer reaches the client: the job is done, and this is what the node has.
    Answer(Call, u64),
}

#[derive(Debug)]
struct Request {
    client: usize,
    operation: Operation,
    /// What it waits for; nothing in the end.
    job: Option<Job>,
    /// The nodes that have done it.
    done: Vec<usize>,
}

/// All of them, and what is going to happen.
pub(super) struct World {
    quorums: Quorums,
    network: Network,
    random: Random,
    /// Of each node, the latest value of each register that it knows.
    nodes: Vec<Vec<u64>>,
    requests: Vec<Request>,
    pub(super) agenda: Agenda<Event>,
}

impl World {
    /// As many registers and clients as there are nodes.
    pub(super) fn new(nodes: usize, quorums: Quorums, network: Network, seed: u64) -> Self {
        World {
            quorums,
            network,
            random: Random::new(seed, Stream::Network),
            nodes: vec![vec![0; nodes]; nodes],
            requests: Vec::new(),
            agenda: Agenda::new(),
        }
    }

    /// Before the first step, lets a client begin something at some time. What a read will find is
    /// not known yet: it is `Read(0)`.
    pub(super) fn plan(&mut self, call: u64, client: usize, key: u32, action: Action) {
        let job = match action {
            Action::Write(value) => Job::Store(value),
            _ => Job::Tell,
        };
        let operation = Operation {
            key,
            action,
            call,
            end: None,
        };
        self.agenda.add(call, Event::Ask(self.requests.len()));
        self.requests.push(Request {
            client,
            operation,
            job: Some(job),
            done: Vec::new(),
        });
    }

    /// The next event, if there is one.
    pub(super) fn step(&mut self) -> Option<Event> {
        let event = self.agenda.next()?;
        match event {
            Event::Ask(request) => self.ask(request),
            Event::Reach(call) => self.reach(call),
            Event::Answer(call, value) => self.answer(call, value),
        }
        Some(event)
    }

    /// Runs to the end, and returns the clients' history.
    pub(super) fn finish(mut self) -> Vec<Operation> {
        while self.step().is_some() {}
        self.history()
    }

    /// What the nodes know of a register.
    pub(super) fn values(&self, key: u32) -> Vec<u64> {
        self.nodes.iter().map(|node| node[key as usize]).collect()
    }

    /// What a request waits for.
    pub(super) fn job(&self, request: usize) -> Option<Job> {
        self.requests[request].job
    }

    /// What the clients did and what they know of it.
    pub(super) fn history(&self) -> Vec<Operation> {
        let operations = self.requests.iter().map(|request| request.operation);
        operations.collect()
    }

    fn ask(&mut self, request: usize) {
        let asked = &mut self.requests[request];
        if self.agenda.now() >= asked.operation.call + REQUEST_TIMEOUT {
            asked.job = None;
        }
        if asked.job.is_some() {
            self.send(request);
            self.agenda.add(RESEND, Event::Ask(request));
        }
    }

    /// To every node that has not done the job.
    fn send(&mut self, request: usize) {
        let Request { job, ref done, .. } = self.requests[request];
        let Some(job) = job else { return };
        let missing = (0..self.nodes.len()).filter(|node| !done.contains(node));
        for node in missing.collect::<Vec<_>>() {
            let call = Call { request, node, job };
            self.transmit(call, Event::Reach(call));
        }
    }

    fn reach(&mut self, call: Call) {
        let key = self.requests[call.request].operation.key;
        let known = &mut self.nodes[call.node][key as usize];
        if let Job::Store(value) = call.job {
            *known = value.max(*known);
        }
        let answer = Event::Answer(call, *known);
        self.transmit(call, answer);
    }

    fn answer(&mut self, Call { request, node, job }: Call, value: u64) {
        let asked = &mut self.requests[request];
        // An answer may come twice, or to a question that is settled.
        if asked.job != Some(job) || asked.done.contains(&node) {
            return;
        }
        asked.done.push(node);
        let enough = match job {
            Job::Tell => self.quorums.read,
            Job::Store(_) => self.quorums.write,
        };
        if let (Job::Tell, Action::Read(latest)) = (job, &mut asked.operation.action) {
            *latest = value.max(*latest);
        }
        if asked.done.len() < enough {
            return;
        }
        match (job, asked.operation.action) {
            (Job::Tell, Action::Read(latest)) if self.quorums.write_back => {
                asked.job = Some(Job::Store(latest));
                asked.done.clear();
                self.send(request);
            }
            _ => {
                asked.job = None;
                asked.operation.end = Some(self.agenda.now());
            }
        }
    }

    /// Between the client of this request and a node, in either direction.
    fn transmit(&mut self, Call { request, node, .. }: Call, event: Event) {
        let client = self.requests[request].client;
        let cut = self.network.cut;
        if (client < cut) != (node < cut) || self.random.chance(self.network.loss) {
            return;
        }
        let (min, max) = self.network.latency[client][node];
        self.agenda.add(self.random.between(min, max), event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_answer_to_a_reader_does_not_say_that_the_value_is_written_back() {
        let ways = [1_000, 2_000, 2_500].map(|way| (way, way)).to_vec();
        let network = Network {
            latency: vec![ways; 3],
            loss: 0,
            cut: 0,
        };
        let mut world = World::new(3, Quorums::new(2, 2).with_write_back(), network, 0);
        world.plan(0, 0, 0, Action::Read(0));
        // Two rounds with the second node; the third one answers the first round during the second.
        assert_eq!(world.finish()[0].end, Some(8_000));
    }
}
