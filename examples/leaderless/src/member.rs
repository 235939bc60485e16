//! One member: the protocol of `paxos-core`, with the journal and the UDP transport of `node-io`.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender};
use std::time;

use anyhow::{Context as _, Result, bail, ensure};
use node_io::journal::{Batch, Options};
use node_io::peer::{Greeting, Handler, Peers, Security, Settings, Stop, udp};
use node_io::{ClusterId, Complaints, Folder, Identity, Journal, NodeId};
use paxos_core::clocks::{Duration, Instant};
use paxos_core::egalitarian::{Config, Egalitarian, Outcome, ProposeError, Recovered};
use paxos_core::quorum::Member;

use crate::counters::{Add, COUNTERS};

pub(crate) const MEMBERS: usize = 3;
const PROGRAM: &str = "leaderless";
/// A few round trips, with a write each.
const TIMEOUT: Duration = Duration::from_millis(100);
/// The inputs that can share one write.
const BATCH_MAX: usize = 64;
const CURE: &str = "A member that has lost data cannot rejoin. The other two go on without it; to \
                    have three again, read the counters and add them to a new cluster";

type Node = Egalitarian<Add, MEMBERS, 8, COUNTERS>;

/// What wakes a member.
pub(crate) enum Input {
    /// The client sends its next command only after the answer to this one.
    Command(Add),
    Frame(Member, Vec<u8>),
    Stop(Stop),
}

/// Creates the directories of all members. Nothing else creates a journal, so a member that has
/// lost its votes can never pass for a new one.
pub(crate) fn create_cluster(root: &Path) -> Result<()> {
    std::fs::create_dir(root).context("choose a new directory within an existing one")?;
    let cluster = ClusterId::new(node_io::random()?);
    for index in 0..MEMBERS {
        let mut folder = Folder::open(root.join(index.to_string()))?;
        let (mut journal, _) = Journal::open(folder.clone(), Options::new(), |_, _| {})?;
        journal.close()?;
        let mut identity = Identity::new(PROGRAM, NodeId::new(index as u64))?;
        identity.cluster = Some(cluster);
        identity.store(&mut folder)?;
    }
    Ok(())
}

/// A member that has recovered its state and listens.
pub(crate) struct Running {
    node: Node,
    journal: Journal,
    transport: udp::Transport,
}

impl Running {
    pub(crate) fn start(
        directory: &Path,
        addresses: [SocketAddr; MEMBERS],
        security: Security,
        inbox: SyncSender<Input>,
    ) -> Result<Self> {
        let missing = || format!("no member is here: check the path, or run `init`. {CURE}");
        ensure!(directory.is_dir(), missing());
        let mut folder = Folder::open(directory)?;
        let identity = Identity::load(&mut folder)?.with_context(missing)?;
        identity.check(&Identity::new(PROGRAM, identity.node)?)?;
        let me = member(identity.node).with_context(missing)?;
        let cluster = identity.cluster.with_context(missing)?.value() as u32;

        let mut journal = Journal::new(folder.clone(), Options::new());
        ensure!(journal.exists()?, "the journal is missing. {CURE}");
        let mut recovered = Recovered::blank();
        // `restore` returns the error of a record that was refused.
        journal.recover(|_, record| _ = recovered.replay(record.bytes))?;
        let config = Config {
            me,
            cluster,
            timeout: TIMEOUT,
        };
        let node = Node::restore(config, recovered, node_io::random()?, Instant::ZERO)?;

        let address = addresses[me.index()];
        let socket = UdpSocket::bind(address);
        let socket =
            socket.with_context(|| format!("cannot listen on {address}; see --members"))?;
        let mut settings = Settings::new(&address.to_string());
        settings.security = security;
        let peers = Peers::open(folder, identity, settings)?;
        peers.set_members((0..MEMBERS as u64).map(NodeId::new));
        let transport = udp::Transport::start(&peers, socket, |_| Network { addresses, inbox })?;
        Ok(Self {
            node,
            journal,
            transport,
        })
    }

    /// Runs until the disk fails or a peer shows that this member must stop.
    pub(crate) fn serve(
        mut self,
        inputs: Receiver<Input>,
        mut answer: impl FnMut(String),
    ) -> Result<()> {
        let started = time::Instant::now();
        let now = || Instant::from_micros(started.elapsed().as_micros() as u64);
        let (mut buffer, complaints) = (vec![0; Node::RECORD_BYTES_MAX], Complaints::default());
        let mut waiting = None;
        loop {
            self.node.handle_timeout(now());
            if let Some(command) = waiting.take() {
                match self.node.propose(command) {
                    Ok(_) => {}
                    Err(ProposeError::WindowFull(command)) => waiting = Some(command),
                    Err(error) => answer(format!("error: {error}")),
                }
            }
            while let Some(write) = self.node.poll_persist() {
                let mut batch = Batch::new();
                batch.push(0, &[write.record(&mut buffer)?]);
                match write.is_everything() {
                    true => self.journal.replace(&mut batch)?,
                    false => self.journal.append(&mut batch)?,
                };
                let ticket = write.into_ticket();
                self.node.handle_persisted(now(), &ticket)?;
            }
            // The shortest buffer keeps each frame within one Ethernet packet.
            while let Some(frame) = self.node.poll_frame(&mut buffer[..Node::FRAME_BYTES_MIN])? {
                let to = NodeId::new(frame.to.index() as u64);
                self.transport.sender().send(to, frame.bytes);
            }
            while let Some((_, outcome)) = self.node.poll_outcome() {
                match outcome {
                    Outcome::Executed(Some(value)) => answer(value.to_string()),
                    Outcome::Executed(None) => answer("error: the counter would overflow".into()),
                    Outcome::Dropped(command) => waiting = Some(command),
                    Outcome::Unknown => answer("unknown: it may have been executed".into()),
                }
            }

            let deadline = self.node.poll_timeout().unwrap_or(Instant::MAX);
            let first = inputs
                .recv_timeout(deadline.saturating_since(now()).into())
                .ok();
            for input in first.into_iter().chain(inputs.try_iter()).take(BATCH_MAX) {
                match input {
                    Input::Command(command) => waiting = Some(command),
                    Input::Frame(from, frame) => {
                        if let Err(error) = self.node.handle_frame(now(), from, &frame) {
                            let text = format!("a frame of member {}: {error}", from.index());
                            complaints.report(time::Instant::now(), &text);
                        }
                    }
                    Input::Stop(Stop::RolledBack { peer }) => {
                        bail!("member {peer} has shown that this is an older copy. {CURE}")
                    }
                    Input::Stop(stop) => bail!(stop),
                }
            }
        }
    }
}

fn member(node: NodeId) -> Option<Member> {
    let index = usize::try_from(node.value()).ok()?;
    Member::new(index).filter(|_| index < MEMBERS)
}

/// Runs on the thread of the transport.
struct Network {
    addresses: [SocketAddr; MEMBERS],
    inbox: SyncSender<Input>,
}

impl Handler for Network {
    fn address(&mut self, node: NodeId) -> Option<String> {
        member(node).map(|member| self.addresses[member.index()].to_string())
    }

    fn handle_hello(&mut self, peer: &Greeting, _: SocketAddr) -> Result<(), String> {
        let member = member(peer.node());
        member.map(drop).ok_or("the members are 0, 1 and 2".into())
    }

    fn handle_frame(&mut self, from: NodeId, frame: &[u8]) {
        if let Some(from) = member(from) {
            // If the inbox is full, the frame is lost, and the protocol repeats it.
            let _ = self.inbox.try_send(Input::Frame(from, frame.to_vec()));
        }
    }

    fn handle_stop(&mut self, stop: Stop) {
        let _ = self.inbox.send(Input::Stop(stop));
    }
}
