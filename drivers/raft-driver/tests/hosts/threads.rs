//! Hosts with real threads, sockets and directories.

use std::assert_matches;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock, mpsc};
use std::time::{Duration, Instant};

use harness::certificates::Authority;
use node_io::{ClusterId, Identity, NodeId, peer};
use raft_driver::server::host::{Builder, Host, Placement};
use raft_driver::server::{self, Alarm, Context, Error, InMemory, Settings, SmallGroups, Waiting};

use super::world::{Ledger, SETTINGS, names, push, with_kinds};
use crate::common::{Count, addresses, assert_says, check_slow_watch, wait_for};
use crate::log::OwnLog;

/// The deadline only guards against a hang.
const PATIENT: Settings = SETTINGS.call_timeout(Duration::from_secs(120));

pub(super) fn builder(root: &Path, id: u64) -> Builder {
    let builder = Host::builder("test", id, root.join(id.to_string()));
    with_kinds(builder.settings(PATIENT), &Arc::default())
}

#[slow]
#[test]
fn a_host_is_replaced_under_load_and_nothing_is_lost() {
    let (root, all, names) = (tempfile::tempdir().unwrap(), addresses(4), names(6));
    let start = |id| builder(root.path(), id).bootstrap(&all[..3]).unwrap();
    let [first, second, third] = [1, 2, 3].map(start);
    let create = |name: &String| first.create::<Ledger>(name, Placement::any(3));
    (names.iter().map(create).collect::<Vec<_>>().into_iter()).for_each(|it| it.wait().unwrap());
    // Under load a group, or the catalog, may have formed without one of the hosts that stay.
    wait_for(|| Some(first.status()).filter(|it| it.is_settled && it.unsettled == 0));
    drop(third);
    let fourth = builder(root.path(), 4).join(&all).unwrap();
    first.add_host(4, &all[3].1).wait().unwrap();
    let (removal, mut rounds) = (second.remove_host(3), 0);
    while rounds < 3 || !removal.is_finished() {
        rounds += 1;
        let execute = |name: &String| {
            let group = first.group::<Ledger>(name).unwrap();
            group.execute_once(rounds.to_string(), &push(rounds, 3000))
        };
        for call in names.iter().map(execute).collect::<Vec<_>>() {
            call.wait().unwrap();
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    removal.wait().unwrap();
    drop((first, second, fourth));

    let (_second, fourth) = (start(2), builder(root.path(), 4).join(&all).unwrap());
    for name in &names {
        let read = fourth
            .group::<Ledger>(name)
            .unwrap()
            .read(|it| it.data.numbers.clone());
        assert_eq!(read.wait(), Ok((1..=rounds).collect()));
    }
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Nothing;

impl InMemory for Nothing {
    type Command = ();
    type Answer = ();
    fn apply(&mut self, (): (), _: &Context) {}
}

#[test]
fn a_slow_watch_of_a_group_gets_a_tenth_of_the_time_and_sees_the_last_state() {
    let root = tempfile::tempdir().unwrap();
    let builder = builder(root.path(), 1).kind("count", |_| Ok(Count(0)));
    let host = builder.bootstrap(&addresses(1)).unwrap();
    host.create::<Count>("a", Placement::any(1)).wait().unwrap();
    check_slow_watch(&host.group("a").unwrap());
}

#[test]
fn threads_that_hang_in_states_are_replaced_and_a_destroyed_state_loses_its_directory() {
    let (root, directories) = (
        tempfile::tempdir().unwrap(),
        Arc::new(Mutex::new(Vec::new())),
    );
    let opened = Arc::clone(&directories);
    let builder = builder(root.path(), 1)
        .apply_threads(1)
        .kind("nothing", move |replica| {
            fs::write(replica.directory()?.join("data"), replica.group())?;
            opened.lock().unwrap().push(replica.directory()?.to_owned());
            Ok(Nothing)
        });
    let host = builder.bootstrap(&addresses(1)).unwrap();
    let group = |name: &str| {
        host.create::<Nothing>(name, Placement::any(1))
            .wait()
            .unwrap();
        host.group::<Nothing>(name).unwrap()
    };
    let hang = |name| {
        let ((release, released), (entered, inside)) = (mpsc::channel::<()>(), mpsc::channel());
        let read = group(name).read(move |_| entered.send(()).map(|()| released.recv()));
        wait_for(|| inside.try_recv().ok());
        (release, read)
    };
    let names = names(40);
    let hung: Vec<_> = names
        .iter()
        .map(String::as_str)
        .chain(["a"])
        .map(hang)
        .collect();
    group("d").execute(&()).wait().unwrap();

    let (old, directory) = (group("a"), directories.lock().unwrap()[40].clone());
    host.destroy("a").wait().unwrap();
    assert!(directory.join("data").exists(), "its state is still in use");
    drop(hung);
    old.stopped().wait().unwrap();
    assert!(!directory.exists());
}

#[test]
fn states_that_are_slow_to_open_keep_no_other_group_from_starting() {
    let (root, gate) = (tempfile::tempdir().unwrap(), Arc::new(RwLock::new(())));
    let (closed, shared) = (gate.write().unwrap(), Arc::clone(&gate));
    let builder = builder(root.path(), 1).kind("nothing", move |_| {
        Ok(shared.read().map(|_| Nothing).unwrap())
    });
    let host = builder.bootstrap(&addresses(1)).unwrap();
    let create = |name: &String| host.create::<Nothing>(name, Placement::any(1));
    let slow: Vec<_> = names(12).iter().map(create).collect();
    host.create::<Ledger>("a", Placement::any(1))
        .wait()
        .unwrap();
    drop(closed);
    slow.into_iter().for_each(|call| call.wait().unwrap());
}

#[slow]
#[test]
fn an_older_copy_of_a_directory_stops_its_host_and_no_node_takes_it() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(2));
    let (own, copy) = (root.path().join("2"), root.path().join("copy"));
    let start = |id| builder(root.path(), id).bootstrap(&all);
    let (first, second) = (start(1).unwrap(), start(2).unwrap());
    second
        .create::<Ledger>("a", Placement::any(2))
        .wait()
        .unwrap();
    drop(second);
    loopback::copy_directory(&own, &copy).unwrap();
    let second = start(2).unwrap();
    second
        .create::<Ledger>("b", Placement::any(2))
        .wait()
        .unwrap();
    drop(second);
    let node = server::Builder::new("test", 2, &own).bootstrap(&all, Nothing);
    assert!(node.unwrap_err().to_string().contains("hosts-test"));
    fs::remove_dir_all(&own).unwrap();
    fs::rename(&copy, &own).unwrap();
    assert_says(start(2).unwrap().stopped().wait().unwrap(), "older copy");
    assert!(start(2).is_err() && first.status().stop.is_none());
}

#[test]
fn wrong_settings_and_the_directory_of_a_node_are_refused() {
    let (root, alone) = (tempfile::tempdir().unwrap(), addresses(1));
    let node = server::Builder::new("test", 1, root.path().join("1"));
    drop(node.bootstrap(&alone, Nothing).unwrap());
    let slow = Settings::new().heartbeat_interval(Duration::from_millis(1));
    let builder = || builder(root.path(), 1);
    for (builder, part) in [
        (builder(), "cluster-test"),
        (builder().kind("memory", |_| Ok(Nothing)), "different names"),
        (builder().kind("a.b", |_| Ok(Nothing)), "1 to 64"),
        (builder().apply_threads(0), "apply_threads"),
        (builder().log_bytes_max(1), "log_bytes_max"),
        (builder().settings(slow), "250 heartbeat"),
    ] {
        assert_says(builder.bootstrap(&alone).unwrap_err(), part);
    }
}

#[slow]
#[test]
fn an_empty_host_does_not_join_a_cluster_of_another_name() {
    let (root, all, log) = (
        tempfile::tempdir().unwrap(),
        addresses(2),
        OwnLog::default(),
    );
    let first = log.within(|| builder(root.path(), 1).bootstrap(&all[..1]).unwrap());
    first
        .create::<Ledger>("a", Placement::any(1))
        .wait()
        .unwrap();
    let stranger = Host::builder("staging", 2, root.path().join("2"));
    let stranger = with_kinds(stranger, &Arc::default()).join(&all).unwrap();
    wait_for(|| log.text().contains("staging").then_some(()));

    let hasty = first.with_timeout(Duration::from_millis(500));
    // Its outcome depends on the deadline, and the stranger stays out in any case.
    let _ = hasty.add_host(2, &all[1].1).wait();
    let status = stranger.status();
    assert_eq!((status.cluster, status.has_joined), (None, false));
}

#[test]
fn a_host_that_another_cluster_has_displaced_does_not_start_again() {
    let root = tempfile::tempdir().unwrap();
    drop(builder(root.path(), 1).bootstrap(&addresses(1)).unwrap());
    fs::write(root.path().join("1/displaced"), "").unwrap();
    let error = builder(root.path(), 1)
        .bootstrap(&addresses(1))
        .unwrap_err();
    assert_says(&error, "another cluster");
}

#[slow]
#[test]
fn a_blocked_host_claims_nothing_for_its_sleeping_groups_and_ends_its_calls() {
    let root = tempfile::tempdir().unwrap();
    let log = OwnLog::default();
    let host = log.within(|| builder(root.path(), 1).bootstrap(&addresses(1)).unwrap());
    let create = |host: &Host, name| host.create::<Ledger>(name, Placement::any(1)).wait();
    create(&host, "a").and(create(&host, "b")).unwrap();
    wait_for(|| (host.status().asleep == 2).then_some(()));

    let blocked = log.block_at("a snapshot");
    let _snapshot = host.group::<Ledger>("a").unwrap().snapshot();
    let hasty = host.with_timeout(Duration::from_millis(50));
    let sleeper = hasty.group::<Ledger>("b").unwrap();
    wait_for(|| sleeper.status().is_expired.then_some(()));
    let status = host.status();
    assert!(status.is_expired && !status.is_ready() && !status.health.can_commit);
    let stuck = Error::Unavailable(Waiting::Backlog);
    assert_eq!(sleeper.execute(&push(1, 0)).wait(), Err(stuck.clone()));
    assert_eq!(create(&hasty, "refused"), Err(stuck));

    drop(blocked);
    wait_for(|| (host.status().is_ready() && sleeper.status().is_ready()).then_some(()));
    create(&host, "c").unwrap();
    assert_eq!(host.groups().len(), 3);
}

#[cfg(unix)]
#[slow]
#[test]
fn the_sleeping_members_of_a_host_without_its_directory_are_not_ready() {
    let root = tempfile::tempdir().unwrap();
    let host = builder(root.path(), 1).bootstrap(&addresses(1)).unwrap();
    host.create::<Ledger>("a", Placement::any(1))
        .wait()
        .unwrap();
    wait_for(|| (host.status().asleep == 1).then_some(()));
    wait_for(|| fs::remove_dir_all(root.path().join("1")).ok());
    let group = host.group::<Ledger>("a").unwrap();
    wait_for(|| (group.status().waiting == Some(Waiting::Storage)).then_some(()));
    wait_for(|| (!host.status().is_ready()).then_some(()));
}

#[slow]
#[test]
fn a_restore_is_refused_while_an_old_host_answers_and_is_awaited_until_it_has_succeeded() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(2));
    let (root, alone) = (root.path(), Placement::any(1));
    let old = builder(root, 1).bootstrap(&all[..1]).unwrap();
    old.create::<Ledger>("a", alone.clone()).wait().unwrap();
    wait_for(|| {
        old.backup(root)
            .wait()
            .ok()
            .filter(|names| names.len() == 1)
    });
    let start = || {
        let builder = builder(root, 2).intent(server::Intent::Successor);
        builder.for_restore().bootstrap(&all[1..]).unwrap()
    };
    let ask = || {
        builder(root, 2)
            .intent(server::Intent::Successor)
            .check_restore(root, &all[1..])
    };
    assert_says(ask().unwrap_err(), "is still running");
    assert!(!root.join("2").exists());
    let file = root.join("a.memory.backup");
    let whole = fs::read(&file).unwrap();
    fs::write(&file, &whole[..whole.len() - 5]).unwrap();
    assert_says(ask().unwrap_err(), file.to_str().unwrap());
    fs::write(&file, whole).unwrap();
    let refused = start();
    assert_says(
        refused.restore(root, &alone).wait().unwrap_err(),
        "is still running",
    );
    assert_matches!(
        refused.restore_objection(),
        Some(server::Objection::Running { .. })
    );
    drop(refused);
    drop(old);
    assert_eq!(ask().unwrap().intent, server::Intent::Successor);

    let repeated = start();
    let refusal = repeated.restore(root, &alone).wait().unwrap_err();
    assert_says(refusal, "an earlier start was refused");
    drop(repeated);
    assert!(server::resume(root.join("2")).unwrap());
    let new = start();
    assert!(new.awaits_restore().unwrap() && new.groups().is_empty());
    new.restore(root, &alone).wait().unwrap();
    drop(new);
    assert_eq!(fs::read(root.join("2/restore-progress")).unwrap(), b"done");
    let old = builder(root, 1).bootstrap(&all[..1]).unwrap();
    let new = start();
    assert!(!new.awaits_restore().unwrap());
    assert_says(old.stopped().wait().unwrap(), "was replaced");
    assert_matches!(old.status().stop, Some(server::Stop::Peer(_)));
}

#[slow]
#[test]
fn a_host_that_awaits_a_restore_brings_no_group_back_into_the_cluster_of_the_backup() {
    let root = tempfile::tempdir().unwrap();
    let unstated = builder(root.path(), 1).for_restore();
    let refusal = unstated.bootstrap(&addresses(1)).unwrap_err();
    assert_says(refusal, "needs its intent");
    let host = builder(root.path(), 1)
        .intent(server::Intent::Successor)
        .for_restore()
        .bootstrap(&addresses(1))
        .unwrap();
    host.create::<Ledger>("a", Placement::any(1))
        .wait()
        .unwrap();
    let refusal = host.backup(&root).wait().unwrap_err();
    assert_says(refusal, "has not finished its restore");
    wait_for(|| host.salvage(&root).wait().ok()?.pop());
    host.destroy("a").wait().unwrap();
    assert_says(
        host.restore(&root, &Placement::any(1)).wait().unwrap_err(),
        "has rejoined it",
    );
}

#[slow]
#[test]
fn hosts_with_opposite_intents_form_no_cluster() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(2));
    let log = OwnLog::default();
    let hosts = [(1, server::Intent::Copy), (2, server::Intent::Successor)].map(|(id, intent)| {
        let builder = builder(root.path(), id).intent(intent).for_restore();
        log.within(|| builder.bootstrap(&all).unwrap())
    });
    wait_for(|| log.text().find("the same `--as`"));
    assert!(hosts.iter().all(|host| host.status().cluster.is_none()));
}

#[slow]
#[test]
fn a_majority_of_emptied_hosts_beside_an_old_one_is_told_that_it_still_runs() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(3));
    let root = root.path();
    let [old, second, third] = [1, 2, 3].map(|id| builder(root, id).bootstrap(&all).unwrap());
    old.create::<Ledger>("a", Placement::on(&[1]))
        .wait()
        .unwrap();
    wait_for(|| old.backup(root).wait().ok()?.pop());
    drop((second, third));

    let new = [2, 3].map(|id| {
        let builder = builder(&root.join("new"), id).intent(server::Intent::Successor);
        builder.for_restore().bootstrap(&all).unwrap()
    });
    assert_says(
        new[0].restore(root, &Placement::any(3)).wait().unwrap_err(),
        "is still running",
    );
    assert_eq!(old.status().stop, None);
}

/// Dials host 1 as host 3 of release 8, whose cluster knows that id at another address. Returns the
/// answer.
fn dial_as_release_8(address: &str) -> String {
    let mut identity = Identity::new("hosts-test", NodeId::new(3)).unwrap();
    identity.cluster = Some(ClusterId::new(7));
    let history = peer::History::parse("own 1\nnode 1 5 5 elsewhere:1").unwrap();
    let old = peer::Peers::new(identity, peer::Settings::new("old:1"), history, 1).unwrap();
    let mut dialer = peer::Dialer::new(&old, Some(NodeId::new(1)));
    let connection = dialer.connect(Instant::now(), address.parse().unwrap(), &[]);
    // A greeting ends with the number of its release.
    let mut hello = connection.poll_output().to_vec();
    hello.splice(hello.len() - 2.., 8_u16.to_le_bytes());

    let (mut stream, mut answer) = (TcpStream::connect(address).unwrap(), Vec::new());
    stream.write_all(&hello).unwrap();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

#[slow]
#[test]
fn hosts_for_a_restore_form_no_cluster_beside_one_of_release_8_that_dials_them() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(4));
    let start = |id, listed| {
        let builder = builder(root.path(), id).intent(server::Intent::Successor);
        builder.for_restore().bootstrap(listed).unwrap()
    };
    let dialled = start(1, &all[..2]);
    assert_says(dial_as_release_8(&all[0].1), "full stop");
    let _second = start(2, &all[..2]);

    // These two start later, and nothing dials them.
    let [control, _fourth] = [3, 4].map(|id| start(id, &all[2..]));
    wait_for(|| control.status().is_ready().then_some(()));
    assert_eq!(dialled.status().cluster, None);
}

#[slow]
#[test]
fn a_backup_and_a_salvage_know_where_the_hosts_have_moved() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(5));
    let root = root.path();
    let start = |list: &[(u64, String)], group| {
        let hosts = [1, 2].map(|id| builder(root, id).bootstrap(list).unwrap());
        hosts[1]
            .create::<Ledger>(group, Placement::on(&[2]))
            .wait()
            .unwrap();
        hosts
    };
    let earlier = tempfile::tempdir().unwrap();
    let hosts = start(&all[..2], "a");
    wait_for(|| hosts[1].backup(&earlier).wait().ok()?.pop());
    drop(hosts);
    let [_first, second] = start(&[(1, all[2].1.clone()), (2, all[3].1.clone())], "b");

    let [backup, salvage] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    wait_for(|| {
        second
            .backup(&backup)
            .wait()
            .ok()?
            .contains(&"b".into())
            .then_some(())
    });
    // The first file knows of no move, like one from a host that has not met the others since.
    for file in std::fs::read_dir(&earlier).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), backup.path().join(file.file_name())).unwrap();
    }
    drop(second);
    builder(root, 2).salvage(&salvage).unwrap();
    for files in [backup, salvage] {
        let successor = builder(root, 5).intent(server::Intent::Successor);
        let refusal = successor.check_restore(&files, &all[4..]).unwrap_err();
        assert_says(refusal, &format!("is still running at {}", all[2].1));
    }
}

#[slow]
#[test]
fn no_host_may_stop_while_two_refuse_each_others_certificates() {
    let (directory, all) = (tempfile::tempdir().unwrap(), addresses(3));
    let root = directory.path();
    let [old, new] = &["old", "new"].map(|name| Authority::new(root, name));
    let name = |id| format!("node-{id}.hosts-test");
    let hosts = [1, 2, 3].map(|id| {
        // Only host 2 lacks the new authority.
        let trusted: &[_] = if id == 2 { &[old] } else { &[old, new] };
        let files = old.install(root, &name(id), trusted);
        let builder = builder(root, id).tls(files.certificate, files.key, files.authority);
        builder.bootstrap(&all).unwrap()
    });
    let ask = |id: u64| {
        hosts[id as usize - 1]
            .ok_to_stop(id, SmallGroups::Protect)
            .wait()
    };
    (1..=3).for_each(|id| wait_for(|| ask(id).ok()));

    new.install(root, &name(1), &[old, new]);
    for (id, other) in [(1, 2), (2, 1)] {
        let host = &hosts[id as usize - 1];
        let status = wait_for(|| Some(host.status()).filter(|it| !it.alarms.is_empty()));
        assert_matches!(status.alarms[..], [Alarm::Network(_)]);
        assert_says(status.to_prometheus(), "\"certificate_refused\"} 1\n");
        assert!(!status.health.is_ok_to_stop);
        assert_says(ask(id).unwrap_err(), &format!("node {other} do not accept"));
    }
    wait_for(|| matches!(ask(3), Err(Error::NotOkToStop(_))).then_some(()));

    old.install(root, &name(2), &[old, new]);
    (1..=3).for_each(|id| wait_for(|| ask(id).ok()));
}

#[test]
fn a_host_on_port_0_that_knows_no_other_waits_until_it_is_added() {
    let root = tempfile::tempdir().unwrap();
    let first = builder(root.path(), 1).bootstrap(&[(1, "127.0.0.1:0")]);
    let second = builder(root.path(), 2).listen("127.0.0.1:0").start();
    let (first, second) = (first.unwrap(), second.unwrap());
    wait_for(|| first.status().cluster);
    drop(first);
    let first = builder(root.path(), 1).listen("127.0.0.1:0").start();
    let first = first.unwrap();
    let own = first.local_addr().unwrap().to_string();
    first.add_host(1, &own).wait().unwrap();
    assert_eq!(second.status().cluster, None);

    let address = second.local_addr().unwrap();
    first.add_host(2, &address.to_string()).wait().unwrap();
    let created = second.create::<Ledger>("a", Placement::any(2));
    created.wait().unwrap();
    let group = second.group::<Ledger>("a").unwrap();
    group.execute(&push(1, 0)).wait().unwrap();
    assert_eq!(group.local_addr(), Some(address));
    let refused = group.create_cluster().wait();
    assert_matches!(refused, Err(Error::Invalid(_)));
}
