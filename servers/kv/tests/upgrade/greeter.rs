//! A stand-in for a member, which claims to read any version of operations that a test chooses.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use kv::transport::handshake::Welcome;
use node_io::peer::tokio::{Link, Listener};
use node_io::peer::{Greeting, History, Peers, Settings};
use node_io::{ClusterId, Folder};
use quorum::NodeId;
use tokio::net::TcpListener;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::timeout;

use crate::support::{Node, block_on, wait_for, wait_until};

/// The version of operations that the previous release reads.
pub(super) const READS_PREVIOUS: u8 = 8;
/// The version that has all there is in these tests.
pub(super) const READS_ALL: u8 = 200;

/// How often it looks whether the test wants something else of it.
const POLL_TIME: Duration = Duration::from_millis(100);

/// A member that only greets, says what it reads, and notes how many bytes it is sent then.
pub(super) struct Greeter {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    reads: Mutex<u8>,
    /// For each connection, what it said and how many bytes it was sent.
    sent: Mutex<Vec<(u8, usize)>>,
    is_over: AtomicBool,
}

impl Greeter {
    /// Listens in the place of `member`, which does not run. `running` is a node of its group.
    pub(super) fn listen(running: &Node, member: &Node, incarnation: u64, reads: u8) -> Self {
        let group = u64::from_str_radix(&running.field("raft_group").unwrap(), 16).unwrap();
        let (group, id) = (ClusterId::new(group), NodeId::new(member.id));
        let identity = Greeting::new("kv", Some(group), id, incarnation).identity;
        // Without the member's start numbers, it would be taken for an older copy.
        let mut directory = Folder::open(&member.directory).unwrap();
        let history = History::load(&mut directory).unwrap().unwrap_or_default();
        let address = member.peer;
        let peers = Peers::new(identity, Settings::new(&address.to_string()), history, 1).unwrap();

        let shared = Arc::new(Shared::default());
        *shared.reads.lock().unwrap() = reads;
        let here = Arc::clone(&shared);
        let serve = async move {
            let socket = TcpListener::bind(address).await.unwrap();
            let mut listener = Listener::new(&peers, socket).unwrap();
            while !here.is_over.load(Ordering::SeqCst) {
                if let Ok(link) = timeout(POLL_TIME, listener.next()).await {
                    spawn_local(Arc::clone(&here).greet(link.unwrap()));
                }
            }
        };
        let thread = Some(spawn(|| {
            block_on(async { LocalSet::new().run_until(serve).await })
        }));
        Self { shared, thread }
    }

    /// Hangs up, and says this from the next connection on.
    pub(super) fn say(&self, reads: u8) {
        *self.shared.reads.lock().unwrap() = reads;
    }

    /// Waits until it is sent something on a connection on which it has said this.
    pub(super) fn wait_for_bytes(&self, reads: u8) {
        wait_until("bytes for the stand-in", || {
            let sent = self.shared.sent.lock().unwrap();
            sent.iter()
                .any(|(said, count)| *said == reads && *count > 0)
        });
    }

    /// Says this until the dialer has hung up three times. Returns how many bytes came meanwhile.
    pub(super) fn say_until_refused(&self, reads: u8) -> usize {
        let known = self.shared.sent.lock().unwrap().len();
        self.say(reads);
        wait_for("refused connections", || {
            let sent = self.shared.sent.lock().unwrap();
            let later = sent[known..].iter().filter(|(said, _)| *said == reads);
            let later: Vec<usize> = later.map(|(_, count)| *count).collect();
            (later.len() > 3).then(|| later.iter().sum())
        })
    }
}

impl Drop for Greeter {
    /// Frees its address.
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::SeqCst);
        self.thread.take().map(JoinHandle::join);
    }
}

impl Shared {
    async fn greet(self: Arc<Self>, mut link: Link) {
        let reads = *self.reads.lock().unwrap();
        let [_, frames, messages] = Welcome::OWN.encode();
        link.accept(&[reads, frames, messages]);
        let index = {
            let mut sent = self.sent.lock().unwrap();
            sent.push((reads, 0));
            sent.len() - 1
        };
        while *self.reads.lock().unwrap() == reads {
            match timeout(POLL_TIME, link.receive()).await {
                Ok(Ok(frames)) => self.sent.lock().unwrap()[index].1 += frames.len(),
                Ok(Err(_closed)) => return,
                Err(_elapsed) => {}
            }
        }
    }
}
