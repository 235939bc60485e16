//! Restores with a list of members, replaced clusters, and a majority that has lost commands.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proof_kit::Random;
use proof_kit::random::Stream;
use raft_driver::GroupId;
use raft_driver::server::{
    Context, Intent, Objection, PeerStop, Settings, StateMachine, Stop, inspect, resume,
};
use raft_driver::testing;

use super::cluster::{Cluster, SETTINGS, SHORT, Site, assert_says, push, stop_of, wait_for};
use super::ledger::{Command, Ledger};
use crate::log::{OwnLog, Writes};

/// A cluster of three with the numbers 1 to 3, and its backup.
fn backed_up() -> (Cluster, std::path::PathBuf) {
    let cluster = Cluster::tcp(3);
    push(&cluster[1], 1..=3);
    let backup = cluster.backup(2, "backup");
    (cluster, backup)
}

fn restore(cluster: &mut Cluster, id: u64, backup: &std::path::Path) {
    let (builder, members) = (cluster.site.copy(id), &cluster.site.all[..3]);
    cluster.adopt(
        builder
            .bootstrap_from(backup, members, Ledger::default())
            .unwrap(),
    );
}

#[test]
fn one_backup_and_one_list_give_one_cluster_that_waits_for_all_and_leaves_production_alone() {
    let (production, backup) = backed_up();
    let mut staging = Cluster::<Ledger>::planned(Site::tcp(), 3);
    (1..=2).for_each(|id| restore(&mut staging, id, &backup));
    let early = staging[1]
        .with_timeout(10 * SHORT)
        .execute(&Command::Push(9));
    assert!(!early.wait().unwrap_err().may_have_applied());
    restore(&mut staging, 3, &backup);
    staging.settle(&[1, 2, 3], &[]);
    for cluster in [&staging, &production] {
        push(&cluster[3], 4..=4);
        cluster.assert_holds(1..=4);
    }

    // A member that loses its disk keeps its command line.
    staging.stop(1);
    staging.wipe(1);
    restore(&mut staging, 1, &backup);
    push(&staging[1], 5..=5);
    staging.assert_holds(1..=5);
}

#[slow]
#[test]
fn nodes_with_different_backups_form_no_cluster() {
    let (old, first) = backed_up();
    push(&old[1], 4..=4);
    let second = old.backup(1, "second");
    let mut new = Cluster::<Ledger>::planned(Site::tcp(), 3);
    for (id, backup) in [(1, &first), (2, &first), (3, &second)] {
        restore(&mut new, id, backup);
    }
    let early = new[1].with_timeout(20 * SHORT).execute(&Command::Push(9));
    assert!(!early.wait().unwrap_err().may_have_applied());
    assert!((1..=3).all(|id| new[id].status().cluster.is_none()));
    new.stop(3);
    restore(&mut new, 3, &first);
    new.assert_holds(1..=3);
}

#[slow]
#[test]
fn an_old_majority_stops_beside_a_recovered_node_until_it_is_resumed() {
    let (mut cluster, _) = backed_up();
    cluster.assert_holds(1..=3);
    cluster.stop_all(1..=3);
    let lost = inspect(cluster.site.path(3)).unwrap().group;
    let recovered = cluster.site.successor(3).recover(lost, Ledger::default());
    cluster.adopt(recovered.unwrap());
    for id in 1..=2 {
        cluster.start(id);
        assert_says(stop_of(&cluster[id]), "keep this directory");
        assert_matches!(
            cluster[id].status().stop,
            Some(Stop::Peer(PeerStop::Replaced { .. }))
        );
        cluster.stop(id);
    }
    push(&cluster[3], 4..=4);
    cluster.stop(3);

    for id in 1..=2 {
        let error = cluster.try_start(id).unwrap_err();
        assert_matches!(
            Stop::of(&error),
            Some(Stop::Peer(PeerStop::Replaced { .. }))
        );
        assert_says(error, "was replaced");
        assert!(wait_for(|| resume(cluster.site.path(id)).ok()));
        cluster.start(id);
    }
    cluster.assert_holds(1..=3);
}

#[test]
fn a_backup_is_not_mixed_with_the_log_of_a_cluster_that_has_not_begun_with_it() {
    // A handshake would stop the node before it gets that far, and the simulation has none. A held
    // version makes the node get the log.
    let settings = SETTINGS.hold_version(0);
    let mut cluster =
        testing::Cluster::with_settings(3, settings.clone(), 0, |_| Ledger::default());
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup");
    let node = cluster.handle(1);
    cluster.block_on(node.execute(&Command::Push(1))).unwrap();
    cluster.block_on(node.backup(&backup)).unwrap();
    cluster.kill(1);
    cluster.wipe(1);

    let members = [1, 2, 3].map(|id| (id, format!("node-{id}")));
    let origin = (Some(&*backup), None);
    let _node = cluster
        .start(1, &settings, &members, origin, Ledger::default())
        .unwrap();
    cluster.run_until(|it| it.stop_reason(1).is_some());
    assert_says(
        cluster.stop_reason(1).unwrap(),
        "has not begun with this node's backup",
    );
}

#[test]
fn a_recovery_is_refused_while_another_voter_answers_and_the_node_stays_a_member() {
    for site in [Site::tcp(), Site::addressed(), Site::switched()] {
        let mut cluster: Cluster = Cluster::on(site, 3);
        push(&cluster[3], 1..=1);
        cluster.stop(3);
        push(&cluster[1], 2..=2);
        let before = inspect(cluster.site.path(3)).unwrap();
        let error = cluster
            .site
            .successor(3)
            .recover(before.group, Ledger::default())
            .unwrap_err();
        assert_matches!(
            Stop::of(&error),
            Some(Stop::Refused(Objection::Running { .. })),
            "{error}"
        );
        assert_says(error, "run `resume`");
        assert_eq!(inspect(cluster.site.path(3)).unwrap(), before);
        cluster.start(3);
        cluster.assert_holds(1..=2);
    }
}

#[slow]
#[test]
fn a_stated_successor_at_a_new_address_is_not_refused_for_a_learner_and_stops_it() {
    let mut old: Cluster = Cluster::tcp(1);
    old.add_learner(2);
    push(&old[2], 1..=1);
    let backup = old.backup(1, "backup");
    let site = Site::tcp();
    let start = |intent| {
        site.builder(1)
            .intent(intent)
            .restore(&backup, Ledger::default())
    };
    assert_says(start(Intent::Successor).unwrap_err(), "node 1 of cluster");
    old.stop(1);
    assert!(resume(site.path(1)).unwrap());
    let new = start(Intent::Successor).unwrap();
    assert_says(stop_of(&old[2]), "was replaced");
    let shown = wait_for(|| new.status().succession);
    assert_eq!(
        (shown.intent, shown.is_inferred),
        (Intent::Successor, false)
    );
    drop(new);
    assert_says(start(Intent::Copy).unwrap_err(), "is a successor");
}

#[slow]
#[test]
fn a_dry_run_asks_the_old_members_and_leaves_the_node_a_member() {
    for site in [Site::tcp(), Site::switched()] {
        let mut cluster: Cluster = Cluster::on(site, 2);
        // First only the log has the list of members, and then a snapshot.
        for number in 1..=2 {
            push(&cluster[2], number..=number);
            let backup = cluster.backup(2, &format!("backup-{number}"));
            if number == 2 {
                cluster[2].snapshot().wait().unwrap();
            }
            cluster.stop(2);
            let before = inspect(cluster.site.path(2)).unwrap();
            let ask = |site: &Site| {
                let builder = |id| site.builder(id).intent(Intent::Successor);
                [
                    builder(2).check_recover::<Ledger>(before.group),
                    builder(9).check_restore::<Ledger>(&backup, &site.all[8..]),
                ]
            };
            for refused in ask(&cluster.site) {
                let error = refused.unwrap_err();
                assert_matches!(
                    Stop::of(&error),
                    Some(Stop::Refused(Objection::Running { .. })),
                    "{error}"
                );
            }
            cluster.stop(1);
            if number == 2 {
                assert_eq!(
                    ask(&cluster.site).map(|answer| answer.unwrap().intent),
                    [Intent::Successor; 2]
                );
            }
            assert_eq!(inspect(cluster.site.path(2)).unwrap(), before);
            assert!(!cluster.site.path(9).exists());
            (1..=2).for_each(|id| cluster.start(id));
        }
        cluster.assert_holds(1..=2);
    }
}

#[slow]
#[test]
fn a_successor_finds_members_that_have_moved_without_a_change_of_the_list() {
    for (site, size) in [(Site::tcp(), 1), (Site::tcp(), 2), (Site::addressed(), 2)] {
        let mut old: Cluster = Cluster::on(site, size as usize);
        old.stop_all(1..=size);
        let stored = old.site.address(1).to_owned();
        for place in 0..2 {
            old.site.all[place].1 = old.site.all[place + 2].1.clone();
        }
        old.start_all(1..=size);
        push(&old[size], 1..=1);
        let backup = old.backup(size, "backup");
        let group = old[size].status().cluster.unwrap();
        old.stop_all(2..=size);

        let builder = |id, intent| old.site.builder(id).intent(intent);
        let running = format!("is still running at {}", old.site.address(1));
        let restored = builder(9, Intent::Successor).restore(&backup, Ledger::default());
        assert_says(restored.unwrap_err(), &running);
        if size == 2 {
            let recovered = builder(2, Intent::Successor).check_recover::<Ledger>(group);
            assert_says(recovered.unwrap_err(), &running);
        }
        for taken in [&stored, old.site.address(1)] {
            let members = [(8, taken), (9, old.site.address(9))];
            let copied = builder(9, Intent::Copy).check_restore::<Ledger>(&backup, &members);
            assert_says(copied.unwrap_err(), "an address of the original");
        }

        let forced = builder(9, Intent::Successor).replacing(group);
        let _new = forced.restore(&backup, Ledger::default()).unwrap();
        assert_says(stop_of(&old[1]), "was replaced");
    }
}

#[slow]
#[test]
fn a_joiner_of_a_copy_that_was_killed_before_it_stored_the_lineage_starts_again() {
    let (mut production, backup) = backed_up();
    let site = Site::tcp();
    let join = |site: &Site| {
        site.builder(2)
            .intent(Intent::Copy)
            .join(&site.all[..1], Ledger::default())
    };
    let founder = site
        .builder(1)
        .intent(Intent::Copy)
        .restore(backup, Ledger::default())
        .unwrap();
    let joiner = join(&site).unwrap();
    let history = std::fs::read(site.path("2/peers")).unwrap();
    founder.add(2, site.address(2)).wait().unwrap();
    wait_for(|| joiner.status().succession);
    drop(joiner);

    // The identity names the cluster, and nothing that the handshakes have told is stored.
    std::fs::write(site.path("2/peers"), history).unwrap();
    std::fs::remove_file(site.path("2/lineage")).unwrap();
    let joiner = join(&site).unwrap();
    push(&joiner, 4..=4);
    assert_eq!(wait_for(|| joiner.status().succession).intent, Intent::Copy);

    production.stop(2);
    let error = join(&production.site).unwrap_err();
    assert_eq!(
        Stop::of(&error),
        Some(Stop::Refused(Objection::NotRestored))
    );
}

#[slow]
#[test]
fn a_stop_that_a_handshake_finds_is_recorded_before_it_is_logged() {
    for panics in [false, true] {
        let log = OwnLog::default();
        let old = log.within(|| Cluster::tcp(1));
        push(&old[1], 1..=1);
        let backup = old.backup(1, "backup");
        let _blocked = log.block_at("was replaced");
        if panics {
            log.set(Writes::Panic);
        }

        let site = Site::tcp();
        let builder = site.builder(1).replacing(old[1].status().cluster.unwrap());
        let _new = builder.restore(backup, Ledger::default()).unwrap();
        wait_for(|| log.text().find("was replaced"));
        assert_matches!(
            old[1].status().stop,
            Some(Stop::Peer(PeerStop::Replaced { .. }))
        );
        wait_for(|| old.site.path("1/replaced").exists().then_some(()));
    }
}

/// The applied index and the sum of each node's state on disk.
type Disks = Arc<Mutex<BTreeMap<u64, (u64, u64)>>>;

struct Sum {
    content: (u64, u64),
    /// `None` for a state in memory.
    disk: Option<(Disks, u64)>,
    owner: Option<GroupId>,
}

impl StateMachine for Sum {
    type Command = u64;
    type Answer = ();
    type Snapshot = (u64, u64);

    fn apply(&mut self, summand: u64, context: &Context) {
        self.content = (context.index, self.content.1 + summand);
        self.sync().unwrap();
    }

    fn freeze(&self) -> (u64, u64) {
        self.content
    }

    fn restore(&mut self, content: (u64, u64)) -> io::Result<()> {
        self.content = content;
        self.sync()
    }

    fn applied_index(&self) -> Option<u64> {
        self.disk.as_ref().map(|_| self.content.0)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.owner = Some(cluster);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        if let Some((disks, id)) = &self.disk {
            disks.lock().unwrap().insert(*id, self.content);
        }
        Ok(())
    }
}

/// Node 2 is rolled back while node 3 is down, so only node 1 has some acknowledged commands.
/// Returns whether node 1 has stopped.
fn roll_back(seed: u64, has_snapshot: bool) -> bool {
    let mut random = Random::new(seed, Stream::Network);
    let (disks, is_on_disk) = (Disks::default(), seed % 2 == 1);
    let shared = Arc::clone(&disks);
    let mut cluster = testing::Cluster::with_settings(3, Settings::new(), seed, move |id| Sum {
        content: (shared.lock().unwrap().get(&id).copied()).unwrap_or_default(),
        disk: is_on_disk.then(|| (Arc::clone(&shared), id)),
        owner: None,
    });
    let add = |cluster: &mut testing::Cluster<Sum>, id, summand: u64, count| {
        for _ in 0..count {
            while cluster
                .block_on(cluster.handle(id).execute(&summand))
                .is_err()
            {}
        }
    };
    add(&mut cluster, 1, 1, 1);
    cluster.kill(3);
    let image = (
        cluster.directory(2).files(),
        disks.lock().unwrap().get(&2).copied(),
    );
    add(&mut cluster, 1, 100, random.between(1, 6));
    let is_restarted = random.chance(500);
    cluster.partition(&[1]);
    cluster.wipe(2);
    for (name, bytes) in &image.0 {
        cluster.directory(2).put(name, bytes);
    }
    disks.lock().unwrap().insert(2, image.1.unwrap_or_default());
    cluster.restart(2);
    cluster.restart(3);
    add(&mut cluster, 3, 1000, random.between(1, 6));
    if has_snapshot {
        add(&mut cluster, 3, 1000, 6);
        // The log is kept for a minute for a member that is away.
        cluster.run_for(Duration::from_secs(61));
        for id in [2, 3] {
            cluster.block_on(cluster.handle(id).snapshot()).unwrap();
            cluster.run_for(Duration::from_secs(1));
            cluster.restart(id);
        }
    }
    if is_restarted {
        cluster.restart(1);
    }

    cluster.heal();
    let [sound, other] = [1, 3].map(|id| cluster.handle(id).read(|it| it.content.1));
    if seed % 4 > 1 {
        // The first statuses of Paxos are lost, so they cannot stop the node before its read.
        cluster.cut(2, 1);
        cluster.drop_frames(3, 0xf1);
        cluster.run_for(Duration::from_millis(400));
        cluster.drop_frames(0, 0xf1);
        cluster.heal();
    }
    let truth = cluster.block_on(other).unwrap();
    let read = cluster.block_on(sound);
    assert!(
        read.is_err() || read == Ok(truth),
        "seed {seed}: {read:?} for {truth}"
    );
    cluster.run_for(Duration::from_secs(5));
    let Some(stop) = cluster.stop_reason(1) else {
        // It did not know that its last command was committed.
        let read = cluster.handle(1).read(|it| it.content.1);
        assert_eq!(cluster.block_on(read), Ok(truth), "seed {seed}");
        return false;
    };
    assert_matches!(stop, Stop::State(_), "seed {seed}: {stop}");
    assert_says(&stop, "keep this node's data");
    assert_says(cluster.try_restart(1).unwrap_err(), "keep this node's data");
    true
}

#[slow]
#[test]
fn a_member_that_the_others_contradict_serves_no_wrong_read_and_keeps_its_data() {
    let stops = (0..40).filter(|seed| roll_back(*seed, false)).count();
    assert!(stops >= 20, "{stops}");
}

#[slow]
#[test]
fn a_contradicted_member_installs_no_snapshot() {
    let stops = (0..6).filter(|seed| roll_back(*seed, true)).count();
    assert!(stops >= 3, "{stops}");
}
