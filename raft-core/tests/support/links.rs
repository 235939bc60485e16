//! Three nodes in virtual time, whose frames take the time of a real network.

use std::collections::VecDeque;

use quorum::NodeId;
use raft_core::clocks::Instant;
use raft_core::error::{Fault, FrameError};
use raft_core::{Change, Config, ConfigBuilder, LogIndex, Raft, Ready, Recovered};

/// The most that a datagram carries on Ethernet, with room to spare for tunnels.
pub(crate) const FRAME: usize = 1_400;
const WINDOW: usize = 64 << 20;
/// Linux drops a packet that finds this many in the queue of an interface.
const QUEUE_MAX: usize = 1_000;

pub(crate) type Core = Raft<Vec<u8>, 3>;
pub(crate) type Settings = fn(ConfigBuilder) -> ConfigBuilder;

#[derive(Default)]
pub(crate) struct Machine {
    /// `None` while the machine is off.
    pub(crate) raft: Option<Core>,
    pub(crate) records: Vec<Vec<u8>>,
    pub(crate) fault: Option<Fault>,
    /// The frames that it has sent: when each has left the uplink, its receiver, and its bytes.
    sent: VecDeque<(u64, usize, Vec<u8>)>,
}

pub(crate) struct Links {
    pub(crate) machines: [Machine; 3],
    /// The rate of each machine's uplink, in Mbit/s.
    pub(crate) megabits: u64,
    pub(crate) round_trip_millis: u64,
    micros: u64,
    settings: Settings,
}

fn id(node: usize) -> NodeId {
    NodeId::new(node as u64)
}

impl Links {
    /// A group that node 0 leads, on a fast network.
    pub(crate) fn new(settings: Settings) -> Self {
        let mut links = Self {
            machines: Default::default(),
            megabits: 10_000,
            round_trip_millis: 0,
            micros: 0,
            settings,
        };
        let first = Raft::found(links.config(0), vec![0; WINDOW], 1, links.now()).unwrap();
        let group = first.group();
        links.machines[0].raft = Some(first);
        links.run(1_100);
        for node in 1..3 {
            let (config, now) = (links.config(node), links.now());
            let raft = Raft::join(config, group, vec![0; WINDOW], node as u64, now).unwrap();
            let change = Change::AddVoter(raft.identity());
            links.machines[node].raft = Some(raft);
            links.raft(0).force_change(&[change]).unwrap();
            links.run(200);
        }
        links
    }

    fn config(&self, node: usize) -> Config {
        let builder = Config::builder(id(node)).frame_bytes_max(FRAME);
        (self.settings)(builder).build().unwrap()
    }

    fn now(&self) -> Instant {
        Instant::from_micros(self.micros)
    }

    pub(crate) fn raft(&mut self, node: usize) -> &mut Core {
        self.machines[node].raft.as_mut().unwrap()
    }

    pub(crate) fn restart(&mut self, node: usize) {
        let mut recovered = Recovered::new(vec![0; WINDOW]).unwrap();
        for record in &self.machines[node].records {
            recovered.replay(record).unwrap();
        }
        let (config, now) = (self.config(node), self.now());
        let raft = Raft::restore(config, recovered, LogIndex::ZERO, self.micros, now);
        self.machines[node].raft = Some(raft.unwrap());
    }

    /// Node 0 gets commands of which a frame holds one.
    pub(crate) fn propose(&mut self, count: usize) {
        for _ in 0..count {
            self.raft(0).propose(&[7; 1_300]).unwrap();
        }
    }

    pub(crate) fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.micros += 1_000;
            for node in 0..3 {
                self.turn(node);
                self.deliver(node);
            }
        }
    }

    fn turn(&mut self, node: usize) {
        let (now, machine) = (self.now(), &mut self.machines[node]);
        let (Some(raft), None) = (&mut machine.raft, machine.fault) else {
            return;
        };
        raft.handle_timeout(now).unwrap();
        while let Some(write) = raft.poll_persist() {
            let header = &mut [0; raft_core::RECORD_HEADER_BYTES_MAX];
            machine.records.push(write.record(header).concat());
            let ticket = write.into_ticket();
            raft.handle_persisted(now, ticket).unwrap();
        }
        while raft.poll_committed().is_some() {}

        let buffer = &mut [0; FRAME];
        while let Some(draft) = raft.poll_draft(now, Ready::All, buffer).unwrap() {
            let frame = draft.fill(0, &[]).unwrap();
            let sent = &mut machine.sent;
            let queued = sent.len() - sent.partition_point(|it| it.0 <= self.micros);
            // The queue stands for a slow uplink. A fast one would slow the sender down instead.
            if queued < QUEUE_MAX || self.megabits > 100 {
                let start = sent.back().map_or(0, |it| it.0).max(self.micros);
                let end = start + frame.bytes.len() as u64 * 8 / self.megabits;
                sent.push_back((end, frame.to.value() as usize, frame.bytes.to_vec()));
            }
        }
    }

    fn deliver(&mut self, from: usize) {
        let (now, micros, delay) = (self.now(), self.micros, self.round_trip_millis * 500);
        let has_arrived = |frame: &(u64, usize, Vec<u8>)| frame.0 + delay <= micros;
        while self.machines[from].sent.front().is_some_and(has_arrived) {
            let (_, to, frame) = self.machines[from].sent.pop_front().unwrap();
            let machine = &mut self.machines[to];
            let handled = (machine.raft.as_mut()).map(|it| it.handle_frame(now, id(from), &frame));
            match handled {
                None | Some(Ok(None)) => {}
                Some(Err(FrameError::Faulted(fault))) => machine.fault = Some(fault),
                Some(other) => panic!("{other:?}"),
            }
        }
    }
}
