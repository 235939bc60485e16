//! A [`Transport`] over gRPC: a node sends its frames in one client stream to each address.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};

use raft_driver::NodeId;
use raft_driver::server::{Inbox, Transport};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming, transport::Endpoint};

include!(concat!(env!("OUT_DIR"), "/example.Peer.rs"));

const LINKS_MAX: usize = 64;
const QUEUE_FRAMES_MAX: usize = 256;
const REDIAL_PAUSE_MIN: Duration = Duration::from_millis(5);
const REDIAL_PAUSE_MAX: Duration = Duration::from_millis(200);
const REDIAL_TIME_MAX: Duration = Duration::from_secs(60);
pub const PING_INTERVAL: Duration = Duration::from_secs(2);

type Empty = ();
/// A receiver and its address. A probe names no receiver.
type Target = (Option<NodeId>, String);

/// The receiving side, which is a service of the application's gRPC server.
#[derive(Default)]
pub struct Incoming {
    inbox: OnceLock<Inbox>,
    /// The sender of each stream, for as long as the stream is open.
    senders: Mutex<Vec<Weak<NodeId>>>,
}

#[tonic::async_trait]
impl peer_server::Peer for Incoming {
    async fn deliver(&self, request: Request<Streaming<Vec<u8>>>) -> Result<Response<()>, Status> {
        // Any client can claim this id. With TLS, take it from `request.peer_certs()`.
        let claim = request.metadata().get("node-id");
        let from = claim.and_then(|id| id.to_str().ok()?.parse().ok().map(NodeId::new));
        let from = Arc::new(from.ok_or(Status::unauthenticated("the call has no node-id"))?);
        let is_open = |sender: &Weak<NodeId>| sender.strong_count() > 0;
        self.senders.lock().unwrap().retain(is_open);
        self.senders.lock().unwrap().push(Arc::downgrade(&from));
        let mut frames = request.into_inner();
        while let Some(frame) = frames.message().await? {
            self.inbox.wait().deliver(*from, &frame);
        }
        Ok(Response::new(()))
    }
}

/// The sending side, which the node owns.
pub struct Outgoing {
    pub id: u64,
    pub incoming: Arc<Incoming>,
    pub runtime: tokio::runtime::Handle,
    pub links: HashMap<Target, Sender<Vec<u8>>>,
}

impl Outgoing {
    /// Drops the frame if there is no room for it. The node sends it again.
    fn queue(&mut self, target: Target, frame: &[u8]) {
        self.links.retain(|_, queue| !queue.is_closed());
        if self.links.len() < LINKS_MAX && !self.links.contains_key(&target) {
            let (queue, frames) = mpsc::channel(QUEUE_FRAMES_MAX);
            let task = dial(self.id, target.clone(), frames, self.incoming.clone());
            self.runtime.spawn(task);
            self.links.insert(target.clone(), queue);
        }
        if let Some(queue) = self.links.get(&target) {
            let _ = queue.try_send(frame.to_vec());
        }
    }
}

impl Transport for Outgoing {
    fn start(&mut self, inbox: Inbox) -> io::Result<()> {
        self.incoming.inbox.get_or_init(|| inbox);
        Ok(())
    }

    fn send(&mut self, to: NodeId, address: Option<&str>, frame: &[u8]) {
        if let Some(address) = address {
            self.queue((Some(to), address.to_owned()), frame);
        }
    }

    fn probe(&mut self, address: &str, frame: &[u8]) {
        self.queue((None, address.to_owned()), frame);
    }

    fn frame_bytes_max(&self) -> usize {
        64 << 10
    }
}

/// Keeps a stream to the target open, until the node stops or the target has long been gone.
async fn dial(id: u64, target: Target, mut frames: Receiver<Vec<u8>>, incoming: Arc<Incoming>) {
    // With TLS, `tls_config` has to ask for the name of the target's node.
    let Ok(endpoint) = Endpoint::from_shared(format!("http://{}", target.1)) else {
        return;
    };
    let endpoint = endpoint.connect_timeout(PING_INTERVAL);
    let endpoint = endpoint.http2_keep_alive_interval(PING_INTERVAL);
    let mut answered = None;
    let mut ended = Instant::now();
    while !frames.is_closed() && ended.elapsed() < REDIAL_TIME_MAX {
        match endpoint.connect().await.map_err(anyhow::Error::new) {
            Ok(channel) => {
                let (stream, sent) = mpsc::channel(1);
                let mut request = Request::new(ReceiverStream::new(sent));
                request.metadata_mut().insert("node-id", id.into());
                let mut client = peer_client::PeerClient::new(channel);
                let forward = async {
                    while let Some(frame) = frames.recv().await {
                        let _ = stream.send(frame).await;
                    }
                };
                // The call returns as soon as the connection ends, even if no frame is waiting.
                tokio::select! { _ = client.deliver(request) => {}, () = forward => {} }
                answered = target.0;
                ended = Instant::now();
            }
            Err(error) => {
                let kind = error.root_cause().downcast_ref().map(io::Error::kind);
                let senders = incoming.senders.lock().unwrap();
                let mut senders = senders.iter().filter_map(Weak::upgrade);
                // A stream from the node may still hold its last frames, so it has to end first.
                if let (Some(node), Some(ErrorKind::ConnectionRefused)) = (answered, kind)
                    && senders.all(|sender| *sender != node)
                {
                    incoming.inbox.wait().peer_down(node);
                }
                while frames.try_recv().is_ok() {}
            }
        }
        tokio::time::sleep(ended.elapsed().clamp(REDIAL_PAUSE_MIN, REDIAL_PAUSE_MAX)).await;
    }
}
