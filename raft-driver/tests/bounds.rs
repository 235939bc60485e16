//! Bounds on the memory that callers and unknown senders can make a `Member` use.

use std::io::Write as _;
use std::net::{TcpStream, UdpSocket};
use std::sync::mpsc::channel;
use std::thread;

use node_io::peer::push_frame;
use raft_driver::{Member, Outcome, Why, tcp, udp};
use tempfile::tempdir;

use crate::common::addresses;
use crate::common::wait_for;
use crate::log::{capture, has_line};
use crate::peers::write;
use crate::world::List;

/// Connects as a node of release 2 does.
pub(crate) fn connect(member: &str, id: u64) -> TcpStream {
    let mut hello = Vec::from(id.to_le_bytes());
    let mut stream = TcpStream::connect(member).unwrap();
    let own = stream.local_addr().unwrap().to_string();
    push_frame(&mut hello, &[own.as_bytes()]);
    stream.write_all(&hello).unwrap();
    stream
}

#[test]
fn a_full_queue_of_commands_is_busy() {
    let (directory, (sender, outcomes)) = (tempdir().unwrap(), channel());
    // Its peer never starts, so no command leaves the queue before its timeout.
    let member: Member<List> = tcp::start(2, &addresses(2), &directory).unwrap();
    for _ in 0..1100 {
        let sender = sender.clone();
        member.submit(&[0; 64_000], move |it| sender.send(it).unwrap());
    }
    // Calls are taken in order, so the refusals have been made when this one returns.
    member.operate(|_, _| ());
    drop((member, sender));
    let outcomes: Vec<_> = outcomes.iter().collect();
    let busy = outcomes.iter().filter(|it| **it == Outcome::Not(Why::Busy));
    assert_eq!((outcomes.len(), busy.count()), (1100, 55));
}

#[test]
fn a_read_does_not_wait_behind_a_refused_command() {
    let (directory, peer) = (tempdir().unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let mut all = addresses(1);
    all.push((2, peer.local_addr().unwrap().to_string()));
    let member: Member<List> = udp::start(1, &all, &directory).unwrap();
    // The peer reports empty storage and never joins, so the new cluster refuses commands.
    while member.operate(|_, _| ()).is_none() {
        let mut datagram = [0; 1500];
        let len = peer.recv(&mut datagram).unwrap();
        if let [0, stamp @ ..] = &datagram[8..len] {
            let answer = [&2_u64.to_le_bytes()[..], &[5], stamp].concat();
            peer.send_to(&answer, &all[0].1).unwrap();
        }
    }
    wait_for(|| member.read(|_| ()));
    let (sender, outcome) = channel();
    member.submit(&[7; 4], move |it| sender.send(it).unwrap());
    assert_eq!(member.read(|list| list.0.len()), Some(0));
    assert_eq!(outcome.try_recv().ok(), None, "it is still tried");
}

#[test]
fn datagrams_are_dropped_while_the_node_is_stalled() {
    capture();
    let (directory, all) = (tempdir().unwrap(), addresses(1));
    let member: Member<List> = udp::start(1, &all, &directory).unwrap();
    write(&member, 1);
    let ((resume, resumed), (stall, stalled)) = (channel::<()>(), channel());
    thread::scope(|scope| {
        scope.spawn(|| member.operate(move |_, _| (stall.send(()), resumed.recv())));
        stalled.recv().unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let datagram = [&9_u64.to_le_bytes()[..], &[13; 60_000]].concat();
        let _resume_at_the_end = resume;
        wait_for(|| {
            (0..10).for_each(|_| drop(socket.send_to(&datagram, &all[0].1)));
            has_line(&["messages from peers are dropped"]).then_some(())
        });
    });
    write(&member, 2);
}

#[test]
fn the_address_of_an_unknown_sender_is_not_stored() {
    let (directory, all) = (tempdir().unwrap(), addresses(2));
    let file = directory.path().join("addresses");
    std::fs::write(&file, b"77 junk\n\xff\n78 127.0.0.1:1\n").unwrap();
    let member: Member<List> = tcp::start(1, &all[..1], &directory).unwrap();
    (100..200).for_each(|id| drop(connect(&all[0].1, id)));
    let other = tempdir().unwrap();
    let second: Member<List> = tcp::join(2, &all[1].1, &all[..1], &other).unwrap();
    write(&second, 1);
    drop(member);
    let expected = format!("2 {}\n", all[1].1);
    assert_eq!(std::fs::read_to_string(file).unwrap(), expected);
}
