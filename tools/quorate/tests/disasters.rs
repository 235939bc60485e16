//! Maintenance, and the restores and recoveries that a process in maintenance carries out.

use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use loopback::{Wait, free_address};
use raft_driver::NodeId;
use raft_driver::node_io::{Folder, file};
use raft_driver::server::{Builder, Inbox, Transport};
use tempfile::tempdir;

use crate::service::{Arguments, Counter, Kind, Service, plan, serve_if_child};
use crate::support::{succeeds, text_node};

/// A running service whose counter is 7, and whose backup is `root/saved`.
fn backed_up(kind: Kind, root: &Path) -> Service {
    let [mut old] = plan(kind, root, "old");
    old.start();
    assert_eq!(old.add(7), 7);
    old.succeed("backup saved");
    old
}

fn await_no_plan(service: &Service) {
    let is_of_plan = |name: &String| name.starts_with("restore-plan");
    let look = || (!service.files().iter().any(is_of_plan)).then_some(());
    Wait::TEST.expect("the end of the restore", look);
}

/// The services call `bootstrap` if `has_list`, and otherwise `start`.
fn kill_at_each_step(kind: Kind, has_list: bool) {
    serve_if_child();
    let root = tempdir().unwrap();
    drop(backed_up(kind, root.path()));
    let mut new: [Service; 3] = plan(kind, root.path(), "new");
    let mut restore = "restore saved --as successor".to_owned();
    if !has_list {
        for service in &mut new {
            let Arguments { id, address, .. } = &service.arguments;
            restore += &format!(" --members {id}={address}");
            service.arguments.members.clear();
        }
    }

    // While it waits, and while it copies the backup.
    new[0].start_in_maintenance();
    new[0].kill();
    let copy = new[0].arguments.directory.join("restore-plan.files");
    fs::create_dir(&copy).unwrap();
    fs::write(copy.join("b.counter.backup"), "cut short").unwrap();
    let upload = copy.with_file_name("maintenance.files");
    fs::create_dir(&upload).unwrap();
    new[0].start();
    new[0].await_maintenance();
    assert!(!upload.exists());
    new[0].succeed(&restore);

    // After it has stored the plan, and before it has removed the marker.
    new[0].start_in_maintenance();
    new[0].refuse(&restore, "accepted here already");
    new[0].succeed("maintenance --end");

    // While the first members wait for the last.
    new[0].start();
    new[1].start_in_maintenance();
    new[1].succeed(&restore);
    new[1].start();

    // As soon as the last has accepted, and again once a member has its cluster.
    new[2].start_in_maintenance();
    new[2].succeed(&restore);
    new.iter_mut().for_each(Service::kill);
    fs::rename(root.path().join("saved"), root.path().join("gone")).unwrap();
    new.iter_mut().for_each(Service::start);
    Wait::TEST.expect("a cluster", || {
        let status = new[0].call("status --json").stdout;
        let status: serde_json::Value = serde_json::from_slice(&status).ok()?;
        (!status["cluster"].is_null()).then_some(())
    });
    new.iter_mut().for_each(Service::start);
    assert_eq!(new[2].add(1), 8);

    // After the cluster has formed.
    new.iter().for_each(await_no_plan);
    new.iter_mut().for_each(Service::start);
    assert_eq!(new.each_ref().map(|service| service.add(0)), [8; 3]);
    let status = new[1].succeed("status --json");
    assert!(status.to_lowercase().contains("successor"), "{status}");
}

#[slow]
#[test]
fn a_restore_outlasts_a_kill_at_each_step_and_overrides_bootstrap() {
    kill_at_each_step(Kind::Raft, true);
}

#[slow]
#[test]
fn a_restore_on_paxos_outlasts_a_kill_at_each_step_and_overrides_start() {
    kill_at_each_step(Kind::Paxos, false);
}

#[slow]
#[test]
fn a_restore_of_hosts_outlasts_a_kill_at_each_step() {
    kill_at_each_step(Kind::Host, true);
}

#[slow]
#[test]
fn a_refused_restore_leaves_nothing_and_a_single_copy_outlasts_a_kill() {
    serve_if_child();
    for kind in [Kind::Raft, Kind::Host] {
        let root = tempdir().unwrap();
        let mut old = backed_up(kind, root.path());
        let [mut new] = plan(kind, root.path(), "new");
        new.start_in_maintenance();
        new.refuse("restore saved", "needs its intent");
        new.refuse("restore saved --as successor", "is still running");
        new.refuse("restore missing --as copy", "missing");
        new.refuse(
            "restore saved --as copy --members 2=a:1",
            "must have this node",
        );
        let said = new.succeed("restore saved --as copy --dry-run");
        assert!(said.starts_with("nothing objects to a copy"), "{said}");
        let described = succeeds(&root.path().join("saved"), "check");
        assert_eq!(said.split_once('\n').unwrap().1, described);
        assert_eq!(new.files(), ["lock", "maintenance", "quorate.sock"]);

        new.succeed("restore saved --as copy");
        new.start();
        assert_eq!([new.add(1), old.add(2)], [8, 9]);
        await_no_plan(&new);

        old.start_in_maintenance();
        old.refuse("restore saved --as successor", "move the directory aside");
        old.succeed("maintenance --end");
        assert_eq!(old.add(0), 9);
    }
}

#[slow]
#[test]
fn a_survivor_is_recovered_and_a_replaced_member_is_resumed() {
    serve_if_child();
    for kind in [Kind::Raft, Kind::Paxos] {
        let root = tempdir().unwrap();
        let [mut other, mut survivor] = plan(kind, root.path(), "node");
        other.start();
        survivor.start();
        assert_eq!(survivor.add(7), 7);
        survivor.refuse_while_running("inspect");
        survivor.insist("ok-to-stop --allow-outage");

        survivor.start_with(&[("QUORATE_MAINTENANCE", "1")]);
        survivor.await_maintenance();
        let found = survivor.succeed("inspect");
        let lost = found.split(' ').nth(1).unwrap();
        let recover = format!("recover {lost} --as successor");
        survivor.refuse(&recover, "is still running");
        survivor.refuse("recover 1 --as successor", "and not to");
        other.kill();
        survivor.succeed(&format!("{recover} --dry-run"));
        assert_eq!(survivor.succeed("inspect"), found);
        survivor.succeed(&recover);
        assert_eq!(survivor.add(1), 8);

        // The call is repeated after a kill, and the usual command line then keeps the new cluster.
        survivor.start_in_maintenance();
        survivor.succeed(&recover);
        survivor.start();
        assert_eq!(survivor.add(0), 8);

        other.start();
        let is_replaced = |service: &Service| service.files().contains(&"replaced".into());
        Wait::TEST.expect("the stop", || is_replaced(&other).then_some(()));
        survivor.kill();
        other.kill();
        let said = String::from_utf8(other.call("status").stderr).unwrap();
        assert!(said.contains("has replaced its cluster"), "{said}");
        other.start_in_maintenance();
        other.succeed("resume");
        assert!(!is_replaced(&other));
        other.succeed("status");
    }
}

#[slow]
#[test]
fn a_host_is_salvaged_in_maintenance_and_restores_no_backup_that_lacks_a_group() {
    serve_if_child();
    let root = tempdir().unwrap();
    let mut old = backed_up(Kind::Host, root.path());
    old.succeed("create --group b");
    old.succeed("destroy --group a");
    old.succeed("restore saved");
    assert_eq!(old.add(1), 8);
    old.refuse_while_running("restore saved --as copy");

    old.start_in_maintenance();
    let said = old.succeed("salvage salvaged");
    assert!(said.starts_with("group a last term"), "{said}");
    old.kill();

    fs::remove_file(root.path().join("salvaged/b.counter.backup")).unwrap();
    let [mut new] = plan(Kind::Host, root.path(), "new");
    new.start_in_maintenance();
    new.refuse("restore salvaged --as successor", "lacks 1");
    new.succeed("restore salvaged --as successor --allow-missing-groups");
    assert_eq!(new.add(0), 8);

    // The running successor takes one group of that backup again.
    assert_eq!(new.add(1), 9);
    new.succeed("destroy --group a");
    new.refuse_while_running("restore salvaged --as successor");
    new.succeed("restore salvaged --allow-missing-groups");
    assert_eq!(new.add(0), 8);
}

#[slow]
#[test]
fn a_restoring_host_forms_no_cluster_with_one_that_has_accepted_nothing() {
    serve_if_child();
    let root = tempdir().unwrap();
    drop(backed_up(Kind::Host, root.path()));
    let [mut first, mut second] = plan(Kind::Host, root.path(), "new");
    first.start_in_maintenance();
    first.succeed("restore saved --as successor");
    second.start();
    second.insist("status");
    // Hosts that may form a cluster do so within this time.
    thread::sleep(Duration::from_secs(3));
    for line in ["create --group a", "backup early", "ok-to-stop"] {
        let said = String::from_utf8(first.call(line).stderr).unwrap();
        assert!(said.contains("has not finished its restore"), "{said}");
    }

    // It has run, but it has never had a cluster.
    second.start_in_maintenance();
    second.succeed("restore saved --as successor");
    assert_eq!(second.add(1), 8);
}

#[test]
fn the_backup_of_another_program_is_refused() {
    serve_if_child();
    let root = tempdir().unwrap();
    let other = text_node(&root.path().join("text"), 4);
    Wait::TEST.expect("the backup", || {
        other.backup(root.path().join("saved")).wait().ok()
    });

    let [mut new] = plan(Kind::Raft, root.path(), "new");
    new.start_in_maintenance();
    new.refuse("restore saved --as copy --dry-run", "Counter");
    new.refuse("restore saved --as copy", "Counter");
    // The message has the operator's path, and not that of the node's copy.
    new.refuse("restore saved --as copy", "/saved\" cannot be restored");
}

#[test]
fn a_start_that_fails_keeps_its_restore_and_the_maintenance() {
    serve_if_child();
    let root = tempdir().unwrap();
    let _old = backed_up(Kind::Raft, root.path());
    let [mut new] = plan(Kind::Raft, root.path(), "new");
    new.start_in_maintenance();
    let taken = TcpListener::bind(&new.arguments.address).unwrap();
    let output = new.call("restore saved --as copy");
    assert_eq!(output.status.code(), Some(4), "{output:?}");

    drop(taken);
    new.start();
    new.await_maintenance();
    new.refuse(
        "restore saved --as copy",
        "`maintenance --end` lets it go on",
    );
    new.succeed("maintenance --end");
    assert_eq!(new.add(1), 8);
}

#[test]
fn a_maintenance_ends_with_an_error_once_its_transport_is_gone() {
    struct Broken;
    impl Transport for Broken {
        fn start(&mut self, _: Inbox) -> io::Result<()> {
            Err(io::Error::other("the port is taken"))
        }
        fn send(&mut self, _: NodeId, _: Option<&str>, _: &[u8]) {}
    }

    serve_if_child();
    let root = tempdir().unwrap();
    drop(backed_up(Kind::Raft, root.path()));
    let [new] = plan(Kind::Raft, root.path(), "new");
    fs::create_dir(&new.arguments.directory).unwrap();
    new.succeed("maintenance");
    let builder = Builder::new("counter", 1, &new.arguments.directory).transport(Broken);
    let start = thread::spawn(|| builder.start(Counter::default()).map(drop));
    new.await_maintenance();
    let output = new.call("restore saved --as successor");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    new.call("maintenance --end");
    let error = start.join().unwrap().unwrap_err().to_string();
    assert!(error.contains("the port is taken"), "{error}");
}

#[test]
fn the_marker_stays_while_a_process_does_not_take_the_end_of_its_maintenance() {
    let root = tempdir().unwrap();
    let [node] = plan(Kind::Raft, root.path(), "node");
    fs::create_dir(&node.arguments.directory).unwrap();
    node.succeed("maintenance");
    let mute = UnixListener::bind(node.arguments.directory.join("quorate.sock")).unwrap();
    thread::spawn(move || drop(mute.accept()));
    assert_eq!(node.call("maintenance --end").status.code(), Some(3));
    assert_eq!(node.files(), ["maintenance", "quorate.sock"]);
}

#[test]
fn the_marker_is_empty_and_needs_an_existing_directory_and_the_plan_keeps_its_bytes() {
    serve_if_child();
    let root = tempdir().unwrap();
    let _old = backed_up(Kind::Raft, root.path());
    let [mut new] = plan(Kind::Raft, root.path(), "new");
    assert_eq!(new.call("maintenance").status.code(), Some(1));
    let directory = new.arguments.directory.clone();
    fs::create_dir(&directory).unwrap();
    new.succeed("maintenance");
    assert_eq!(fs::read(directory.join("maintenance")).unwrap(), b"");
    new.succeed("maintenance --end");
    assert!(new.files().is_empty());

    new.start_in_maintenance();
    let (own, other) = (&new.arguments.address, free_address().unwrap().to_string());
    new.succeed(&format!(
        "restore saved --as copy --members 1={own},2={other}"
    ));
    let stored = file::load(&mut Folder::unlocked(&directory), "restore-plan").unwrap();
    let member = |id, address: &str| [&[id, address.len() as u8], address.as_bytes()].concat();
    let expected = [vec![2], member(1, own), member(2, &other), vec![1, 0, 0, 0]];
    assert_eq!(stored, Some(expected.concat()));
    let [saved, copy] = ["saved", "new-1/restore-plan.files/backup"];
    let read = |name| fs::read(root.path().join(name)).unwrap();
    assert_eq!(read(saved), read(copy));
}
