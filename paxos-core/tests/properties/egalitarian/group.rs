//! A group whose network and clock a test controls. Every step checks the invariants.

use paxos_core::clocks::{Duration, Instant};
use paxos_core::egalitarian::{Config, Instance, Outcome};

use super::machine::{BUFFER_BYTES, Machine, Op, member, restore};
use super::oracle::{Fact, Oracle, Value, Watch};

pub(super) const TIMEOUT: Duration = Duration::from_millis(100);

pub(super) fn config(me: usize) -> Config {
    Config {
        me: member(me),
        cluster: 7,
        timeout: TIMEOUT,
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(super) struct Packet {
    pub from: usize,
    pub to: usize,
    pub bytes: Vec<u8>,
}

impl Packet {
    /// Whether its first message is about this instance.
    fn is_about(&self, instance: Instance) -> bool {
        self.bytes[8] & 0x7f < 12
            && usize::from(self.bytes[9]) == instance.owner.index()
            && self.bytes[10..18] == instance.number.to_be_bytes()
    }
}

#[derive(Clone)]
pub(super) struct Host {
    pub machine: Box<dyn Machine>,
    pub journal: Vec<Vec<u8>>,
    pub is_down: bool,
    /// While this is set, no write is taken.
    pub is_disk_slow: bool,
    watch: Watch,
}

#[derive(Clone)]
pub(super) struct Group {
    pub hosts: Vec<Host>,
    pub network: Vec<Packet>,
    pub oracle: Oracle,
    pub outcomes: Vec<(Instance, Outcome<Op, u32>)>,
    pub now: Instant,
    pub window: u64,
    /// Numbers the commands and the starts.
    serial: u32,
    buffer: Vec<u8>,
}

impl Group {
    pub(super) fn new((members, window): (usize, u64)) -> Self {
        let host = |me| Host {
            machine: restore((members, window), config(me), &[], (0, Instant::ZERO)).unwrap(),
            journal: Vec::new(),
            is_down: false,
            is_disk_slow: false,
            watch: Watch::default(),
        };
        let mut group = Self {
            hosts: (0..members).map(host).collect(),
            network: Vec::new(),
            oracle: Oracle::default(),
            outcomes: Vec::new(),
            now: Instant::ZERO,
            window,
            serial: 0,
            buffer: vec![0; BUFFER_BYTES],
        };
        (0..members).for_each(|me| group.serve(me));
        group.network.clear();
        group
    }

    fn check(&mut self, fact: &Fact) {
        if let Err((invariant, what)) = self.oracle.check(fact, self.window) {
            panic!("{invariant}: {what}");
        }
        if let Fact::Ended(instance, outcome) = fact {
            self.outcomes.push((*instance, *outcome));
        }
    }

    /// One turn of the driver.
    pub(super) fn serve(&mut self, me: usize) {
        let host = &mut self.hosts[me];
        while !host.is_disk_slow
            && let Some(write) = host.machine.take_write(&mut self.buffer)
        {
            if write.is_full {
                host.journal.clear();
            }
            host.journal.push(write.record);
            let persisted = host.machine.handle_persisted(self.now, &write.ticket);
            persisted.unwrap();
        }
        while let Some(frame) = host.machine.poll_frame(&mut self.buffer) {
            let (from, to, bytes) = (me, frame.to.index(), frame.bytes.to_vec());
            self.network.push(Packet { from, to, bytes });
        }
        let mut facts = Vec::new();
        (host.watch).look(&mut *host.machine, self.window, |fact| facts.push(fact));
        facts.iter().for_each(|fact| self.check(fact));
    }

    /// Proposes a command with a new id, unless the window is full.
    pub(super) fn try_propose(
        &mut self,
        me: usize,
        op: impl FnOnce(u32) -> Op,
    ) -> Option<Instance> {
        self.serial += 1;
        let op = op(self.serial);
        let instance = self.hosts[me].machine.propose(op).ok()?;
        self.check(&Fact::Proposed(instance, op));
        self.serve(me);
        Some(instance)
    }

    /// Proposes to write a register.
    pub(super) fn write(&mut self, me: usize, key: u8) -> Instance {
        self.try_propose(me, |id| Op::write(key, id)).unwrap()
    }

    /// Commits a write on the fast path with these members, and sends them the commit.
    pub(super) fn commit(&mut self, me: usize, key: u8, with: &[usize]) -> Instance {
        let instance = self.write(me, key);
        self.ask(me, instance, with);
        self.tell(me, instance, with);
        assert!(self.value(instance).is_some());
        instance
    }

    pub(super) fn recover(&mut self, me: usize, instance: Instance) {
        self.hosts[me].machine.recover(instance);
        self.serve(me);
    }

    pub(super) fn restart(&mut self, me: usize) {
        self.serial += 1;
        let (shape, start) = (
            (self.hosts.len(), self.window),
            (self.serial.into(), self.now),
        );
        let host = &mut self.hosts[me];
        let journal: Vec<&[u8]> = host.journal.iter().map(Vec::as_slice).collect();
        host.machine = restore(shape, config(me), &journal, start).unwrap();
        (host.watch, host.is_disk_slow) = (Watch::default(), false);
        self.serve(me);
    }

    pub(super) fn deliver(&mut self, Packet { from, to, bytes }: &Packet) {
        if !self.hosts[*to].is_down {
            let machine = &mut self.hosts[*to].machine;
            machine.handle_frame(self.now, *from, bytes).unwrap();
            self.serve(*to);
        }
    }

    /// Delivers the latest message of `from` about an instance to these members.
    pub(super) fn tell(&mut self, from: usize, instance: Instance, members: &[usize]) {
        for to in members {
            let is_meant = |it: &Packet| (it.from, it.to) == (from, *to) && it.is_about(instance);
            if let Some(position) = self.network.iter().rposition(is_meant) {
                let packet = self.network.remove(position);
                self.deliver(&packet);
            }
        }
    }

    /// Like `tell`, and also delivers their replies.
    pub(super) fn ask(&mut self, from: usize, instance: Instance, members: &[usize]) {
        self.tell(from, instance, members);
        members
            .iter()
            .for_each(|it| self.tell(*it, instance, &[from]));
    }

    /// Delivers everything in order, until the network is empty.
    pub(super) fn flush(&mut self) {
        while !self.network.is_empty() {
            for packet in std::mem::take(&mut self.network) {
                self.deliver(&packet);
            }
        }
    }

    /// Advances the clock by a timeout, and fires the timers of these members.
    pub(super) fn tick(&mut self, members: &[usize]) {
        self.now = self.now.saturating_add(TIMEOUT);
        for me in members {
            self.hosts[*me].machine.handle_timeout(self.now);
            self.serve(*me);
        }
    }

    pub(super) fn up(&self) -> Vec<usize> {
        let members = 0..self.hosts.len();
        members.filter(|me| !self.hosts[*me].is_down).collect()
    }

    /// What is committed in an instance.
    pub(super) fn value(&self, instance: Instance) -> Value {
        self.oracle.committed[&instance]
    }

    pub(super) fn outcome(&self, instance: Instance) -> Option<Outcome<Op, u32>> {
        let found = self.outcomes.iter().rfind(|(it, _)| *it == instance);
        found.map(|(_, outcome)| *outcome)
    }

    /// Loses what is in flight. Then each member that is up must get two windows of conflicting
    /// commands through, and all of them must reach the same state.
    pub(super) fn settle(&mut self) {
        self.network.clear();
        let (up, mut last) = (self.up(), Vec::new());
        let mut wanted = vec![2 * self.window; self.hosts.len()];
        for _ in 0..200 {
            self.tick(&up);
            self.flush();
            for me in &up {
                while wanted[*me] > 0
                    && let Some(instance) = self.try_propose(*me, |id| Op::write(0, id))
                {
                    wanted[*me] -= 1;
                    last.push(instance);
                }
            }
            self.flush();
            let executed = &self.oracle.executed()[..self.hosts.len()];
            let is_done =
                |me: &usize| wanted[*me] == 0 && self.hosts[*me].machine.executed() == executed;
            if up.iter().all(is_done) && last.iter().all(|it| self.outcome(*it).is_some()) {
                return;
            }
        }
        panic!(
            "progress: the group stands still at {:?}",
            self.oracle.executed()
        );
    }
}
