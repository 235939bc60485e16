//! Runs a `raft-driver` node under test, on any implementation of its disk.

use std::collections::VecDeque;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{Change, Config, Entry, GroupId, Identity};
use raft_driver::{Disk, Failure, Node, Origin, Output, Place, Sink, Source, State};

use super::application::Application;
use super::fault_model::Medium;
use super::rig::{Begin, FRAME_BYTES_MAX, Input, MEMBERS_MAX, Refusal, Rig, WINDOW_BYTES};

/// So often a node is served after each input. A disk that answers later wakes it when it has
/// written.
const TURNS: usize = 6;

/// The tester's state machine, for a disk under test.
#[derive(Clone, Copy, Default, Debug)]
pub struct Applied(Application);

impl State for Applied {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        self.0.apply(command.id.index, command.payload);
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.0.snapshot(out.last().index));
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let mut bytes = vec![0; usize::try_from(from.left()).ok()?];
        from.take(&mut bytes)?;
        Application::load(&bytes).map(Applied)
    }
}

type Machine<D> =
    Node<Applied, D, Vec<u8>, Vec<u8>, [Place<Vec<u8>>; 8], MEMBERS_MAX, FRAME_BYTES_MAX>;

/// A node on the disk that `open` builds from simulated storage. Pass it to
/// [`examine`](super::examine()):
///
/// ```
/// use raft_driver::Flash;
/// use simulator::contract::{self, Options, WINDOW_BYTES, WithDisk, examine};
///
/// let mut node = WithDisk::new(contract::Flash::<4, 4096>::new(12), |flash| {
///     Flash::<_, _, 600>::new(flash, vec![0; WINDOW_BYTES + 1024])
/// });
/// let options = Options { histories: 1, stride: 100, decays_max: 10, ..Options::default() };
/// examine(&mut node, &options).expect("it forgets nothing");
/// ```
#[derive(Debug)]
pub struct WithDisk<M, F, D> {
    medium: M,
    open: F,
    id: NodeId,
    name: Option<(GroupId, Identity)>,
    node: Option<Machine<D>>,
    sent: VecDeque<(NodeId, Vec<u8>)>,
    application: Application,
}

impl<M: Medium + Clone, F: Fn(M) -> D, D: Disk<Applied>> WithDisk<M, F, D> {
    /// Clones of `medium` must share the same storage.
    pub const fn new(medium: M, open: F) -> Self {
        WithDisk {
            medium,
            open,
            id: NodeId::new(0),
            name: None,
            node: None,
            sent: VecDeque::new(),
            application: Application {
                applied: raft_core::LogIndex::ZERO,
                digest: 0,
            },
        }
    }

    fn start(&mut self, origin: Origin<'_>, seed: u64, now: Instant) -> Result<(), Refusal> {
        self.node = None;
        self.sent.clear();
        let settings = Config::builder(self.id)
            .election_timeout(Duration::from_millis(100), Duration::from_millis(200))
            .heartbeat_interval(Duration::from_millis(20))
            .persist_timeout(Duration::from_secs(1));
        let memory = (vec![0; WINDOW_BYTES], <[Place<Vec<u8>>; 8]>::default());
        let disk = (self.open)(self.medium.clone());
        let node = Machine::start(settings, origin, disk, memory, seed, now);
        let node = node.map_err(|failure| match failure {
            Failure::Restore(RestoreError::NoBeginning) => Refusal::Empty,
            _ if !self.medium.is_powered() => Refusal::Unusable(failure.to_string()),
            Failure::Snapshot => Refusal::Snapshot(failure.to_string()),
            _ => Refusal::Damaged(failure.to_string()),
        })?;
        self.name = node.raft().map(|raft| (raft.group(), raft.identity()));
        self.node = Some(node);
        self.drive(now, None);
        Ok(())
    }

    /// Gives the node what happened, and serves it. One that stops is started again by the
    /// examiner.
    fn drive(&mut self, now: Instant, input: Option<Input<'_>>) {
        let (Some(node), sent) = (&mut self.node, &mut self.sent) else {
            return;
        };
        let mut out = |output: Output<'_, Applied, Vec<u8>>| {
            // The peers are bare Raft nodes, which understand frames but no other driver messages.
            if let Output::Send { to, bytes } = output
                && bytes.first().is_some_and(|kind| *kind >= 16)
            {
                sent.push_back((to, bytes.to_vec()));
            }
        };
        let mut result = match input {
            None | Some(Input::Time) => Ok(()),
            Some(Input::Frame(from, frame)) => node.handle(now, from, frame, &mut out),
            Some(Input::Propose(payload)) => {
                node.execute(now, payload.to_vec(), &mut out);
                Ok(())
            }
            Some(Input::Admit(names)) => {
                let changes: Vec<_> = names.iter().copied().map(Change::AddVoter).collect();
                // The peers have not answered yet, and will.
                let _ = node.raft_mut().map(|raft| raft.force_change(&changes));
                Ok(())
            }
            Some(Input::Compact) => node.checkpoint().map(drop),
        };
        for _ in 0..TURNS {
            result = result.and_then(|()| node.serve(now, &mut out));
        }
        self.application = node.state().0;
        if result.is_err() {
            self.node = None;
        }
    }
}

impl<M: Medium + Clone, F: Fn(M) -> D, D: Disk<Applied>> Rig for WithDisk<M, F, D> {
    fn begin(&mut self, begin: Begin, now: Instant) -> Result<(), Refusal> {
        self.medium.wipe();
        self.id = begin.node;
        let origin = begin.group.map_or(Origin::Found, Origin::Join);
        self.start(origin, begin.seed, now)
    }

    fn restart(&mut self, seed: u64, now: Instant) -> Result<(), Refusal> {
        self.start(Origin::Before, seed, now)
    }

    fn handle(&mut self, input: Input<'_>, now: Instant) {
        self.drive(now, Some(input));
    }

    fn stop(&mut self) {
        // A disk that fails here is examined like one after a crash.
        let _ = self.node.take().map(Node::close);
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
        &mut self.medium
    }
}

/// So [`raft_driver::Files`] runs on a directory that forgets.
impl raft_driver::files::Directory for super::Files {
    fn names(&mut self) -> std::io::Result<Vec<String>> {
        Ok(super::Files::names(self))
    }

    fn len(&mut self, name: &str) -> std::io::Result<Option<u64>> {
        Ok(super::Files::len(self, name).map(|len| len as u64))
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> std::io::Result<()> {
        let read = self.read_at(name, place(offset), into);
        Ok(read.ok_or(std::io::ErrorKind::UnexpectedEof)?)
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> std::io::Result<()> {
        if offset == 0 {
            self.set_len(name, 0).map_err(failed)?;
        }
        super::Files::write(self, name, place(offset), bytes).map_err(failed)
    }

    fn sync(&mut self, name: &str) -> std::io::Result<()> {
        super::Files::sync(self, name).map_err(failed)
    }

    fn rename(&mut self, from: &str, to: &str) -> std::io::Result<()> {
        super::Files::rename(self, from, to).map_err(failed)
    }

    fn remove(&mut self, name: &str) -> std::io::Result<()> {
        super::Files::remove(self, name).map_err(failed)
    }

    fn sync_names(&mut self) -> std::io::Result<()> {
        super::Files::sync_names(self).map_err(failed)
    }
}

fn place(offset: u64) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX)
}

fn failed(_: super::Failed) -> std::io::Error {
    std::io::ErrorKind::Other.into()
}
