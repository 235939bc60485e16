//! The connections of read replicas.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::cluster::{Cluster, ids, push, wait_for};

#[slow]
#[test]
fn idle_replicas_do_not_even_ping_each_other() {
    let mut cluster = Cluster::switched(1);
    (2..=3).for_each(|id| cluster.add_learner(id));
    cluster.settle(&[1], &[2, 3]);

    // The frames to the voter since the last frame between the replicas.
    let count = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&count);
    cluster.site.switch().filter(move |from, to, _| {
        if to == 1 {
            counted.fetch_add(1, Ordering::Relaxed);
        } else if from != 1 {
            counted.store(0, Ordering::Relaxed);
        }
        true
    });
    wait_for(|| (count.load(Ordering::Relaxed) > 200).then_some(()));
}

#[slow]
#[test]
fn a_replica_follows_a_leader_whose_promotion_it_has_missed() {
    for mut cluster in [Cluster::tcp(1), Cluster::switched(1)] {
        (2..=3).for_each(|id| cluster.add_learner(id));
        cluster.settle(&[1], &[2, 3]);
        // The replicas connect to each other for a comparison.
        wait_for(|| (cluster[3].verify().wait().ok()?.agreeing == ids(&[1, 2, 3])).then_some(()));

        cluster.stop(3);
        wait_for(|| cluster[1].promote(2).wait().ok());
        wait_for(|| cluster[2].remove(1).wait().ok());
        cluster.stop(1);
        cluster.start(3);
        push(&cluster[3], 1..=1);
        cluster.settle(&[2], &[3]);
    }
}
