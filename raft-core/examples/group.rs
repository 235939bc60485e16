//! Three nodes elect a leader, commit a command, lose the leader, elect another one, and read back
//! what was committed.
//!
//! Run it with `cargo run --example group`. Everything is in one process: the network is a list of
//! frames, each disk is a list of records, and each step takes a millisecond.

use std::assert_matches;
use std::error::Error;

use raft_core::clocks::{Duration, Instant};
use raft_core::error::FrameError;
use raft_core::quorum::NodeId;
use raft_core::{Change, Committed, Config, RECORD_HEADER_BYTES_MAX, Raft, ReadOutcome, Ready};

type Done<T = ()> = Result<T, Box<dyn Error>>;

const FRAME_BYTES_MAX: usize = 1_500;
/// Ten simulated seconds, which is more than any step of this example needs.
const STEPS_MAX: u32 = 10_000;
/// The log of this short run fits in its window.
const NO_SNAPSHOTS: &str = "this example makes no snapshots";

struct Frame {
    from: NodeId,
    to: NodeId,
    bytes: Vec<u8>,
}

struct Node {
    raft: Raft<Vec<u8>, 3>,
    journal: Vec<Vec<u8>>,
    /// The state machine: the list of applied commands.
    state: Vec<String>,
    /// The outcome of the last read.
    outcome: Option<ReadOutcome>,
}

impl Node {
    fn new(raft: Raft<Vec<u8>, 3>) -> Self {
        Node {
            raft,
            journal: Vec::new(),
            state: Vec::new(),
            outcome: None,
        }
    }

    fn step(&mut self, now: Instant, network: &mut Vec<Frame>) -> Done {
        self.raft.handle_timeout(now)?;
        if let Some(write) = self.raft.poll_persist() {
            let mut header = [0; RECORD_HEADER_BYTES_MAX];
            self.journal.push(write.record(&mut header).concat());
            let ticket = write.into_ticket();
            self.raft.handle_persisted(now, ticket)?;
        }
        let from = self.raft.identity().node;
        let mut buffer = [0; FRAME_BYTES_MAX];
        while let Some(draft) = self.raft.poll_draft(now, Ready::All, &mut buffer)? {
            let frame = draft.fill(0, &[]).ok_or(NO_SNAPSHOTS)?;
            let (to, bytes) = (frame.to, frame.bytes.to_vec());
            network.push(Frame { from, to, bytes });
        }
        while let Some(committed) = self.raft.poll_committed() {
            match committed {
                Committed::Command(entry) => {
                    let command = String::from_utf8(entry.payload.to_vec())?;
                    self.state.push(command);
                }
                Committed::Snapshot(_) => return Err(NO_SNAPSHOTS.into()),
            }
        }
        while let Some(outcome) = self.raft.poll_read() {
            self.outcome = Some(outcome);
        }
        Ok(())
    }
}

struct Group {
    nodes: Vec<Node>,
    network: Vec<Frame>,
    now: Instant,
}

impl Group {
    /// Lets time pass until `is_done`.
    fn run(&mut self, is_done: impl Fn(&[Node]) -> bool) -> Done {
        for _ in 0..STEPS_MAX {
            if is_done(&self.nodes) {
                return Ok(());
            }
            self.now = self.now.saturating_add(Duration::from_millis(1));
            for frame in std::mem::take(&mut self.network) {
                let mut nodes = self.nodes.iter_mut();
                let Some(node) = nodes.find(|node| node.raft.identity().node == frame.to) else {
                    continue; // It is gone, and the frame is lost.
                };
                match node.raft.handle_frame(self.now, frame.from, &frame.bytes) {
                    Ok(None) | Err(FrameError::Malformed(_)) => {}
                    Ok(Some(_chunk)) => return Err(NO_SNAPSHOTS.into()),
                    Err(FrameError::Faulted(fault)) => return Err(fault.into()),
                }
            }
            for node in &mut self.nodes {
                node.step(self.now, &mut self.network)?;
            }
        }
        Err("the group did not get there in time".into())
    }

    /// Waits for a leader, and returns it with the current time.
    fn leader(&mut self) -> Done<(&mut Node, Instant)> {
        self.run(|nodes| nodes.iter().any(|node| node.raft.is_established()))?;
        let mut nodes = self.nodes.iter_mut();
        let leader = nodes.find(|node| node.raft.is_established());
        Ok((leader.ok_or("no leader")?, self.now))
    }

    /// Proposes a command, and waits until all nodes have applied it.
    fn commit(&mut self, command: &str) -> Done {
        self.leader()?.0.raft.propose(command.as_bytes())?;
        let has_it = |node: &Node| node.state.iter().any(|applied| applied == command);
        self.run(|nodes| nodes.iter().all(has_it))
    }
}

fn main() -> Done {
    let now = Instant::ZERO;
    let config = |id| {
        let config = Config::builder(NodeId::new(id));
        config.frame_bytes_max(FRAME_BYTES_MAX).build()
    };
    let window = || vec![0; 4_096];
    // 11, 12 and 13 are seeds. Real ones come from an entropy source, and differ at every start.
    let first_node = Raft::found(config(1)?, window(), 11, now)?;
    let second = Raft::join(config(2)?, first_node.group(), window(), 12, now)?;
    let third = Raft::join(config(3)?, first_node.group(), window(), 13, now)?;
    let newcomers = [second.identity(), third.identity()];
    let mut group = Group {
        nodes: [first_node, second, third].map(Node::new).into(),
        network: Vec::new(),
        now,
    };

    // Add the new nodes as learners, and promote them once they have caught up.
    let (leader, now) = group.leader()?;
    leader
        .raft
        .change(now, &newcomers.map(Change::AddLearner))?;
    group.commit("one")?;
    group.run(|nodes| {
        let leader = nodes.iter().find(|node| node.raft.is_leader());
        let has_all = |raft: &Raft<_, 3>, id| raft.matched(id) == Some(raft.last().index);
        leader.is_some_and(|it| newcomers.iter().all(|new| has_all(&it.raft, new.node)))
    })?;
    let promote = newcomers.map(|newcomer| Change::Promote(newcomer.node));
    let (leader, now) = group.leader()?;
    leader.raft.change(now, &promote)?;
    group.run(|nodes| {
        nodes
            .iter()
            .all(|node| node.raft.is_voter() && !node.raft.is_joint())
    })?;

    // Switch off the leader. The other two elect a new one.
    group.nodes.retain(|node| !node.raft.is_leader());
    group.commit("two")?;

    // A read on the follower sees everything that was committed before.
    let now = group.now;
    let follower = group.nodes.iter_mut().find(|node| !node.raft.is_leader());
    let _ticket = follower.ok_or("no follower")?.raft.read(now)?;
    group.run(|nodes| nodes.iter().any(|node| node.outcome.is_some()))?;
    let reader = group.nodes.iter().find(|node| node.outcome.is_some());
    let reader = reader.ok_or("no reader")?;
    assert_matches!(reader.outcome, Some(ReadOutcome::Ready { .. }));
    assert_eq!(reader.state, ["one", "two"]);
    println!("{} holds {:?}", reader.raft.identity().node, reader.state);
    Ok(())
}
