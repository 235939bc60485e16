//! The UDP links: embassy-net's own stack on a simulated Ethernet, and a host on a loopback socket.

use std::assert_matches;
use std::net::SocketAddrV4;
use std::task::Poll;

use harness::link_devices::ethernet::{Hub, ip, leak, stack};
use links::embassy_net::udp::{PacketMetadata, UdpSocket};
use links::sealed::Sealed;
use links::udp::{embassy, host};
use links::{Error, Link, start};
use node_io::testing::SimulatedDirectory;

use crate::executor::{Executor, Inbox, id, listen, poll_once};
use crate::sealed::{KEY, fixed_start, number};

const PORT: u16 = 7000;

fn board(
    executor: &mut Executor,
    hub: &Hub,
    node: u64,
    peers: [u64; 2],
) -> embassy::Udp<'static, 2, 256> {
    let peers = peers.map(|peer| (id(peer), SocketAddrV4::new(ip(peer), PORT)));
    let buffers = leak(embassy::Buffers::<2, 256, 4>::new());
    embassy::Udp::new(stack(executor, hub, node), buffers, id(node), PORT, peers).unwrap()
}

fn spawn_listener(executor: &mut Executor, mut link: impl Link + 'static) -> Inbox {
    let inbox = Inbox::default();
    let heard = inbox.clone();
    executor.spawn(async move {
        loop {
            listen(&mut link, &heard, 70_000).await;
        }
    });
    inbox
}

/// Sends to the nodes 2 and 3, each with its period in tenths of a second.
fn spawn_sender(executor: &mut Executor, mut link: impl Link + 'static, periods: [u32; 2]) {
    executor.spawn(async move {
        for tick in 0_u32.. {
            embassy_time::Timer::at(embassy_time::Instant::from_millis(100 * u64::from(tick)))
                .await;
            for (to, _) in (2..).zip(periods).filter(|(_, period)| tick % period == 0) {
                let sent = link.send(id(to), &tick.to_le_bytes()).await;
                assert_matches!(sent, Ok(()) | Err(Error::Busy));
            }
        }
    });
}

fn run(executor: &mut Executor, seconds: u32) {
    for _ in 0..20 * seconds {
        executor.step(50_000);
    }
}

#[test]
fn a_burst_longer_than_the_queue_arrives_whole() {
    let (mut executor, hub) = (Executor::new(), Hub::default());
    let mut first = board(&mut executor, &hub, 1, [2, 3]);
    let second = board(&mut executor, &hub, 2, [1, 3]);
    let inbox = spawn_listener(&mut executor, second);
    for round in 0..100 {
        executor.finish(first.send(id(2), &[round; 254])).unwrap();
    }
    run(&mut executor, 1);
    assert_eq!(
        inbox.take(),
        (0..100)
            .map(|round| (1, vec![round; 254]))
            .collect::<Vec<_>>()
    );
    assert_eq!(
        executor.finish(first.send(id(4), b"")),
        Err(Error::UnknownPeer)
    );
    let too_long = Err(Error::TooLong { bytes_max: 254 });
    assert_eq!(executor.finish(first.send(id(2), &[0; 255])), too_long);
}

#[test]
fn a_dead_peer_takes_neither_the_queue_nor_all_arp_requests() {
    let (mut executor, hub) = (Executor::new(), Hub::default());
    let first = board(&mut executor, &hub, 1, [2, 3]);
    let third = board(&mut executor, &hub, 3, [1, 2]);
    let inbox = spawn_listener(&mut executor, third);
    spawn_sender(&mut executor, first, [1, 1]);
    run(&mut executor, 12);
    assert!(!inbox.take().is_empty());
    run(&mut executor, 20);
    assert_eq!(inbox.take().len(), 200);

    // The peer that was dead is found again, although it sends no message.
    let second = board(&mut executor, &hub, 2, [1, 3]);
    let inbox = spawn_listener(&mut executor, second);
    run(&mut executor, 12);
    inbox.take();
    run(&mut executor, 2);
    assert_eq!(inbox.take().len(), 20);
}

#[test]
fn a_sender_whose_period_is_a_round_of_turns_gets_its_turn() {
    let (mut executor, hub) = (Executor::new(), Hub::default());
    let first = board(&mut executor, &hub, 1, [2, 3]);
    let third = board(&mut executor, &hub, 3, [1, 2]);
    let inbox = spawn_listener(&mut executor, third);
    spawn_sender(&mut executor, first, [1, 60]);
    run(&mut executor, 50);
    assert!(!inbox.take().is_empty());
}

/// The host's datagrams pass unchanged between its loopback socket and a plain socket on the hub.
#[test]
fn a_host_and_a_board_talk_over_a_sealed_link() {
    let (mut executor, hub) = (Executor::new(), Hub::default());
    let board = board(&mut executor, &hub, 1, [2, 3]);
    let mut board = Sealed::<_, 2, 254>::new(board, id(1), &KEY, fixed_start(1)).unwrap();
    executor.spawn(async move {
        let mut buffer = [0; 224];
        loop {
            let (from, len) = board.receive(&mut buffer).await.unwrap();
            buffer[..len].reverse();
            board.send(from, &buffer[..len]).await.unwrap();
        }
    });
    let metadata = || leak([PacketMetadata::EMPTY; 4]);
    let stack = stack(&mut executor, &hub, 2);
    let mut inner = UdpSocket::new(
        stack,
        metadata(),
        leak([0; 999]),
        metadata(),
        leak([0; 999]),
    );
    inner.bind(PORT).unwrap();

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(async {
        let bind = || tokio::net::UdpSocket::bind("127.0.0.1:0");
        let (outer, mut directory) = (bind().await.unwrap(), SimulatedDirectory::new());
        // The host restarts, and the board does not.
        for _ in 0..2 {
            let peers = [(id(1), outer.local_addr().unwrap())];
            let link = host::Udp::new(bind().await.unwrap(), id(2), peers).unwrap();
            let start = start::next(&mut directory, number(1)).unwrap();
            let mut link = Sealed::<_, 2, 254>::new(link, id(2), &KEY, start).unwrap();
            let asking = async {
                let mut buffer = [0; 224];
                while let Err(error) = link.send(id(1), b"stressed").await {
                    assert_matches!(error, Error::NotConnected);
                    let pause = std::time::Duration::from_millis(5);
                    let _ = tokio::time::timeout(pause, link.receive(&mut buffer)).await;
                }
                let (from, len) = link.receive(&mut buffer).await.unwrap();
                assert_eq!((from, &buffer[..len]), (id(1), &b"desserts"[..]));
            };
            let relaying = async {
                let (mut datagram, mut host) = ([0; 256], None);
                for _ in 0..60_000 {
                    if let Ok((len, from)) = outer.try_recv_from(&mut datagram) {
                        host = Some(from);
                        executor
                            .finish(inner.send_to(&datagram[..len], (ip(1), PORT)))
                            .unwrap();
                    }
                    executor.step(1_000);
                    let received = poll_once(inner.recv_from(&mut datagram));
                    if let (Poll::Ready(Ok((len, _))), Some(host)) = (received, host) {
                        outer.send_to(&datagram[..len], host).await.unwrap();
                    }
                    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                }
            };
            tokio::select! {
                () = asking => {}
                () = relaying => panic!("the board does not answer"),
            }
        }
    });
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs a network namespace; the step `network` runs it"]
fn machines_that_are_off_do_not_hold_up_a_host() {
    use loopback::Subnet;

    let address = |node| std::net::SocketAddr::new(Subnet::ipv4(node), PORT);
    let link = async |node: u8| {
        let socket = tokio::net::UdpSocket::bind(address(node)).await.unwrap();
        let peers = (1..=4).map(|peer| (id(peer.into()), address(peer)));
        host::Udp::new(socket, id(node.into()), peers).unwrap()
    };
    Subnet::run(|subnet| {
        subnet.switch_off(Subnet::ipv4(3));
        subnet.switch_off(Subnet::ipv4(4));
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            let (mut first, mut second) = (link(1).await, link(2).await);
            let dead = [3, 4].repeat(5_000).into_iter();
            for node in dead.take_while(|_| subnet.overflows() == 0) {
                first.send(id(node), &[0; 1_000]).await.unwrap();
            }
            let (overflows, mut buffer) = (subnet.overflows(), [0; 4]);
            first.send(id(2), b"ping").await.unwrap();
            assert!(subnet.overflows() > overflows, "the buffer had room");
            assert_eq!(second.receive(&mut buffer).await.unwrap(), (id(1), 4));
            second.send(id(1), b"pong").await.unwrap();
            assert_eq!(first.receive(&mut buffer).await.unwrap(), (id(2), 4));
        });
    });
}
