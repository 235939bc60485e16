//! Clusters in one thread, with virtual time.

use std::time::Duration;

use paxos_driver::server::Settings;
use paxos_driver::testing::Cluster;

use crate::List;

fn trio() -> Cluster<List> {
    Cluster::new(3, |_| List::default())
}

fn push(cluster: &mut Cluster<List>, id: u64, value: u64) -> usize {
    let call = cluster.handle(id).execute_once(value.to_string(), &value);
    cluster.block_on(call).unwrap()
}

fn agreed(cluster: &mut Cluster<List>) -> Vec<u64> {
    cluster.assert_converged_by(|list| list.0.clone())
}

#[test]
fn acknowledged_commands_and_their_keys_survive_a_power_cut_of_all_nodes() {
    let mut cluster = trio();
    (1..=3).for_each(|id| _ = push(&mut cluster, id, id));
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.restart(id));
    assert_eq!(push(&mut cluster, 1, 2), 2, "a retry gets the first answer");
    assert_eq!(agreed(&mut cluster), [1, 2, 3]);
}

#[test]
fn a_restart_leaves_half_of_the_stack_of_a_test_unused() {
    let restart = || {
        let mut cluster = trio();
        push(&mut cluster, 1, 1);
        cluster.restart(1);
        assert_eq!(agreed(&mut cluster), [1]);
    };
    let thread = std::thread::Builder::new().stack_size(1 << 20);
    thread.spawn(restart).unwrap().join().unwrap();
}

#[test]
fn an_isolated_leader_is_replaced_and_serves_no_stale_read() {
    let mut cluster = trio();
    let old = cluster.leader();
    push(&mut cluster, old, 1);
    cluster.partition(&[old]);
    let new = cluster.leader();
    assert_ne!(new, old);
    push(&mut cluster, new, 2);

    let read = cluster.handle(old).read(List::clone);
    cluster.run_for(Duration::from_millis(500));
    assert!(!read.is_finished());
    cluster.heal();
    assert_eq!(cluster.block_on(read), Ok(List(vec![1, 2])));
}

#[test]
fn commands_keep_their_order_while_frames_are_lost_and_nodes_restart() {
    for seed in 0..3 {
        let mut cluster = Cluster::with_settings(3, Settings::new(), seed, |_| List::default());
        cluster.set_loss(0.05);
        for value in 0..6 {
            let leader = cluster.leader();
            cluster.kill(leader);
            push(&mut cluster, leader % 3 + 1, value);
            cluster.restart(leader);
        }
        assert_eq!(agreed(&mut cluster), [0, 1, 2, 3, 4, 5], "seed {seed}");
    }
}

#[test]
fn a_wiped_member_gets_the_state_back_and_counts_for_the_majority_again() {
    let mut cluster = trio();
    push(&mut cluster, 1, 1);
    cluster.wipe(3);
    push(&mut cluster, 1, 2);
    cluster.restart(3);
    assert_eq!(push(&mut cluster, 3, 3), 3);
    cluster.run_for(Duration::from_secs(5));

    cluster.kill(1);
    push(&mut cluster, 3, 4);
    assert_eq!(agreed(&mut cluster), [1, 2, 3, 4]);
}
