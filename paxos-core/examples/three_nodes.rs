//! A Multi-Paxos log on three nodes, with a crash, a restart and a change of members.
//!
//! It shows the order of the calls around [`Multi`]. The disks, the network and the clock are
//! values in one thread. For real use take the `paxos-driver` crate, which has files, sockets and
//! cluster ids, and notices a member that has lost its disk.

use paxos_core::clocks::{Canonical as _, Duration, Instant};
use paxos_core::multi::{Entry, Multi, Recovered, Role, Slot};
use paxos_core::quorum::systems::{Sizes, Threshold};
use paxos_core::quorum::{Member, MemberSet};
use paxos_core::{Bytes, Config, Epoch};

const NODES: usize = 4;
const WINDOW: usize = 8;
const TIMEOUT: Duration = Duration::from_millis(50);

/// A line of text. In a stop it is the set of the next members.
type Command = Bytes<16>;
type Journal = Recovered<Command, WINDOW>;
type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The replicated state. The epoch and its members are part of it, and are stored with it.
#[derive(Clone)]
struct State {
    lines: Vec<Command>,
    /// The first slot that it does not contain.
    applied: Slot,
    epoch: Epoch,
    members: MemberSet,
}

impl State {
    fn apply(&mut self, slot: Slot, entry: &Entry<Command>) -> Result {
        match entry {
            Entry::Noop => {}
            // A command that a client repeats can be chosen twice.
            Entry::Command(line) if self.lines.contains(line) => {}
            Entry::Command(line) => self.lines.push(*line),
            Entry::Stop(next) => {
                self.members = MemberSet::from_bits(u64::from_bytes(next)?);
                self.epoch = self.epoch.next().ok_or("all epochs are used up")?;
            }
        }
        self.applied = slot.plus(1);
        Ok(())
    }
}

enum Packet {
    Frame(Vec<u8>),
    /// The sender's state ends before this slot. A node with a later snapshot answers with that.
    /// This one rule serves members that lag, members that missed a stop, and new members.
    Progress(Slot),
    Snapshot(State),
}

/// Packets in flight, each with its sender and its receiver.
type Network = Vec<(Member, Member, Packet)>;

struct Node {
    me: Member,
    /// These two are the disk, and survive a crash. A real one has checksums, and syncs each write.
    snapshot: State,
    journal: Vec<Vec<u8>>,
    state: State,
    /// Only a member of the state's epoch has one.
    multi: Option<Multi<Command, Threshold, Threshold, NODES, WINDOW>>,
}

impl Node {
    /// Starts from the disk alone: at first, after a crash, and in each new epoch.
    fn restart(&mut self, now: Instant) -> Result {
        (self.state, self.multi) = (self.snapshot.clone(), None);
        let (members, applied) = (self.state.members, self.state.applied);
        if !members.contains(self.me) {
            return Ok(());
        }
        let mut journal = Journal::blank();
        for record in &self.journal {
            journal.replay(record)?;
        }
        let (read, write) = (members.len() / 2 + 1, members.len() / 2 + 1);
        let rule = Sizes { read, write }.among(members)?;
        let config = Config::new(self.me, self.state.epoch, rule, MemberSet::EMPTY, TIMEOUT)?;
        let seed = now.as_micros() + self.me.index() as u64; // take it from an entropy source
        // `restore` ignores what the journal holds of earlier epochs.
        self.multi = Some(Multi::restore(config, journal, applied, 0, seed, now)?);
        Ok(())
    }

    fn handle(&mut self, now: Instant, from: Member, packet: Packet, out: &mut Network) -> Result {
        match (packet, &mut self.multi) {
            // A frame of another epoch is refused, and changes nothing.
            (Packet::Frame(bytes), Some(multi)) => _ = multi.handle_frame(now, from, &bytes),
            (Packet::Progress(applied), _) if applied < self.snapshot.applied => {
                out.push((self.me, from, Packet::Snapshot(self.snapshot.clone())));
            }
            (Packet::Snapshot(state), multi) if state.applied > self.state.applied => {
                self.snapshot = state.clone();
                match multi {
                    Some(multi) if state.epoch == self.state.epoch => {
                        multi.install(state.applied);
                        self.state = state;
                    }
                    _ => self.restart(now)?,
                }
            }
            (Packet::Frame(_) | Packet::Progress(_) | Packet::Snapshot(_), _) => {}
        }
        Ok(())
    }

    /// Stores, sends and applies what is due.
    fn serve(&mut self, now: Instant, out: &mut Network) -> Result {
        if now.as_micros().is_multiple_of(TIMEOUT.as_micros()) {
            let progress = |to| (self.me, to, Packet::Progress(self.state.applied));
            out.extend(MemberSet::first(NODES).iter().map(progress));
        }
        let Some(multi) = &mut self.multi else {
            return Ok(());
        };
        multi.handle_timeout(now);
        let mut buffer = [0; Journal::RECORD_BYTES_MAX];
        if let Some(mut write) = multi.poll_persist() {
            if self.journal.len() >= 2 * WINDOW {
                // A real disk drops the old records only when this one is durable.
                write = write.everything();
                self.journal.clear();
            }
            self.journal.push(write.record(&mut buffer)?.to_vec());
            let ticket = write.into_ticket();
            multi.handle_persisted(now, &ticket)?;
        }
        while let Some(frame) = multi.poll_frame(&mut buffer)? {
            out.push((self.me, frame.to, Packet::Frame(frame.bytes.to_vec())));
        }
        while let Some(chosen) = multi.poll_chosen() {
            self.state.apply(chosen.slot, chosen.entry)?;
        }
        // The state is durable before the window moves, and before the next epoch begins.
        if multi.is_over() {
            self.snapshot = self.state.clone();
            self.restart(now)?;
        } else if self.state.applied.since(multi.window().start) >= WINDOW as u64 / 2 {
            self.snapshot = self.state.clone();
            multi.compact(self.state.applied);
        }
        Ok(())
    }
}

struct Cluster {
    nodes: Vec<Node>,
    running: MemberSet,
    now: Instant,
}

impl Cluster {
    /// Repeats a request at the leader until the state of every running member satisfies `is_done`.
    fn request(&mut self, entry: Entry<Command>, is_done: impl Fn(&State) -> bool) -> Result {
        for millisecond in 0..10_000 {
            self.now = self.now.saturating_add(Duration::from_millis(1));
            let mut network = Network::new();
            for member in self.running.iter() {
                let node = &mut self.nodes[member.index()];
                let leader = node.multi.as_mut().filter(|it| it.role() == Role::Leader);
                if let Some(leader) = leader
                    && millisecond % 100 == 0
                    && !is_done(&node.state)
                {
                    // A refusal needs no handling here, because the request is repeated.
                    match entry {
                        Entry::Command(line) => _ = leader.propose(line),
                        Entry::Stop(next) => _ = leader.stop(next),
                        Entry::Noop => {}
                    }
                }
                node.serve(self.now, &mut network)?;
            }
            while let Some((from, to, packet)) = network.pop() {
                if self.running.contains(to) {
                    self.nodes[to.index()].handle(self.now, from, packet, &mut network)?;
                }
            }
            let nodes = self.running.iter().map(|it| &self.nodes[it.index()]);
            let mut members = nodes.filter(|it| it.state.members.contains(it.me));
            if members.all(|it| is_done(&it.state)) {
                return Ok(());
            }
        }
        Err("no majority has answered in ten seconds".into())
    }

    fn restart(&mut self, nodes: MemberSet) -> Result {
        self.running = self.running.union(nodes);
        let restart = |it: Member| self.nodes[it.index()].restart(self.now);
        nodes.iter().try_for_each(restart)
    }

    fn append(&mut self, numbers: std::ops::Range<usize>) -> Result {
        for number in numbers {
            let line = Command::new(format!("line {number}").as_bytes())?;
            self.request(Entry::Command(line), |state| state.lines.contains(&line))?;
        }
        Ok(())
    }
}

fn main() -> Result {
    let (old, new) = (MemberSet::from_bits(0b0111), MemberSet::from_bits(0b1110));
    let (applied, epoch, now) = (Slot::ZERO, Epoch::FIRST, Instant::ZERO);
    let first = State {
        lines: Vec::new(),
        applied,
        epoch,
        members: old,
    };
    // An empty journal is safe only for a node that has never voted.
    let blank = |me| Node {
        me,
        snapshot: first.clone(),
        journal: Vec::new(),
        state: first.clone(),
        multi: None,
    };
    let (nodes, running) = (old.union(new).iter().map(blank).collect(), old);
    let mut cluster = Cluster {
        nodes,
        running,
        now,
    };
    cluster.restart(old)?;
    cluster.append(0..10)?;

    println!("node 1 crashes, misses more than a window, and restarts");
    cluster.running = MemberSet::from_bits(0b0101);
    cluster.append(10..30)?;
    cluster.restart(MemberSet::from_bits(0b0010))?;
    cluster.append(30..33)?;

    println!("node 3 replaces node 0, which runs until the new members have the state");
    cluster.restart(new.difference(old))?;
    let mut bits = [0; 8];
    new.bits().put(&mut bits)?;
    let stop = Entry::Stop(Command::new(&bits)?);
    cluster.request(stop, |state| state.members == new)?;
    cluster.append(33..35)?;

    println!("all nodes crash, and only 1 and 3 restart");
    cluster.running = MemberSet::EMPTY;
    cluster.restart(MemberSet::from_bits(0b1010))?;
    cluster.append(35..40)?;

    for member in cluster.running.iter() {
        let state = &cluster.nodes[member.index()].state;
        let expected = (0..40).map(|number| format!("line {number}").into_bytes());
        assert!(state.lines.iter().map(|line| line.to_vec()).eq(expected));
        assert_eq!((Some(state.epoch), state.members), (epoch.next(), new));
    }
    println!("both have all 40 lines in order");
    Ok(())
}

#[test]
fn no_line_is_lost_through_restarts_and_a_change_of_members() {
    main().unwrap();
}
