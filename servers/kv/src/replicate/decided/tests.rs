//! Three engines on one thread, whose frames the test carries.

use std::rc::Rc;
use std::time::Duration;
use std::{fs, thread};

use resp::decode::{Decoder, Limits};
use tempfile::TempDir;
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;
use crate::base::protocol::Protocol;
use crate::base::version::Version;
use crate::io::settings::{Changes, Settings, Timing};
use crate::io::storage::{Done, NewDirectory};
use crate::replicate::founding::Founding;
use crate::replicate::replica::{Replica, Taken};
use crate::replicate::setup::{self, SMALL_WINDOW_BYTES};
use crate::replicate::{health, paxos};
use crate::state::answer::Reply;
use crate::state::command::{self, Command};

const PROTOCOLS: [Protocol; 2] = [Protocol::Raft, Protocol::Paxos];
/// With this window, no test writes enough for a snapshot.
const LARGE_WINDOW_BYTES: usize = 4 << 20;

type Running = (Box<dyn Replica>, UnboundedReceiver<Done>);

struct Group {
    root: TempDir,
    window_bytes: usize,
    nodes: BTreeMap<u64, Running>,
    loses_histories: bool,
    /// The nodes that have stopped with an error, as they were then.
    stopped: BTreeMap<u64, Box<dyn Replica>>,
}

fn value(engine: &dyn Replica) -> &[u8] {
    let store = engine.store();
    store.value(b"key", store.clock()).unwrap_or_default()
}

impl Group {
    fn new(protocol: Protocol, window_bytes: usize) -> Self {
        let mut group = Self {
            root: tempfile::tempdir().unwrap(),
            window_bytes,
            nodes: BTreeMap::new(),
            loses_histories: false,
            stopped: BTreeMap::new(),
        };
        let addresses = |id| format!("127.0.0.1:{id} 127.0.0.2:{id}");
        let settings = |id| Settings::decode(format!("{id} {}", addresses(id)).as_bytes());
        setup::init(&group.path(1), &settings(1).unwrap().0, protocol).unwrap();
        group.start(1);
        for id in [2, 3] {
            let directory = NewDirectory::open(&group.path(id)).unwrap();
            let (settings, _) = settings(id).unwrap();
            let group_id = group.node(1).group();
            let incarnation = match protocol {
                Protocol::Raft => setup::join_raft(&directory, &settings, group_id),
                Protocol::Paxos => paxos::setup::join(&directory, &settings, group_id, id),
            };
            drop(directory);
            group.start(id);
            group.request(&format!(
                "RAFT.NODE ADD {id} {} {}",
                incarnation.unwrap(),
                addresses(id)
            ));
            group.run_until(|group| group.node(id).raft_facts().is_voter);
        }
        group.write("first");
        group
    }

    fn path(&self, id: u64) -> std::path::PathBuf {
        self.root.path().join(id.to_string())
    }

    fn node(&self, id: u64) -> &dyn Replica {
        &*self.nodes[&id].0
    }

    fn open(&self, id: u64) -> anyhow::Result<Running> {
        let located = setup::locate(&self.path(id), &Changes::default())?;
        let restored = located.open(self.window_bytes, Timing::DEFAULT)?;
        restored.start(self.window_bytes)
    }

    fn start(&mut self, id: u64) {
        let (mut engine, reports) = self.open(id).unwrap();
        let connect = |engine: &mut dyn Replica, peer| {
            engine.links().add(NodeId::new(peer));
            let link = engine.links().find(NodeId::new(peer)).unwrap();
            link.reads_frames.set(raft_core::wire::VERSION_MAX);
            link.connect(Version::LATEST);
        };
        for (peer, (other, _)) in &mut self.nodes {
            connect(&mut *engine, *peer);
            connect(&mut **other, id);
        }
        self.nodes.insert(id, (engine, reports));
    }

    fn disconnect(&mut self, id: u64) -> Box<dyn Replica> {
        let (engine, _) = self.nodes.remove(&id).unwrap();
        for (other, _) in self.nodes.values_mut() {
            other.links().find(NodeId::new(id)).unwrap().disconnect();
        }
        engine
    }

    fn stop(&mut self, id: u64) {
        let is_saving = |group: &Self| group.node(id).common().disk.log.is_writing();
        self.run_until(|group| !is_saving(group) && !group.node(id).is_loading());
        self.disconnect(id).into_storage().close();
        // The thread that has saved a snapshot may still hold the lock.
        self.run_until(|group| node_io::Folder::open(group.path(id)).is_ok());
    }

    /// Gives a node its frames, and lets it take a turn that ends with its journal write.
    fn turn(&mut self, id: u64) -> anyhow::Result<()> {
        let inbox = self.nodes.iter().filter_map(|(peer, (other, _))| {
            let link = other.common().peers.links.find(NodeId::new(id))?;
            Some((
                NodeId::new(*peer),
                [link.urgent.take(), link.queued.take()].concat(),
            ))
        });
        let inbox = Vec::from_iter(inbox);
        let (engine, reports) = self.nodes.get_mut(&id).unwrap();
        for (from, frames) in inbox {
            for frame in node_io::peer::frames(&frames) {
                let is_lost = self.loses_histories && frame.starts_with(&PREFIX);
                if !is_lost
                    && !engine.common_mut().receive_history(from, frame)?
                    && !health::receive_report(&**engine, from, frame)
                {
                    engine.links().find(from).unwrap().note_received();
                    engine.receive(from, frame)?;
                }
            }
        }

        engine.common_mut().watch.age(Duration::from_millis(10));
        engine.pump()?;
        health::tick(&**engine);
        while engine.common().disk.storing.is_some() || !reports.is_empty() {
            engine.report(reports.blocking_recv().unwrap())?;
        }
        Ok(())
    }

    #[track_caller]
    fn run_until(&mut self, mut is_done: impl FnMut(&Self) -> bool) {
        for _ in 0..20_000 {
            if is_done(self) {
                return;
            }
            for id in Vec::from_iter(self.nodes.keys().copied()) {
                if self.turn(id).is_err() {
                    let engine = self.disconnect(id);
                    self.stopped.insert(id, engine);
                }
            }
            // Snapshots are saved on other threads, and are offered by the real clock.
            thread::sleep(Duration::from_millis(1));
        }
        panic!("the group is stuck; stopped: {:?}", self.stopped.keys());
    }

    /// Submits a command, once a leader takes it.
    fn request(&mut self, words: &str) {
        let mut bytes = Vec::new();
        let args = Vec::from_iter(words.split(' ').map(str::as_bytes));
        resp::encode::request(&mut bytes, args.into_iter());
        let mut decoder = Decoder::new(Limits::TRUSTED);
        let command = command::parse(decoder.decode(&bytes).unwrap().unwrap().args).unwrap();
        let is_ready = |engine: &dyn Replica| engine.leads() && !engine.is_taking_over();
        loop {
            self.run_until(|group| group.nodes.values().any(|(engine, _)| is_ready(&**engine)));
            let mut engines = self.nodes.values_mut().map(|(engine, _)| engine);
            let leader = engines.find(|engine| is_ready(&***engine)).unwrap();
            let (outbox, protocol) = (Rc::default(), resp::Protocol::Resp2);
            match &command {
                Command::Raft(change) => return leader.operate(change, &outbox, protocol),
                Command::Write(write) => {
                    match leader.write(write, Reply::Outcome, &outbox, protocol) {
                        Taken::Yes => return,
                        Taken::NoRoom => self.run(1),
                    }
                }
                _ => unreachable!("{words}"),
            }
        }
    }

    fn run(&mut self, rounds: usize) {
        let mut left = 0..rounds;
        self.run_until(|_| left.next().is_none());
    }

    /// Sets the key, and waits until all running nodes have applied that.
    fn write(&mut self, text: &str) {
        self.request(&format!("SET key {text}"));
        let has_it = |(engine, _): &Running| value(&**engine) == text.as_bytes();
        self.run_until(|group| group.nodes.values().all(has_it));
    }

    fn write_many(&mut self, text: &str, count: usize) {
        (0..count).for_each(|number| self.write(&format!("{text}{number}")));
    }

    fn await_snapshots_beyond(&mut self, index: u64) {
        let has_it =
            |(engine, _): &Running| engine.common().disk.log.latest().last.index.value() > index;
        self.run_until(|group| group.nodes.values().all(has_it));
    }

    /// Restarts nodes, which then have only the histories that they have stored.
    fn restart(&mut self, ids: [u64; 2]) {
        ids.into_iter().for_each(|id| self.stop(id));
        ids.into_iter().for_each(|id| self.start(id));
        self.write("restarted");
    }
}

/// Node 1 has ten writes that node 2 forgets and node 3 never gets. Then those two write on.
fn check_contradiction(window_bytes: usize, later_writes: usize) {
    for protocol in PROTOCOLS {
        let mut group = Group::new(protocol, window_bytes);
        let copy = group.path(9);
        group.stop(2);
        fs::create_dir(&copy).unwrap();
        for file in fs::read_dir(group.path(2)).unwrap().flatten() {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
        group.start(2);
        if !group.node(1).leads() {
            group.request("RAFT.TRANSFER_LEADER 1");
            group.run_until(|group| group.node(1).leads());
        }
        group.write("shared");
        group.stop(3);
        group.write_many("kept", 10);
        let log_end = group.node(1).raft_facts().last;
        group.stop(1);
        group.stop(2);
        fs::remove_dir_all(group.path(2)).unwrap();
        fs::rename(copy, group.path(2)).unwrap();
        group.start(2);
        group.start(3);
        group.write_many("later", later_writes);
        if window_bytes == SMALL_WINDOW_BYTES {
            group.await_snapshots_beyond(log_end);
        }
        group.restart([2, 3]);

        // Node 1 must take nothing even while it cannot compare.
        group.loses_histories = true;
        group.start(1);
        group.run(250);
        group.loses_histories = false;
        group.run_until(|group| !group.stopped.is_empty() || value(group.node(1)) == b"restarted");

        let engine = group.stopped.remove(&1).expect("node 1 stops");
        assert!(value(&*engine).starts_with(b"kept"), "{protocol:?}");
        assert_eq!(engine.raft_facts().last, log_end, "{protocol:?}");
        engine.into_storage().close();
        let refusal = group.open(1).unwrap_err().to_string();
        assert!(refusal.contains("keep this directory"), "{refusal}");
        group.write("last");
        assert_eq!(group.nodes.len(), 2);
    }
}

#[test]
fn a_contradicted_member_installs_no_snapshot_beyond_its_log() {
    check_contradiction(SMALL_WINDOW_BYTES, 30);
}

#[test]
fn a_contradicted_member_takes_nothing_from_a_longer_log() {
    check_contradiction(LARGE_WINDOW_BYTES, 15);
}

#[test]
fn a_contradicted_member_stops_for_a_shorter_log() {
    check_contradiction(LARGE_WINDOW_BYTES, 2);
}

fn lag_and_install(protocol: Protocol) -> Group {
    let mut group = Group::new(protocol, SMALL_WINDOW_BYTES);
    let log_end = group.node(3).raft_facts().last;
    group.stop(3);
    group.restart([1, 2]);
    group.write_many("missed", 25);
    group.await_snapshots_beyond(log_end);
    group.restart([1, 2]);
    group.start(3);
    group.write("last");
    assert!(group.node(3).metrics().snapshots_installed.get() > 0);
    assert!(group.stopped.is_empty());
    group
}

#[test]
fn a_member_that_only_lags_installs_a_snapshot_and_keeps_its_history() {
    for protocol in PROTOCOLS {
        let mut group = lag_and_install(protocol);
        group.restart([2, 3]);
        let runs = |id| &group.node(id).common().decided.runs;
        assert_eq!(runs(3), runs(1), "{protocol:?}");
    }
}

#[test]
fn the_first_difference_decides_and_a_gap_is_none() {
    let runs = |terms: &[u64]| {
        let mut decided = Decided::default();
        let known = (1..).zip(terms).filter(|(_, term)| **term > 0);
        known.for_each(|(index, term)| decided.push(Run::single(index, *term)));
        decided.runs
    };
    let own = runs(&[1, 1, 5]);
    assert!(compare(&own, &runs(&[1, 0, 5, 6])).is_eq());
    assert!(compare(&own, &runs(&[1, 2, 2])).is_lt());
    assert!(compare(&runs(&[1, 2, 2]), &own).is_gt());

    let mut bytes = Vec::new();
    runs(&[7, 7]).put(&mut bytes);
    assert_eq!(bytes, [1, 1, 2, 7].map(u64::to_le_bytes).concat());
}

#[test]
fn a_history_of_a_newer_release_is_refused() {
    let directory = TempDir::new().unwrap();
    let settings = Settings {
        id: 1,
        listen: "127.0.0.1:1".parse().unwrap(),
        peer_listen: "127.0.0.1:2".parse().unwrap(),
        announce: None,
        peer_announce: None,
        is_moved: false,
    };
    setup::init(directory.path(), &settings, Protocol::Paxos).unwrap();
    fs::write(directory.path().join(DECIDED), "node-io decided 2\n").unwrap();

    let located = setup::locate(directory.path(), &Changes::default()).unwrap();
    let found = located.open(SMALL_WINDOW_BYTES, Timing::DEFAULT).unwrap();
    let refusal = Common::start(found.stored, settings, SMALL_WINDOW_BYTES);
    let refusal = refusal.unwrap_err().to_string();
    assert!(
        refusal.contains("decided has format version 2"),
        "{refusal}"
    );
}

#[test]
fn the_last_fields_of_a_health_report_keep_their_bytes() {
    let mut group = Group::new(Protocol::Raft, LARGE_WINDOW_BYTES);
    let is_settled = |(engine, _): &Running| {
        let verdicts = engine.common().health.monitor.group();
        verdicts.voters() == [1, 2, 3].map(|id| (NodeId::new(id), true))
    };
    let pair = |group: &Group| {
        (1..=3).find_map(|id| {
            let leader = group.node(id).other_leader()?;
            group.node(leader.value()).leads().then_some((leader, id))
        })
    };
    group.run_until(|group| group.nodes.values().all(is_settled) && pair(group).is_some());
    let (leader, follower) = pair(&group).unwrap();

    let sound = b"\x03\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0";
    let restoring = Founding::Restoring {
        backup: 7,
        members: vec![1, 2, 3],
    };
    for (founding, clients_max, phase, is_full) in [
        (restoring, 0, 0, 1),
        (Founding::New, 9, 1, 0),
        (Founding::Over, 0, 2, 1),
    ] {
        let (sender, _) = group.nodes.get_mut(&leader.value()).unwrap();
        sender.common_mut().founding = founding;
        sender.common().health.monitor.limit_clients(clients_max);
        let link = sender
            .common()
            .peers
            .links
            .find(NodeId::new(follower))
            .unwrap();
        link.urgent.borrow_mut().clear();
        link.queued.borrow_mut().clear();
        health::tick(&**sender);
        let sent = [link.urgent.take(), link.queued.take()].concat();
        let is_report = |frame: &&[u8]| frame.starts_with(b"\xff\xff\xff\xff");
        let report = node_io::peer::frames(&sent).find(is_report).unwrap();
        // The fields of release 4 take 49 bytes with three members and no other shard.
        let fixture: [&[u8]; 3] = [&[phase], sound, &[is_full]];
        assert_eq!(report[49..], fixture.concat());

        let (receiver, _) = group.nodes.get_mut(&follower).unwrap();
        receiver.common_mut().health.monitor = health::Monitor::default();
        assert!(health::receive_report(&**receiver, leader, report));
        assert_eq!(receiver.common().health.monitor.furthest_phase(), phase);
        assert_eq!(
            receiver.common().health.monitor.is_leader_full(),
            is_full == 1
        );
    }
}
