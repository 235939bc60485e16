//! Large commands in a cluster that has recovered, on slow links or while one `apply` hangs.

use std::time::Duration;

use raft_driver::raft_core::Term;

use super::super::starts::Limits;
use super::super::watch::ANSWER_TIME_MAX;
use super::super::{Flaw, Invariant, Operation};
use super::{ELECTION_MIN, Run};

const COMMAND_BYTES: usize = 1 << 20;
const LARGE: Limits = Limits {
    command_bytes_max: COMMAND_BYTES,
    queue_bytes_max: 64 << 20,
    window_bytes: 8 * COMMAND_BYTES,
    log_bytes_min: 64 << 20,
    call_timeout: ANSWER_TIME_MAX.saturating_mul(3),
    ..Limits::DEFAULT
};
/// More than a node holds in its window and in the queue of its state machine.
const FLOOD_COMMANDS: usize = 16;

impl Run {
    /// Returns the members, once they have recovered again.
    pub(super) fn strain(&mut self) -> Vec<u64> {
        self.operator.starts.limits = Some(LARGE);
        self.operator.restart(&mut self.world, |_, _| true);
        let mut sound = self.recover();
        let (mut commands, leader) = (3, self.world.cluster.leader());
        let term = self.term();
        let hangs = self.world.has(Operation::HangUnderLoad);
        if hangs {
            let any = self.random.pick(&sound);
            let hung = self.random.pick(&[leader, any]);
            let status = self.world.cluster.handle(leader).status();
            if status.members.iter().filter(|it| it.is_voter).count() >= 3 {
                self.operator.hang(&mut self.world, hung, Duration::MAX);
                sound.retain(|it| *it != hung);
                commands = FLOOD_COMMANDS;
            }
        } else {
            // A command takes from one to four of the shortest election timeouts.
            let bandwidth = COMMAND_BYTES as u64 * self.random.pick(&[1, 2, 4]) / 2;
            self.world
                .trace(format_args!("links carry {bandwidth} bytes per second"));
            self.world.cluster.set_bandwidth(Some(bandwidth));
            self.world.coverage.add("slow links", 1);
        }
        if self.world.flaw == Some(Flaw::SilentLinks) {
            self.world
                .cluster
                .set_latency(4 * ELECTION_MIN, 4 * ELECTION_MIN);
            self.step(4 * ELECTION_MIN);
            self.world
                .cluster
                .set_latency(Duration::ZERO, Duration::ZERO);
        }
        for _ in 0..commands {
            let node = self.random.pick(&sound);
            (self.clients).execute(&self.world, node, None, None, COMMAND_BYTES);
            self.step(Duration::from_millis(20));
        }
        for id in self.world.cluster.running() {
            self.clients.read(&self.world, id, None);
        }
        sound.iter().for_each(|id| self.await_answer(*id));
        while !self.clients.is_idle() {
            self.step(Duration::from_millis(100));
        }
        if !hangs && self.term() != term {
            Invariant::Steady.broken(format!("the term was {term:?}\n{:?}", self.world.cluster));
        }
        self.operator.end_hang(&mut self.world);
        self.recover()
    }

    fn term(&self) -> Option<Term> {
        self.world.leader().map(|leader| leader.term())
    }

    /// A healthy node must answer here, so no reason for waiting is accepted.
    fn await_answer(&mut self, id: u64) {
        let command = (self.clients.next_id(), None, String::new());
        let call = self.world.processes[&id].execute(None, &command);
        while !call.is_finished() {
            self.step(Duration::from_millis(100));
        }
        if let Err(error) = self.world.cluster.block_on(call) {
            let cluster = &self.world.cluster;
            Invariant::Answers.broken(format!(
                "node {id} is in a sound majority, and its command ends in {error:?}\n{cluster:?}"
            ));
        }
    }
}
