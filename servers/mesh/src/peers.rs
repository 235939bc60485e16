//! The connections between nodes. Each node dials every other one and only sends there; it reads what the others dial.

use core::time::Duration;
use std::rc::Rc;

use anyhow::{Context, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::select;
use tokio::time::{sleep, timeout};

use crate::frame::{self, Message};
use crate::roster::Id;
use crate::server::Server;

/// For a connection and both hellos.
const HELLO_TIME_MAX: Duration = Duration::from_secs(2);
/// Before a node is dialled again.
const PAUSE: Duration = Duration::from_millis(200);
/// After a send, copies of further writes are gathered for so long. Each send costs both nodes a system call.
const GATHER_TIME: Duration = Duration::from_millis(10);
const READ_LEN: usize = 256 << 10;

/// The other node has answered, and the two must not talk.
#[derive(Debug)]
pub struct Refused(pub String);

/// Keeps a connection to this peer, for ever.
pub async fn dial(server: Rc<Server>, peer: Id) {
    let mut complaint = String::new();
    loop {
        let entry = server.node.borrow().roster.0[&peer].clone();
        match greet(&server, &entry.address.1, Some(entry.incarnation)).await {
            Ok(Ok(stream)) => {
                eprintln!("mesh: node {} is reached", peer.number());
                send(&server, peer, stream).await;
                server.node.borrow_mut().disconnect(peer);
                eprintln!("mesh: node {} is lost", peer.number());
            }
            Ok(Err(Refused(why))) if why != complaint => {
                eprintln!("mesh: node {}: {why}", peer.number());
                complaint = why;
            }
            Ok(Err(_)) | Err(_) => {}
        }
        sleep(PAUSE).await;
    }
}

/// Connects and exchanges hellos. An outer error may pass; a refusal does not.
pub async fn greet(
    server: &Server,
    address: &str,
    to: Option<u64>,
) -> anyhow::Result<Result<TcpStream, Refused>> {
    let greeting = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let hello = server.node.borrow().hello(to);
        stream.write_all(&hello).await?;
        Ok(hear(server, &mut stream).await?.map(|_| stream))
    };
    timeout(HELLO_TIME_MAX, greeting)
        .await
        .context("no answer")?
}

/// Reads a hello. Nothing follows it before it is answered.
async fn hear(server: &Server, stream: &mut TcpStream) -> anyhow::Result<Result<Id, Refused>> {
    let mut input = Vec::new();
    loop {
        if stream.read_buf(&mut input).await? == 0 {
            bail!("the connection was closed");
        }
        let heard = match frame::take(&mut &input[..]) {
            Ok(None) => continue,
            Ok(Some(frame)) => server.node.borrow_mut().handle_hello(frame),
            Err(_) => Err("this is not the port on which a node of mesh listens for nodes".into()),
        };
        server.synced().await;
        return Ok(heard.map_err(Refused));
    }
}

/// Sends what the node has for the peer, until either of them ends the connection.
async fn send(server: &Server, peer: Id, mut stream: TcpStream) {
    let (wake, ended) = server
        .node
        .borrow_mut()
        .handle_connected(server.now(), peer);
    server.advance();
    let (mut reader, mut writer) = stream.split();
    let sending = async {
        let mut frames = Vec::new();
        loop {
            wake.filled.notified().await;
            core::mem::swap(
                &mut frames,
                &mut server.node.borrow_mut().links.get_mut(&peer)?.outbox,
            );
            writer.write_all(&frames).await.ok()?;
            frames.clear();
            server.advance();
            let _ = timeout(GATHER_TIME, wake.urgent.notified()).await;
        }
    };
    select! {
        Option::<()>::None = sending => {}
        _ = ended => {}
        _ = reader.read_u8() => {}
    }
}

/// Takes what a peer sends, until it is gone.
pub async fn receive(server: &Server, mut stream: TcpStream) -> anyhow::Result<()> {
    let from = match timeout(HELLO_TIME_MAX, hear(server, &mut stream)).await?? {
        Ok(from) => from,
        Err(Refused(why)) => {
            let mut refusal = Vec::new();
            Message::Refused(&why).write(&mut refusal);
            return Ok(stream.write_all(&refusal).await?);
        }
    };
    let hello = server.node.borrow().hello(None);
    stream.write_all(&hello).await?;
    let mut input = Vec::new();
    loop {
        input.reserve(READ_LEN);
        // A peer asks something every few seconds. A connection that was cut would stay open for ever.
        if timeout(15 * HELLO_TIME_MAX, stream.read_buf(&mut input)).await?? == 0 {
            return Ok(());
        }
        let (mut rest, now) = (&input[..], server.now());
        let handled = server.node.borrow_mut().handle_frames(now, from, &mut rest);
        handled.inspect_err(|why| eprintln!("mesh: node {}: {why}", from.number()))?;
        input.drain(..input.len() - rest.len());
        server.advance();
        // A peer with much to say must not keep clients and the journal waiting.
        tokio::task::yield_now().await;
    }
}
