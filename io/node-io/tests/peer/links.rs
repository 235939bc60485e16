//! The listener and the links of the tokio transport.

use std::assert_matches;
use std::io::ErrorKind;
use std::time::Duration;

use harness::journal_histories::warnings;
use node_io::peer::tokio::{DIVERTED, Link, Listener, dial, handshake_failures};
use node_io::peer::{Closed, Contact, Dialer, Peers, Refusal, Stop};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::bulk::queue;
use super::sockets::patient;
use super::tls::Authority;
use super::{Pair, id, identity, node_with, settings};
use crate::net::UNRESOLVABLE;

async fn listen(peers: &Peers) -> (Listener, String) {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (Listener::new(peers, socket).unwrap(), address)
}

async fn dial_from(peers: &Peers, address: &str) -> Result<Link, Closed> {
    dial(&mut Dialer::new(peers, Some(id(2))), address, &[]).await
}

/// The dialled and the accepted end of a link from node 1.
async fn connect(listener: &mut Listener, address: &str) -> (Link, Link) {
    let dialled = async {
        let mut link = dial_from(&patient(1), address).await.unwrap();
        link.send(&mut queue(&[b"first"])).await.unwrap();
        link
    };
    let accepted = async {
        let mut link = listener.next().await.unwrap();
        link.accept(&[]);
        assert_eq!(link.receive().await.unwrap(), queue(&[b"first"]));
        link
    };
    tokio::join!(dialled, accepted)
}

#[tokio::test]
async fn a_long_frame_is_contact_at_both_ends_and_an_urgent_one_overtakes_it() {
    let (mut listener, address) = listen(&patient(2)).await;
    let (mut sender, mut receiver) = connect(&mut listener, &address).await;
    assert_eq!(sender.remote().to_string(), address);
    let long = queue(&[&vec![7; 1 << 20]]);
    let backlog = sender.backlog() + long.len();
    sender.queue(&mut long.clone());
    sender.queue_urgent(&mut queue(&[b"urgent"]));
    assert_eq!((sender.is_flushed(), sender.backlog()), (false, backlog));

    let (resume, resumed) = tokio::sync::oneshot::channel();
    let send = async {
        while sender.advance().await.unwrap() != Some(Contact::Receiving) {}
        assert!(sender.backlog() < backlog);
        resume.send(()).unwrap();
        while !sender.is_flushed() {
            sender.advance().await.unwrap();
        }
    };
    let receive = async {
        assert_eq!(receiver.receive().await.unwrap(), queue(&[b"urgent"]));
        assert_eq!(receiver.receive_or_contact().await, Ok(None));
        resumed.await.unwrap();
        loop {
            if let Some(arrived) = receiver.receive_or_contact().await.unwrap() {
                break assert!(arrived == long);
            }
        }
    };
    tokio::join!(send, receive);
}

#[tokio::test]
async fn the_frames_before_the_end_of_a_link_are_delivered() {
    let (mut listener, address) = listen(&patient(2)).await;
    let (mut sender, mut receiver) = connect(&mut listener, &address).await;
    sender.queue(&mut queue(&[b"last"]));
    assert_eq!(sender.advance().await, Ok(None));
    assert!(sender.is_flushed());
    drop(sender);
    assert_eq!(receiver.receive().await.unwrap(), queue(&[b"last"]));
    assert_matches!(receiver.receive().await, Err(Closed::Lost(_)));
}

#[tokio::test]
async fn a_refused_dialer_is_told_the_reason() {
    let (mut listener, address) = listen(&patient(2)).await;
    let peers = patient(1);
    let refuse = async { listener.next().await.unwrap().refuse("not now").await };
    let (dialled, ()) = tokio::join!(dial_from(&peers, &address), refuse);
    assert_eq!(dialled.err(), Some(Closed::RefusedByPeer("not now".into())));
}

#[tokio::test]
async fn a_diverted_connection_arrives_unread_and_peers_still_connect() {
    let (mut listener, address) = listen(&patient(2)).await;
    let mut diverted = listener.divert();
    let mut client = TcpStream::connect(&address).await.unwrap();
    client.write_u8(DIVERTED).await.unwrap();
    connect(&mut listener, &address).await;
    let mut stream = diverted.recv().await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), DIVERTED);
    assert!(diverted.try_recv().is_err());
}

#[tokio::test]
async fn a_node_that_has_to_stop_neither_listens_nor_dials() {
    let witness = patient(1);
    assert!(Pair::connect(&patient(2), &witness).carries(b"a"));
    let rolled_back = patient(2);
    let (mut listener, address) = listen(&rolled_back).await;
    let (_, accepted) = tokio::join!(dial_from(&witness, &address), listener.next());

    let stop = Stop::RolledBack { peer: id(1) };
    assert_eq!(accepted.err(), Some(stop));
    assert_eq!(listener.next().await.err(), Some(stop));
    assert_eq!(
        dial_from(&rolled_back, UNRESOLVABLE).await.err(),
        Some(Closed::Stop(stop))
    );
}

#[tokio::test]
async fn a_node_with_other_certificates_is_found_by_a_hello_without_tls() {
    let [ours, theirs] = [(1, "ours"), (2, "theirs")].map(|(node, authority)| {
        let mut settings = settings(node);
        settings.timeout = Duration::from_secs(600);
        settings.security = Authority::new(authority).security(node);
        settings
    });
    let (mut listener, address) = listen(&node_with(1, 2, theirs)).await;
    let identity = identity(1, 1);
    let failures = tokio::select! {
        failures = handshake_failures(&identity, &ours, None, &address) => failures,
        accepted = listener.next() => panic!("{accepted:?}"),
    };
    assert_eq!(failures.unwrap(), [Refusal::UnexpectedTls.into()]);
}

#[test]
fn the_first_eight_failed_dials_are_not_logged() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let mut dialer = Dialer::new(&patient(1), Some(id(2)));
    for attempt in 1..=9 {
        let (closed, lines) = warnings(|| {
            runtime
                .block_on(dial(&mut dialer, UNRESOLVABLE, &[]))
                .unwrap_err()
        });
        assert_eq!(closed, Closed::Lost(ErrorKind::InvalidInput));
        assert_eq!(
            lines
                .concat()
                .starts_with("cannot connect to node 2 at unresolvable"),
            attempt == 9
        );
        dialer.handle_closed(&closed);
    }
}
