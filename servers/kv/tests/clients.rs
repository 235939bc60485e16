//! Client libraries do their everyday work with a group, by the scripts beside this file.

use std::collections::BTreeMap;
use std::process::Command;

use crate::forward::transfer;
use crate::support::{
    Node, PROGRAM, for_both, form_group, run, stable_trio, wait_for, wait_for_leader,
};

for_both! {
    #[ignore = "cargo xtask clients"]
    libraries_do_their_everyday_work;
    #[ignore = "cargo xtask clients"]
    locks_of_libraries_have_one_holder_while_leaders_are_killed;
    #[ignore = "cargo xtask clients"]
    clients_without_cluster_support_outlive_two_killed_leaders;
    #[ignore = "cargo xtask clients"]
    job_queues_lose_no_job_while_leaders_are_killed;
}

/// The addresses of a group, that of the leader first.
fn addresses(nodes: &[Node]) -> Vec<String> {
    let mut addresses: Vec<String> = nodes.iter().map(|node| node.client.to_string()).collect();
    addresses.rotate_left(wait_for_leader(nodes));
    addresses
}

/// The scripts are in `KV_CLIENTS`, a command in each line; each is given the addresses.
fn libraries_do_their_everyday_work(protocol: &str) {
    let nodes = stable_trio(protocol, &[]);
    let commands = std::env::var("KV_CLIENTS").expect("KV_CLIENTS names them");
    for command in commands.lines() {
        let mut words = command.split(' ');
        let mut script = Command::new(words.next().unwrap());
        let status = script.args(words).args(addresses(&nodes)).status();
        assert!(status.unwrap().success(), "{command}");
    }
}

/// The scripts are in `KV_FAILOVER`. Only the node that Django uses forwards, so the Sentinel
/// clients have to find each leader.
fn clients_without_cluster_support_outlive_two_killed_leaders(protocol: &str) {
    let mut nodes = [1, 2, 3].map(Node::temporary);
    nodes[2].options.push("--forward".into());
    form_group(protocol, &mut nodes);
    transfer(&nodes, 0);
    let commands = std::env::var("KV_FAILOVER").expect("KV_FAILOVER names them");
    let start = |command: &str| {
        let mut words = command.split(' ');
        let mut script = Command::new(words.next().unwrap());
        script
            .args(words)
            .args(nodes.iter().rev().map(|node| node.client.to_string()));
        loopback::Process::spawn_piped(&mut script).unwrap()
    };
    let scripts: Vec<_> = commands.lines().map(start).collect();
    let play = |round: usize| {
        for script in &scripts {
            script.tell(&round.to_string()).unwrap();
        }
        for (script, command) in scripts.iter().zip(commands.lines()) {
            assert_eq!(script.output.recv().expect(command), round.to_string());
        }
    };
    play(0);
    for (round, victim) in [(1, 1), (3, 0)] {
        transfer(&nodes, victim);
        play(round);
        nodes[victim].kill();
        play(round + 1);
        nodes[victim].start();
        wait_for("the node", || {
            nodes[victim]
                .field("master_link_status")
                .filter(|it| it == "up")
        });
    }
    for mut script in scripts {
        assert!(script.wait().unwrap().success());
    }
}

/// Runs `lost_jobs.py`, which is the command in `KV_LOST_JOBS`. Returns whether it passed, and its output.
fn count_lost_jobs(options: &str) -> (bool, String) {
    let command = std::env::var("KV_LOST_JOBS").expect("KV_LOST_JOBS names it");
    let mut words = command.split(' ');
    let mut script = Command::new(words.next().unwrap());
    script.args(words).arg(PROGRAM);
    script.args(["--linger", "0"]);
    let output = script.args(options.split(' ')).output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy_owned(said))
}

/// Only the stock transport of Celery may lose a job: the one that it pops during an election.
fn job_queues_lose_no_job_while_leaders_are_killed(protocol: &str) {
    let libraries = match protocol {
        "raft" => "list celery celery-atomic rq bullmq",
        _ => "list bullmq",
    };
    let options = format!("--protocol {protocol} --kills 2 --libraries {libraries}");
    let (has_passed, said) = count_lost_jobs(&options);
    println!("{protocol}:\n{said}");
    assert!(has_passed);
}

#[test]
#[ignore = "cargo xtask clients"]
fn bullmq_loses_no_job_on_three_shards_while_leaders_are_killed_and_its_slot_moves() {
    let (has_passed, said) = count_lost_jobs("--kills 2 --libraries bullmq-shards");
    println!("{said}");
    assert!(has_passed);
}

#[test]
#[ignore = "cargo xtask clients"]
fn a_lost_job_is_noticed() {
    let (has_passed, said) = count_lost_jobs("--kills 0 --libraries list --plant-loss");
    assert!(!has_passed && said.contains("jobs were lost"), "{said}");
}

/// The scripts are in `KV_LOCKS`. `KV_LOCK_SECONDS` sets the run's length, and `KV_LOCK_FAULTS` its
/// faults.
fn locks_of_libraries_have_one_holder_while_leaders_are_killed(protocol: &str) {
    let setting = |name, usual: &str| std::env::var(name).unwrap_or_else(|_| usual.into());
    let guests = std::env::var("KV_LOCKS").expect("KV_LOCKS names them");
    let (seconds, faults) = (
        setting("KV_LOCK_SECONDS", "6"),
        setting("KV_LOCK_FAULTS", "kill"),
    );
    let mut words = vec!["storm", "--clients", "1", "--protocol", protocol];
    words.extend(["--seconds", &seconds, "--faults", &faults]);
    words.extend(guests.lines().flat_map(|guest| ["--guest", guest]));
    let output = run(&words);
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    assert!(output.status.success(), "{said}");
    let holds = holds(&said);
    assert_eq!(holds.len(), 3, "{said}");
    for (library, times) in &holds {
        assert_eq!(overlap(times), None, "two holders of the lock of {library}");
        println!(
            "{protocol}: the lock of {library} was held {} times",
            times.len()
        );
    }
    let killed = said.matches("the leader: killed").count();
    println!("{protocol}: {killed} leaders were killed");
}

/// From when until when a client could count on its lock, in microseconds.
type Hold = (u64, u64);

/// Reads the lines `held LIBRARY FROM UNTIL`.
fn holds(said: &str) -> BTreeMap<&str, Vec<Hold>> {
    let mut holds: BTreeMap<_, Vec<Hold>> = BTreeMap::new();
    for line in said.lines() {
        if let ["held", library, from, until] = line.split(' ').collect::<Vec<_>>()[..] {
            let hold = (from.parse().unwrap(), until.parse().unwrap());
            holds.entry(library).or_default().push(hold);
        }
    }
    holds
}

/// Two holders at one time, if there were any. A lock that was granted after its time was never held.
fn overlap(holds: &[Hold]) -> Option<[Hold; 2]> {
    let mut holds = holds.to_vec();
    holds.retain(|(from, until)| from < until);
    holds.sort_unstable();
    let mut pairs = holds.windows(2).map(|pair| [pair[0], pair[1]]);
    pairs.find(|[(_, until), (from, _)]| from < until)
}

#[slow]
#[test]
fn two_holders_of_one_lock_are_noticed() {
    let holds = holds("held a 5 9\nheld a 1 5\nheld a 7 6\nheld b 8 9\nn1: killed\nheld b 1 9\n");
    assert_eq!(overlap(&holds["a"]), None);
    assert_eq!(overlap(&holds["b"]), Some([(1, 9), (8, 9)]));
}
