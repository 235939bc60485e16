//! Tests of the public API of `testing::Cluster`.

pub(crate) mod account;
mod batches;
mod budget;
mod check;
mod comparison;
pub(crate) mod database;
mod existing_data;
pub(crate) mod fields;
mod first_state;
mod local_reads;
mod lost_frames;
mod mistakes;
pub(crate) mod overload;
mod read_back;
mod recording;
mod retries;
mod roles;
mod split;
mod versions;

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_driver::serde::{Deserialize, Serialize};
use raft_driver::server::{Context, Error, InMemory, Settings, Stop};
use raft_driver::testing::Cluster;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(crate = "raft_driver::serde")]
pub(crate) struct Sum(pub(crate) u64);

impl InMemory for Sum {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 = self.0.checked_add(amount).expect("the sum is too large");
        self.0
    }
}

fn trio() -> Cluster<Sum> {
    Cluster::new(3, |_| Sum::default())
}

fn add(cluster: &mut Cluster<Sum>, id: u64, amount: u64) -> Result<u64, Error> {
    cluster.block_on(cluster.handle(id).execute(&amount))
}

#[slow]
#[test]
fn a_power_cut_of_all_nodes_loses_no_acknowledged_command() {
    for nodes in [1, 2, 3, 7] {
        let mut cluster = Cluster::new(nodes, |_| Sum::default());
        assert_eq!(add(&mut cluster, nodes, 5), Ok(5));
        let old = cluster.handle(1);
        (1..=nodes).for_each(|id| cluster.kill(id));
        assert_matches!(old.execute(&1).wait(), Err(Error::Stopped(_)));
        (1..=nodes).for_each(|id| cluster.restart(id));
        assert_eq!(cluster.assert_converged_by(|sum| sum.0), 5);
    }
}

#[test]
fn a_leader_that_is_cut_off_is_replaced_and_its_command_waits_for_the_healing() {
    let mut cluster = trio();
    let old = cluster.leader();
    cluster.partition(&[old]);
    let waiting = cluster.handle(old).execute(&1);
    let new = cluster.leader();
    assert_ne!(new, old);
    assert_eq!(add(&mut cluster, new, 10), Ok(10));
    assert!(!waiting.is_finished());
    cluster.heal();
    assert_eq!(cluster.block_on(waiting), Ok(11));
    cluster.assert_converged();
}

#[test]
fn nodes_join_are_wiped_shut_down_and_removed() {
    let mut cluster = trio();
    cluster.join(4);
    let (first, fourth) = (cluster.handle(1), cluster.handle(4));
    let sum = cluster.block_on(async {
        first.execute(&2).await?;
        first.add(4, "anywhere").await?;
        first.remove(2).await?;
        fourth.execute(&3).await
    });
    assert_eq!(sum, Ok(5));
    cluster.run_until(|cluster| cluster.running() == [1, 3, 4]);
    assert_eq!(cluster.stop_reason(2), Some(Stop::Removed));
    cluster.wipe(3);
    cluster.restart(3);
    assert_eq!(add(&mut cluster, 3, 1), Ok(6));
    assert_eq!(cluster.block_on(first.shutdown()), Ok(()));
    cluster.restart(1);
    assert_eq!(cluster.assert_converged_by(|sum| sum.0), 6);
}

#[slow]
#[test]
fn the_seed_decides_the_run_on_a_slow_and_lossy_network() {
    let run = |seed| {
        let mut cluster = Cluster::with_settings(3, Settings::new(), seed, |_| Sum::default());
        cluster.set_latency(SECOND / 100, SECOND / 20);
        cluster.set_loss(0.2);
        let times = (1..=20).map(|count| {
            let before = cluster.elapsed();
            assert_eq!(add(&mut cluster, count % 3 + 1, 1), Ok(count));
            assert!(cluster.elapsed() >= before + SECOND / 50);
            (count, cluster.elapsed())
        });
        times.collect::<BTreeMap<_, _>>()
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn calls_end_when_the_cluster_is_dropped() {
    let cluster = trio();
    let call = cluster.handle(1).execute(&1);
    drop(cluster);
    assert_matches!(call.wait(), Err(Error::Stopped(_)));
}

#[test]
#[should_panic(expected = "the states of nodes 1 and 2 differ")]
fn different_states_are_reported() {
    /// Its node's id is no part of its snapshot.
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    #[serde(crate = "raft_driver::serde")]
    struct Local(#[serde(skip)] u64, ());

    impl InMemory for Local {
        type Command = ();
        type Answer = ();
        fn apply(&mut self, (): (), _: &Context) {}
    }

    Cluster::new(3, |id| Local(id, ())).assert_converged();
}

#[slow]
#[test]
#[should_panic(expected = "waited in vain for the future")]
fn a_future_that_never_ends_is_a_panic() {
    trio().block_on(std::future::pending::<()>());
}

#[slow]
#[test]
#[should_panic(expected = "no majority votes for this node")]
fn waiting_for_a_leader_without_a_majority_says_why_there_is_none() {
    let mut cluster = trio();
    cluster.kill(1);
    cluster.kill(2);
    cluster.leader();
}

#[test]
#[should_panic(expected = "use `cluster.block_on(call)`")]
fn a_blocking_wait_is_a_panic() {
    let cluster = trio();
    let _ = cluster.handle(1).execute(&1).wait();
}

#[test]
#[should_panic(expected = "node 1: stopped: the node's thread has panicked with \"the sum is too")]
fn the_handle_of_a_stopped_node_says_why_it_has_stopped() {
    let mut cluster = Cluster::new(1, |_| Sum(u64::MAX));
    assert_eq!(add(&mut cluster, 1, 1), Err(Error::Unknown));
    let _ = cluster.handle(1);
}

#[test]
#[should_panic(expected = "there is no node 0")]
fn an_unknown_node_is_a_panic() {
    trio().kill(0);
}

#[test]
fn the_clock_of_the_cluster_counts_the_idle_time_before_a_leader_dies() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(crate = "raft_driver::serde")]
    struct Clock;

    impl InMemory for Clock {
        type Command = ();
        type Answer = Duration;

        fn apply(&mut self, (): (), context: &Context) -> Duration {
            context.elapsed
        }
    }

    let mut cluster = Cluster::new(3, |_| Clock);
    let (old, began) = (cluster.leader(), cluster.elapsed());
    let before = cluster.block_on(cluster.handle(old).execute(&())).unwrap();
    cluster.run_for(60 * SECOND);
    cluster.kill(old);
    let after = cluster.block_on(cluster.handle(old % 3 + 1).execute(&()));
    let counted = after.unwrap() - before;
    assert!(60 * SECOND <= counted && counted <= cluster.elapsed() - began);
}

#[test]
fn a_wiped_member_is_ready_only_once_it_has_its_vote() {
    let mut cluster = trio();
    assert_eq!(add(&mut cluster, 1, 1), Ok(1));
    let wiped = cluster.leader() % 3 + 1;
    cluster.wipe(wiped);
    cluster.restart(wiped);
    cluster.delay_jobs(wiped, "journal", SECOND / 50);
    cluster.run_until(|it| it.handle(wiped).status().is_ready());
    assert!(cluster.raft(wiped).unwrap().is_voter());
}

#[test]
fn a_learner_does_not_take_a_candidate_for_its_leader() {
    let mut cluster = Cluster::new(2, |_| Sum::default());
    let leader = cluster.leader();
    cluster.join(3);
    let added = cluster.handle(leader).add_learner(3, "node-3");
    assert_eq!(cluster.block_on(added), Ok(()));
    cluster.kill(3 - leader);
    cluster.run_for(10 * SECOND);
    for _ in 0..20 {
        cluster.run_for(SECOND / 4);
        assert_eq!(cluster.handle(3).status().leader, None);
    }
}

#[test]
#[should_panic(expected = "the settings are wrong: queue_bytes_max")]
fn wrong_settings_are_a_panic() {
    Cluster::with_settings(1, Settings::new().queue_bytes_max(0), 0, Sum);
}

#[test]
#[should_panic(expected = "waited in vain for all running members to catch up, for 2s")]
fn a_member_that_is_cut_off_does_not_count_as_converged() {
    let mut cluster = trio();
    let leader = cluster.leader();
    cluster.partition(&[leader % 3 + 1]);
    assert_eq!(add(&mut cluster, leader, 1), Ok(1));
    cluster.set_time_limit(2 * SECOND);
    cluster.assert_converged();
}

#[test]
#[should_panic(expected = "the state of node 1 cannot be read")]
fn a_view_that_panics_is_not_tried_again() {
    Cluster::new(1, Sum).assert_converged_by(|sum| sum.0.checked_sub(2).unwrap());
}

#[test]
fn by_default_no_command_frees_space() {
    let mut cluster = Cluster::with_settings(1, Settings::new().state_bytes_max(1), 0, Sum);
    let node = cluster.handle(1);
    cluster.block_on(node.snapshot()).unwrap();
    assert_eq!(cluster.block_on(node.execute(&0)), Err(Error::StateFull));
}

#[test]
fn handles_calls_and_readers_of_events_can_be_printed() {
    let cluster = Cluster::new(1, Sum);
    let node = cluster.handle(1);
    assert_eq!(format!("{node:?}"), format!("Handle({:?})", node.status()));
    assert_eq!(format!("{:?}", node.events()), "Events { .. }");
    assert!(format!("{:?}", node.execute(&1)).starts_with("Call("));
}
