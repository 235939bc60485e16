//! The three processes on real servers, with lost or rolled-back state and unknown senders.

use core::time::Duration;
use std::net::{SocketAddr, UdpSocket};
use std::process::{Command, Stdio};

use bank::link::{Addresses, Frame, Link};
use bank::packet::{Order, Packet, Way, write};
use bank::process::MEMBERS;
use kv::protocol::Protocol;
use node_io::ClusterId;
use resp::reply::Reply;
use server_kit::client::Connection;
use server_kit::kv::group::Group;

const PROGRAM: &str = env!("CARGO_BIN_EXE_bank");
const CLUSTER: u64 = 7;
const RETRY: Duration = Duration::from_millis(100);

struct Process {
    child: loopback::Process,
    address: Option<SocketAddr>,
}

impl Process {
    fn start(group: &Group, member: usize, cluster: u64) -> Self {
        let mut command = Command::new(PROGRAM);
        command.args(["take-part", "--member", &member.to_string()]);
        command.args(["--cluster", &cluster.to_string()]);
        command.args(group.addresses().iter().map(|it| format!("--node={it}")));
        let child = loopback::Process::spawn_piped(command.stderr(Stdio::piped())).unwrap();
        let address = child.output.recv().ok().map(|line| line.parse().unwrap());
        Self { child, address }
    }

    fn introduce(&self, others: &[Process]) {
        for (member, other) in others.iter().enumerate() {
            let address = other.address.map_or("-".into(), |it| it.to_string());
            // It may have stopped already.
            let _ = self.child.tell(&format!("{member} {address}"));
        }
    }

    #[track_caller]
    fn assert_stops(&mut self, text: &str) {
        let said = self.child.expect_failure();
        assert!(said.contains(text), "{said}");
    }
}

fn order(id: u32) -> Packet {
    Packet::Order(Order {
        id,
        way: Way::Saga,
        payer: 0,
        accounts: [0, 0],
        amount: 10,
    })
}

fn client(cluster: u64, node: u64, coordinator: &Process) -> Link {
    let addresses = Addresses::default();
    addresses.set(0, coordinator.address);
    Link::open(ClusterId::new(cluster), node, addresses).unwrap()
}

/// Orders transfers from this number on, until one is made. On a busy machine some are undone.
async fn transfer(link: &mut Link, mut id: u32) {
    loop {
        link.send(0, &Frame::Packet(0, order(id)));
        for (_, frame) in link.receive(RETRY).await.unwrap() {
            match frame {
                Frame::Packet(_, Packet::Answer { order, is_done }) if order == id => match is_done
                {
                    true => return,
                    false => id += 1,
                },
                _ => {}
            }
        }
    }
}

/// Repeats a command until a server executes it, and returns a string that it answers.
async fn call(group: &Group, words: &[&[u8]]) -> Vec<u8> {
    for address in group.addresses().into_iter().cycle() {
        let mut connection = Connection::open(address).await.unwrap();
        let answer = connection.call(words, |reply| match reply {
            Reply::Bulk(bytes) => Some(bytes.to_vec()),
            Reply::Error(_) => None,
            _ => Some(Vec::new()),
        });
        if let Ok(Some(answer)) = answer.await {
            return answer;
        }
        tokio::time::sleep(RETRY).await;
    }
    panic!("there is no server");
}

fn restart(group: &Group, processes: &mut [Process], member: usize) {
    processes[member] = Process::start(group, member, CLUSTER);
    processes.iter().for_each(|it| it.introduce(processes));
}

async fn start() -> (Group, [Process; MEMBERS], Link) {
    // One after the other, so that the second group sees which ports are taken.
    static PORTS: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let turn = PORTS.lock().await;
    let mut group = Group::prepare(PROGRAM.into()).unwrap();
    group.bootstrap(Protocol::Raft).await.unwrap();
    drop(turn);
    let processes = std::array::from_fn(|member| Process::start(&group, member, CLUSTER));
    processes.iter().for_each(|it| it.introduce(&processes));
    let mut link = client(CLUSTER, 3, &processes[0]);
    transfer(&mut link, 1000).await;
    (group, processes, link)
}

#[slow]
#[tokio::test]
async fn a_lost_older_or_foreign_value_is_not_taken_for_a_fresh_start() {
    let (group, mut processes, mut link) = start().await;
    let older = call(&group, &[b"GET", b"bank:2"]).await;
    transfer(&mut link, 2000).await;
    // What the others have seen has to be in their stores.
    processes.iter_mut().for_each(|it| it.child.crash());
    let latest = call(&group, &[b"GET", b"bank:2"]).await;
    restart(&group, &mut processes, 0);
    restart(&group, &mut processes, 1);
    for (words, cause) in [
        (&[&b"SET"[..], b"bank:2", &older][..], "an older copy"),
        (&[b"SET", b"bank:2", b"short"], "is damaged"),
        (&[b"DEL", b"bank:2"], "was lost"),
    ] {
        call(&group, words).await;
        restart(&group, &mut processes, 2);
        processes[2].assert_stops(cause);
    }
    call(&group, &[b"SET", b"bank:2", &latest]).await;
    Process::start(&group, 2, CLUSTER + 1).assert_stops("another cluster");
    restart(&group, &mut processes, 2);
    transfer(&mut client(CLUSTER, 4, &processes[0]), 3000).await;
}

#[tokio::test]
async fn strangers_other_runs_and_second_processes_move_no_money() {
    let (group, processes, mut link) = start().await;
    let stranger = UdpSocket::bind("127.0.0.1:0").unwrap();
    let coordinator = processes[0].address.unwrap();
    stranger.send_to(&write(&order(100)), coordinator).unwrap();
    let other_run = client(CLUSTER + 1, 4, &processes[0]);
    other_run.send(0, &Frame::Packet(0, order(101)));
    let logged = processes[0].child.await_log(&["cluster"], Duration::MAX);
    logged.unwrap();
    let mut second = Process::start(&group, 2, CLUSTER);
    second.introduce(&processes);
    second.assert_stops("another process");
    transfer(&mut link, 2000).await;
    let stored = call(&group, &[b"GET", b"bank:1"]).await;
    let book: bank::book::Book = postcard::from_bytes(&stored[40..]).unwrap();
    assert!(book.entries.keys().all(|id| *id >= 1000), "{book:?}");
    assert_eq!(book.accounts[0], 980);
}
