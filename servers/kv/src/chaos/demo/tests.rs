//! Tests the demo's bookkeeping against an in-process server that misbehaves on purpose.

use super::*;

use core::net::SocketAddr;
use std::sync::Mutex;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::ledger::Outcome;
use super::verify::{Findings, read_back};
use crate::base::timestamp::Timestamp;
use crate::io::session::ClientSession;
use crate::state::answer;
use crate::state::command::{self, Command, Write};
use crate::state::operation::{Change, Operation};
use crate::state::store::Store;
use resp::Protocol;
use resp::decode::{Decoder, Limits};
use resp::encode::Encoder;

const WRITES: usize = 2000;

/// How a test server misbehaves.
#[derive(Clone, Copy, Debug, Default)]
enum Misbehaviour {
    #[default]
    None,
    /// Redirects every write to this address.
    Redirects(SocketAddr),
    /// Acknowledges every 100th write and forgets it.
    Forgets,
    /// Acknowledges every 100th write and stores a different value.
    Distorts,
    /// Applies every 100th write, and closes the connection instead of replying.
    Disconnects,
    /// Replies to every 100th write that there is no leader.
    LosesLeader,
    /// Refuses every 100th write.
    Refuses,
}

#[derive(Default)]
struct Shared {
    store: Store,
    writes: usize,
}

/// Starts a single server without replication, and returns its address.
async fn serve(misbehaviour: Misbehaviour) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let shared = Arc::new(Mutex::new(Shared::default()));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_connection(stream, Arc::clone(&shared), misbehaviour));
        }
    });
    address
}

async fn serve_connection(
    mut stream: TcpStream,
    shared: Arc<Mutex<Shared>>,
    misbehaviour: Misbehaviour,
) {
    let mut decoder = Decoder::new(Limits::TRUSTED);
    let mut session = ClientSession::new(1, None);
    let mut arrived = Vec::new();
    let mut out = Vec::new();
    while let Ok(1..) = stream.read_buf(&mut arrived).await {
        let mut consumed = 0;
        let mut stays_open = true;
        while let Some(request) = decoder.decode(&arrived[consumed..]).unwrap() {
            consumed += request.consumed;
            let mut encoder = Encoder::new(&mut out, Protocol::Resp2);
            match command::parse(request.args).unwrap() {
                Command::Write(write) => {
                    let shared = &mut shared.lock().unwrap();
                    stays_open &= answer_write(&write, shared, misbehaviour, &mut encoder);
                }
                Command::Read(read) => {
                    let store = &shared.lock().unwrap().store;
                    answer::read(store, &read, Timestamp(0).into(), &mut encoder);
                }
                Command::Session(command) => drop(session.answer(&command, None, &mut out)),
                other => panic!("{other:?}"),
            }
            if !stays_open {
                break;
            }
        }

        arrived.drain(..consumed);
        if stream.write_all(&out).await.is_err() || !stays_open {
            return;
        }
        out.clear();
    }
}

/// Applies and answers a write. Returns `false` if the connection is to close without a reply.
fn answer_write(
    write: &Write<'_>,
    shared: &mut Shared,
    misbehaviour: Misbehaviour,
    encoder: &mut Encoder<'_>,
) -> bool {
    shared.writes += 1;
    let operation = write.operation(Timestamp(1).into());
    let mut apply = || shared.store.apply(&operation);
    let is_affected = shared.writes.is_multiple_of(100);
    match misbehaviour {
        Misbehaviour::Redirects(address) => encoder.error(&format!("MOVED 1 {address}")),
        Misbehaviour::Forgets if is_affected => encoder.ok(),
        Misbehaviour::Distorts if is_affected => {
            apply();
            let Write::Set { key, .. } = *write else {
                panic!("{write:?}");
            };
            let pair = [key, b"?"];
            let change = Change::SetMany(pair.as_slice().into());
            let stamp = Timestamp(1);
            shared.store.apply(&Operation { stamp, change });
            encoder.ok();
        }
        Misbehaviour::Disconnects if is_affected => {
            apply();
            return false;
        }
        Misbehaviour::LosesLeader if is_affected => encoder.error("CLUSTERDOWN no leader"),
        Misbehaviour::Refuses if is_affected => encoder.error("MISCONF disk full"),
        _ => answer::write(&apply(), encoder),
    }
    true
}

/// Writes [`WRITES`] lines to the nodes and reads them back from the last.
async fn write_and_read_back(nodes: Vec<SocketAddr>) -> (Arc<Load>, Findings) {
    let last = *nodes.last().unwrap();
    let nowhere = std::path::Path::new("no such directory");
    let load = Arc::new(Load::new(Input::from_texts(nowhere), nodes, 32, None));
    load.stop_at(WRITES);
    let mut writers = load.start(3);
    while let Some(ended) = writers.join_next().await {
        ended.unwrap();
    }

    let outcomes = load.ledger().outcomes.clone();
    assert_eq!(outcomes.len(), WRITES);
    assert!(!outcomes.contains(&Outcome::Open));
    let found = read_back(last, ReadMode::Local, &load.input, &outcomes, |_| ()).await;
    (load, found.unwrap())
}

#[tokio::test]
async fn writes_to_an_honest_server_are_all_found() {
    let (load, findings) = write_and_read_back(vec![serve(Misbehaviour::None).await]).await;
    assert_eq!(load.ledger().acknowledged, WRITES);
    assert_eq!(
        findings,
        Findings {
            found: WRITES,
            ..Findings::default()
        }
    );
}

#[tokio::test]
async fn writers_follow_moved_and_skip_nodes_that_are_down() {
    // The listener is dropped at once, so its address refuses connections.
    let down = TcpListener::bind("127.0.0.1:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap();
    let leader = serve(Misbehaviour::None).await;
    let follower = serve(Misbehaviour::Redirects(leader)).await;
    let (load, findings) = write_and_read_back(vec![down, follower, leader]).await;
    assert_eq!(load.ledger().acknowledged, WRITES);
    assert_eq!(findings.found, WRITES);
}

#[tokio::test]
async fn forgotten_writes_are_lost() {
    let (load, findings) = write_and_read_back(vec![serve(Misbehaviour::Forgets).await]).await;
    assert_eq!(load.ledger().acknowledged, WRITES);
    assert_eq!((findings.lost, findings.wrong), (WRITES / 100, 0));
    assert_eq!(findings.found, WRITES - WRITES / 100);
    assert!(findings.examples[0].ends_with("is missing"), "{findings:?}");
}

#[tokio::test]
async fn distorted_writes_are_wrong() {
    let (_, findings) = write_and_read_back(vec![serve(Misbehaviour::Distorts).await]).await;
    assert_eq!((findings.lost, findings.wrong), (0, WRITES / 100));
}

#[tokio::test]
async fn writes_without_an_answer_are_unknown_and_not_sent_again() {
    let (load, findings) = write_and_read_back(vec![serve(Misbehaviour::Disconnects).await]).await;
    let ledger = load.ledger();
    assert!(ledger.unknown > 0);
    assert_eq!(ledger.acknowledged + ledger.unknown, WRITES);
    assert_eq!((findings.lost, findings.wrong), (0, 0));
    assert_eq!(findings.found, ledger.acknowledged);
    assert!(findings.unknown_found > 0);
}

#[tokio::test]
async fn writes_refused_for_now_are_sent_again_and_those_for_good_are_not() {
    let (load, findings) = write_and_read_back(vec![serve(Misbehaviour::LosesLeader).await]).await;
    assert_eq!(load.ledger().acknowledged, WRITES);
    assert_eq!(findings.found, WRITES);
    let (load, findings) = write_and_read_back(vec![serve(Misbehaviour::Refuses).await]).await;
    let ledger = load.ledger();
    assert_eq!(
        ledger.refused,
        (WRITES / 100, Some("MISCONF disk full".into()))
    );
    assert_eq!(findings.found, WRITES - WRITES / 100);
}
