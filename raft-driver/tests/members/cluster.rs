//! A state machine whose calls a test can observe and stall, and a TCP cluster that runs it.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::mpsc::channel;
use std::{fs, io, iter, thread};

use raft_driver::server::Event;
use raft_driver::{Change, Entry, Machine, Member, NodeId, Outcome, Sink, Source, State, tcp};
use tempfile::{TempDir, tempdir};

use crate::common::addresses;
use crate::common::wait_for;

/// The length of a large command. The first snapshot is due after 112 of them.
pub(super) const LARGE_BYTES: usize = 64_000;

/// What a test adds to the calls of a [`Store`]. Members with different hooks work together.
pub(super) trait Hooks: Clone + Default + Send + 'static {
    fn apply(_key: u32) {}

    fn save() {}

    /// Returns whether the snapshot's format is supported.
    fn load() -> bool {
        true
    }
}

impl Hooks for () {}

/// A program that does not know the format of the snapshots.
#[derive(Clone, Default)]
pub(super) struct Refusing;

impl Hooks for Refusing {
    fn load() -> bool {
        false
    }
}

/// A command is a key of four bytes and a value. Its answer is the number of commands so far.
#[derive(Clone, Default)]
pub(super) struct Store<H = ()> {
    /// The keys of all commands, in order.
    pub(super) keys: Vec<u32>,
    values: BTreeMap<u32, Vec<u8>>,
    hooks: PhantomData<H>,
}

impl<H: Hooks> State for Store<H> {
    type Answer = usize;

    fn apply(&mut self, command: &Entry<'_>) -> usize {
        let (key, value) = command.payload.split_first_chunk().expect("a key");
        let key = u32::from_le_bytes(*key);
        H::apply(key);
        self.values.insert(key, value.to_vec());
        self.keys.push(key);
        self.keys.len()
    }

    fn save(&self, out: &mut Sink<'_>) {
        H::save();
        let lengths = self.values.iter().map(|(key, value)| (*key, value.len()));
        out.value(&(&self.keys, lengths.collect::<Vec<_>>()));
        self.values.values().for_each(|value| out.put(value));
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        H::load().then_some(())?;
        let (keys, lengths): (_, Vec<(u32, usize)>) = from.value()?;
        let mut store = Store {
            keys,
            ..Store::default()
        };
        for (key, len) in lengths {
            from.take(store.values.entry(key).or_insert(vec![0; len]))?;
        }
        Some(store)
    }
}

/// The addresses and directories of ten nodes, of which the first few are initial members.
pub(super) struct Cluster {
    pub(super) all: Vec<(u64, String)>,
    initial: usize,
    root: TempDir,
}

impl Cluster {
    pub(super) fn new(initial: usize) -> Self {
        Cluster {
            all: addresses(10),
            initial,
            root: tempdir().unwrap(),
        }
    }

    pub(super) fn path(&self, id: u64) -> PathBuf {
        self.root.path().join(id.to_string())
    }

    pub(super) fn try_start<H: Hooks>(&self, id: u64) -> io::Result<Member<Store<H>>> {
        let (seeds, address) = (&self.all[..self.initial], &self.all[id as usize - 1].1);
        match id as usize <= self.initial {
            true => tcp::start(id, seeds, self.path(id)),
            false => tcp::join(id, address, seeds, self.path(id)),
        }
    }

    pub(super) fn start<H: Hooks>(&self, id: u64) -> Member<Store<H>> {
        self.try_start(id).unwrap()
    }

    /// Starts the initial members, and waits until all vote.
    pub(super) fn start_all(&self) -> Vec<Member<Store>> {
        let members: Vec<_> = (1..=self.initial as u64).map(|id| self.start(id)).collect();
        members.iter().for_each(wait_for_vote);
        members
    }

    pub(super) fn snapshots(&self, id: u64) -> Vec<PathBuf> {
        let files = fs::read_dir(self.path(id)).unwrap().map(Result::unwrap);
        let named = files.filter(|it| it.file_name().to_string_lossy().starts_with("snapshot-"));
        named.map(|file| file.path()).collect()
    }
}

pub(super) fn command(key: u32, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    bytes[..4].copy_from_slice(&key.to_le_bytes());
    bytes
}

/// Repeats a command until it is acknowledged, and returns its answer.
#[track_caller]
pub(super) fn write<H: Hooks>(member: &Member<Store<H>>, key: u32, len: usize) -> usize {
    wait_for(|| match member.execute(&command(key, len)) {
        Outcome::Done(count) => Some(count),
        outcome => {
            assert!(
                member.failure().is_none(),
                "{outcome:?}, {:?}",
                member.failure()
            );
            None
        }
    })
}

/// Writes large values under the first few keys until the member has saved this many snapshots.
pub(super) fn write_until_saved<H: Hooks>(member: &Member<Store<H>>, keys: u32, snapshots: u64) {
    let mut keys = (0..keys).cycle().take(5000);
    while member.status().counters.snapshots_saved < snapshots {
        // A growing state must not outrun a snapshot that is being saved on a busy machine.
        let status = member.status();
        let unsaved = status.last_index.saturating_sub(status.snapshot_index) * LARGE_BYTES as u64;
        if unsaved > status.snapshot_bytes.max(8 << 20) {
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        write(
            member,
            keys.next().expect("a snapshot is saved"),
            LARGE_BYTES,
        );
    }
}

#[track_caller]
pub(super) fn keys<H: Hooks>(member: &Member<Store<H>>) -> Vec<u32> {
    wait_for(|| member.read(|store| store.keys.clone()))
}

pub(super) fn events<H: Hooks>(member: &Member<Store<H>>) -> impl Iterator<Item = Event> {
    let mut events = member.events();
    iter::from_fn(move || events.try_recv())
}

#[track_caller]
pub(super) fn wait_until<H: Hooks>(
    member: &Member<Store<H>>,
    holds: impl Fn(&Machine) -> bool + Copy + Send + 'static,
) {
    wait_for(|| member.operate(move |raft, _| holds(raft)).filter(|it| *it));
}

pub(super) fn is_settled(raft: &Machine) -> bool {
    raft.configuration_index() <= raft.commit() && !raft.is_joint()
}

pub(super) fn wait_for_vote<H: Hooks>(member: &Member<Store<H>>) {
    wait_until(member, |raft| raft.is_voter() && is_settled(raft));
}

/// The position of the leader.
pub(super) fn leader(members: &[Member<Store>]) -> usize {
    wait_for(|| members.iter().position(|it| it.status().is_leader()))
}

/// Makes a change at the leader, and repeats it until a settled configuration shows it.
pub(super) fn change(members: &[Member<Store>], step: Change) {
    let act = move |raft: &mut Machine, now| {
        let seat = |node: NodeId| raft.members().find(|seat| seat.identity.node == node);
        let is_made = match step {
            Change::Remove(node) => seat(node).is_none(),
            Change::AddLearner(identity) => seat(identity.node).is_some(),
            Change::Promote(node) => seat(node).is_some_and(|it| it.standing.is_in_incoming()),
            _ => panic!("no test makes {step:?} this way"),
        };
        if !is_made {
            let _ = raft.change(now, &[step]);
        }
        is_made && is_settled(raft)
    };
    wait_for(|| members[leader(members)].operate(act).filter(|it| *it));
}

/// Runs a function while the member's event loop is stalled.
pub(super) fn while_stalled<H: Hooks>(member: &Member<Store<H>>, run: impl FnOnce()) {
    let ((resume, resumed), (stall, stalled)) = (channel::<()>(), channel());
    thread::scope(|scope| {
        scope.spawn(|| member.operate(move |_, _| (stall.send(()), resumed.recv())));
        let _resume_at_the_end = resume;
        stalled.recv().unwrap();
        run();
    });
}
