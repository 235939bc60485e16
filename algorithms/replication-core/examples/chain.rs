//! A chain whose membership a Raft group manages.
//!
//! Run it with `cargo run -p quorate-replication-core --example chain --features chain,serde`.
//!
//! Three hosts each run a member of the chain and a member of the Raft group. The head is cut off,
//! and does not know that the others replace it. It commits nothing and answers no read. When it is
//! back, it drops the command that it took meanwhile.
//!
//! Everything runs in one process: the network is a list, writes are durable at once, and a step
//! takes a millisecond.

use std::error::Error;

use raft_core::error::FrameError;
use raft_core::quorum::NodeId;
use raft_core::{Committed, Raft, Ready};
use replication_core::chain::{Change, Config, Health, Message, Node, Step, View, ViewError};
use replication_core::{Duration, Instant, Member};

type Done<T = ()> = Result<T, Box<dyn Error>>;

const FRAME_BYTES_MAX: usize = 1_500;
/// One minute, which is longer than any wait in this example.
const STEPS_MAX: u32 = 60_000;
const NO_SNAPSHOTS: &str = "logs this short need no snapshots";

enum Packet {
    Raft(Vec<u8>),
    /// A change of the chain, for the leader of the Raft group.
    Propose(Change),
    Chain(Message<char>),
}

/// Sender, receiver and packet.
type Network = Vec<(usize, usize, Packet)>;

struct Host {
    raft: Raft<Vec<u8>, 3>,
    /// The state of the Raft group.
    view: View<3>,
    chain: Node<char, 3, 16>,
    /// The state of the chain.
    text: String,
}

fn member(index: usize) -> Member {
    Member::new(index).expect("there are three")
}

impl Host {
    fn receive(&mut self, now: Instant, from: usize, packet: Packet) -> Done {
        match packet {
            Packet::Raft(frame) => {
                let from = NodeId::new(from as u64 + 1);
                match self.raft.handle_frame(now, from, &frame) {
                    Ok(None) | Err(FrameError::Malformed(_)) => {}
                    Ok(Some(_chunk)) => return Err(NO_SNAPSHOTS.into()),
                    Err(FrameError::Faulted(fault)) => return Err(fault.into()),
                }
            }
            // Only the leader takes it. If it is lost, the chain asks again.
            Packet::Propose(change) => _ = self.raft.propose(&postcard::to_vec(&change)?),
            Packet::Chain(message) => self.chain.handle_message(now, member(from), &message),
        }
        Ok(())
    }

    fn step_raft(&mut self, now: Instant, me: usize, network: &mut Network) -> Done {
        self.raft.handle_timeout(now)?;
        if let Some(write) = self.raft.poll_persist() {
            let ticket = write.into_ticket();
            self.raft.handle_persisted(now, ticket)?;
        }
        let mut buffer = [0; FRAME_BYTES_MAX];
        while let Some(draft) = self.raft.poll_draft(now, Ready::All, &mut buffer)? {
            let frame = draft.fill(0, &[]).ok_or(NO_SNAPSHOTS)?;
            let to = frame.to.value() as usize - 1;
            network.push((me, to, Packet::Raft(frame.bytes.to_vec())));
        }
        while let Some(committed) = self.raft.poll_committed() {
            let entry = match committed {
                Committed::Command(entry) => entry,
                Committed::Snapshot(_) => return Err(NO_SNAPSHOTS.into()),
            };
            // Only the first change for a view applies, and it is the same one on all hosts.
            if self
                .view
                .apply(postcard::from_bytes(entry.payload)?)
                .is_ok()
            {
                match self.chain.handle_view(now, &self.view) {
                    // This host has lost its copy. The others remove it, and it asks to come back.
                    Err(ViewError::Forgotten) => {}
                    result => result?,
                }
            }
        }
        Ok(())
    }

    fn step_chain(&mut self, now: Instant, me: usize, network: &mut Network) {
        self.chain.handle_timeout(now);
        if let Some(ticket) = self.chain.poll_persist().map(|record| record.ticket()) {
            self.chain.handle_persisted(ticket);
        }
        while let Some(it) = self.chain.poll_transmit() {
            network.push((me, it.to.index(), Packet::Chain(it.message)));
        }
        while let Some((_, letter)) = self.chain.poll_committed() {
            self.text.push(*letter);
        }
        let is_out = !self.view.members().contains(&member(me));
        let can_work =
            self.chain.poll_persist().is_none() && self.chain.health() != Health::StorageStalled;
        let back = (is_out && can_work).then(|| self.view.change(Step::Append(member(me))));
        if let Some(change) = self.chain.poll_change().or(back) {
            network.extend((0..3).map(|to| (me, to, Packet::Propose(change))));
        }
    }
}

struct World {
    hosts: Vec<Host>,
    network: Network,
    cut_off: Option<usize>,
    now: Instant,
}

impl World {
    /// Three voters of a Raft group, and a chain of the same three.
    fn new() -> Done<Self> {
        let (now, view) = (Instant::ZERO, View::new(&[0, 1, 2].map(member))?);
        let config = |id| {
            let config = raft_core::Config::builder(NodeId::new(id));
            config.frame_bytes_max(FRAME_BYTES_MAX).build()
        };
        // 11, 12 and 13 are seeds. Real ones, and `life`, differ at every start.
        let founder = Raft::found(config(1)?, vec![0; 4_096], 11, now)?;
        let second = Raft::join(config(2)?, founder.group(), vec![0; 4_096], 12, now)?;
        let third = Raft::join(config(3)?, founder.group(), vec![0; 4_096], 13, now)?;
        let newcomers = [second.identity(), third.identity()];
        let host = |(me, raft)| {
            let config = Config {
                me: member(me),
                lease: Duration::from_millis(200),
                drift: 200,
                life: 1,
            };
            let copies_min = 2;
            let chain = Node::found(config, copies_min, view.clone(), now);
            Host {
                raft,
                view: view.clone(),
                chain,
                text: String::new(),
            }
        };
        let mut world = World {
            hosts: [founder, second, third]
                .into_iter()
                .enumerate()
                .map(host)
                .collect(),
            network: Vec::new(),
            cut_off: None,
            now,
        };
        let learn = newcomers.map(raft_core::Change::AddLearner);
        let promote = newcomers.map(|it| raft_core::Change::Promote(it.node));
        for changes in [learn, promote] {
            world.run(|hosts, now| hosts[0].raft.change(now, &changes).is_ok())?;
        }
        let votes = |it: &Host| it.raft.is_voter() && !it.raft.is_joint();
        world.run(|hosts, _| hosts.iter().all(votes))?;
        Ok(world)
    }

    /// Lets time pass until `is_done`.
    fn run(&mut self, mut is_done: impl FnMut(&mut [Host], Instant) -> bool) -> Done {
        for _ in 0..STEPS_MAX {
            if is_done(&mut self.hosts, self.now) {
                return Ok(());
            }
            self.now = self.now.saturating_add(Duration::from_millis(1));
            for (from, to, packet) in std::mem::take(&mut self.network) {
                if (self.cut_off == Some(from)) == (self.cut_off == Some(to)) {
                    self.hosts[to].receive(self.now, from, packet)?;
                }
            }
            for (me, host) in self.hosts.iter_mut().enumerate() {
                host.step_raft(self.now, me, &mut self.network)?;
                host.step_chain(self.now, me, &mut self.network);
            }
        }
        Err("the hosts did not get there in time".into())
    }

    /// For each host: the chain as it sees it, and what it answers to a read.
    fn report(&self, title: &str) -> String {
        let mut report = format!("{:>5} ms  {title}\n", self.now.as_micros() / 1_000);
        for (me, host) in self.hosts.iter().enumerate() {
            let chain = host.view.members().iter().map(Member::to_string);
            let chain = chain.collect::<Vec<_>>().join(">");
            let answer = match host.chain.read(self.now, |_| true) {
                Ok(index) if index <= host.text.len() as u64 => format!("reads {:?}", host.text),
                Ok(_) => "reads when the next command is committed".into(),
                Err(why) => format!("refuses to read ({why:?})"),
            };
            report += &format!("          host {me} in {chain:<5}  {answer}\n");
        }
        report
    }
}

pub(crate) fn run() -> Done<[String; 3]> {
    let mut world = World::new()?;
    let reads = |it: &Host, now, text| it.text == text && it.chain.read(now, |_| true).is_ok();

    world.hosts[0].chain.propose('a')?;
    world.run(|hosts, now| hosts.iter().all(|it| reads(it, now, "a")))?;
    let whole = world.report("the head, host 0, has written a");

    world.cut_off = Some(0);
    world.hosts[0].chain.propose('x')?;
    world.run(|hosts, _| hosts[1].chain.propose('b').is_ok())?;
    world.run(|hosts, now| hosts[1..].iter().all(|it| reads(it, now, "ab")))?;
    let cut = world.report("host 0 is cut off and has taken x; host 1 has written b");

    world.cut_off = None;
    world.run(|hosts, now| hosts.iter().all(|it| reads(it, now, "ab")))?;
    Ok([
        whole,
        cut,
        world.report("host 0 is back as the tail, without x"),
    ])
}

fn main() -> Done {
    print!("{}", run()?.concat());
    Ok(())
}
