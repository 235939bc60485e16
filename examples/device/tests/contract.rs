//! Conformance tests for the device driver, with a power cut in every flash operation.

#[macro_use]
extern crate test_tiers;

use std::collections::VecDeque;

use clocks::{Duration, Instant};
use device::{Failure, Node, Origin, Output, State};
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{Change, Config, ConfigBuilder, Entry, EntryId, GroupId, Identity};
use simulator::contract::{
    Application, Begin, FRAME_BYTES_MAX, Flash, Input, MEMBERS_MAX, Medium, Options, Refusal, Rig,
    WINDOW_BYTES, examine,
};

const SNAPSHOT_BYTES: usize = 600;
const PAGE: usize = 4096;

#[derive(Default)]
struct Digest(Application);

impl State for Digest {
    fn apply(&mut self, command: &Entry<'_>) {
        self.0.apply(command.id.index, command.payload);
    }

    fn save(&self, last: EntryId, snapshot: &mut [u8]) -> usize {
        let bytes = self.0.snapshot(last.index);
        snapshot[..bytes.len()].copy_from_slice(&bytes);
        bytes.len()
    }

    fn load(snapshot: &[u8]) -> Option<Self> {
        Application::load(snapshot).map(Digest)
    }
}

type Device = Node<Vec<u8>, Flash<4, PAGE>, Digest, MEMBERS_MAX, SNAPSHOT_BYTES>;

fn settings(id: NodeId) -> ConfigBuilder {
    Config::builder(id)
        .election_timeout(Duration::from_millis(100), Duration::from_millis(200))
        .heartbeat_interval(Duration::from_millis(20))
        .persist_timeout(Duration::from_millis(1000))
        .frame_bytes_max(FRAME_BYTES_MAX)
}

struct Board {
    flash: Flash<4, PAGE>,
    id: NodeId,
    name: Option<(GroupId, Identity)>,
    node: Option<Device>,
    sent: VecDeque<(NodeId, Vec<u8>)>,
    application: Application,
}

impl Board {
    fn start(&mut self, origin: Origin, seed: u64, now: Instant) -> Result<(), Refusal> {
        self.node = None;
        self.sent.clear();
        let settings = settings(self.id);
        let memory = [vec![0; WINDOW_BYTES], vec![0; WINDOW_BYTES + 1024]];
        let node = Device::start(settings, origin, self.flash.clone(), memory, seed, now);
        let mut node = node.map_err(|failure| match failure {
            Failure::Restore(RestoreError::NoBeginning) => Refusal::Empty,
            Failure::Journal(flashlog::Error::Flash(_)) => Refusal::Unusable(failure.to_string()),
            _ => Refusal::Damaged(failure.to_string()),
        })?;
        self.name = Some((node.raft().group(), node.raft().identity()));
        self.node = Some(node);
        self.serve(now);
        Ok(())
    }

    fn serve(&mut self, now: Instant) {
        let (Some(node), sent) = (&mut self.node, &mut self.sent) else {
            return;
        };
        let served = node.serve(now, &mut |output| {
            if let Output::Frame { to, bytes } = output {
                sent.push_back((to, bytes.to_vec()));
            }
        });
        self.application = node.state().0;
        if served.is_err() {
            self.node = None;
        }
    }
}

impl Rig for Board {
    fn begin(&mut self, begin: Begin, now: Instant) -> Result<(), Refusal> {
        self.flash.wipe();
        self.id = begin.node;
        let origin = begin.group.map_or(Origin::Found, Origin::Join);
        self.start(origin, begin.seed, now)
    }

    fn restart(&mut self, seed: u64, now: Instant) -> Result<(), Refusal> {
        self.start(Origin::Before, seed, now)
    }

    fn handle(&mut self, input: Input<'_>, now: Instant) {
        let Some(node) = &mut self.node else { return };
        // Errors can be ignored: a rejected input has no effect, and a stopped node reports it on
        // the next `serve`.
        match input {
            Input::Frame(from, frame) => drop(node.handle_frame(now, from, frame)),
            Input::Time => drop(node.handle_timeout(now)),
            Input::Propose(payload) => _ = node.raft().propose(payload),
            Input::Admit(names) => {
                let changes: Vec<_> = names.iter().copied().map(Change::AddVoter).collect();
                _ = node.raft().force_change(&changes);
            }
            Input::Compact => _ = node.compact(),
        }
        self.serve(now);
    }

    fn take_sent(&mut self) -> Option<(NodeId, Vec<u8>)> {
        self.sent.pop_front()
    }

    fn is_up(&self) -> bool {
        self.node.is_some()
    }

    fn identity(&self) -> Option<(GroupId, Identity)> {
        self.name
    }

    fn deadline(&self) -> Option<Instant> {
        self.node.as_ref().and_then(Node::poll_timeout)
    }

    fn application(&self) -> Application {
        self.application
    }

    fn medium(&mut self) -> &mut dyn Medium {
        &mut self.flash
    }
}

#[slow]
#[test]
fn nothing_promised_is_forgotten_whenever_power_fails() {
    let mut board = Board {
        flash: Flash::new(48 * 1024 / PAGE),
        id: NodeId::new(0),
        name: None,
        node: None,
        sent: VecDeque::new(),
        application: Application::default(),
    };
    let options = Options {
        histories: 1,
        first: 1,
        exact_bytes_max: 8,
        stride: 3,
        fates_max: 12,
        decays_max: 100,
        seconds: None,
    };
    match examine(&mut board, &options) {
        Ok(report) => println!("{report:?}"),
        Err(breach) => panic!("{breach}"),
    }
}

/// Short commands fill the journal before the window, because each record has a header and a checksum.
#[test]
fn a_full_journal_is_rewritten() {
    let flash = Flash::<4, PAGE>::new(3);
    let start = |origin, now| {
        let memory = [vec![0; 16 << 10], vec![0; PAGE]];
        let settings = settings(NodeId::new(1));
        Device::start(settings, origin, flash.clone(), memory, 7, now).expect("a good flash")
    };
    let mut node = start(Origin::Found, Instant::ZERO);
    let mut now = Instant::ZERO;
    while !node.raft().is_established() {
        node.serve(now, &mut |_| {}).expect("room");
        now = node.poll_timeout().expect("an election");
        node.handle_timeout(now).expect("it runs");
    }
    let (mut applied, before) = (0, flash.erases().iter().sum::<u32>());
    while applied < 200 {
        node.raft().propose(b"x").expect("it leads");
        let serve = node.serve(now, &mut |output| {
            applied += usize::from(matches!(output, Output::Applied { .. }));
        });
        serve.expect("room");
    }
    assert!(flash.erases().iter().sum::<u32>() > before, "it began anew");
    let digest = node.state().0;
    drop(node);
    let mut node = start(Origin::Before, now);
    while node.state().0 != digest {
        now = node.poll_timeout().expect("an election");
        node.handle_timeout(now).expect("it runs");
        node.serve(now, &mut |_| {}).expect("room");
    }
}

#[test]
fn a_node_that_lost_its_flash_does_not_start() {
    let memory = [vec![0; 3 << 10], vec![0; PAGE]];
    let (settings, flash) = (settings(NodeId::new(1)), Flash::new(3));
    let started = Device::start(settings, Origin::Before, flash, memory, 7, Instant::ZERO);
    let lost = Failure::Restore(RestoreError::NoBeginning);
    assert_eq!(started.err(), Some(lost));
}
