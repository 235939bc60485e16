//! Regression tests for bugs of the engine that need an exact order of events.

use std::ops::Range;
use std::time::Duration;

use raft_driver::Standing;
use raft_driver::server::{Call, Settings, Stop, Waiting};
use raft_driver::testing::Cluster;

use super::ledger::{Ledger, Oracle};
use crate::common::assert_says;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// The number of snapshot bytes that a frame's sender has stored, if the frame reports it.
fn stored_bytes(frame: &[u8]) -> Option<u64> {
    by_protocol!(
        match raft_driver::raft_core::wire::decode(frame).ok()?.body {
            raft_driver::raft_core::message::Body::Ack(ack) => Some(ack.chunk?.stored),
            _ => None,
        },
        // A request for the log ends with that number.
        (frame.first() == Some(&0xf2)).then_some(u64::from_le_bytes(*frame.last_chunk()?))
    )
}

/// Whether a frame tells its receiver that it is no member.
fn is_removal_notice(frame: &[u8]) -> bool {
    by_protocol!(
        matches!(
            raft_driver::raft_core::wire::decode(frame).map(|message| message.body),
            Ok(raft_driver::raft_core::message::Body::PreVoteReply(reply)) if reply.removed_at.is_some()
        ),
        // A status that answers a non-member.
        frame.first() == Some(&0xf1) && frame[27] & 8 != 0
    )
}

/// A request for admission that is on its way from this node to node 1.
fn request_for_admission(cluster: &Cluster<Ledger>, id: u64) -> Option<&[u8]> {
    const NEWCOMER: u8 = 2;
    let mut frames = cluster.frames();
    let found = frames.find(|(from, to, frame)| (*from, *to, frame[0]) == (id, 1, NEWCOMER));
    found.map(|(.., frame)| frame)
}

pub(super) struct Scene {
    pub(super) cluster: Cluster<Ledger>,
    pub(super) oracle: Oracle,
    pub(super) commands: u64,
}

impl Scene {
    pub(super) fn new(nodes: u64, settings: Settings, oracle: Oracle) -> Self {
        let (settings, shared) = (settings.command_bytes_max(2048), oracle.clone());
        let mut cluster = Cluster::with_settings(nodes, settings, 1, move |id| shared.open(id));
        cluster.set_time_limit(60 * SECOND);
        assert_eq!(cluster.leader(), 1);
        Scene {
            cluster,
            oracle,
            commands: 0,
        }
    }

    pub(super) fn plain(nodes: u64) -> Self {
        Self::new(nodes, Settings::new(), Oracle::default())
    }

    /// Each command makes a snapshot due.
    fn eager(oracle: Oracle) -> Self {
        let settings = Settings::new().window_bytes(16 << 10);
        Self::new(3, settings.snapshot_log_bytes_min(1), oracle)
    }

    fn submit(&mut self, node: u64) -> Call<u64> {
        self.commands += 1;
        let command = (self.commands, None, "x".repeat(2000));
        self.cluster.handle(node).execute(&command)
    }

    /// Makes this many commands at node 1, with a pause after each.
    pub(super) fn load(&mut self, commands: u64, pause: Duration) {
        for _ in 0..commands {
            drop(self.submit(1));
            self.cluster.run_for(pause);
        }
    }

    pub(super) fn complete<T>(&mut self, call: Call<T>) -> T {
        let result = self.cluster.block_on(call);
        result.unwrap_or_else(|error| panic!("{error}\n{:?}", self.cluster))
    }

    /// Runs until a frame says that a member has this much of a snapshot, and returns that frame.
    fn await_chunk_ack(&mut self, stored: Range<u64>) -> Vec<u8> {
        let is_it = |frame: &&[u8]| stored_bytes(frame).is_some_and(|it| stored.contains(&it));
        let mut found = None;
        self.cluster.run_until(|cluster| {
            found = cluster
                .frames()
                .map(|it| it.2)
                .find(is_it)
                .map(<[u8]>::to_vec);
            found.is_some()
        });
        found.unwrap()
    }

    pub(super) fn assert_serves(&mut self, node: u64) {
        let call = self.submit(node);
        self.complete(call);
        self.cluster.assert_converged_by(|ledger| ledger.state);
        self.oracle.check();
    }
}

#[test]
fn new_member_joins_while_checkpoints_go_on() {
    let mut scene = Scene::eager(Oracle {
        is_on_disk: true,
        ..Oracle::default()
    });
    scene.load(100, SECOND / 100);
    scene.cluster.join(4);
    let added = scene.cluster.handle(1).add(4, "four");
    scene.load(600, SECOND / 200);
    assert!(added.is_finished(), "{:?}", scene.cluster);
    scene.complete(added);
    scene.assert_serves(4);
}

#[test]
fn transfer_is_not_repeated_while_the_member_installs_it() {
    let mut scene = Scene::eager(Oracle {
        snapshot_bytes: 50_000,
        ..Oracle::default()
    });
    scene.load(100, SECOND / 100);
    scene.cluster.join(4);
    scene.cluster.delay_jobs(4, "journal", 2 * SECOND);
    let added = scene.cluster.handle(1).add_learner(4, "four");
    scene.load(500, SECOND / 25);
    scene.complete(added);
    let counters = scene.cluster.handle(4).status().counters;
    assert_eq!(counters.snapshots_installed, 1);
    scene.cluster.delay_jobs(4, "journal", Duration::ZERO);
    scene.assert_serves(4);
}

#[test]
fn record_of_a_cut_does_not_make_the_next_snapshot_due() {
    let (log_bytes, commands) = (100 << 10, 1000);
    let settings = Settings::new().window_bytes(4 << 20);
    let mut scene = Scene::new(
        3,
        settings.snapshot_log_bytes_min(log_bytes),
        Oracle::default(),
    );
    // More than `log_bytes` is in flight at each cut, and is written again with it.
    scene.cluster.set_latency(SECOND / 10, SECOND / 10);
    scene.cluster.delay_jobs(1, "journal", SECOND / 100);
    scene.load(commands, SECOND / 1000);
    scene.cluster.run_for(5 * SECOND);
    let saved = scene.cluster.handle(1).status().counters.snapshots_saved;
    assert!(
        (1..=commands * 2500 / log_bytes).contains(&saved),
        "{saved}"
    );
    scene.assert_serves(1);
}

#[test]
fn wiped_initial_member_rejoins_a_cluster_with_one_voter() {
    let mut scene = Scene::plain(2);
    scene.complete(scene.cluster.handle(1).demote(2));
    scene.cluster.wipe(2);
    scene.cluster.restart(2);
    scene.assert_serves(2);
    assert!(scene.cluster.handle(2).status().is_ready());
}

#[test]
fn notice_for_the_earlier_incarnation_does_not_stop_the_new_one() {
    let mut scene = Scene::plain(3);
    scene.load(200, SECOND / 1000);
    scene.cluster.wipe(3);
    scene.cluster.restart(3);
    let mut notice = None;
    scene.cluster.run_until(|cluster| {
        let mut frames = cluster.frames().map(|(_, _, frame)| frame);
        notice = frames
            .find(|frame| is_removal_notice(frame))
            .map(<[u8]>::to_vec);
        notice.is_some()
    });
    // Late copies arrive at each stage of catching up.
    for _ in 0..10_000 {
        scene.cluster.inject(1, 3, notice.as_deref().unwrap());
        scene.cluster.run_for(SECOND / 10_000);
    }
    scene.assert_serves(3);
}

#[test]
fn late_request_of_a_replaced_incarnation_does_not_remove_its_successor() {
    let is_seated = |it: &Cluster<Ledger>| {
        let own = it.raft(3).map(|raft| raft.identity());
        (it.raft(1).unwrap().members()).any(|seat| Some(seat.identity) == own)
    };
    let rejoin = |cluster: &mut Cluster<Ledger>| {
        cluster.wipe(3);
        cluster.restart(3);
        let mut request = None;
        cluster.run_until(|it| {
            if let Some(frame) = request_for_admission(it, 3) {
                request = Some(frame.to_vec());
            }
            is_seated(it)
        });
        request.unwrap()
    };
    let mut scene = Scene::plain(3);
    scene.load(1, SECOND);
    let late = rejoin(&mut scene.cluster);
    rejoin(&mut scene.cluster);

    // The leader refuses a change while another is pending, so the request arrives many times.
    for _ in 0..50 {
        scene.cluster.inject(3, 1, &late);
        let until = scene.cluster.elapsed() + SECOND / 100;
        (scene.cluster).run_until(|it| !is_seated(it) || it.elapsed() >= until);
        assert!(is_seated(&scene.cluster));
    }
    scene.assert_serves(3);
}

#[test]
fn node_that_is_added_again_before_it_knows_of_its_removal_rejoins() {
    let mut scene = Scene::plain(3);
    scene.cluster.kill(3);
    scene.complete(scene.cluster.handle(1).remove(3));
    // No incarnation that node 3 knows is left to tell it.
    scene.cluster.join(4);
    scene.complete(scene.cluster.handle(1).add(4, "four"));
    for id in [1, 2] {
        scene.cluster.wipe(id);
        scene.cluster.join(id);
        scene.assert_serves(id);
        scene.complete(scene.cluster.handle(4).promote(id));
    }
    let added = scene.cluster.handle(4).add(3, "three");
    scene.cluster.run_for(SECOND);
    scene.cluster.restart(3);
    // It is admitted. If its removal arrives before its new membership, it stops and says what to
    // do.
    let is_removed = |it: &Cluster<Ledger>| it.stop_reason(3) == Some(Stop::Removed);
    (scene.cluster).run_until(|it| is_removed(it) || added.is_finished());
    if is_removed(&scene.cluster) {
        scene.cluster.wipe(3);
        scene.cluster.join(3);
    }
    scene.complete(added);
    scene.assert_serves(3);
}

#[test]
fn wiped_member_rejoins_after_its_seeds_were_replaced() {
    let mut scene = Scene::plain(3);
    for (old, new) in [(1, 4), (2, 5)] {
        scene.cluster.join(new);
        scene.complete(scene.cluster.handle(3).add(new, "somewhere"));
        scene.complete(scene.cluster.handle(3).remove(old));
        scene.cluster.kill(old);
    }
    scene.cluster.wipe(3);
    scene.cluster.restart(3);
    scene.assert_serves(3);
}

#[test]
fn transfer_finishes_despite_a_late_acknowledgement() {
    let mut scene = Scene::eager(Oracle {
        snapshot_bytes: 500_000,
        ..Oracle::default()
    });
    scene.load(300, SECOND / 100);
    scene.cluster.run_for(SECOND);
    scene.cluster.join(4);
    let added = scene.cluster.handle(1).add(4, "four");
    let late = scene.await_chunk_ack(100_000..200_000);
    scene.cluster.restart(4);
    scene.await_chunk_ack(0..1);
    scene.await_chunk_ack(1..10_000);
    scene.cluster.inject(4, 1, &late);
    scene.complete(added);
    scene.assert_serves(4);
}

#[test]
fn cluster_forms_on_a_slow_network() {
    let settings = Settings::new()
        .election_timeout(30 * SECOND, 60 * SECOND)
        .heartbeat_interval(5 * SECOND)
        .call_timeout(600 * SECOND)
        .command_bytes_max(2048);
    let oracle = Oracle::default();
    let mut cluster = Cluster::<Ledger>::unstarted(3, settings, 1, move |id| oracle.open(id));
    cluster.set_latency(2 * SECOND, 2 * SECOND);
    (1..=3).for_each(|id| cluster.restart(id));
    let call = cluster.handle(2).execute(&(1, None, String::new()));
    assert_eq!(cluster.block_on(call), Ok(1));
}

#[test]
fn healthy_voter_is_not_called_silent_at_a_new_pre_vote() {
    let mut cluster = Scene::plain(4).cluster;
    cluster.run_for(10 * SECOND);
    cluster.set_latency(SECOND / 50, SECOND / 50);
    cluster.kill(1);
    cluster.kill(4);
    cluster.run_for(10 * SECOND);
    for _ in 0..1_000 {
        cluster.run_for(SECOND / 100);
        let waiting = cluster.handle(2).status().waiting;
        let Some(Waiting::Election { silent, .. }) = waiting else {
            panic!("{waiting:?}");
        };
        assert_eq!(silent, [1, 4].map(raft_driver::NodeId::new));
    }
    // An earlier answer does not hide a voter's death.
    cluster.kill(3);
    cluster.run_for(10 * SECOND);
    let waiting = cluster.handle(2).status().waiting;
    let Some(Waiting::Election { silent, .. }) = waiting else {
        panic!("{waiting:?}");
    };
    assert_eq!(silent, [1, 3, 4].map(raft_driver::NodeId::new));
}

#[test]
fn a_learner_is_promoted_only_once_it_has_the_configuration() {
    let mut cluster = Scene::plain(3).cluster;
    cluster.run_for(10 * SECOND);
    cluster.kill(3);
    let handle = cluster.handle(1).with_timeout(60 * SECOND);
    cluster.block_on(handle.demote(3)).unwrap();
    let promotion = handle.promote(3);
    cluster.run_for(2 * SECOND);
    assert!(!promotion.is_finished());
    cluster.restart(3);
    cluster.block_on(promotion).unwrap();
}

/// Kills node 2 during the bootstrap once `is_due` holds, and restarts it with only itself in its
/// list. `standing` is what the leader's configuration says of node 2 in between.
fn assert_forms_after_restart(is_due: fn(&Cluster<Ledger>) -> bool, standing: Option<Standing>) {
    let (oracle, settings) = (Oracle::default(), Settings::new());
    let shared = oracle.clone();
    let mut cluster = Cluster::unstarted(2, settings.clone(), 1, move |id| shared.open(id));
    cluster.set_time_limit(60 * SECOND);
    let start = |cluster: &mut Cluster<Ledger>, id, list: &[u64]| {
        let state: Ledger = oracle.open(id);
        let list = Vec::from_iter(list.iter().map(|id| (*id, format!("node-{id}"))));
        cluster.start(id, &settings, &list, (None, None), state)
    };
    let _handles = [1, 2].map(|id| start(&mut cluster, id, &[1, 2]).unwrap());
    cluster.run_until(is_due);
    cluster.kill(2);
    cluster.run_for(SECOND / 10);
    let seats = Vec::from_iter(cluster.raft(1).unwrap().members());
    let seat = seats.iter().find(|seat| seat.identity.node.value() == 2);
    assert_eq!(seat.map(|seat| seat.standing), standing);

    let _handle = start(&mut cluster, 2, &[2]).unwrap();
    cluster.run_until(|it| it.raft(2).is_some_and(|raft| raft.is_voter()));
    let mut scene = Scene {
        cluster,
        oracle,
        commands: 0,
    };
    scene.assert_serves(2);
}

#[test]
fn an_initial_member_that_restarts_with_another_list_is_still_added() {
    // A node asks for admission only once it has stored its incarnation.
    assert_forms_after_restart(|it| request_for_admission(it, 2).is_some(), None);
}

#[test]
fn an_initial_member_that_restarts_with_another_list_is_still_promoted() {
    let is_added =
        |it: &Cluster<Ledger>| it.raft(1).is_some_and(|raft| raft.members().count() == 2);
    assert_forms_after_restart(is_added, Some(Standing::Learner));
}

#[test]
fn a_recovery_that_needs_a_larger_window_names_the_setting() {
    let settings = |bytes| Settings::new().window_bytes(bytes).command_bytes_max(2048);
    let mut scene = Scene::new(3, settings(64 << 10), Oracle::default());
    scene.load(5, SECOND / 10);
    let lost = scene.cluster.raft(1).unwrap().group();
    (2..=3).for_each(|id| scene.cluster.kill(id));
    // With Paxos these commands are only votes, which the recovery appends to the log.
    let _calls = [(); 4].map(|()| scene.submit(1));
    scene.cluster.run_for(SECOND / 10);
    scene.cluster.kill(1);

    let mut recover = |bytes| {
        let (state, list): (Ledger, _) = (scene.oracle.open(1), [(1, "node-1".to_owned())]);
        let cluster = &mut scene.cluster;
        cluster.start(1, &settings(bytes), &list, (None, Some(lost)), state)
    };
    let advice = by_protocol!("the `window_bytes`", "raise `window_bytes`");
    assert_says(recover(16 << 10).unwrap_err(), advice);
    let _node = recover(32 << 10).unwrap();
    assert_ne!(scene.cluster.raft(1).unwrap().group(), lost);
}
