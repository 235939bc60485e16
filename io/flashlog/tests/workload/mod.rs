//! A workload: the writes of one member of a Raft group of three. It mostly leads, and is sometimes
//! partitioned with unreplicated commands, which it then has to discard.
//!
//! The loop is written by hand, because the disk and the state that `raft-driver` needs would take more lines than the loop.

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{Change, Config, EntryId, RECORD_HEADER_BYTES_MAX, Raft, Ready};

const WINDOW_BYTES: usize = 4096;
const COMMAND: [u8; 16] = [7; 16];
/// A snapshot of the size that a small device has.
const SNAPSHOT: [u8; 200] = [5; 200];
/// The number of commands between two partitions of the leader.
const PARTITION_INTERVAL: usize = 500;

/// One write to storage.
pub(crate) enum Step {
    Append(Vec<u8>),
    /// A rewrite, which replaces all earlier records.
    Rewrite {
        snapshot: Vec<u8>,
        record: Vec<u8>,
    },
}

struct Group {
    nodes: Vec<Raft<Vec<u8>, 3>>,
    now: Instant,
    is_cut_off: bool,
    /// What the first node stores.
    steps: Vec<Step>,
}

/// The writes of a node until this many commands are committed.
pub(crate) fn generate(commands: usize) -> Vec<Step> {
    let found = Raft::found(config(1), vec![0; WINDOW_BYTES], 1, Instant::ZERO);
    let founder = found.expect("the window is long enough");
    let join = |id| {
        let (config, window) = (config(id), vec![0; WINDOW_BYTES]);
        Raft::join(config, founder.group(), window, id, Instant::ZERO).expect("as long")
    };
    let nodes = vec![join(2), join(3)];
    let mut group = Group {
        nodes: [vec![founder], nodes].concat(),
        now: Instant::ZERO,
        is_cut_off: false,
        steps: Vec::new(),
    };
    group.run_until(|group| group.nodes[0].is_established());
    let others = [1, 2].map(|node: usize| Change::AddVoter(group.nodes[node].identity()));
    group.nodes[0].force_change(&others).expect("it leads");
    group.run_until(|group| {
        group
            .nodes
            .iter()
            .all(|node| node.is_voter() && !node.is_joint())
    });
    for command in 1..=commands {
        if command % PARTITION_INTERVAL == 0 {
            group.lose_commands();
        }
        group.propose();
    }
    group.steps
}

/// Summarises the lengths of the records.
pub(crate) fn describe(steps: &[Step]) -> String {
    let len = |step: &Step| match step {
        Step::Append(record) | Step::Rewrite { record, .. } => record.len(),
    };
    let lens: Vec<usize> = steps.iter().map(len).collect();
    let rewrites = steps
        .iter()
        .filter(|step| matches!(step, Step::Rewrite { .. }));
    format!(
        "{} records of {} to {} bytes, {} in all; {} begin anew",
        lens.len(),
        lens.iter().min().expect("there are some"),
        lens.iter().max().expect("there are some"),
        lens.iter().sum::<usize>(),
        rewrites.count()
    )
}

impl Group {
    fn leader(&self) -> Option<usize> {
        let leads = |(place, node): (usize, &Raft<_, 3>)| {
            (node.is_established() && !(self.is_cut_off && place == 0)).then_some(place)
        };
        self.nodes.iter().enumerate().find_map(leads)
    }

    fn propose(&mut self) -> EntryId {
        self.run_until(|group| group.leader().is_some());
        let leader = self.leader().expect("there is one");
        let id = self.nodes[leader].propose(&COMMAND).expect("there is room");
        self.run_until(|group| group.nodes[leader].commit() >= id.index);
        id
    }

    /// The first node leads, accepts commands that it cannot replicate, and has them overwritten by
    /// the next leader.
    fn lose_commands(&mut self) {
        let me = self.nodes[0].identity().node;
        if let Some(leader) = self.leader().filter(|leader| *leader != 0) {
            self.nodes[leader].transfer(self.now, me).expect("it leads");
        }
        self.run_until(|group| group.leader() == Some(0));
        self.is_cut_off = true;
        for _ in 0..3 {
            self.nodes[0]
                .propose(&COMMAND)
                .expect("it thinks that it leads");
            self.serve(0);
        }
        let id = self.propose();
        self.is_cut_off = false;
        self.run_until(|group| group.nodes[0].commit() >= id.index);
    }

    fn run_until(&mut self, is_so: impl Fn(&Group) -> bool) {
        for _ in 0..100_000 {
            if is_so(self) {
                return;
            }
            let mut is_idle = true;
            for node in 0..self.nodes.len() {
                is_idle &= !self.serve(node);
            }
            if is_idle {
                let deadline = self.nodes.iter().filter_map(Raft::poll_timeout).min();
                self.now = self.now.max(deadline.expect("somebody waits"));
                for node in &mut self.nodes {
                    node.handle_timeout(self.now).expect("it works");
                }
            }
        }
        panic!("it never comes to that");
    }

    /// Does a node's pending work, and returns whether there was any.
    fn serve(&mut self, place: usize) -> bool {
        let (now, mut wanted) = (self.now, false);
        let node = &mut self.nodes[place];
        while let Some(write) = node.poll_persist() {
            let record = write.record(&mut [0; RECORD_HEADER_BYTES_MAX]).concat();
            if place == 0 {
                self.steps.push(if write.begins_anew() {
                    let snapshot = SNAPSHOT.to_vec();
                    Step::Rewrite { snapshot, record }
                } else {
                    Step::Append(record)
                });
            }
            let ticket = write.into_ticket();
            node.handle_persisted(now, ticket).expect("its own ticket");
            wanted = true;
        }
        let (from, mut frame) = (node.identity().node, [0; 512]);
        while let Some(draft) = self.nodes[place]
            .poll_draft(now, Ready::All, &mut frame)
            .expect("it fits")
        {
            let sent = draft.fill(0, &SNAPSHOT).expect("nobody is so far behind");
            wanted = true;
            let (to, bytes) = (sent.to, sent.bytes);
            let receiver = self
                .nodes
                .iter()
                .position(|node| node.identity().node == to);
            let receiver = receiver.expect("a member");
            if !self.is_cut_off || (place != 0 && receiver != 0) {
                let piece = self.nodes[receiver].handle_frame(now, from, bytes);
                assert_eq!(piece, Ok(None), "nobody is so far behind");
            }
        }
        let node = &mut self.nodes[place];
        while node.poll_committed().is_some() {}
        while node.poll_event().is_some() {}
        if node.log_bytes() > WINDOW_BYTES / 2 && node.delivered() > node.base().index {
            let size = SNAPSHOT.len() as u64;
            node.compact(node.delivered(), size, 0)
                .expect("it was delivered");
            wanted = true;
        }
        wanted
    }
}

fn config(id: u64) -> Config {
    Config::builder(NodeId::new(id))
        .election_timeout(Duration::from_millis(1_000), Duration::from_millis(2_000))
        .heartbeat_interval(Duration::from_millis(250))
        .frame_bytes_max(512)
        .build()
        .expect("the settings fit together")
}
