//! A Jepsen-style test of the server: three processes are killed, paused and partitioned while
//! clients exchange and read the values of registers. The history must be linearizable.
//!
//! Each round injects one fault, and has a register of its own. A round ends when the clients have
//! made progress, however long that takes. `ROUNDS=N` sets their number.

mod client;
mod cluster;
mod node;

use std::assert_matches;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use std::{env, thread};

use loopback::network::LinkFault;
use loopback::process::Signal;
use proof_kit::linear::search::{STEPS_MAX, check};
use proof_kit::linear::{Operation, Verdict, text};

use self::client::Clients;
use self::cluster::{Cluster, IDS};
use self::node::Reads;

/// The writes that must be acknowledged during a fault, and again after it.
const WRITES: usize = 30;

#[derive(Clone, Copy, Debug)]
enum Fault {
    IsolateLeader,
    KillLeader,
    PauseLeader,
    /// The leader is heard, and hears nobody.
    DeafenLeader,
    IsolateFollower,
    HandOver,
    KillAll,
}

const FAULTS: [Fault; 7] = [
    Fault::IsolateLeader,
    Fault::KillLeader,
    Fault::PauseLeader,
    Fault::DeafenLeader,
    Fault::IsolateFollower,
    Fault::HandOver,
    Fault::KillAll,
];

fn run_round(cluster: &Cluster, clients: &Clients, fault: Fault) {
    let leader = cluster.leader();
    let links_to = |id: u64| IDS.map(|other| (other, id));
    let isolate = |id: u64| {
        let links = links_to(id).into_iter().chain(IDS.map(|other| (id, other)));
        cluster.network.inject(links, LinkFault::Closed);
    };
    match fault {
        Fault::IsolateLeader => isolate(leader),
        Fault::KillLeader => cluster.node(leader).kill(),
        Fault::PauseLeader => cluster.node(leader).pause(),
        Fault::DeafenLeader => cluster.network.inject(links_to(leader), LinkFault::Closed),
        Fault::IsolateFollower => isolate(leader % 3 + 1),
        Fault::HandOver => cluster.hand_over(leader),
        Fault::KillAll => {
            IDS.iter().for_each(|id| cluster.node(*id).kill());
            // The others must have every acknowledged write without the old leader.
            IDS.iter()
                .filter(|id| **id != leader)
                .for_each(|id| cluster.start(*id));
        }
    }
    // This also shows that the fault has had an effect.
    if !matches!(fault, Fault::IsolateFollower | Fault::HandOver) {
        cluster.await_successor(leader);
    }
    clients.await_writes(cluster, WRITES);

    if matches!(fault, Fault::PauseLeader) {
        // This read begins after the successor's writes, and is the first thing that the old leader
        // finds when it goes on.
        thread::scope(|scope| {
            scope.spawn(|| clients.read_at(cluster, leader));
            thread::sleep(Duration::from_millis(50));
            cluster.node(leader).signal(Signal::CONT).unwrap();
        });
    }
    cluster.network.heal();
    for id in IDS.into_iter().filter(|id| !cluster.node(*id).is_started()) {
        cluster.start(id);
    }
    clients.await_writes(cluster, WRITES);
    clients.await_read_at_each_node(cluster);
}

/// Runs the rounds, and returns what the clients saw. The nodes are this test program, which is
/// started again with the name of the calling `test`.
fn history(test: &str, reads: Reads, faults: &[Fault]) -> Vec<Operation> {
    node::serve_if_child(reads);
    let cluster = Cluster::new(&format!("linearizable::{test}"));
    let clients = Clients::default();
    thread::scope(|scope| {
        let _running = clients.spawn(scope, &cluster);
        for (register, fault) in (0..).zip(faults) {
            clients.register.store(register, SeqCst);
            clients.await_writes(&cluster, WRITES);
            run_round(&cluster, &clients, *fault);
        }
    });
    // No later fault may have undone a write of an earlier round.
    clients.read_all_registers(&cluster);
    clients.into_history()
}

fn assert_linearizable(test: &str, reads: Reads) {
    let rounds = env::var("ROUNDS").map_or(FAULTS.len(), |rounds| rounds.parse().unwrap());
    let faults = Vec::from_iter(FAULTS.into_iter().cycle().take(rounds));
    let mut history = history(test, reads, &faults);
    let verdict = check(&history, STEPS_MAX);
    if let Verdict::Contradiction { key } = verdict {
        history.retain(|operation| operation.key == key);
        let fault = format!("{:?}", faults[key as usize]);
        panic!("not linearizable: {}", text::line(&fault, &history));
    }
    assert_eq!(verdict, Verdict::Linearizable);
    println!("{} operations in {rounds} rounds", history.len());
}

#[slow]
#[test]
fn reads_and_writes_of_processes() {
    assert_linearizable("reads_and_writes_of_processes", Reads::Quorum);
}

// Paxos refuses lease reads.
raft_only! {
    #[slow]
    #[test]
    fn lease_reads_of_processes() {
        assert_linearizable("lease_reads_of_processes", Reads::Lease);
    }
}

/// The control: the isolated leader goes on answering `read_local` from its old state.
#[slow]
#[test]
fn local_reads_are_caught() {
    let faults = [Fault::IsolateLeader; 2];
    let history = history("local_reads_are_caught", Reads::Local, &faults);
    let verdict = check(&history, STEPS_MAX);
    assert_matches!(verdict, Verdict::Contradiction { .. });
}
