//! openraft's network: appends and their responses travel over TCP, encoded with postcard.
//!
//! A vote or a snapshot is a call of its receiver. Votes occur only at the start, and snapshots
//! only if a follower falls behind the leader's log.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, StreamAppendResult,
    VoteRequest, VoteResponse,
};
use openraft::type_config::alias::VoteOf;
use openraft::{EmptyNode, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use super::{Node, Replication, Snapshot, Types};

/// A frame begins with its length.
const HEADER_BYTES: usize = size_of::<u32>();
/// Messages that are ready together share one system call.
const MESSAGES_PER_WRITE_MAX: usize = 64;

type Answered<T> = Result<T, RPCError<Types>>;

struct Reader {
    stream: BufReader<OwnedReadHalf>,
    frame: Vec<u8>,
}

struct Writer {
    stream: OwnedWriteHalf,
    frames: Vec<u8>,
}

fn split(stream: TcpStream) -> io::Result<(Reader, Writer)> {
    stream.set_nodelay(true)?;
    let (read_half, stream) = stream.into_split();
    let reader = Reader {
        stream: BufReader::with_capacity(64 << 10, read_half),
        frame: Vec::new(),
    };
    let frames = Vec::new();
    Ok((reader, Writer { stream, frames }))
}

impl Reader {
    async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let len = self.stream.read_u32().await?;
        self.frame.resize(len as usize, 0);
        self.stream.read_exact(&mut self.frame).await?;
        postcard::from_bytes(&self.frame).map_err(io::Error::other)
    }

    async fn receive_response(&mut self) -> Answered<AppendResult<Types>> {
        let response: StreamAppendResult<Types> = self.receive().await.map_err(failed)?;
        Ok(response.map_err(Into::into))
    }
}

impl Writer {
    async fn send(&mut self, messages: impl IntoIterator<Item: Serialize>) -> io::Result<()> {
        let frames = &mut self.frames;
        frames.clear();
        for message in messages {
            let start = frames.len();
            frames.extend([0; HEADER_BYTES]);
            postcard::to_extend(&message, frames).map_err(io::Error::other)?;
            let len = (frames.len() - start - HEADER_BYTES) as u32;
            frames[start..][..HEADER_BYTES].copy_from_slice(&len.to_be_bytes());
        }
        self.stream.write_all(frames).await
    }
}

fn failed(error: io::Error) -> RPCError<Types> {
    NetworkError::new(&error).into()
}

/// Answers the appends of one connection, until it ends or the node stops.
async fn answer(stream: TcpStream, node: Node, replication: Replication) -> io::Result<()> {
    let (reader, mut writer) = split(stream)?;
    let requests = stream::unfold(reader, |mut reader| async {
        Some((reader.receive().await.ok()?, reader))
    });
    let results = match replication {
        Replication::Sequential => requests.then(|it| node.append_entries(it)).boxed(),
        Replication::Pipelined => node.stream_append(requests).err_into().boxed(),
    };
    let responses = results.map_ok(|result| result.map_err(StreamAppendError::from));
    let mut batches = responses.try_ready_chunks(MESSAGES_PER_WRITE_MAX);
    while let Some(Ok(batch)) = batches.next().await {
        writer.send(batch).await?;
    }
    Ok(())
}

/// The nodes of a cluster, and their addresses.
#[derive(Clone)]
pub(super) struct Network {
    members: Arc<[OnceLock<(Node, SocketAddr)>; 3]>,
    replication: Replication,
}

impl Network {
    pub(super) fn new(replication: Replication) -> Self {
        Network {
            members: Arc::default(),
            replication,
        }
    }

    /// Lets a node listen on the current runtime.
    pub(super) async fn attach(&self, id: u64, node: Node) -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, replication) = (listener.local_addr()?, self.replication);
        self.members[id as usize].get_or_init(|| (node.clone(), address));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, node.clone(), replication));
            }
        });
        Ok(())
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &EmptyNode) -> Link {
        let (node, address) = self.members[to as usize].get().expect("all nodes run");
        Link {
            node: node.clone(),
            address: *address,
            replication: self.replication,
            connection: None,
        }
    }
}

/// The way to one other node.
pub(super) struct Link {
    node: Node,
    address: SocketAddr,
    replication: Replication,
    /// A connection without a request in flight. A call that is dropped takes it along.
    connection: Option<(Reader, Writer)>,
}

impl Link {
    async fn connect(&mut self) -> Answered<(Reader, Writer)> {
        match self.connection.take() {
            Some(connection) => Ok(connection),
            None => TcpStream::connect(self.address)
                .await
                .and_then(split)
                .map_err(failed),
        }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answered<AppendResult<Types>> {
        let (mut reader, mut writer) = self.connect().await?;
        writer.send([request]).await.map_err(failed)?;
        let response = reader.receive_response().await?;
        self.connection = Some((reader, writer));
        Ok(response)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Answered<BoxStream<'s, Answered<AppendResult<Types>>>>>
    where
        S: stream::Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        match self.replication {
            Replication::Sequential => stream_append_sequential(self, requests, option),
            Replication::Pipelined => Box::pin(async move {
                let (reader, mut writer) = self.connect().await?;
                // The task ends with its input, or with the connection.
                tokio::spawn(async move {
                    let mut batches = requests.ready_chunks(MESSAGES_PER_WRITE_MAX);
                    while let Some(batch) = batches.next().await
                        && writer.send(batch).await.is_ok()
                    {}
                });
                let responses = stream::unfold(reader, |mut reader| async {
                    Some((Ok(reader.receive_response().await.ok()?), reader))
                });
                Ok(responses.boxed())
            }),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Answered<VoteResponse<Types>> {
        Ok(self.node.vote(request).await.expect("all nodes run"))
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let response = self.node.install_full_snapshot(vote, snapshot);
        Ok(response.await.expect("all nodes run"))
    }
}
