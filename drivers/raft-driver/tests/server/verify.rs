//! Members compare their states, mostly in virtual time.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::Duration;

use raft_driver::server::{
    Alarm, Context, Digest, Error, Frozen, InMemory, Settings, Verification,
};
use raft_driver::testing::Cluster;
use serde::{Deserialize, Serialize};

use super::cluster::{assert_says, ids};
use super::ledger::{Fault, Hook};

const SECOND: Duration = Duration::from_secs(1);

/// Its `apply` is not deterministic: it adds a number of the node's own.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Exact {
    map: BTreeMap<u64, u64>,
    #[serde(skip)]
    error: u64,
}

impl InMemory for Exact {
    type Command = u64;
    type Answer = ();
    const DIGEST: Option<Digest<Self>> = Some(Frozen::write);

    fn apply(&mut self, key: u64, _: &Context) {
        self.map.insert(key, key + self.error);
    }
}

/// The same without a digest of its own. The error moves values between keys.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Unordered {
    map: HashMap<u64, (Option<String>, f32, i8, u128)>,
    #[serde(skip)]
    error: u64,
}

impl InMemory for Unordered {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, key: u64, _: &Context) {
        let value = (Some((key ^ self.error).to_string()), 0.5, -1, 7);
        self.map.insert(key, value);
    }
}

fn filled<S: InMemory<Command = u64>>(nodes: u64, make: impl Fn(u64) -> S + 'static) -> Cluster<S> {
    let mut cluster = Cluster::new(nodes, make);
    for key in 0..32 {
        cluster.block_on(cluster.handle(1).execute(&key)).unwrap();
    }
    cluster
}

fn exact(error: u64) -> Exact {
    let map = BTreeMap::new();
    Exact { map, error }
}

fn verify<S: InMemory>(cluster: &mut Cluster<S>, id: u64) -> Verification {
    cluster.block_on(cluster.handle(id).verify()).unwrap()
}

#[slow]
#[test]
fn a_member_that_differs_from_a_majority_stops_until_it_is_emptied() {
    for odd in 1..=3 {
        let error = Rc::new(Cell::new(1));
        let own = Rc::clone(&error);
        let mut cluster = filled(3, move |id| exact(u64::from(id == odd) * own.get()));
        let sound = odd % 3 + 1;
        let found = verify(&mut cluster, sound);
        assert_eq!((found.agreeing.len(), found.differing), (2, ids(&[odd])));
        cluster.run_for(SECOND);
        assert_eq!(cluster.running().len(), 2);
        assert_says(cluster.stop_reason(odd).unwrap(), "differs from");
        assert_eq!(cluster.handle(sound).status().alarms, [Alarm::StatesDiffer]);
        assert_says(cluster.try_restart(odd).unwrap_err(), "empty directory");

        error.set(0);
        cluster.wipe(odd);
        cluster.restart(odd);
        cluster.run_until(|it| it.handle(odd).status().is_ready());
        assert!(verify(&mut cluster, odd).is_unanimous());
        assert_eq!(cluster.handle(odd).status().alarms, []);
    }
}

#[test]
fn without_a_majority_for_one_digest_no_member_stops() {
    for nodes in [2, 3] {
        let mut cluster = filled(nodes, exact);
        assert_eq!(verify(&mut cluster, 1).differing.len() as u64, nodes - 1);
        cluster.run_for(SECOND);
        for id in 1..=nodes {
            assert_eq!(cluster.handle(id).status().alarms, [Alarm::StatesDiffer]);
        }
        assert_eq!(cluster.running().len() as u64, nodes);
    }
}

#[test]
fn the_default_digest_ignores_the_order_of_maps_and_stops_a_member_that_differs() {
    let mut cluster = filled(3, |id| Unordered {
        error: u64::from(id == 3),
        ..Unordered::default()
    });
    let found = verify(&mut cluster, 1);
    assert_eq!((found.agreeing, found.differing), (ids(&[1, 2]), ids(&[3])));
    cluster.run_for(SECOND);
    assert_eq!(cluster.running(), [1, 2]);
}

#[test]
fn the_alarm_outlasts_a_restart_of_the_differing_member() {
    let mut cluster = filled(3, |id| Unordered {
        error: u64::from(id == 3),
        ..Unordered::default()
    });
    assert_eq!(verify(&mut cluster, 1).differing, ids(&[3]));
    cluster.kill(3);
    cluster.restart(3);
    cluster.run_for(5 * SECOND);
    for id in [1, 2] {
        let alarms = cluster.handle(id).status().alarms;
        assert_eq!(alarms, [raft_driver::server::Alarm::StatesDiffer]);
    }
}

#[slow]
#[test]
fn a_slow_digest_is_awaited_and_a_dead_member_is_not() {
    let mut cluster = filled(5, |_| exact(0));
    cluster.kill(5);
    cluster.delay_jobs(4, "save", 30 * SECOND);
    let found = verify(&mut cluster, 2);
    assert!(!found.is_unanimous());
    assert_eq!(found.agreeing, ids(&[1, 2, 3, 4]));
    assert_eq!(found.unchecked, ids(&[5]));
}

#[test]
fn later_calls_do_not_prolong_the_wait_for_a_dead_member() {
    let mut cluster = filled(3, |_| exact(0));
    cluster.kill(3);
    let first = cluster.handle(1).verify();
    for _ in 0..8 {
        cluster.run_for(SECOND);
        drop(cluster.handle(1).verify());
    }
    assert!(first.is_finished());
    assert_eq!(first.wait().unwrap().unchecked, ids(&[3]));
}

#[test]
fn the_leader_verifies_at_its_interval() {
    let settings = Settings::new().verify_interval(10 * SECOND);
    let mut cluster = Cluster::with_settings(3, settings, 0, |id| exact(id / 3));
    cluster.run_for(15 * SECOND);
    let status = cluster.handle(1).status();
    assert!(status.verification.unwrap().is_unanimous());
    cluster.block_on(cluster.handle(1).execute(&0)).unwrap();
    cluster.run_for(10 * SECOND);
    assert_eq!(cluster.running(), [1, 2]);
    assert!(cluster.handle(1).status().last_index <= status.last_index + 3);
}

/// The part of a member's summary after a verification that has the two hashes and their kind.
fn sent_digest<S: InMemory>(mut cluster: Cluster<S>) -> (u64, u64, bool) {
    assert!(verify(&mut cluster, 1).is_unanimous());
    cluster.run_for(SECOND);
    let mut summary = Vec::new();
    cluster.run_until(|it| {
        let mut frames = it.frames().map(|(_, _, frame)| frame);
        summary = frames.find(|it| it[0] == 11).unwrap_or_default().to_vec();
        !summary.is_empty()
    });
    // After the format, the member's part in comparisons and the tag of its digest.
    let before = summary.windows(6).position(|it| it == [2, 1, 3, 0, 0, 1]);
    postcard::from_bytes(&summary[before.unwrap() + 6..]).unwrap()
}

/// Members of different builds compare their digests.
#[test]
fn digests_never_change() {
    let sent = [
        sent_digest(filled(2, |_| exact(0))),
        sent_digest(filled(2, |_| Unordered::default())),
    ];
    let exact = (5121078560079854781, 5121078560079854781, true);
    let by_default = (4892403338627951182, 4892403338627951182, false);
    assert_eq!(sent, [exact, by_default]);
}

#[test]
fn a_state_that_cannot_be_hashed_fails_the_call_and_not_the_node() {
    let cluster = super::cluster::Cluster::holding(1..=1);
    cluster
        .probe(1)
        .set(Hook::Write, Fault::Fail(std::io::ErrorKind::Other));
    let failure = Error::Snapshot("planted in Write".into());
    assert_eq!(cluster[1].verify().wait(), Err(failure));
    cluster.probe(1).clear();
    assert_eq!(cluster[1].verify().wait().unwrap().agreeing, ids(&[1]));
}
